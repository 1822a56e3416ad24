//! A temporary encrypted overlay and probe targets, which test the paths between nodes without containers. A process has one such overlay.

use std::{
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
    time::Duration,
};

use rcon_proto::v1::{self, open_probe_request::Target};
use rcon_types::{Failure, FailureKind};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::{Channel, batches::collect, status_to_failure, v1::control_client::ControlClient};

/// Marks the temporary networks, so that a run removes those of an interrupted one.
const LABEL: &str = "rcon.provision-test";
/// The longest wait for a target to open or close.
const WAIT: Duration = Duration::from_secs(60);
/// Another process may be about to attach to its network, unless that is this much older than ours.
const ABANDONED_AFTER_MS: u64 = 60_000;
/// How many subnets are tried for a network.
const SUBNETS_TRIED: u8 = 8;
/// How long the nodes may take to release their addresses, and the pause between two attempts to remove the network.
const RELEASE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

/// Tells this process's network from those of other clients, which may have the same process id.
static RUN_ID: LazyLock<[u8; 8]> = LazyLock::new(|| RandomState::new().hash_one(()).to_le_bytes());

/// The name of this process's temporary overlay.
#[must_use]
pub fn name() -> String {
    let [a, b, c, ..] = *RUN_ID;
    format!("rcon-test-{a:02x}{b:02x}{c:02x}-encrypted")
}

/// Creates that overlay, unless an earlier call has.
///
/// # Errors
/// When the manager refuses it, or no subnet is free.
pub async fn create(manager: Channel) -> Result<(), Failure> {
    let (mut control, mut attempt) = (ControlClient::new(manager), 0);
    loop {
        let request = v1::CreateNetworkRequest { spec: Some(spec(RUN_ID[3].wrapping_add(attempt))), ..Default::default() };
        let Err(failure) = control.create_network(request).await.map_err(status_to_failure) else { return Ok(()) };
        attempt += 1;
        if failure.kind != FailureKind::AlreadyExists {
            return Err(failure);
        }
        // Either the name or the subnet is taken.
        if collect(control.stream_network(v1::NetworkReference { network: name() })).await.is_ok() {
            return Ok(());
        }
        if attempt == SUBNETS_TRIED {
            return Err(failure.hint("the test needs a free subnet in 198.19.0.0/16; `rconctl network rm` frees one"));
        }
    }
}

fn spec(subnet: u8) -> v1::NetworkSpec {
    let mut spec = v1::NetworkSpec { name: name(), driver: "overlay".into(), attachable: true, internal: true, ..Default::default() };
    spec.labels.insert(LABEL.to_owned(), String::new());
    spec.set_encrypted(true);
    // From the range for benchmarks (RFC 2544): the cluster's pool may be full, or have subnets too small for all hosts.
    let prefix = v1::Prefix { address: vec![198, 19, subnet, 0].into(), length: 25 };
    spec.subnets.push(v1::Subnet { prefix: Some(prefix), ..Default::default() });
    spec
}

/// Removes this process's temporary overlay, and unused ones that earlier processes have left.
///
/// # Errors
/// When the manager does not answer, or a node has not released its address yet.
pub async fn remove(manager: Channel) -> Result<(), Failure> {
    let mut control = ControlClient::new(manager);
    let (own, abandoned) =
        removable(collect(control.stream_networks(v1::ListNetworksRequest {})).await.map_err(status_to_failure)?.networks);
    for network in abandoned {
        let _ = control.remove_network(v1::NetworkReference { network }).await;
    }
    let Some(network) = own else { return Ok(()) };
    control.remove_network(v1::NetworkReference { network }).await.map(drop).map_err(status_to_failure)
}

/// Repeats [`remove`] while the nodes release the addresses of dropped targets.
///
/// # Errors
/// When that takes over ten seconds.
pub async fn remove_when_released(manager: Channel) -> Result<(), Failure> {
    let began = Instant::now();
    while let Err(failure) = remove(manager.clone()).await {
        if began.elapsed() > RELEASE {
            let name = name();
            let failure = failure.during(format!("the temporary overlay `{name}` may be left"));
            return Err(failure.hint(format!("when the nodes and a manager are up, `rconctl network rm {name}` removes it")));
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// The name of this process's network, and those of abandoned ones. Only the cluster's times are compared, as the client's clock may differ.
fn removable(networks: Vec<v1::Network>) -> (Option<String>, Vec<String>) {
    let temporary = |network: v1::Network| Some((network.spec.filter(|spec| spec.labels.contains_key(LABEL))?.name, network.created_ms));
    let (mut own, others): (Vec<_>, Vec<_>) = networks.into_iter().filter_map(temporary).partition(|(other, _)| *other == name());
    let Some((own, began_ms)) = own.pop() else { return (None, Vec::new()) };
    let abandoned = others.into_iter().filter(|(_, created_ms)| began_ms.saturating_sub(*created_ms) > ABANDONED_AFTER_MS);
    (Some(own), abandoned.map(|(name, _)| name).collect())
}

/// What other hosts probe. The daemon also closes it when this is dropped.
pub struct ProbeTarget {
    /// Its id and its address.
    pub opened: v1::OpenProbeResponse,
    requests: mpsc::Sender<v1::OpenProbeRequest>,
    responses: Streaming<v1::OpenProbeResponse>,
}

impl ProbeTarget {
    /// Opens one with `Doctor.OpenProbe` or `Throughput.Open`.
    ///
    /// # Errors
    /// When the node refuses, or does not answer within a minute.
    pub async fn open<F>(target: Target, call: impl FnOnce(ReceiverStream<v1::OpenProbeRequest>) -> F) -> Result<Self, Status>
    where
        F: Future<Output = Result<Response<Streaming<v1::OpenProbeResponse>>, Status>>,
    {
        let (requests, stream) = mpsc::channel(1);
        let _ = requests.try_send(v1::OpenProbeRequest { target: Some(target) });
        let mut responses = call(ReceiverStream::new(stream)).await?.into_inner();
        let opened = timeout(WAIT, responses.message()).await.unwrap_or(Ok(None))?;
        Ok(Self { opened: opened.ok_or_else(|| Status::deadline_exceeded("rcond has not answered"))?, requests, responses })
    }

    /// Returns when their ports or addresses are free again.
    pub async fn close_all(targets: Vec<Self>) {
        let mut closing = Vec::new();
        for Self { requests, responses, .. } in targets {
            drop(requests);
            closing.push(responses);
        }
        let closed = async {
            for mut responses in closing {
                let _ = responses.message().await;
            }
        };
        // The next step fails with its own message if a target is still there.
        let _ = timeout(WAIT, closed).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_much_older_temporary_overlays_of_other_processes_are_abandoned() {
        let network = |name: &str, created_ms| v1::Network {
            spec: Some(v1::NetworkSpec { name: name.to_owned(), ..spec(0) }),
            created_ms,
            ..Default::default()
        };
        let users = v1::Network { spec: Some(v1::NetworkSpec { name: "app".into(), ..Default::default() }), ..Default::default() };
        let own = name();
        let all = vec![users, network("old", 1), network("recent", 99_000), network("later", 101_000), network(&own, 100_000)];
        assert_eq!(removable(all), (Some(own), vec!["old".to_owned()]));
    }
}
