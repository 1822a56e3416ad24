//! The service `PortForward`.

use futures::StreamExt;
use rcon_proto::v1::{self, forward_frame::Kind};
use rcon_rpc::{
    failure_to_status, forward,
    tonic::{Request, Response, Streaming},
    v1::port_forward_server::PortForwardHandler,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::wire::{Replies, Reply, missing_head, reply};

/// Connections to the containers of this host over gRPC.
pub struct PortForwardService(pub rcon_operations::Containers);

impl PortForwardHandler for PortForwardService {
    async fn check(&self, request: Request<v1::CheckForwardRequest>) -> Reply<v1::CheckForwardResponse> {
        reply(self.0.check_forward(&request.get_ref().container))
    }

    type ForwardStream = Replies<v1::ForwardFrame>;

    async fn forward(&self, request: Request<Streaming<v1::ForwardFrame>>) -> Reply<Self::ForwardStream> {
        let (_, extensions, mut client) = request.into_parts();
        let Some(v1::ForwardFrame { kind: Some(Kind::Open(head)) }) = client.message().await? else {
            return Err(missing_head("the first message of a port forward must name the container and the port"));
        };
        self.0.record_origin(extensions.get(), &format!("port-forward {}", head.port), Some(&head.container));
        let (socket, expired) = self.0.forward(&head).await.map_err(failure_to_status)?;
        let (outgoing, frames) = mpsc::channel(forward::QUEUE);
        rcon_spawn::task(async move {
            tokio::select! {
                carried = forward::carry(socket, client, outgoing) => if let Err(status) = carried {
                    debug!(%status, "the client of a forwarded connection was lost");
                },
                () = expired => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(frames).map(Ok).boxed()))
    }
}
