//! Makes sure that this node has an image, for callers that nobody watches.

use std::sync::{Arc, Mutex};

use rcon_spawn::BoxFuture;
use rcon_types::MutexExt;

use crate::{
    digest::Digest,
    error::ImageError,
    transfer::{Progress, PullRequest, Pulled, Transfers},
};

/// One pull and its result, shared by all who asked for the image while it ran.
#[derive(Default)]
pub(super) struct SharedPull {
    running: tokio::sync::Mutex<()>,
    /// How many pulls have failed, and why the last one did.
    failures: Mutex<(u64, Option<Arc<ImageError>>)>,
}

impl Transfers {
    /// Pulls an image unless this node has it. Concurrent calls with the same request share one pull and its error; only the call that
    /// pulled returns [`Pulled`]. If that call is cancelled, the next one resumes the transfer.
    ///
    /// It is for tasks: collection by disk use may remove an image that came this way.
    ///
    /// # Errors
    /// As [`Transfers::pull`].
    pub fn ensure<'a>(&'a self, request: &'a PullRequest) -> BoxFuture<'a, Result<Option<Pulled>, Arc<ImageError>>> {
        Box::pin(async move {
            let name = request.name.canonical();
            let is_here = || self.inner.store.resolve_for(&name, Some(&request.platform)).is_ok();
            if is_here() {
                return Ok(None);
            }
            let secret = request.credentials.as_ref().map_or("", |credentials| &credentials.secret);
            let shared = self.inner.ensuring.of(&Digest::of(format!("{name} {} {secret}", request.platform).as_bytes()));
            let failed_before = shared.failures.locked().0;
            let _running = shared.running.lock().await;
            if is_here() {
                return Ok(None);
            }
            let (failed, last_error) = shared.failures.locked().clone();
            if let Some(error) = last_error.filter(|_| failed > failed_before) {
                return Err(error);
            }
            self.pull_for(request, &Progress::default(), true).await.map(Some).map_err(|error| {
                let error = Arc::new(error);
                *shared.failures.locked() = (failed + 1, Some(error.clone()));
                error
            })
        })
    }
}
