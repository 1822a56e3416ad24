//! Temporary overlays and probe targets, with which `swarm provision` and `network doctor` test paths without containers.

use std::time::Duration;

use futures::future::join_all;
use rcon_proto::v1::{self, open_probe_request::Target};
use rcon_rpc::tonic::{Response, Status, Streaming};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    connect::{Agent, answer},
    listing,
    report::Report,
};

/// Marks the temporary networks, so that a run removes those of an interrupted one.
const LABEL: &str = "rcon.provision-test";
/// The longest wait for a target to open or close.
const WAIT: Duration = Duration::from_secs(60);

/// What the names of this process's networks start with.
fn prefix() -> String {
    format!("rcon-test-{}-", std::process::id())
}

/// One of this process's two temporary overlays.
pub fn network_spec(encrypted: bool) -> v1::NetworkSpec {
    let name = prefix() + if encrypted { "encrypted" } else { "plain" };
    let mut spec = v1::NetworkSpec { name, driver: "overlay".into(), attachable: true, internal: true, ..Default::default() };
    spec.labels.insert(LABEL.to_owned(), String::new());
    spec.set_encrypted(encrypted);
    // From the range for benchmarks (RFC 2544): the cluster's pool may be full, or have subnets too small for all hosts.
    let address = vec![198, 19, std::process::id().to_le_bytes()[0], if encrypted { 0 } else { 128 }];
    spec.subnets.push(v1::Subnet { prefix: Some(v1::Prefix { address: address.into(), length: 25 }), ..Default::default() });
    spec
}

/// Removes all temporary overlays. Those of another process may be in use, and then stay.
pub async fn remove_networks(manager: &Agent) -> Result<(), Report> {
    let networks = listing::cluster_networks(manager).await?;
    for spec in networks.into_iter().filter_map(|network| network.spec).filter(|spec| spec.labels.contains_key(LABEL)) {
        let removed = answer(manager.control().remove_network(v1::NetworkReference { network: spec.name.clone() })).await;
        if spec.name.starts_with(&prefix()) {
            removed?;
        }
    }
    Ok(())
}

/// What other hosts probe. The daemon also closes it when this is dropped.
pub struct ProbeTarget {
    pub opened: v1::OpenProbeResponse,
    requests: mpsc::Sender<v1::OpenProbeRequest>,
    responses: Streaming<v1::OpenProbeResponse>,
}

impl ProbeTarget {
    /// Opens one with `Doctor.OpenProbe` or `Throughput.Open`.
    pub async fn open(
        target: Target,
        call: impl AsyncFnOnce(ReceiverStream<v1::OpenProbeRequest>) -> Result<Response<Streaming<v1::OpenProbeResponse>>, Status>,
    ) -> Result<Self, Status> {
        let (requests, stream) = mpsc::channel(1);
        let _ = requests.try_send(v1::OpenProbeRequest { target: Some(target) });
        let mut responses = call(ReceiverStream::new(stream)).await?.into_inner();
        let opened = timeout(WAIT, responses.message()).await.unwrap_or(Ok(None))?;
        Ok(Self { opened: opened.ok_or_else(|| Status::deadline_exceeded("rcond has not answered"))?, requests, responses })
    }

    /// Returns when their ports or addresses are free again.
    pub async fn close_all(targets: impl IntoIterator<Item = Option<Self>>) {
        let close = |Self { requests, mut responses, .. }| async move {
            drop(requests);
            // The next step fails with its own message if the target is still there.
            let _ = timeout(WAIT, responses.message()).await;
        };
        join_all(targets.into_iter().flatten().map(close)).await;
    }
}
