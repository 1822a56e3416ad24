//! Whether the nodes publish the ports of services that have converged.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt, stream};
use rcon_compat::text::{id_text, printable};
use rcon_proto::v1;
use rcon_rpc::{batches::collect, v1::monitoring_client::MonitoringClient};
use rcon_types::id::NodeKind;

use crate::{connect::Agent, listing};

/// How long all nodes together may take to answer. `rconctl status` reports the ports of the others.
const DEADLINE: Duration = Duration::from_secs(2);
/// The nodes that are asked at a time.
const FAN_OUT: usize = 32;
/// The most warnings that are printed.
const MAX_WARNINGS: usize = 10;

/// A warning for each port of these services that a node cannot publish, as when another program has it.
pub async fn warnings(agent: &Agent, services: &[v1::ServiceView]) -> Vec<String> {
    let ports = services.iter().flat_map(|view| &view.service).flat_map(|service| &service.ports);
    let ports: BTreeSet<String> = ports.map(|port| format!("{}/{}", port.published, port.protocol)).collect();
    if ports.is_empty() {
        return Vec::new();
    }
    let nodes = listing::nodes(agent, v1::StreamNodesRequest { stale: true, ..Default::default() }).await.unwrap_or_default();
    let ready = nodes.into_iter().filter_map(|view| view.node).filter(|node| node.state() != v1::NodeState::Down);
    let answers = stream::iter(ready).map(|node| of_node(agent, node, &ports)).buffer_unordered(FAN_OUT);
    let found: BTreeSet<String> = answers.take_until(tokio::time::sleep(DEADLINE)).flat_map(stream::iter).collect().await;
    let more = (found.len() > MAX_WARNINGS).then(|| "`rconctl status` lists more ports that nodes do not publish".to_owned());
    found.into_iter().take(MAX_WARNINGS).chain(more).collect()
}

/// A node that does not answer has no warnings.
async fn of_node(agent: &Agent, node: v1::Node, ports: &BTreeSet<String>) -> Vec<String> {
    let sample = async {
        let channel = agent.channel().forwarded_to(&id_text::<NodeKind>(&node.id))?;
        collect(MonitoringClient::new(channel).sample(v1::SampleRequest::default())).await.ok()
    };
    let problems = Box::pin(sample).await.unwrap_or_default().problems;
    let name = node.description.unwrap_or_default().hostname;
    let warning = |problem: &v1::HostProblem| {
        let port = unpublished_port(&problem.message).filter(|port| ports.contains(*port))?;
        let text = printable(&format!("node {name} does not publish port {port}: {}", problem.causes.join(": ")));
        Some(format!("{text}\n  hint: {}", printable(&problem.hint)))
    };
    problems.iter().filter_map(warning).collect()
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
