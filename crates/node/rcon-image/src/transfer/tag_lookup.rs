//! Asks a registry what a tag means, for tasks whose image has no digest. No manifest is downloaded if a HEAD request tells the digest.

use std::{sync::Arc, time::Instant};

use tokio::time::timeout;

use crate::{
    digest::Digest,
    error::ImageError,
    limits::TASK_TAG_LOOKUP,
    reference::ImageName,
    transfer::{
        Credentials, Inner, Transfers,
        registry::{Registry, Which},
        resolve::too_slow,
    },
};

/// The last lookup of a tag, while callers wait for it.
pub(super) struct Lookup {
    started: Instant,
    finished: Instant,
    result: Result<Digest, Arc<ImageError>>,
}

impl Lookup {
    /// A digest that was asked for before the caller arrived may be outdated. A failure is shared by all who waited for it, so that
    /// they do not wait for a silent registry one after the other.
    fn serves(&self, arrived: Instant) -> bool {
        arrived <= if self.result.is_ok() { self.started } else { self.finished }
    }
}

impl Transfers {
    /// The digest that a tag has at its registry now. Concurrent calls share their requests.
    ///
    /// # Errors
    /// When the registry cannot be reached, refuses, or does not have the name.
    pub async fn current_digest(&self, name: &ImageName, credentials: Option<&Credentials>) -> Result<Digest, Arc<ImageError>> {
        let arrived = Instant::now();
        let (user, secret) = credentials.map_or(("", ""), |credentials| (&credentials.user, &credentials.secret));
        let shared = self.inner.tag_lookups.of(&Digest::of(format!("{} {user} {secret}", name.canonical()).as_bytes()));
        let mut last = shared.lock().await;
        if let Some(lookup) = last.as_ref().filter(|lookup| lookup.serves(arrived)) {
            return lookup.result.clone();
        }
        let started = Instant::now();
        let answer = timeout(TASK_TAG_LOOKUP, self.inner.tag_digest(name, credentials)).await;
        let result = answer.unwrap_or_else(|_| Err(too_slow(name, TASK_TAG_LOOKUP))).map_err(Arc::new);
        *last = Some(Lookup { started, finished: Instant::now(), result: result.clone() });
        result
    }
}

impl Inner {
    async fn tag_digest(&self, name: &ImageName, credentials: Option<&Credentials>) -> Result<Digest, ImageError> {
        let which = Which::Tag(name.reference.tag());
        let ask = |registry: Registry| async move {
            match registry.manifest_digest(which).await? {
                Some(digest) => Ok(digest),
                None => registry.manifest(which).await.map(|(_, digest)| digest),
            }
        };
        Ok(self.first_answer(name, credentials, 0, ask).await?.2)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_caller_gets_no_digest_older_than_its_call_but_shares_a_failure_that_it_waited_for() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let served = |result: Result<Digest, Arc<ImageError>>| {
            let lookup = Lookup { started: at(1), finished: at(3), result };
            [0, 2, 4].map(|arrived| lookup.serves(at(arrived)))
        };
        assert_eq!(served(Ok(Digest::of(b""))), [true, false, false]);
        assert_eq!(served(Err(Arc::new(ImageError::Stopping))), [true, true, false]);
    }
}
