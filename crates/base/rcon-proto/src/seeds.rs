//! The images in which a deploy's files travel. Only nodes have them, and each is for any platform.

use crate::v1;

/// No registry can have this name (RFC 2606).
const IMAGE_PREFIX: &str = "rcon.invalid/files@";

/// The name of a single file in its seed.
pub const FILE_ENTRY: &str = "file";

/// The reference of the seed whose manifest has this digest.
#[must_use]
pub fn image(digest: &str) -> String {
    format!("{IMAGE_PREFIX}{digest}")
}

/// Whether an image reference is that of a seed.
#[must_use]
pub fn is_seed(image: &str) -> bool {
    image.starts_with(IMAGE_PREFIX)
}

impl v1::TaskSpec {
    /// The image of its container, and those of its seeds.
    pub fn images(&self) -> impl Iterator<Item = &str> {
        let seeds = self.seeds.iter().map(|seed| seed.image.as_str());
        self.container.iter().map(|container| container.image.as_str()).chain(seeds)
    }
}
