//! The tags that clients have just looked up in registries.
//!
//! Docker's CLI looks a tag up right before it writes a service, and sends it with the digest, or bare if the lookup fails. Only the
//! lookup tells these requests from those of a user who has named a digest, or given `--no-resolve-image`.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Instant,
};

use rcon_types::{
    MutexExt,
    registry::{DOCKER_HUB, ImageParts},
};

use crate::limits::{LOOKUP_LIFETIME, REMEMBERED_LOOKUPS};

pub struct Lookup {
    pub image: String,
    /// The registry's answer; none after a failure.
    pub digest: Option<String>,
    pub answered: Instant,
}

impl Lookup {
    /// Whether the managers may find another image: after a failure, or for a bare name, under which an image may have been loaded.
    pub fn is_inconclusive(&self) -> bool {
        let asked = ImageParts::of(&self.image);
        self.digest.is_none() || (asked.digest.is_none() && asked.host == DOCKER_HUB && !asked.repository.contains('/'))
    }
}

/// Clones share the list.
#[derive(Clone, Default)]
pub struct Lookups(Arc<Mutex<VecDeque<Lookup>>>);

impl Lookups {
    pub fn record(&self, lookup: Lookup) {
        let mut lookups = self.0.locked();
        lookups.push_front(lookup);
        lookups.truncate(REMEMBERED_LOOKUPS);
    }

    /// The latest lookup whose result is `image`. Each counts for one write of a service.
    pub fn take(&self, image: &str, now: Instant) -> Option<Lookup> {
        let mut lookups = self.0.locked();
        lookups.retain(|lookup| now.duration_since(lookup.answered) < LOOKUP_LIFETIME);
        let position = lookups.iter().position(|lookup| {
            let asked = ImageParts::of(&lookup.image);
            ImageParts { digest: lookup.digest.as_deref().or(asked.digest), ..asked } == ImageParts::of(image)
        })?;
        lookups.remove(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lookup_of_a_tag_counts_once_and_expires() {
        let (lookups, now) = (Lookups::default(), Instant::now());
        for (image, digest) in [("docker.io/library/web", Some("sha256:a")), ("api", None), ("late", None)] {
            lookups.record(Lookup { image: image.to_owned(), digest: digest.map(str::to_owned), answered: now });
        }
        let sent = ["web:2", "web@sha256:b", "web:latest@sha256:a", "web@sha256:a", "api@sha256:a", "api"];
        assert_eq!(sent.map(|image| lookups.take(image, now).is_some()), [false, false, true, false, false, true]);
        assert!(lookups.take("late", now + LOOKUP_LIFETIME).is_none());
    }
}
