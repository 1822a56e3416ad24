//! Whether the nodes publish the ports of services, and whether their firewalls let clients in.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rcon_proto::v1;
use rcon_rpc::{Channel, batches::collect, v1::monitoring_client::MonitoringClient};
use rcon_rules::text::printable;
use rcon_state::State;
use rcon_types::{ServiceId, list::abridged};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};

use crate::shared::Shared;

/// How long all nodes together may take to answer. `rconctl status` reports the ports of the others.
const DEADLINE: Duration = Duration::from_secs(2);
/// The nodes that are asked at a time.
const FAN_OUT: usize = 32;
/// The most warnings that are printed.
const MAX_WARNINGS: usize = 10;
/// The most nodes that one warning names.
const NAMED_NODES: usize = 5;

/// A warning for each port of these services that a node cannot publish, as when another program has it, or that its firewall closes.
pub(super) async fn warnings(shared: &Shared, state: &State, ids: &[ServiceId]) -> Vec<String> {
    let services: Vec<&v1::Service> = ids.iter().filter_map(|id| state.service(*id)).collect();
    let ports: BTreeSet<String> =
        services.iter().flat_map(|service| &service.ports).map(|port| format!("{}/{}", port.published, port.protocol)).collect();
    let firewalled: Vec<_> = services.iter().flat_map(|service| &service.firewalled_ports).cloned().collect();
    let of_proxy = proxy_ports(&services);
    let Some(daemon) = shared.daemon().ok().filter(|_| !ports.is_empty() || !of_proxy.is_empty()) else { return Vec::new() };
    let ingress_nodes: BTreeSet<_> = rcon_planner::ingress_nodes(state).map(|(id, _)| id).collect();
    let mut requests: Vec<(Channel, String, &[v1::ServicePort])> = Vec::new();
    for (id, node) in state.nodes().filter(|(_, node)| node.state() != v1::NodeState::Down) {
        let own = if ingress_nodes.contains(&id) { of_proxy.as_slice() } else { &[] };
        let name = node.description.as_ref().map(|description| description.hostname.clone()).unwrap_or_default();
        let channel = daemon.forwarded_to(&id.to_string()).filter(|_| !ports.is_empty() || !own.is_empty());
        requests.extend(channel.map(|channel| (channel, name, own)));
    }
    let (mut calls, mut samples, deadline) = (JoinSet::new(), Vec::new(), Instant::now() + DEADLINE);
    loop {
        while calls.len() < FAN_OUT
            && let Some((channel, name, own)) = requests.pop()
        {
            calls.spawn(rcon_spawn::boxed(sample(channel, name, [own, firewalled.as_slice()].concat())));
        }
        let Ok(Some(answer)) = timeout_at(deadline, calls.join_next()).await else { break };
        samples.extend(answer.ok());
    }
    let found: BTreeSet<String> = samples.iter().flat_map(|(name, sample)| unpublished(name, &sample.problems, &ports)).collect();
    let more = (found.len() > MAX_WARNINGS).then(|| "`rconctl status` lists more ports that nodes do not publish".to_owned());
    found.into_iter().take(MAX_WARNINGS).chain(more).chain(closed(&samples)).collect()
}

/// The ports on which the proxy serves the routes of these services.
fn proxy_ports(services: &[&v1::Service]) -> Vec<v1::ServicePort> {
    let routes = || services.iter().flat_map(|service| &service.spec).flat_map(|spec| &spec.routes);
    let is_used = |unused_by: v1::RouteTls| routes().any(|route| route.tls() != unused_by);
    let used = [(80, v1::RouteTls::Passthrough), (443, v1::RouteTls::None)].into_iter().filter(|(_, unused_by)| is_used(*unused_by));
    used.map(|(port, _)| v1::ServicePort { protocol: "tcp".to_owned(), target: port, published: port, ..Default::default() }).collect()
}

/// The name of a node and its sample, which is empty if it does not answer.
async fn sample(channel: Channel, name: String, ports: Vec<v1::ServicePort>) -> (String, v1::HostSample) {
    let (mut client, has_ports) = (MonitoringClient::new(channel), !ports.is_empty());
    let mut sample = collect(client.sample(v1::SampleRequest { ports, ..Default::default() })).await.unwrap_or_default();
    sample.warnings.retain(|warning| warning.part == "firewall" && has_ports);
    (name, sample)
}

fn unpublished(name: &str, problems: &[v1::HostProblem], ports: &BTreeSet<String>) -> Vec<String> {
    let warning = |problem: &v1::HostProblem| {
        let port = unpublished_port(&problem.message).filter(|port| ports.contains(*port))?;
        let text = printable(&format!("node {name} does not publish port {port}: {}", problem.causes.join(": ")));
        Some(format!("{text}\n  hint: {}", printable(&problem.hint)))
    };
    problems.iter().filter_map(warning).collect()
}

/// One warning for all nodes whose firewalls close a port in the same way.
fn closed(samples: &[(String, v1::HostSample)]) -> Vec<String> {
    let mut nodes: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for (name, sample) in samples {
        for warning in &sample.warnings {
            nodes.entry((&warning.message, &warning.hint)).or_default().insert(name);
        }
    }
    let warning = |((message, hint), names): ((&str, &str), BTreeSet<&str>)| {
        let text = format!("on {}, {message}", abridged(&Vec::from_iter(names), NAMED_NODES));
        format!("{}\n  hint: {}", printable(&text), printable(hint))
    };
    nodes.into_iter().map(warning).collect()
}

/// The PORT/PROTOCOL of a node's problem with the routing mesh. Nodes report it only as text.
fn unpublished_port(message: &str) -> Option<&str> {
    message.strip_prefix("could not publish port ")?.strip_suffix(" of a service on this node")?.rsplit(':').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_recognised_with_any_address() {
        for port in ["80/tcp", "127.0.0.1:80/tcp", "[::1]:80/tcp"] {
            assert_eq!(unpublished_port(&format!("could not publish port {port} of a service on this node")), Some("80/tcp"));
        }
        assert_eq!(unpublished_port("could not publish port 80/tcp"), None);
    }
}
