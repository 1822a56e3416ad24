//! Whether the nodes publish the ports of services, and whether their firewalls let clients in.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{StreamExt, stream};
use rcon_proto::v1;
use rcon_rpc::{batches::collect, v1::monitoring_client::MonitoringClient};
use rcon_rules::text::{id_text, printable};
use rcon_types::{id::NodeKind, list::abridged};

use crate::{connect::Agent, listing};

/// How long all nodes together may take to answer. `rconctl status` reports the ports of the others.
const DEADLINE: Duration = Duration::from_secs(2);
/// The nodes that are asked at a time.
const FAN_OUT: usize = 32;
/// The most warnings that are printed.
const MAX_WARNINGS: usize = 10;
/// The most nodes that one warning names.
const NAMED_NODES: usize = 5;

/// The [`warnings`] of the services whose ports a change has altered, for a command that does not wait for them.
pub async fn warnings_of_change(agent: &Agent, changed: &[v1::ServiceView]) -> Vec<String> {
    let endpoint = |spec: Option<&v1::ServiceSpec>| spec.and_then(|spec| spec.endpoint.clone());
    let is_altered = |service: &v1::Service| endpoint(service.spec.as_ref()) != endpoint(service.previous_spec.as_ref());
    let altered: Vec<_> = changed.iter().filter(|view| view.service.iter().any(is_altered)).cloned().collect();
    Box::pin(warnings(agent, &altered)).await
}

/// A warning for each port of these services that a node cannot publish, as when another program has it, or that its firewall closes.
pub async fn warnings(agent: &Agent, services: &[v1::ServiceView]) -> Vec<String> {
    let services = || services.iter().flat_map(|view| &view.service);
    let ports = services().flat_map(|service| &service.ports);
    let ports: BTreeSet<String> = ports.map(|port| format!("{}/{}", port.published, port.protocol)).collect();
    if ports.is_empty() {
        return Vec::new();
    }
    let firewalled: Vec<_> = services().flat_map(|service| &service.firewalled_ports).cloned().collect();
    let nodes = listing::nodes(agent, v1::StreamNodesRequest { stale: true, ..Default::default() }).await.unwrap_or_default();
    let ready = nodes.into_iter().filter_map(|view| view.node).filter(|node| node.state() != v1::NodeState::Down);
    let answers = stream::iter(ready).map(|node| sample(agent, node, &firewalled)).buffer_unordered(FAN_OUT);
    let samples: Vec<_> = answers.take_until(tokio::time::sleep(DEADLINE)).collect().await;
    let found: BTreeSet<String> = samples.iter().flat_map(|(name, sample)| unpublished(name, &sample.problems, &ports)).collect();
    let more = (found.len() > MAX_WARNINGS).then(|| "`rconctl status` lists more ports that nodes do not publish".to_owned());
    found.into_iter().take(MAX_WARNINGS).chain(more).chain(closed(&samples)).collect()
}

/// The name of a node and its sample, which is empty if it does not answer.
async fn sample(agent: &Agent, node: v1::Node, ports: &[v1::ServicePort]) -> (String, v1::HostSample) {
    let sample = async {
        let channel = agent.channel().forwarded_to(&id_text::<NodeKind>(&node.id))?;
        collect(MonitoringClient::new(channel).sample(v1::SampleRequest { ports: ports.to_vec(), ..Default::default() })).await.ok()
    };
    let mut sample = Box::pin(sample).await.unwrap_or_default();
    sample.warnings.retain(|warning| warning.part == "firewall" && !ports.is_empty());
    (node.description.unwrap_or_default().hostname, sample)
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
