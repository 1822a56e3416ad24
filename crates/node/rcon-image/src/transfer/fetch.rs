//! One blob from whoever has it.

use std::sync::Arc;

use futures::StreamExt;
use tokio::time::sleep;

use crate::{
    digest::Digest,
    error::ImageError,
    limits::{FETCH_ATTEMPTS, TRUSTED_FAULTS},
    pins::Pins,
    transfer::{
        Duty, Inner, Offer, PartStep, Peers, Progress, RegistryError, blocking,
        registry::{BlobStream, Registry, backoff},
        sink::Sink,
    },
};

/// A blob that is wanted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
    pub(super) digest: Digest,
    pub(super) bytes: u64,
}

/// How an attempt ended that did not bring the blob.
enum Broken {
    /// Nobody gave the blob, though the request was repeated where that could help.
    Refused(RegistryError),
    /// The way or the sender failed; what came stays.
    Transfer(RegistryError),
    /// This host failed, or the content is not what was promised.
    Here(ImageError),
}

impl Inner {
    /// Brings a blob, unless it is here: from another node, else from `registry`. Whoever wants it meanwhile waits for this transfer.
    pub(super) async fn fetch(
        &self,
        pins: &Arc<Pins>,
        registry: Option<&Registry>,
        wanted: Wanted,
        progress: &Progress,
    ) -> Result<(), ImageError> {
        let Wanted { digest, bytes } = wanted;
        // First of all: from here on it does not go away once it is here.
        let (store, ours) = (self.store.clone(), pins.clone());
        blocking(move || {
            store.pin(&ours, digest);
            Ok(())
        })
        .await?;
        let turn = self.fetching.of(&digest);
        let _turn = match turn.try_lock() {
            Ok(ours) => ours,
            Err(_) => {
                progress.part(digest, PartStep::Waiting, bytes).await;
                turn.lock().await
            }
        };
        if self.store.content().contains(&digest) {
            return Ok(());
        }
        progress.part(digest, PartStep::Waiting, bytes).await;
        let _transfer = self.transfers.acquire().await.map_err(|_| ImageError::Stopping)?;
        let mut route = Route { peers: self.peers.get().map(|peers| &**peers), registry, _duty: None };
        self.persist(&mut route, pins, wanted, progress).await
    }

    /// Tries until the blob is here, or nobody can be expected to give it.
    async fn persist(&self, route: &mut Route<'_>, pins: &Arc<Pins>, wanted: Wanted, progress: &Progress) -> Result<(), ImageError> {
        let digest = wanted.digest;
        let (mut attempt, mut faults) = (0, 0);
        loop {
            let sink = Sink::open(self.store.clone(), pins.clone(), digest, self.writing.of(&digest)).await?;
            let before = sink.offset();
            let error = match route.attempt(sink, wanted, progress).await {
                Ok(()) => return Ok(()),
                Err((Broken::Here(ImageError::Digest { expected, found }), _)) => {
                    tracing::warn!(%expected, %found, from = %route.name(), "discarded a corrupt blob");
                    faults += 1;
                    if !route.leave_peers() && faults >= TRUSTED_FAULTS {
                        return Err(ImageError::Digest { expected, found });
                    }
                    continue;
                }
                Err((Broken::Here(error), _)) => return Err(error),
                Err((Broken::Refused(error), _)) => return Err(ImageError::registry("fetch a blob from", route.name(), error)),
                Err((Broken::Transfer(error), reached)) => {
                    // Only attempts that bring nothing count.
                    attempt = if reached > before { 0 } else { attempt + 1 };
                    error
                }
            };
            if attempt >= FETCH_ATTEMPTS && !route.leave_peers() {
                return Err(ImageError::registry("fetch a blob from", route.name(), error));
            }
            tracing::info!(blob = %digest, from = %route.name(), %error, "a transfer was interrupted; resuming");
            sleep(backoff(attempt)).await;
        }
    }
}

/// From whom a blob can come, the best first.
struct Route<'from> {
    /// None once they were found not to have it.
    peers: Option<&'from dyn Peers>,
    registry: Option<&'from Registry>,
    /// Has other nodes wait for this one while it speaks to the registry.
    _duty: Option<Duty>,
}

impl Route<'_> {
    /// Asks no other node any more; whether that leaves anybody who was not asked.
    fn leave_peers(&mut self) -> bool {
        self.peers.take().is_some() && self.registry.is_some()
    }

    /// Who is asked now, for people.
    fn name(&self) -> String {
        match (self.peers, self.registry) {
            (None, Some(registry)) => registry.endpoint().host.clone(),
            _ => "another node".to_owned(),
        }
    }

    async fn open(&mut self, digest: Digest, offset: u64) -> Result<(bool, BlobStream, PartStep), RegistryError> {
        if let Some(peers) = self.peers {
            match peers.blob(digest, offset).await {
                Offer::Stream(stream) => return Ok((true, stream, PartStep::FetchingFromNode)),
                Offer::Nobody(duty) => (self.peers, self._duty) = (None, Some(duty)),
            }
        }
        let registry = self.registry.ok_or_else(|| RegistryError::Missing("no other node has it any longer".into()))?;
        let (goes_on, stream) = registry.blob(&digest, offset).await?;
        Ok((goes_on, stream, PartStep::Fetching))
    }

    /// One connection's worth; on failure also how far it came.
    async fn attempt(&mut self, mut sink: Sink, wanted: Wanted, progress: &Progress) -> Result<(), (Broken, u64)> {
        if sink.offset() < wanted.bytes {
            let opened = self.open(wanted.digest, sink.offset()).await;
            let (goes_on, stream, step) = opened.map_err(|error| (Broken::Refused(error), sink.offset()))?;
            if !goes_on {
                sink.restart().await.map_err(|error| (Broken::Here(error), 0))?;
            }
            let received = receive(stream, &mut sink, wanted, (progress, step)).await;
            received.map_err(|broken| (broken, sink.offset()))?;
        }
        let reached = sink.offset();
        sink.finish().await.map_err(|error| (Broken::Here(error), reached))
    }
}

/// Reads until all bytes that were promised have come; a sender that has more is cut off, and its blob refused.
async fn receive(mut stream: BlobStream, sink: &mut Sink, wanted: Wanted, (progress, step): (&Progress, PartStep)) -> Result<(), Broken> {
    let mut counter = progress.counter(wanted.digest, step, sink.offset(), wanted.bytes);
    while sink.offset() < wanted.bytes {
        match stream.next().await {
            Some(Ok(data)) => {
                counter.add(data.len());
                sink.write(data).await.map_err(Broken::Here)?;
            }
            Some(Err(error)) => return Err(Broken::Transfer(RegistryError::Unreachable(error.to_string()))),
            None => return Err(Broken::Transfer(RegistryError::Unreachable("the response ended before the end of the blob".into()))),
        }
    }
    Ok(())
}
