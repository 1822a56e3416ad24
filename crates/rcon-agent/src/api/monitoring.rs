//! The service `Monitoring`.

use rcon_proto::v1;
use rcon_rpc::{
    Routes, batches,
    tonic::{self, Request},
    v1::monitoring_server::{Monitoring, MonitoringServer},
};

use super::{
    forwarding::Forwarding,
    wire::{Replies, Reply},
};
use crate::{observe::sample::Sampler, peers::client::Peers};

/// Adds the service to the routes of the local socket.
pub fn with_monitoring(routes: Routes, sampler: Sampler, peers: &Peers) -> Routes {
    routes.add_service(Forwarding::new(MonitoringServer::new(MonitoringService(sampler)), peers))
}

/// The load and health of this host over gRPC.
pub struct MonitoringService(pub Sampler);

#[tonic::async_trait]
impl Monitoring for MonitoringService {
    type SampleStream = Replies<v1::HostSample>;

    async fn sample(&self, request: Request<v1::SampleRequest>) -> Reply<Self::SampleStream> {
        batches::respond(self.0.sample(request.into_inner()).await)
    }
}
