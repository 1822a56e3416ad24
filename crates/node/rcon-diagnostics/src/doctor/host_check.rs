//! What `rconctl doctor` learns from a running agent: the ports and interfaces in use, and whether connections get through between this node
//! and a few others.

use std::time::Duration;

use rcon_membership::members::Member;
use rcon_net::HostNet;
use rcon_networking::reconcile::Pass;
use rcon_peers::client::Peers;
use rcon_proto::{convert, v1};
use rcon_rpc::{
    Channel,
    tonic::{Code, Status},
    v1::diagnosis_client::DiagnosisClient,
};
use rcon_types::Failure;
use tokio::{sync::watch, time::timeout};

use super::colleagues::ip_of;

/// How many other nodes are asked to connect to this one.
const PROBED_PEERS: usize = 3;
/// How long each may take, which includes its own wait for the connection.
const CALL_BACK: Duration = Duration::from_secs(5);
/// How many addresses of other nodes are returned.
const LISTED_PEERS: usize = 16;
/// How long the check waits for the daemon's warnings to be current.
const REFRESH: Duration = Duration::from_secs(3);

/// Has the problems of the host's network checked again, and waits until the daemon's warnings follow.
/// The kernel announces no change of legacy iptables, so without this a warning would outlast its cause by up to half a minute.
pub async fn refresh_warnings(net: &HostNet, mut passes: watch::Receiver<Pass>) {
    if passes.borrow().reported.is_empty() {
        return;
    }
    let refresh = async {
        let Ok(report) = net.resync().await else { return };
        let _ = passes.wait_for(|pass| *pass.reported == report.problems).await;
    };
    // A daemon that is too busy keeps its last warnings.
    let _ = timeout(REFRESH, refresh).await;
}

/// Checks this host.
pub async fn check_host(net: &HostNet, peers: &Peers) -> Result<v1::HostCheck, Failure> {
    let desired = net.desired().await.map_err(|error| error.failure())?;
    let members = peers.members().all().await;
    let own = peers.members().own().map(|own| own.node_id());
    let behind_nat = members.iter().any(|member| Some(member.id) == own && member.translated.is_some());
    let mut others: Vec<Member> = members.iter().filter(|member| Some(member.id) != own && member.translated.is_none()).cloned().collect();
    others.sort_by_key(|member| !member.is_ready);
    let addresses = others.iter().filter_map(ip_of).chain(desired.hosts.values().filter_map(|host| host.data_address));
    let peer_addresses = addresses.take(LISTED_PEERS).map(convert::ip_bytes).collect();
    others.truncate(PROBED_PEERS);

    let probe = |(member, answer): (Member, Result<Option<String>, Failure>)| v1::PeerProbe {
        hostname: member.hostname,
        outbound_error: answer.as_ref().err().map(|failure| failure.message.clone()).unwrap_or_default(),
        inbound_error: answer.ok().flatten().filter(|_| !behind_nat),
    };
    let mut probes: Vec<v1::PeerProbe> = peers.direct().call_all(others, CALL_BACK, call_back).await.into_iter().map(probe).collect();
    probes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    Ok(v1::HostCheck {
        control_port: desired.node.control_port.map_or(0, u32::from),
        data_path_port: desired.node.data_port.into(),
        encrypted_port: desired.node.encrypted_port.into(),
        data_address: desired.node.data_address.map(convert::ip_bytes).unwrap_or_default(),
        peer_addresses,
        bridges: desired.bridges.values().filter(|bridge| bridge.has_egress()).map(|bridge| bridge.device.clone()).collect(),
        probes,
        ..Default::default()
    })
}

/// Why the node could not connect to this one, empty if it could; `None` if it did not try.
async fn call_back(channel: Channel) -> Result<Option<String>, Status> {
    match DiagnosisClient::new(channel).call_back(v1::CallBackRequest {}).await {
        Ok(answer) => Ok(Some(answer.into_inner().error)),
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(status),
    }
}
