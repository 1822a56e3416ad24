//! The tags that clients have just looked up in registries.
//!
//! Docker's CLI looks a tag up right before it writes a service, and sends it with the digest, or bare if the lookup fails. Only the
//! lookup tells these requests from those of a user who has named a digest, or given `--no-resolve-image`.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Instant,
};

use rcon_types::{MutexExt, registry::ImageParts};

use crate::limits::{LOOKUP_LIFETIME, REMEMBERED_LOOKUPS};

pub struct Lookup {
    pub image: String,
    /// The registry denied access.
    pub is_denied: bool,
    pub answered: Instant,
}

/// Clones share the list.
#[derive(Clone, Default)]
pub struct Lookups(Arc<Mutex<VecDeque<Lookup>>>);

impl Lookups {
    pub fn record(&self, lookup: Lookup) {
        if ImageParts::of(&lookup.image).digest.is_none() {
            let mut lookups = self.0.locked();
            lookups.push_front(lookup);
            lookups.truncate(REMEMBERED_LOOKUPS);
        }
    }

    /// The latest lookup of the image's tag. Each counts for one write of a service.
    pub fn take(&self, image: &str, now: Instant) -> Option<Lookup> {
        let mut lookups = self.0.locked();
        lookups.retain(|lookup| now.duration_since(lookup.answered) < LOOKUP_LIFETIME);
        let position = lookups.iter().position(|lookup| ImageParts::of(&lookup.image).has_tag_of(&ImageParts::of(image)))?;
        lookups.remove(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lookup_of_a_tag_counts_once_and_expires() {
        let (lookups, now) = (Lookups::default(), Instant::now());
        for image in ["docker.io/library/web", "db:1@sha256:a", "late"] {
            lookups.record(Lookup { image: image.to_owned(), is_denied: false, answered: now });
        }
        let found = ["web:2", "web:latest@sha256:a", "web", "db:1"].map(|image| lookups.take(image, now).is_some());
        assert_eq!(found, [false, true, false, false]);
        assert!(lookups.take("late", now + LOOKUP_LIFETIME).is_none());
    }
}
