//! The cluster's ports come before those of containers that were started earlier: before the host joined, or before the port was moved.
//!
//! Such a container keeps its port until the node needs it, and gets it back afterwards. So does a service that an older release stored.

use rcon_netplan::{HostNetwork, PublishedPort};
use rcon_proto::cluster_ports::ClusterPort;
use rcon_types::{Failure, MutexExt, Publication};

use super::Ports;
use crate::attachments::Table;

impl Ports {
    /// Takes the ports that `wanted` needs for the cluster out of its published ones, releases them, and says who has lost one.
    pub(crate) async fn yield_to_cluster(&self, cluster: &[ClusterPort], wanted: &mut HostNetwork, table: &Table) -> Vec<Failure> {
        let needed: Vec<ClusterPort> = cluster.iter().copied().filter(|port| is_needed(*port, wanted)).collect();
        let failures = withdraw(&needed, wanted, table);
        *self.yielded.locked() = needed;
        if !failures.is_empty() {
            // Before the kernel or the tunnel binds the port. The reconciliation calls `hold` again, and reports its failure.
            let _ = self.hold().await;
        }
        failures
    }

    /// The ports of the cluster that a task with these publications cannot have.
    pub(crate) fn kept_from_task(&self, cluster: &[ClusterPort], publications: &[Publication]) -> Vec<ClusterPort> {
        kept_from_task(cluster, &self.yielded.locked(), publications)
    }
}

/// The ports of the cluster that the routing mesh cannot publish on a node with these networks. The mesh itself is encrypted.
pub fn kept_from_mesh(cluster: &[ClusterPort], wanted: &HostNetwork) -> Vec<ClusterPort> {
    cluster.iter().copied().filter(|port| matches!(port, ClusterPort::Encrypted(_)) || is_needed(*port, wanted)).collect()
}

/// Managers refuse new services with such a port, so a task that names one has had it before.
fn kept_from_task(cluster: &[ClusterPort], needed: &[ClusterPort], publications: &[Publication]) -> Vec<ClusterPort> {
    let is_named = |(protocol, port)| {
        publications.iter().any(|asked| asked.container.protocol == protocol && asked.host.is_some_and(|range| range.ports().eq([port])))
    };
    cluster
        .iter()
        .copied()
        .filter(|port| matches!(port, ClusterPort::Control(_)) || needed.contains(port) || !is_named(port.key()))
        .collect()
}

/// The port of the cluster that `port` would take.
pub(super) fn taken_by(cluster: &[ClusterPort], port: &PublishedPort) -> Option<ClusterPort> {
    cluster.iter().copied().find(|own| own.key() == (port.protocol, port.port))
}

fn is_needed(port: ClusterPort, wanted: &HostNetwork) -> bool {
    match port {
        ClusterPort::Control(_) => true,
        // The relay yields to whoever has published its port first.
        ClusterPort::Relay(..) => false,
        ClusterPort::Data(_) => wanted.networks.values().any(|network| !network.encrypted),
        ClusterPort::Encrypted(_) => wanted.listens || wanted.has_encrypted(),
    }
}

fn withdraw(needed: &[ClusterPort], wanted: &mut HostNetwork, table: &Table) -> Vec<Failure> {
    let mut failures = Vec::new();
    for (container, ports) in &mut wanted.ports {
        let name = || table.get(container).map_or_else(|| container.short(), |networks| networks.name.to_string());
        let lost = ports.iter().filter_map(|port| taken_by(needed, port));
        failures.extend(lost.map(|port| port.refusal().during(format!("port {port} of container `{}` is no longer published", name()))));
        ports.retain(|port| taken_by(needed, port).is_none());
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTROL: ClusterPort = ClusterPort::Control(2377);
    const DATA: ClusterPort = ClusterPort::Data(4789);
    const ENCRYPTED: ClusterPort = ClusterPort::Encrypted(51820);
    const ALL: [ClusterPort; 3] = [CONTROL, DATA, ENCRYPTED];

    #[test]
    fn a_task_gets_a_port_that_it_names_while_the_node_does_not_need_it() {
        let kept = |needed: &[ClusterPort], flag| kept_from_task(&ALL, needed, &Publication::from_flag(flag).unwrap());
        assert_eq!(kept(&[DATA], "51820:51820/udp"), [CONTROL, DATA]);
        assert_eq!(kept(&[ENCRYPTED], "51820:51820/udp"), ALL);
        for flag in ["51820:80/tcp", "51820/udp", "2377:80"] {
            assert_eq!(kept(&[], flag), ALL, "{flag}");
        }
    }

    #[test]
    fn the_mesh_may_publish_the_data_port_on_a_node_without_plain_overlays() {
        assert_eq!(kept_from_mesh(&ALL, &HostNetwork::default()), [CONTROL, ENCRYPTED]);
    }
}
