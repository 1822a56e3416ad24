//! The service `Monitoring`.

use rcon_diagnostics::sample::Sampler;
use rcon_proto::v1;
use rcon_rpc::{batches, tonic::Request, v1::monitoring_server::MonitoringHandler};

use super::wire::{Replies, Reply};

/// The load and health of this host over gRPC.
pub struct MonitoringService(pub Sampler);

impl MonitoringHandler for MonitoringService {
    type SampleStream = Replies<v1::HostSample>;

    async fn sample(&self, request: Request<v1::SampleRequest>) -> Reply<Self::SampleStream> {
        batches::respond(self.0.sample(request.into_inner()).await)
    }
}
