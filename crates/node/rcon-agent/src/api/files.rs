//! The service `Files`.

use rcon_proto::v1::{self, write_files_request::Part};
use rcon_rpc::{
    batches,
    tonic::{Request, Streaming},
    v1::files_server::FilesHandler,
};

use super::wire::{Replies, Reply, confirmed_upload, missing_head, reply, reply_stream};

/// Files of this host's containers over gRPC.
pub struct FilesService(pub rcon_operations::Containers);

impl FilesHandler for FilesService {
    async fn stat(&self, request: Request<v1::FilePath>) -> Reply<v1::FileView> {
        reply(self.0.stat(request.into_inner()).await)
    }

    type ReadStream = Replies<v1::TarPiece>;

    async fn read(&self, request: Request<v1::ReadFilesRequest>) -> Reply<Self::ReadStream> {
        let container = request.get_ref().from.as_ref().map_or("", |from| from.container.as_str());
        self.0.record_origin(request.extensions().get(), "copy out", Some(container));
        reply_stream(self.0.read_files(request.into_inner()))
    }

    async fn write(&self, request: Request<Streaming<v1::WriteFilesRequest>>) -> Reply<v1::WriteFilesResponse> {
        let (_, extensions, mut messages) = request.into_parts();
        let Some(v1::WriteFilesRequest { part: Some(Part::Head(head)) }) = messages.message().await? else {
            return Err(missing_head("the first message of an archive must name its destination"));
        };
        self.0.record_origin(extensions.get(), "copy in", Some(head.into.as_ref().map_or("", |into| into.container.as_str())));
        let data = |message: v1::WriteFilesRequest| if let Some(Part::Data(data)) = message.part { Some(data) } else { None };
        reply(self.0.write_files(head, confirmed_upload(messages, data)).await.map(|()| v1::WriteFilesResponse {}))
    }

    type StreamDiffStream = Replies<v1::DiffResponse>;

    async fn stream_diff(&self, request: Request<v1::DiffRequest>) -> Reply<Self::StreamDiffStream> {
        batches::respond(self.0.diff(&request.into_inner().container).await)
    }

    async fn commit(&self, request: Request<v1::CommitRequest>) -> Reply<v1::CommitResponse> {
        self.0.record_origin(request.extensions().get(), "commit", Some(&request.get_ref().container));
        reply(self.0.commit(request.into_inner()).await)
    }

    type ExportStream = Replies<v1::TarPiece>;

    async fn export(&self, request: Request<v1::ExportRequest>) -> Reply<Self::ExportStream> {
        self.0.record_origin(request.extensions().get(), "export", Some(&request.get_ref().container));
        reply_stream(self.0.export(&request.into_inner().container))
    }
}
