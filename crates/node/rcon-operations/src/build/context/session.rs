//! The daemon's side of the messages that transfer contexts in `Builds.BuildSession`.

use std::{future::ready, io};

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use rcon_build::transfer::Listing;
use rcon_proto::{
    Bytes,
    v1::{self, build_request::Part, build_update::Update},
};
use rcon_types::{Failure, NodeId};
use tokio::sync::mpsc;

use super::{Context, interrupted, mirror::Mirror, unexpected, unless_stalled};
use crate::{
    Messages,
    build::{
        blocking,
        cache::{CacheSession, DirectoryKind, DirectoryRequest, Lease, Sharing},
        cancelled,
    },
};

/// Requests for files in one message, each of at most 42 bytes.
const FILE_REQUESTS: usize = 4096;

/// Both directions of a call, after its head.
pub struct Session {
    /// The client's messages.
    pub incoming: Messages<v1::BuildRequest>,
    /// Requests to the client, which join the build's other updates.
    pub requests: mpsc::Sender<Update>,
    /// The manager that has forwarded the call, if one has.
    pub manager: Option<NodeId>,
}

impl Session {
    /// The `data` up to `end`.
    pub(super) fn archive(&mut self) -> BoxStream<'_, io::Result<Bytes>> {
        let pieces = self.incoming.by_ref().map(|message| match message.map(|message| message.part) {
            Ok(Some(Part::Data(data))) => Some(Ok(data)),
            Ok(Some(Part::End(_))) => None,
            other => Some(Err(io::Error::other(other.err().unwrap_or_else(unexpected).message))),
        });
        let cut_short = stream::once(ready(Some(Err(io::ErrorKind::UnexpectedEof.into()))));
        pieces.chain(cut_short).take_while(|piece| ready(piece.is_some())).filter_map(ready).boxed()
    }

    /// Updates a mirror of the client's next directory. Builds of one directory that overlap get a mirror each.
    pub(super) async fn directory(
        &mut self,
        directory: &v1::BuildDirectory,
        key: String,
        cache: &CacheSession,
        limit_bytes: u64,
    ) -> Result<Context, Failure> {
        let listing = self.listing(limit_bytes).await?;
        // The lease goes with each blocking call, which outlives this future if the client leaves.
        let lease = lease(directory, key, cache).await?;
        let (mut mirror, mut lease) = blocking(move || Ok((Mirror::open(&lease.path(), listing, limit_bytes)?, lease))).await?;
        self.request(&mirror.requests()).await?;
        while !mirror.is_complete() {
            let Part::Chunks(v1::BuildChunks { chunks }) = self.next().await? else { return Err(unexpected()) };
            (mirror, lease) = blocking(move || chunks.iter().try_for_each(|chunk| mirror.write(chunk)).map(|()| (mirror, lease))).await?;
        }
        let rules = directory.ignore_rules.clone();
        blocking(move || {
            let (path, digests, totals) = mirror.finish()?;
            Ok(Context { mirrored: Some((lease, totals)), ..Context::open(path, digests, rules)? })
        })
        .await
    }

    async fn listing(&mut self, limit_bytes: u64) -> Result<Listing, Failure> {
        let mut listing = Listing::new(limit_bytes);
        loop {
            let Part::Entries(batch) = self.next().await? else { return Err(unexpected()) };
            batch.entries.into_iter().try_for_each(|entry| listing.push(entry))?;
            if batch.is_last {
                return Ok(listing);
            }
        }
    }

    async fn request(&mut self, files: &[v1::BuildFileRequest]) -> Result<(), Failure> {
        for files in files.chunks(FILE_REQUESTS).chain([&[][..]]) {
            let batch = v1::BuildFileRequests { files: files.to_vec(), is_last: files.is_empty() };
            self.send(Update::FileRequests(batch)).await?;
        }
        Ok(())
    }

    pub(super) async fn send(&mut self, request: Update) -> Result<(), Failure> {
        unless_stalled(self.requests.send(request)).await?.map_err(|_| cancelled())
    }

    async fn next(&mut self) -> Result<Part, Failure> {
        let message = unless_stalled(self.incoming.next()).await?;
        message.ok_or_else(|| interrupted(&io::Error::from(io::ErrorKind::UnexpectedEof)))??.part.ok_or_else(unexpected)
    }
}

async fn lease(directory: &v1::BuildDirectory, key: String, cache: &CacheSession) -> Result<Lease, Failure> {
    let request = DirectoryRequest {
        kind: DirectoryKind::Context,
        key,
        sharing: Sharing::Private,
        description: format!("context {}", directory.key),
    };
    let lease = cache.lease(vec![request]).await?.remove(0);
    // A mirror is usable in any state, so an interrupted upload is resumed.
    lease.ready();
    Ok(lease)
}
