//! The service `Images`.

use rcon_proto::v1::{self, import_request::Part as ImportPart, load_request::Part as LoadPart};
use rcon_rpc::{
    batches,
    tonic::{Request, Streaming},
    v1::images_server::ImagesHandler,
};

use super::wire::{Replies, Reply, missing_head, reply, reply_stream, upload};

/// Images of this host over gRPC.
pub struct ImagesService(pub rcon_operations::Images);

impl ImagesHandler for ImagesService {
    async fn import(&self, request: Request<Streaming<v1::ImportRequest>>) -> Reply<v1::ImportResponse> {
        let mut messages = request.into_inner();
        let Some(v1::ImportRequest { part: Some(ImportPart::Head(head)) }) = messages.message().await? else {
            return Err(missing_head("the first message of an import must be its header"));
        };
        let data = |message: v1::ImportRequest| if let Some(ImportPart::Data(data)) = message.part { Some(data) } else { None };
        reply(self.0.import(head, upload(messages, data)).await)
    }

    async fn load(&self, request: Request<Streaming<v1::LoadRequest>>) -> Reply<v1::LoadResponse> {
        let mut messages = request.into_inner();
        let Some(v1::LoadRequest { part: Some(LoadPart::Head(head)) }) = messages.message().await? else {
            return Err(missing_head("the first message of a load must be its header"));
        };
        let data = |message: v1::LoadRequest| if let Some(LoadPart::Data(data)) = message.part { Some(data) } else { None };
        reply(self.0.load(head, upload(messages, data)).await)
    }

    type SaveStream = Replies<v1::ArchivePiece>;

    async fn save(&self, request: Request<v1::SaveRequest>) -> Reply<Self::SaveStream> {
        reply_stream(Ok(self.0.save(request.into_inner().images)))
    }

    type PullStream = Replies<v1::TransferUpdate>;

    async fn pull(&self, request: Request<v1::PullImageRequest>) -> Reply<Self::PullStream> {
        reply_stream(self.0.pull(request.into_inner()))
    }

    type PushStream = Replies<v1::TransferUpdate>;

    async fn push(&self, request: Request<v1::PushImageRequest>) -> Reply<Self::PushStream> {
        reply_stream(self.0.push(request.into_inner()))
    }

    async fn list_tags(&self, request: Request<v1::ListTagsRequest>) -> Reply<v1::ListTagsResponse> {
        reply(self.0.list_tags(request.into_inner()).await)
    }

    async fn log_in(&self, request: Request<v1::LogInRequest>) -> Reply<v1::LogInResponse> {
        reply(self.0.log_in(request.into_inner()).await)
    }

    async fn resolve(&self, request: Request<v1::ResolveImageRequest>) -> Reply<v1::ResolveImageResponse> {
        reply(self.0.resolve(request.into_inner()).await)
    }

    async fn replicate(&self, request: Request<v1::PinnedImage>) -> Reply<v1::ReplicateImageResponse> {
        reply(self.0.replicate(request.into_inner()).await)
    }

    async fn create_index(&self, request: Request<v1::CreateIndexRequest>) -> Reply<v1::CreateIndexResponse> {
        reply(self.0.create_index(request.into_inner()).await)
    }

    async fn find_platforms(&self, request: Request<v1::FindPlatformsRequest>) -> Reply<v1::FindPlatformsResponse> {
        reply(self.0.find_platforms(request.into_inner()).await.map(|platforms| v1::FindPlatformsResponse { platforms }))
    }

    async fn keep_copy(&self, request: Request<v1::PinnedImage>) -> Reply<v1::KeepCopyResponse> {
        reply(self.0.keep_copy(request.into_inner()).await.map(|()| v1::KeepCopyResponse {}))
    }

    type StreamListStream = Replies<v1::ListImagesResponse>;

    async fn stream_list(&self, request: Request<v1::StreamImagesRequest>) -> Reply<Self::StreamListStream> {
        batches::respond(self.0.list(&request.into_inner().filters).await)
    }

    async fn inspect(&self, request: Request<v1::ImageReference>) -> Reply<v1::ImageDetail> {
        reply(self.0.inspect(request.into_inner()).await)
    }

    async fn tag(&self, request: Request<v1::TagRequest>) -> Reply<v1::TagResponse> {
        reply(self.0.tag(request.into_inner()).await.map(|()| v1::TagResponse {}))
    }

    async fn remove(&self, request: Request<v1::RemoveImageRequest>) -> Reply<v1::RemoveImageResponse> {
        reply(self.0.remove(request.into_inner()).await)
    }

    type StreamPruneStream = Replies<v1::PruneImagesResponse>;

    async fn stream_prune(&self, request: Request<v1::PruneImagesRequest>) -> Reply<Self::StreamPruneStream> {
        batches::respond(self.0.prune(request.into_inner()).await)
    }
}
