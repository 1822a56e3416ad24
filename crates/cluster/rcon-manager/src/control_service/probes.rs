//! Whether the managers can connect to a node that is to be one of them. Raft dials its members and uses no relay.
//!
//! Every manager that answers tries for itself. One that is down is left out.

use std::{
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use rcon_proto::{addresses::MAX_OTHER_ADDRESSES, convert, v1};
use rcon_rpc::{Address, AddressSet, status_to_failure, tonic::Request, v1::session_reports_client::SessionReportsClient};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, NodeState, Role};
use tokio::{task::JoinSet, time::sleep};

use crate::{assignments::control_address, reports::heard_of, shared::Shared};

/// How long another manager may take for its two attempts. They take 4 s if packets are dropped, and a late answer counts as consent.
const ANSWER: Duration = Duration::from_secs(15);
/// The same for a joining host, which waits 8 s for its own answer.
const ANSWER_FOR_JOINER: Duration = Duration::from_secs(6);
/// For how long a node that sends heartbeats is dialled. Its port is closed for some seconds while its role changes.
const REOPENING: Duration = Duration::from_secs(10);
/// The pause between those attempts.
const REDIAL: Duration = Duration::from_millis(250);
/// For how many heartbeat intervals a node that no manager reaches is watched for a heartbeat.
const HEARTBEATS: u32 = 4;
/// How often it is looked at meanwhile.
const POLL: Duration = Duration::from_millis(100);

/// The host names of the managers that could not connect, each with its reason.
type Unreached = Vec<(String, String)>;

/// Refuses a node that runs and that a manager cannot connect to. One that is down cannot be checked, and is refused only if it was
/// behind NAT: demoting and promoting a manager while it is down is a way to repair it.
pub(super) async fn check_node(shared: &Shared, state: &State, id: NodeId, node: &v1::Node) -> Result<(), Failure> {
    let description = node.description.clone().unwrap_or_default();
    // An override that does not work is a mistake, whatever else does.
    let other_addresses = if node.control_address_override.is_empty() { node.other_addresses() } else { Vec::new() };
    let request = v1::ProbeNodeRequest {
        address: control_address(node).to_owned(),
        other_addresses,
        node_id: convert::id_bytes(id),
        ..Default::default()
    };
    let began = Instant::now();
    let mut unreached = ask_managers(shared, state, &request).await;
    let is_known_behind_nat = description.behind_nat && node.control_address_override.is_empty();
    if !unreached.is_empty() && !is_known_behind_nat {
        if !sends_heartbeats(shared, id).await {
            return Ok(());
        }
        // Its daemon may have been restarting.
        unreached = ask_managers(shared, state, &request).await;
        while !unreached.is_empty() && began.elapsed() < REOPENING {
            sleep(REDIAL).await;
            unreached = ask_managers(shared, state, &request).await;
        }
    }
    if unreached.is_empty() {
        return Ok(());
    }
    let public = heard_of(shared, id).await.and_then(|heard| heard.translated);
    let name = &description.hostname;
    let nat = public.map(|public| format!("node `{name}` is behind NAT (public address {public})"));
    let nat = nat.or_else(|| description.behind_nat.then(|| format!("node `{name}` is behind NAT")));
    let remedy = format!("give the public address with `rconctl node update --addr HOST:PORT {name}`");
    Err(refusal(format!("node `{name}` cannot be a manager at {}", request.address), &unreached, nat.map(|nat| (nat, remedy))))
}

/// Refuses a host that joins as a manager from `from`, and that a manager cannot connect to. A request without a greeting is not probed.
pub(crate) async fn check_joiner(shared: &Shared, state: &State, join: &v1::JoinRequest, from: Option<IpAddr>) -> Result<(), Failure> {
    let Some(description) = join.description.as_ref().filter(|_| !join.greeting.is_empty()) else { return Ok(()) };
    let address = &description.control_address;
    let others = description.other_addresses.iter().take(MAX_OTHER_ADDRESSES);
    let other_addresses = others.chain([&description.advertised_name]).cloned().collect();
    let request = v1::ProbeNodeRequest { address: address.clone(), other_addresses, greeting: join.greeting.clone(), ..Default::default() };
    let unreached = ask_managers(shared, state, &request).await;
    if unreached.is_empty() {
        return Ok(());
    }
    let advertised = address.parse::<SocketAddr>().ok().map(|address| address.ip());
    let nat = from.map(|from| from.to_canonical()).filter(|from| Some(*from) != advertised).map(|public| {
        let remedy = "give the public address with --advertise-addr".to_owned();
        (format!("this host connects from {public}, so it is probably behind NAT"), remedy)
    });
    Err(refusal(format!("this host cannot be a manager at {address}"), &unreached, nat))
}

