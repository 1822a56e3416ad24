//! The cluster's ports come before those of containers that were started earlier: before the host joined, or before the port was moved.
//!
//! Such a container keeps its port until the node needs it, and gets it back afterwards.

use std::sync::PoisonError;

use rcon_netplan::{HostNetwork, PublishedPort};
use rcon_proto::cluster_ports::ClusterPort;
use rcon_types::Failure;

use super::Ports;
use crate::network::attachments::Table;

impl Ports {
    /// Takes the ports that `wanted` needs for the cluster out of its published ones, releases them, and says who has lost one.
    pub async fn yield_to_cluster(&self, cluster: &[ClusterPort], wanted: &mut HostNetwork, table: &Table) -> Vec<Failure> {
        let needed: Vec<ClusterPort> = cluster.iter().copied().filter(|port| is_needed(*port, wanted)).collect();
        let failures = withdraw(&needed, wanted, table);
        *self.yielded.lock().unwrap_or_else(PoisonError::into_inner) = needed;
        if !failures.is_empty() {
            // Before the kernel or the tunnel binds the port. The reconciliation calls `hold` again, and reports its failure.
            let _ = self.hold().await;
        }
        failures
    }
}

/// The port of the cluster that `port` would take.
pub(super) fn taken_by(cluster: &[ClusterPort], port: &PublishedPort) -> Option<ClusterPort> {
    cluster.iter().copied().find(|own| own.key() == (port.protocol, port.port))
}

fn is_needed(port: ClusterPort, wanted: &HostNetwork) -> bool {
    match port {
        ClusterPort::Control(_) => true,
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
