//! Which ports of the host a container gets: a pure choice among what is free, as far as that is known.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_netplan::{
    PublishedPort,
    published::overlap,
    relay::{HeldPort, Refused},
};
use rcon_proto::cluster_ports::ClusterPort;
use rcon_types::{ContainerId, PortRange, Protocol, Publication};

use crate::attachments::Table;

/// What is known of the host's ports.
#[derive(Debug)]
pub struct Host<'a> {
    /// Where a port is published for which no address is asked.
    pub address: Option<IpAddr>,
    /// Where to look for a port that nobody chose.
    pub free: PortRange,
    /// With which of them to begin: one that was given back a moment ago may still have clients.
    pub begin: u16,
    /// The ports of the routing mesh.
    pub mesh: &'a [PublishedPort],
    /// The ports of the cluster, in use or not.
    pub cluster: &'a [ClusterPort],
}

/// A port that cannot be had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unavailable {
    /// What was asked for.
    pub wish: Publication,
    /// The container that has it; none: a process of the host.
    pub by: Option<ContainerId>,
}

/// Who has a port, at which address.
type Taken = BTreeMap<(Protocol, u16), Vec<(Option<IpAddr>, Option<ContainerId>)>>;

/// The ports for `wishes`, in their order, beside those that the containers in `table` have and those that the host's processes were found
/// to have. Who has no choice chooses first.
pub fn choose(host: &Host<'_>, wishes: &[Publication], table: &Table, busy: &[Refused]) -> Result<Vec<PublishedPort>, Unavailable> {
    let mut taken = Taken::new();
    let mut numbers = BTreeSet::new();
    for (container, networks) in table {
        for port in &networks.ports {
            taken.entry((port.protocol, port.port)).or_default().push((port.address, Some(*container)));
            numbers.insert((port.protocol, port.own_number));
        }
    }
    for port in host.mesh {
        taken.entry((port.protocol, port.port)).or_default().push((port.address, None));
        numbers.insert((port.protocol, port.own_number));
    }
    for port in host.cluster {
        taken.entry(port.key()).or_default().push((None, None));
    }
    for Refused { port: HeldPort { protocol, address, port, .. }, .. } in busy {
        taken.entry((*protocol, *port)).or_default().push((*address, None));
    }
    let choices = |wish: &Publication| wish.host.map_or(usize::MAX, |range| range.ports().len());
    let mut order: Vec<(usize, &Publication)> = wishes.iter().enumerate().collect();
    order.sort_by_key(|(_, wish)| choices(wish));
    let mut chosen = Vec::with_capacity(wishes.len());
    for (position, wish) in order {
        let address = wish.address.or(host.address);
        let port =
            free_port(host, wish, address, &taken).map_err(|by| Unavailable { wish: Publication { address, ..wish.clone() }, by })?;
        let protocol = wish.container.protocol;
        taken.entry((protocol, port)).or_default().push((address, None));
        let own_number = [port].into_iter().chain((1..=u16::MAX).rev()).find(|number| numbers.insert((protocol, *number)));
        let own_number = own_number.ok_or_else(|| Unavailable { wish: wish.clone(), by: None })?;
        chosen
            .push((position, PublishedPort { protocol, address, port, container_port: wish.container.port, own_number, firewalled: true }));
    }
    chosen.sort_by_key(|(position, _)| *position);
    Ok(chosen.into_iter().map(|(_, port)| port).collect())
}