/// Connects from this manager, twice if need be. Returns why that failed, or an empty text.
pub(crate) async fn probe(shared: &Shared, request: &v1::ProbeNodeRequest) -> String {
    let Ok(address) = request.address.parse::<Address>() else { return format!("`{}` is not HOST:PORT", request.address) };
    let addresses = AddressSet::new(address.clone());
    addresses.update(address, request.other_addresses.iter().filter_map(|other| other.parse().ok()));
    let attempt = |address: Address| {
        let (identity, node, greeting) = (shared.identity.clone(), NodeId::from_slice(&request.node_id).ok(), request.greeting.clone());
        async move {
            match node {
                Some(node) => rcon_rpc::probe(&address, &identity, node).await,
                None => rcon_rpc::probe_greeting(&address, &greeting).await,
            }
        }
    };
    let mut reason = String::new();
    for _ in 0..2 {
        let Err(failure) = addresses.race(attempt).await else { return String::new() };
        reason = failure.causes.iter().fold(failure.message.clone(), |text, cause| format!("{text}: {cause}"));
    }
    reason
}

async fn ask_managers(shared: &Shared, state: &State, request: &v1::ProbeNodeRequest) -> Unreached {
    let own = shared.identity.node_id();
    // A node need not reach its own public address.
    let is_probed = |id: NodeId| request.node_id[..] == id.to_bytes()[..];
    let mut others = JoinSet::new();
    for (id, node) in state.managers().filter(|(id, _)| *id != own && !is_probed(*id)) {
        let is_asked = convert::role(node.role) == Some(Role::Manager) && convert::node_state(node.state) != NodeState::Down;
        let Some(channel) = is_asked.then(|| shared.peers.channel(id, state).ok()).flatten() else { continue };
        let mut request = Request::new(request.clone());
        request.set_timeout(if request.get_ref().greeting.is_empty() { ANSWER } else { ANSWER_FOR_JOINER });
        others.spawn(async move { (id, SessionReportsClient::new(channel).probe_node(request).await.map_err(status_to_failure)) });
    }
    let mut reasons = if is_probed(own) { Vec::new() } else { vec![(own, Box::pin(probe(shared, request)).await)] };
    for (id, answer) in others.join_all().await {
        match answer {
            Ok(answer) => reasons.push((id, answer.into_inner().error)),
            Err(failure) => tracing::debug!(manager = %id, %failure, "a manager did not check whether it reaches a node"),
        }
    }
    let name = |id: NodeId| state.node(id).and_then(|node| node.description.as_ref()).map_or_else(|| id.short(), |d| d.hostname.clone());
    let mut unreached: Unreached = reasons.into_iter().filter(|(_, why)| !why.is_empty()).map(|(id, why)| (name(id), why)).collect();
    unreached.sort();
    unreached
}

/// Whether a heartbeat arrives from now on. The state still says Ready for a while after a node has stopped.
async fn sends_heartbeats(shared: &Shared, node: NodeId) -> bool {
    let since = Instant::now();
    loop {
        sleep(POLL).await;
        let elapsed = since.elapsed();
        let Some(heard) = heard_of(shared, node).await else { return false };
        if Duration::from_millis(heard.silent_ms) < elapsed.saturating_sub(heard.interval.duration() / 2) {
            return true;
        }
        if Duration::from_millis(heard.silent_ms) > heard.interval.duration() * HEARTBEATS {
            return false;
        }
    }
}

/// `nat` has the finding that the node is behind NAT, and how to set its public address.
fn refusal(what: String, unreached: &Unreached, nat: Option<(String, String)>) -> Failure {
    let managers: Vec<&str> = unreached.iter().map(|(manager, _)| manager.as_str()).collect();
    let mut message = format!("{what}: {} cannot connect to it", managers.join(", "));
    let mut hint = "every manager must reach every other one: open that TCP port to the managers".to_owned();
    if let Some((finding, remedy)) = nat {
        // In the message, as the Docker API shows no hints.
        message = format!("{message}, and {finding}");
        hint = format!("managers do not use relays. Use it as a worker, or forward the TCP port on its router and {remedy}");
    }
    let causes = unreached.iter().map(|(manager, why)| format!("{manager}: {why}")).collect();
    Failure { causes, ..Failure::new(FailureKind::FailedPrecondition, message).hint(hint) }
}
