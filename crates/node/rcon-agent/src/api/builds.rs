//! The service `Builds`.

use std::future::ready;

use futures::{StreamExt, TryStreamExt, stream};
use rcon_operations::{Origin, Session, Source};
use rcon_proto::v1::{self, build_request::Part};
use rcon_rpc::{
    batches,
    tonic::{Request, Status, Streaming},
    v1::builds_server::BuildsHandler,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::wire::{Replies, Reply, incoming, missing_head, reply_stream};

/// Requests to the client that may wait.
const REQUESTS: usize = 4;

/// Image builds on this host over gRPC.
pub struct BuildsService(pub rcon_operations::Builds);

impl BuildsHandler for BuildsService {
    type BuildSessionStream = Replies<v1::BuildUpdate>;

    async fn build_session(&self, request: Request<Streaming<v1::BuildRequest>>) -> Reply<Self::BuildSessionStream> {
        let manager = request.extensions().get::<Origin>().map(|origin| origin.node);
        let mut messages = request.into_inner();
        let head = head(&mut messages).await?;
        let (requests, queued) = mpsc::channel(REQUESTS);
        let (builds, session) = (self.0.clone(), Session { incoming: incoming(messages), requests, manager });
        let started = Box::pin(async move { builds.start_from(head, Source::Session(session)).await });
        // The response ends with the build's updates, whoever can still make requests.
        let updates = stream::once(started).try_flatten().map(Some).chain(stream::once(ready(None))).boxed();
        let requests = ReceiverStream::new(queued).map(|update| Some(Ok(v1::BuildUpdate { update: Some(update) })));
        reply_stream(Ok(stream::select(updates, requests).take_while(|update| ready(update.is_some())).filter_map(ready).boxed()))
    }

    type ListCacheStream = Replies<v1::ListBuildCacheResponse>;

    async fn list_cache(&self, _: Request<v1::ListBuildCacheRequest>) -> Reply<Self::ListCacheStream> {
        batches::respond(self.0.list_cache().await)
    }

    type PruneCacheStream = Replies<v1::PruneBuildCacheResponse>;

    async fn prune_cache(&self, request: Request<v1::PruneBuildCacheRequest>) -> Reply<Self::PruneCacheStream> {
        batches::respond(self.0.prune_cache(request.into_inner()).await)
    }
}

async fn head(messages: &mut Streaming<v1::BuildRequest>) -> Result<v1::BuildHead, Status> {
    match messages.message().await? {
        Some(v1::BuildRequest { part: Some(Part::Head(head)) }) => Ok(head),
        _ => Err(missing_head("the first message of a build must be its header")),
    }
}
