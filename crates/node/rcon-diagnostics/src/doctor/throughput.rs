//! The service `Throughput`.

use std::net::IpAddr;

use rcon_net::{NetError, Transferred};
use rcon_proto::{convert, v1};
use rcon_rpc::{
    failure_to_status,
    tonic::{Request, Response, Status, Streaming},
    v1::throughput_server::ThroughputHandler,
};
use rcon_types::ContainerId;

use super::probe_target;
use crate::figures::Figures;

type Reply = Result<Response<v1::ThroughputResponse>, Status>;

/// This node's end of a measurement.
pub struct ThroughputService(pub Figures);

impl ThroughputService {
    fn reply(&self, outcome: Result<Transferred, NetError>) -> Reply {
        let Transferred { bytes, elapsed } = outcome.map_err(|error| failure_to_status(error.failure()))?;
        let elapsed_us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        Ok(Response::new(v1::ThroughputResponse { bytes, elapsed_us, backend: self.0.networking.tunnel.backend().to_owned() }))
    }
}

impl ThroughputHandler for ThroughputService {
    type OpenStream = probe_target::Opened;

    async fn open(&self, request: Request<Streaming<v1::OpenProbeRequest>>) -> Result<Response<Self::OpenStream>, Status> {
        probe_target::open(self.0.networking.clone(), request.into_inner()).await.map(Response::new)
    }

    async fn transmit(&self, request: Request<v1::ThroughputRequest>) -> Reply {
        let (probe, receiver) = parse(request.get_ref())?;
        self.reply(self.0.net.transmit_stream(probe, receiver).await)
    }

    async fn receive(&self, request: Request<v1::ThroughputRequest>) -> Reply {
        let (probe, receiver) = parse(request.get_ref())?;
        self.reply(self.0.net.receive_stream(probe, receiver).await)
    }
}

fn parse(request: &v1::ThroughputRequest) -> Result<(ContainerId, IpAddr), Status> {
    let receiver = convert::ip("receiver", &request.receiver).ok().flatten();
    request.probe.parse().ok().zip(receiver).ok_or_else(|| Status::invalid_argument("malformed probe id or address"))
}
