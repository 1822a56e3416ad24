//! The service `Builds`.

use futures::{StreamExt, TryStreamExt, stream};
use rcon_proto::v1::{self, build_request::Part};
use rcon_rpc::{
    batches,
    tonic::{Request, Streaming},
    v1::builds_server::BuildsHandler,
};

use super::wire::{Replies, Reply, confirmed_upload, missing_head, reply_stream};
use crate::operations;

/// Image builds on this host over gRPC.
pub struct BuildsService(pub operations::Builds);

impl BuildsHandler for BuildsService {
    type BuildStream = Replies<v1::BuildUpdate>;

    async fn build(&self, request: Request<Streaming<v1::BuildRequest>>) -> Reply<Self::BuildStream> {
        let mut messages = request.into_inner();
        let Some(v1::BuildRequest { part: Some(Part::Head(head)) }) = messages.message().await? else {
            return Err(missing_head("the first message of a build must be its header"));
        };
        let data = |message: v1::BuildRequest| if let Some(Part::Data(data)) = message.part { Some(data) } else { None };
        let (builds, mut context) = (self.0.clone(), confirmed_upload(messages, data));
        let started = Box::pin(async move { builds.start(head, &mut context).await });
        reply_stream(Ok(stream::once(started).try_flatten().boxed()))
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