/// The first port that suits a wish, or who has the last one that would.
fn free_port(host: &Host<'_>, wish: &Publication, address: Option<IpAddr>, taken: &Taken) -> Result<u16, Option<ContainerId>> {
    let whose = |port: u16| {
        let there = taken.get(&(wish.container.protocol, port));
        there.and_then(|there| there.iter().find(|(other, _)| overlap(*other, address))).map(|(_, by)| *by)
    };
    let mut last = None;
    let mut look = |port: u16| match whose(port) {
        Some(by) => {
            last = by;
            false
        }
        None => true,
    };
    let found = match wish.host {
        Some(range) => range.ports().find(|port| look(*port)),
        None => {
            let begin = host.begin.clamp(host.free.first(), host.free.last());
            (begin..=host.free.last()).chain(host.free.first()..begin).find(|port| look(*port))
        }
    };
    found.ok_or(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attachments::ContainerNetworks;

    const HOST: Host<'_> = Host { address: None, free: range(40000, 40002), begin: 40001, mesh: &[], cluster: &[] };

    const fn range(first: u16, last: u16) -> PortRange {
        match PortRange::new(first, last) {
            Some(range) => range,
            None => panic!("no range"),
        }
    }

    fn wishes(flags: &[&str]) -> Vec<Publication> {
        flags.iter().flat_map(|flag| Publication::from_flag(flag).unwrap()).collect()
    }

    /// A table in which container N has what the Nth list of flags asks for.
    fn table(containers: &[&[&str]]) -> Table {
        let mut table = Table::new();
        for (number, flags) in (1..).zip(containers) {
            let ports = choose(&HOST, &wishes(flags), &table, &[]).unwrap();
            table.insert(
                ContainerId::from_bytes([number; 32]),
                ContainerNetworks {
                    name: "web".parse().unwrap(),
                    attached: Vec::new(),
                    names: Default::default(),
                    asks: false,
                    ports,
                    shared: false,
                    policy: None,
                }
                .into(),
            );
        }
        table
    }

    /// What `flags` get beside others: ports in the order of the flags, or whose the one is that they cannot have.
    fn get(flags: &[&str], others: &[&[&str]], busy: &[(u16, Option<&str>)]) -> String {
        let refused = |(port, address): &(u16, Option<&str>)| {
            let address = address.map(|address| address.parse().unwrap());
            Refused { port: HeldPort { protocol: Protocol::Tcp, address, port: *port, door: None }, busy: true, why: String::new() }
        };
        let busy: Vec<Refused> = busy.iter().map(refused).collect();
        match choose(&HOST, &wishes(flags), &table(others), &busy) {
            Ok(ports) => ports.iter().map(|port| format!("{port}={}", port.own_number)).collect::<Vec<_>>().join(" "),
            Err(Unavailable { wish, by }) => {
                let by = by.map_or("a process".to_owned(), |id| format!("container {}", &id.to_string()[..2]));
                format!("{} is taken by {by}", wish.container)
            }
        }
    }

    #[test]
    fn who_has_no_choice_chooses_first() {
        assert_eq!(get(&["8080:80"], &[], &[]), "8080/tcp=8080");
        assert_eq!(get(&["80", "81", "40001:82", "40000-40002:83"], &[], &[]), "81/tcp is taken by a process");
        assert_eq!(get(&["80", "40001:82", "40000-40002:83"], &[], &[]), "40002/tcp=40002 40001/tcp=40001 40000/tcp=40000");
    }

    #[test]
    fn ports_of_others_are_passed_over_or_named() {
        assert_eq!(get(&["8080:80"], &[&["81:81"], &["8080:80"]], &[]), "80/tcp is taken by container 02");
        assert_eq!(get(&["8080:80"], &[], &[(8080, None)]), "80/tcp is taken by a process");
        assert_eq!(get(&["8080-8081:80"], &[&["8080:80"]], &[]), "8081/tcp=8081");
        assert_eq!(get(&["80"], &[&["80"]], &[(40002, None)]), "40000/tcp=40000");
        assert_eq!(get(&["8080:80/udp"], &[&["8080:80"]], &[]), "8080/udp=8080");
        assert_eq!(get(&["8080:80", "8080:81"], &[], &[]), "81/tcp is taken by a process");
    }

    #[test]
    fn one_port_of_two_addresses_has_two_numbers() {
        let others: &[&[&str]] = &[&["127.0.0.1:8080:80"]];
        assert_eq!(get(&["192.0.2.1:8080:80"], others, &[]), "192.0.2.1:8080/tcp=65535");
        assert_eq!(get(&["8080:80"], others, &[]), "80/tcp is taken by container 01");
        assert_eq!(get(&["192.0.2.1:8080:80"], &[], &[(8080, Some("127.0.0.1"))]), "192.0.2.1:8080/tcp=8080");
    }

    #[test]
    fn ports_and_numbers_of_the_routing_mesh_are_avoided() {
        let mesh = choose(&HOST, &wishes(&["127.0.0.1:8080:80"]), &Table::new(), &[]).unwrap();
        let beside_mesh = |flag| choose(&Host { mesh: &mesh, ..HOST }, &wishes(&[flag]), &Table::new(), &[]);
        assert!(beside_mesh("8080:80").is_err());
        assert_eq!(beside_mesh("192.0.2.1:8080:80").unwrap()[0].own_number, 65535);
    }

    #[test]
    fn a_port_of_the_cluster_is_neither_given_nor_chosen() {
        let host = Host { cluster: &[ClusterPort::Encrypted(40001)], ..HOST };
        let port = |flag| choose(&host, &wishes(&[flag]), &Table::new(), &[]).ok().map(|ports| ports[0].port);
        assert_eq!(["127.0.0.1:40001:53/udp", "53/udp", "40001:53/tcp"].map(port), [None, Some(40002), Some(40001)]);
    }

    #[test]
    fn the_hosts_own_address_counts_where_none_is_asked_for() {
        let host = Host { address: Some([127, 0, 0, 1].into()), ..HOST };
        let ports = choose(&host, &wishes(&["8080:80", "0.0.0.0:81:81"]), &Table::new(), &[]).unwrap();
        assert_eq!(ports.iter().map(ToString::to_string).collect::<Vec<_>>(), ["127.0.0.1:8080/tcp", "0.0.0.0:81/tcp"]);
    }
}
