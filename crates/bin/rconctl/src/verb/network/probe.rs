//! Temporary overlays and probe targets, with which `swarm provision` and `network doctor` test paths without containers.

use std::{
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
    time::Duration,
};

use futures::future::join_all;
use rcon_proto::v1::{self, open_probe_request::Target};
use rcon_rpc::tonic::{Response, Status, Streaming};
use rcon_types::FailureKind;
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
/// Another process may be about to attach to its network, unless that is this much older than ours.
const ABANDONED_AFTER_MS: u64 = 60_000;
/// How many subnets are tried for a network.
const SUBNETS_TRIED: u8 = 8;

/// Tells this process's networks from those of other clients, which may have the same process id.
static RUN_ID: LazyLock<[u8; 8]> = LazyLock::new(|| RandomState::new().hash_one(()).to_le_bytes());

/// The name of one of this process's two temporary overlays.
pub fn network_name(encrypted: bool) -> String {
    let [a, b, c, ..] = *RUN_ID;
    format!("rcon-test-{a:02x}{b:02x}{c:02x}-{}", if encrypted { "encrypted" } else { "plain" })
}

/// Creates that overlay, unless an earlier call has.
pub async fn create_network(manager: &Agent, encrypted: bool) -> Result<(), Report> {
    let mut attempt = 0;
    loop {
        let spec = network_spec(encrypted, RUN_ID[3].wrapping_add(attempt));
        let request = v1::CreateNetworkRequest { spec: Some(spec), ..Default::default() };
        let Err(report) = answer(manager.control().create_network(request)).await else { return Ok(()) };
        attempt += 1;
        if report.kind() != FailureKind::AlreadyExists {
            return Err(report);
        }
        // Either the name or the subnet is taken.
        if listing::cluster_network(manager, network_name(encrypted)).await.is_ok() {
            return Ok(());
        }
        if attempt == SUBNETS_TRIED {
            return Err(report.with_hint("the test needs a free subnet in 198.19.0.0/16; `rconctl network rm` frees one".to_owned()));
        }
    }
}

fn network_spec(encrypted: bool, subnet: u8) -> v1::NetworkSpec {
    let name = network_name(encrypted);
    let mut spec = v1::NetworkSpec { name, driver: "overlay".into(), attachable: true, internal: true, ..Default::default() };
    spec.labels.insert(LABEL.to_owned(), String::new());
    spec.set_encrypted(encrypted);
    // From the range for benchmarks (RFC 2544): the cluster's pool may be full, or have subnets too small for all hosts.
    let address = vec![198, 19, subnet, if encrypted { 0 } else { 128 }];
    spec.subnets.push(v1::Subnet { prefix: Some(v1::Prefix { address: address.into(), length: 25 }), ..Default::default() });
    spec
}

/// Removes this process's temporary overlays, and unused ones that earlier processes have left.
pub async fn remove_networks(manager: &Agent) -> Result<(), Report> {
    let (own, abandoned) = removable(listing::cluster_networks(manager).await?);
    let remove = async |network| answer(manager.control().remove_network(v1::NetworkReference { network })).await;
    for network in abandoned {
        let _ = remove(network).await;
    }
    for network in own {
        remove(network).await?;
    }
    Ok(())
}

/// The names of this process's networks, and of abandoned ones. Only the cluster's times are compared, as the client's clock may differ.
fn removable(networks: Vec<v1::Network>) -> (Vec<String>, Vec<String>) {
    let temporary = |network: v1::Network| Some((network.spec.filter(|spec| spec.labels.contains_key(LABEL))?.name, network.created_ms));
    let names = [true, false].map(network_name);
    let (own, others): (Vec<_>, Vec<_>) = networks.into_iter().filter_map(temporary).partition(|(name, _)| names.contains(name));
    let began_ms = own.iter().map(|(_, created_ms)| *created_ms).min().unwrap_or(0);
    let abandoned = others.into_iter().filter(|(_, created_ms)| began_ms.saturating_sub(*created_ms) > ABANDONED_AFTER_MS);
    (own.into_iter().map(|(name, _)| name).collect(), abandoned.map(|(name, _)| name).collect())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_much_older_temporary_overlays_of_other_processes_are_abandoned() {
        let network = |name: &str, created_ms| {
            let spec = v1::NetworkSpec { name: name.to_owned(), ..network_spec(true, 0) };
            v1::Network { spec: Some(spec), created_ms, ..Default::default() }
        };
        let users = v1::Network { spec: Some(v1::NetworkSpec { name: "app".into(), ..Default::default() }), ..Default::default() };
        let own = network_name(true);
        let all = vec![users, network("old", 1), network("recent", 99_000), network("later", 101_000), network(&own, 100_000)];
        assert_eq!(removable(all), (vec![own], vec!["old".to_owned()]));
    }
}
