//! The services `System` and `DiskUsage`.

use rcon_proto::v1;
use rcon_rpc::{
    batches,
    tonic::Request,
    v1::{disk_usage_server::DiskUsageHandler, system_server::SystemHandler},
};

use super::wire::{Replies, Reply, reply, reply_stream};

/// The host as a whole over gRPC.
pub struct SystemService(pub rcon_operations::System);

impl SystemHandler for SystemService {
    async fn info(&self, _: Request<v1::InfoRequest>) -> Reply<v1::InfoResponse> {
        reply(self.0.info().await)
    }

    async fn set_log_filter(&self, request: Request<v1::SetLogFilterRequest>) -> Reply<v1::SetLogFilterResponse> {
        reply(self.0.set_log_filter(&request.into_inner().filter).map(|()| v1::SetLogFilterResponse {}))
    }

    type EventsStream = Replies<v1::HostEvent>;

    async fn events(&self, request: Request<v1::EventsRequest>) -> Reply<Self::EventsStream> {
        reply_stream(self.0.events(request.into_inner()))
    }
}

impl DiskUsageHandler for SystemService {
    type StreamMeasureStream = Replies<v1::MeasureResponse>;

    async fn stream_measure(&self, request: Request<v1::MeasureRequest>) -> Reply<Self::StreamMeasureStream> {
        batches::respond(self.0.disk_usage(request.into_inner()).await)
    }
}
