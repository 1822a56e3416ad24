//! The host's ports for the routing mesh. They are reserved like those of containers, but one that is taken fails nothing: it is reported,
//! and tried again with each reconciliation.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_netplan::{
    PublishedPort,
    relay::{HeldPort, Refused},
};
use rcon_proto::cluster_ports::ClusterPort;
use rcon_types::{Failure, FailureKind, Protocol};

use super::{Ports, cluster, holder, words};
use crate::attachments::Table;

/// A port that a service publishes on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MeshRequest {
    /// The transport protocol.
    pub protocol: Protocol,
    /// The host's address to listen on; `None`: the daemon's default.
    pub address: Option<IpAddr>,
    /// The published port.
    pub port: u16,
    /// The tasks' port.
    pub target: u16,
    /// Whether it obeys the host's firewall.
    pub firewalled: bool,
}

/// The outcome of the latest requests.
#[derive(Debug, Clone, Default)]
pub struct MeshPorts {
    /// The ports that are reserved.
    pub granted: Vec<PublishedPort>,
    /// Why the others are not.
    pub refused: BTreeMap<HeldPort, Failure>,
}

impl Ports {
    /// Reserves `requests` and releases the mesh's other ports. Quick if nothing has changed and nothing was refused.
    pub(crate) async fn reserve_mesh(&self, requests: &[MeshRequest], cluster: &[ClusterPort]) -> MeshPorts {
        if requests.is_empty() {
            // `hold` releases them.
            *self.mesh() = MeshPorts::default();
            return MeshPorts::default();
        }
        let mut held = self.held.lock().await;
        let previous = self.mesh().clone();
        let (wanted, mut ports) = self.attachments.read(|table| {
            let mut ports = plan(requests, self.address, table, &previous.granted);
            refuse_cluster_ports(&mut ports, cluster);
            (self.held_by(table, &ports.granted), ports)
        });
        if held.as_ref() != Some(&wanted) {
            // Without the relay the ports are published unreserved, like those of containers; `hold` reports that.
            for refused in self.tell(&mut held, wanted).await.unwrap_or_default() {
                let Some(position) = ports.granted.iter().position(|port| HeldPort::from(port) == refused.port) else { continue };
                ports.granted.remove(position);
                // Finding the holder reads much of /proc, so it is done once.
                ports.refused.insert(refused.port, previous.refused.get(&refused.port).cloned().unwrap_or_else(|| explain(&refused)));
            }
        }
        self.mesh().clone_from(&ports);
        ports
    }
}

/// Grants the requests that no container is in the way of. A port keeps its number on the link, so that its connections stay open.
fn plan(requests: &[MeshRequest], default_address: Option<IpAddr>, table: &Table, previous: &[PublishedPort]) -> MeshPorts {
    let of_containers = || table.values().flat_map(|container| container.ports.iter().map(move |port| (&container.name, port)));
    let kept: BTreeMap<(Protocol, u16), u16> = previous.iter().map(|port| ((port.protocol, port.port), port.own_number)).collect();
    let mut numbers: BTreeSet<(Protocol, u16)> =
        of_containers().map(|(_, port)| port).chain(previous).map(|port| (port.protocol, port.own_number)).collect();
    let mut ports = MeshPorts::default();
    for &MeshRequest { protocol, address, port, target, firewalled } in requests {
        let wanted =
            PublishedPort { protocol, address: address.or(default_address), port, container_port: target, own_number: port, firewalled };
        let mut free = || [port].into_iter().chain((1..=u16::MAX).rev()).find(|number| numbers.insert((protocol, *number)));
        let number = match of_containers().find(|(_, other)| other.collides(&wanted)) {
            Some((name, _)) => Err(format!("container `{name}` publishes it")),
            None => kept.get(&(protocol, port)).copied().or_else(&mut free).ok_or_else(|| "too many ports are published".to_owned()),
        };
        match number {
            Ok(own_number) => ports.granted.push(PublishedPort { own_number, ..wanted }),
            Err(why) => drop(ports.refused.insert(HeldPort::from(&wanted), taken(&HeldPort::from(&wanted), why))),
        }
    }
    ports
}

/// Managers refuse such services, but one may have been stored by an older version, or this node may have another control port.
fn refuse_cluster_ports(ports: &mut MeshPorts, cluster: &[ClusterPort]) {
    ports.granted.retain(|port| {
        let Some(taken) = cluster::taken_by(cluster, port) else { return true };
        ports.refused.insert(port.into(), taken.refusal().during(format!("could not publish port {port} of a service on this node")));
        false
    });
}

fn explain(refused: &Refused) -> Failure {
    if refused.busy {
        let process = holder::find(&refused.port).unwrap_or_else(|| "another process".to_owned());
        return taken(&refused.port, format!("{process} is using it"));
    }
    not_published(&refused.port, refused.why.clone()).hint("publish it on an address that every node has, or on all addresses")
}

fn taken(port: &HeldPort, why: String) -> Failure {
    not_published(port, why).hint("free the port, or publish the service on another one; this node tries again within 10 seconds")
}

fn not_published(port: &HeldPort, why: String) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, why).during(format!("could not publish {} of a service on this node", words(port)))
}

#[cfg(test)]
mod tests {
    use rcon_types::ContainerId;

    use super::*;
    use crate::attachments::ContainerNetworks;

    fn request(address: Option<[u8; 4]>, port: u16) -> MeshRequest {
        MeshRequest { protocol: Protocol::Tcp, address: address.map(IpAddr::from), port, target: 80, firewalled: true }
    }

    /// A container `web` that publishes 127.0.0.1:8080.
    fn table() -> Table {
        let address = Some([127, 0, 0, 1].into());
        let ports =
            vec![PublishedPort { protocol: Protocol::Tcp, address, port: 8080, container_port: 80, own_number: 8080, firewalled: true }];
        let name = "web".parse().unwrap();
        let container =
            ContainerNetworks { name, attached: Vec::new(), names: Default::default(), asks: false, ports, shared: false, policy: None };
        Table::from([(ContainerId::from_bytes([1; 32]), container.into())])
    }

    #[test]
    fn a_port_of_a_container_is_refused_with_its_name() {
        let ports = plan(&[request(None, 8080), request(None, 8081)], None, &table(), &[]);
        assert_eq!(ports.granted.iter().map(|port| port.port).collect::<Vec<_>>(), [8081]);
        let failure = ports.refused.values().next().unwrap().to_string();
        assert!(failure.contains("port 8080/tcp") && failure.contains("container `web` publishes it"), "{failure}");
    }

    #[test]
    fn a_port_on_another_address_gets_another_number_and_keeps_it() {
        let requests = [request(Some([192, 0, 2, 1]), 8080)];
        let first = plan(&requests, None, &table(), &[]).granted;
        assert_eq!(first[0].own_number, 65535);
        assert_eq!(plan(&requests, None, &Table::new(), &first).granted, first);
    }

    #[test]
    fn a_stored_service_does_not_get_a_port_of_the_cluster() {
        let mut ports = plan(&[request(None, 2377), request(None, 80)], None, &Table::new(), &[]);
        refuse_cluster_ports(&mut ports, &[ClusterPort::Control(2377), ClusterPort::Data(80)]);
        assert_eq!((ports.granted.iter().map(|port| port.port).collect::<Vec<_>>(), ports.refused.len()), (vec![80], 1));
    }

    #[test]
    fn the_daemons_default_address_applies() {
        let ports = plan(&[request(None, 80)], Some([127, 0, 0, 1].into()), &Table::new(), &[]);
        assert_eq!(ports.granted[0].to_string(), "127.0.0.1:80/tcp");
    }
}
