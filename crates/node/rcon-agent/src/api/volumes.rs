//! The service `Volumes`.

use futures::{StreamExt, stream};
use rcon_proto::v1::{self, import_volume_request::Part};
use rcon_rpc::{
    batches, failure_to_status,
    tonic::{Request, Streaming},
    v1::volumes_server::VolumesHandler,
};

use super::wire::{Replies, Reply, confirmed_upload, missing_head, reply, reply_stream};

/// Volumes over gRPC.
pub struct VolumesService(pub rcon_operations::Volumes);

impl VolumesHandler for VolumesService {
    async fn create(&self, request: Request<v1::CreateVolumeRequest>) -> Reply<v1::VolumeView> {
        reply(self.0.create(request.into_inner()).await)
    }

    type StreamListStream = Replies<v1::ListVolumesResponse>;

    async fn stream_list(&self, request: Request<v1::ListVolumesRequest>) -> Reply<Self::StreamListStream> {
        batches::respond(self.0.list(request.into_inner()).await)
    }

    async fn inspect(&self, request: Request<v1::VolumeReference>) -> Reply<v1::VolumeView> {
        reply(self.0.inspect_with_warning(&request.into_inner().volume).await)
    }

    async fn remove(&self, request: Request<v1::RemoveVolumeRequest>) -> Reply<v1::RemoveVolumeResponse> {
        reply(self.0.remove_unless_needed(request.into_inner()).await)
    }

    type StreamPruneStream = Replies<v1::PruneVolumesResponse>;

    async fn stream_prune(&self, request: Request<v1::PruneVolumesRequest>) -> Reply<Self::StreamPruneStream> {
        batches::respond(self.0.prune(request.into_inner()).await)
    }

    type ExportStream = Replies<v1::TarPiece>;

    async fn export(&self, request: Request<v1::ExportVolumeRequest>) -> Reply<Self::ExportStream> {
        let warnings = self.0.check_source(&request.get_ref().volume).await.map_err(failure_to_status)?;
        let first = (!warnings.is_empty()).then(|| v1::TarPiece { warnings, ..Default::default() });
        reply_stream(self.0.export(request.get_ref()).map(|pieces| stream::iter(first).map(Ok).chain(pieces).boxed()))
    }

    async fn import(&self, request: Request<Streaming<v1::ImportVolumeRequest>>) -> Reply<v1::VolumeView> {
        let mut messages = request.into_inner();
        let Some(v1::ImportVolumeRequest { part: Some(Part::Head(head)) }) = messages.message().await? else {
            return Err(missing_head("the first message of an import must name the volume"));
        };
        let data = |message: v1::ImportVolumeRequest| if let Some(Part::Data(data)) = message.part { Some(data) } else { None };
        reply(self.0.import(head, confirmed_upload(messages, data)).await)
    }

    async fn copy(&self, request: Request<v1::CopyVolumeRequest>) -> Reply<v1::VolumeView> {
        let warnings = self.0.check_source(&request.get_ref().source).await.map_err(failure_to_status)?;
        let mut copy = self.0.copy(request.into_inner()).await.map_err(failure_to_status)?;
        copy.warnings.extend(warnings);
        reply(Ok(copy))
    }

    async fn relocate(&self, request: Request<v1::MoveVolumeRequest>) -> Reply<v1::VolumeView> {
        reply(self.0.relocate(&request.into_inner()).await)
    }
}
