//! What the containers' name server answers: a snapshot of the names on each container's networks, written for `rcond dns`.
//!
//! The snapshot is a pure function of the assignments, of the host's own networks, of what the containers hold and of the host's resolvers.
//! [`update`] computes only what has changed, and [`NameServer`] sends that.

mod closed;
mod excerpt;
mod server;
mod update;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use rcon_netplan::DNS_ADDRESS;
use rcon_netplan::dns::{DnsContainer, DnsHost, DnsNetwork, DnsSnapshot};
use rcon_proto::{Bytes, convert, services::INGRESS_NETWORK, v1};
use rcon_types::{ContainerId, NetworkId};
pub use server::NameServer;

pub(super) use self::closed::allows_nothing_outside;
use self::closed::closed_containers;
use crate::{
    attachments::{Attached, ContainerNetworks, Table},
    inherited_dns::inherited_dns,
    local::{BRIDGE, Driver, LocalTable},
    name_settings::{DNS, Link, Resolvers},
    service_names::{RankedHosts, ServiceNames},
    shared_names::link_aliases,
    view::Holder,
};

/// What a snapshot is computed from.
#[derive(Clone, Copy)]
struct Sources<'a> {
    set: &'a v1::Assignments,
    table: &'a Table,
    locals: &'a LocalTable,
    resolvers: &'a Resolvers,
}

/// Who may ask for which names; without a revision.
pub(crate) fn snapshot(
    set: &v1::Assignments,
    table: &Table,
    locals: &LocalTable,
    resolvers: &Resolvers,
    namespace: impl Fn(ContainerId) -> PathBuf,
) -> DnsSnapshot {
    partial_snapshot(Sources { set, table, locals, resolvers }, |_| true, &BTreeSet::new(), namespace)
}

/// The snapshot of the containers that `select` accepts, with their networks. The overlays in `skipped` are left without hosts.
fn partial_snapshot(
    sources: Sources<'_>,
    select: impl Fn(&ContainerId) -> bool,
    skipped: &BTreeSet<NetworkId>,
    namespace: impl Fn(ContainerId) -> PathBuf,
) -> DnsSnapshot {
    let Sources { set, table, locals, resolvers } = sources;
    let askers: Vec<_> = table.iter().filter(|(container, held)| held.asks && select(container)).collect();
    let needed: BTreeSet<NetworkId> = askers.iter().flat_map(|(_, held)| &held.attached).map(|attached| attached.network_id).collect();
    let mut snapshot = DnsSnapshot { upstreams: resolvers.servers.clone(), ..DnsSnapshot::default() };
    let held = held_endpoints(table, |network| needed.contains(network));
    let services = ServiceNames::new(set, &held);
    let mut own_hosts: BTreeMap<Bytes, Vec<DnsHost>> = BTreeMap::new();
    for assignment in &set.networks {
        let Some(network) = &assignment.network else { continue };
        let Some(id) = NetworkId::from_slice(&network.id).ok().filter(|id| needed.contains(id)) else { continue };
        let spec = network.spec.clone().unwrap_or_default();
        let mut hosts = Vec::new();
        // Unrelated services share the ingress network. It has no names, but its tasks still need the resolver.
        if id != INGRESS_NETWORK && !skipped.contains(&id) {
            hosts = overlay_hosts(&services, &network.id, &assignment.endpoints);
        }
        own_hosts.extend(services.own_hosts(&network.id, &assignment.endpoints));
        snapshot.networks.insert(id.to_string(), DnsNetwork { name: spec.name, hosts });
    }
    // Containers do not find each other on the default network.
    for network in locals.values().filter(|network| needed.contains(&network.id) && !network.is_default()) {
        let hosts = table
            .iter()
            .flat_map(|(container, held)| held.attached.iter().filter_map(|attached| local_host(*container, held, attached, network.id)));
        snapshot.networks.insert(network.id.to_string(), DnsNetwork { name: network.name.to_string(), hosts: hosts.collect() });
    }
    let (hidden, closed) = (hidden_servers(set, resolvers), closed_containers(set, table));
    for (container, held) in askers {
        let on = held.attached.iter().map(|attached| attached.network_id.to_string());
        let mut networks: Vec<String> = on.filter(|id| snapshot.networks.contains_key(id)).collect();
        if networks.is_empty() && !held.attached.iter().any(|attached| attached.lease.is_some()) {
            // The cluster has not told of its network yet.
            continue;
        }
        for attached in &held.attached {
            let id = attached.network_id.to_string();
            let Some(hosts) = own_hosts.remove(&attached.endpoint_id.to_bytes()[..]) else { continue };
            let Some((at, network)) = networks.iter().position(|key| *key == id).zip(snapshot.networks.get(&id)) else { continue };
            let (key, name) = (format!("{id} for {container}"), network.name.clone());
            networks.insert(at, key.clone());
            snapshot.networks.insert(key, DnsNetwork { name, hosts });
        }
        let on_named = held.attached.iter().filter_map(|attached| {
            link_aliases(snapshot.networks.get(&attached.network_id.to_string())?, held.names.links.iter().chain(&attached.request.links))
        });
        let links: Vec<DnsNetwork> = default_network_links(held, table).into_iter().chain(on_named).collect();
        for (number, aliases) in links.into_iter().enumerate() {
            // Before the networks: what a container calls others counts for it first.
            let key = format!("links {number} of {container}");
            networks.insert(number, key.clone());
            snapshot.networks.insert(key, aliases);
        }
        let own = own_servers(held, set, locals);
        // Queries to its own servers leave from its namespace, where the list judges them.
        let external = if closed.contains(container) { Vec::new() } else { external(held, set, locals) };
        let hidden = held.attached.iter().any(|attached| attached.lease.is_none()).then_some(&hidden);
        let (upstreams, inside) = upstreams(own, &external, (set, hidden), locals, resolvers);
        snapshot.containers.insert(*container, DnsContainer { namespace: namespace(*container), networks, inside, upstreams });
    }
    snapshot
}

/// The endpoints that containers hold on some networks. The cluster hears of their end later, and not at all while no manager answers.
fn held_endpoints(table: &Table, select: impl Fn(&NetworkId) -> bool) -> BTreeSet<Bytes> {
    let attached = table.values().flat_map(|held| &held.attached).filter(|attached| select(&attached.network_id));
    attached.map(|attached| convert::id_bytes(attached.endpoint_id)).collect()
}

/// The hosts of an overlay with these endpoints, sorted.
fn overlay_hosts(services: &ServiceNames<'_>, network: &Bytes, endpoints: &[v1::Endpoint]) -> Vec<DnsHost> {
    let containers = endpoints.iter().filter(|endpoint| endpoint.task_id.is_empty() && services.has_container(endpoint));
    let (live, down): (Vec<_>, Vec<_>) = containers.partition(|endpoint| services.is_on_live_node(endpoint));
    let (live, down) = (live.into_iter().map(host).collect(), down.into_iter().map(host).collect());
    let mut hosts = services.hosts(network, endpoints, RankedHosts { live, down, idle: Vec::new() });
    hosts.sort_unstable();
    hosts
}

/// The upstream servers that are queried from the namespace of a container that is on overlays alone.
pub(super) fn upstreams_inside(
    held: &ContainerNetworks,
    set: &v1::Assignments,
    locals: &LocalTable,
    resolvers: &Resolvers,
) -> Vec<SocketAddr> {
    let hidden = hidden_servers(set, resolvers);
    upstreams(own_servers(held, set, locals), &external(held, set, locals), (set, Some(&hidden)), locals, resolvers).1
}

/// A container's endpoints on networks that are known to lead outside.
fn external<'held>(held: &'held ContainerNetworks, set: &v1::Assignments, locals: &LocalTable) -> Vec<&'held Attached> {
    let leads_outside = |attached: &&Attached| match locals.get(&attached.network_id) {
        Some(local) => !local.internal,
        None => overlay(set, attached).and_then(|network| network.spec.as_ref()).is_some_and(|spec| !spec.internal),
    };
    if held.is_internal_with_ingress() { Vec::new() } else { held.attached.iter().filter(leads_outside).collect() }
}

/// The overlay of an endpoint, if the cluster has told of it.
fn overlay<'set>(set: &'set v1::Assignments, attached: &Attached) -> Option<&'set v1::Network> {
    let id = attached.network_id.to_bytes();
    set.networks.iter().filter_map(|assignment| assignment.network.as_ref()).find(|network| network.id[..] == id)
}

/// The host's servers whose addresses are in the subnet of one of its overlays. All overlays share a routing table, so none reaches them.
fn hidden_servers(set: &v1::Assignments, resolvers: &Resolvers) -> BTreeSet<SocketAddr> {
    let networks = set.networks.iter().filter_map(|assignment| assignment.network.as_ref());
    let subnets = networks.filter(|network| network.id[..] != INGRESS_NETWORK.to_bytes()).flat_map(|network| &network.subnets);
    let prefixes = subnets.filter_map(|subnet| convert::prefix("prefix", subnet.prefix.as_ref()?).ok());
    prefixes.flat_map(|prefix| resolvers.servers.iter().copied().filter(move |server| prefix.contains(&server.ip()))).collect()
}

/// The servers that a container or one of its networks names in place of the host's.
fn own_servers(held: &ContainerNetworks, set: &v1::Assignments, locals: &LocalTable) -> Vec<IpAddr> {
    if held.names.servers.is_empty() { inherited_dns(&held.attached, set, locals).servers } else { held.names.servers.clone() }
}

/// A container as the others on a network of this host find it.
fn local_host(container: ContainerId, held: &ContainerNetworks, attached: &Attached, network: NetworkId) -> Option<DnsHost> {
    let lease = attached.lease.as_ref().filter(|_| attached.network_id == network)?;
    let holder = Holder { name: &held.name, hostname: &held.names.hostname, container: &container, attached };
    Some(DnsHost { names: holder.names(), addresses: lease.addresses.clone() })
}

/// Which upstreams a container has (`None`: the host's), and which of them are queried from its own namespace.
/// `external` has its endpoints on networks that are not internal. `hidden` is from [`hidden_servers`], for a container on an overlay.
fn upstreams(
    mut own: Vec<IpAddr>,
    external: &[&Attached],
    (set, hidden): (&v1::Assignments, Option<&BTreeSet<SocketAddr>>),
    locals: &LocalTable,
    resolvers: &Resolvers,
) -> (Option<Vec<SocketAddr>>, Vec<SocketAddr>) {
    // That is this server: each query would come back to it.
    own.retain(|server| *server != IpAddr::V4(DNS_ADDRESS));
    // A container that only internal networks reach must not reach the world through the host's resolvers.
    if !own.is_empty() || external.is_empty() {
        let own: Vec<SocketAddr> = own.into_iter().map(|address| SocketAddr::new(address, DNS)).collect();
        return (Some(own.clone()), own);
    }
    let mut addresses = external.iter().flat_map(|attached| &attached.lease).flat_map(|lease| &lease.addresses);
    let mut overlays = external.iter().filter_map(|attached| overlay(set, attached)?.spec.as_ref());
    let has_ipv6 = addresses.any(IpAddr::is_ipv6) || overlays.any(|spec| spec.ipv6);
    let reachable = resolvers.reachable(has_ipv6);
    // The kernel passes nothing between a macvlan interface and its parent.
    let is_macvlan = external.iter().all(|attached| locals.get(&attached.network_id).is_some_and(|local| local.driver == Driver::Macvlan));
    let is_inside = |server: &SocketAddr| reachable.contains(&server.ip()) && !(is_macvlan && resolvers.on_this_host.contains(server));
    (
        None,
        resolvers.servers.iter().copied().filter(is_inside).filter(|server| hidden.is_none_or(|hidden| !hidden.contains(server))).collect(),
    )
}

/// What a container calls others, and where they are on the default network.
fn default_network_links(held: &ContainerNetworks, table: &Table) -> Option<DnsNetwork> {
    let shared = |other: &ContainerNetworks| -> Vec<IpAddr> {
        let leases = held
            .attached
            .iter()
            .filter(|attached| attached.network_name == BRIDGE)
            .flat_map(|attached| other.leases_on(attached.network_id));
        leases.flat_map(|lease| lease.addresses.iter().copied()).collect()
    };
    let host = |link: &Link| {
        let (id, other) = table.get_key_value(&link.container?)?;
        let addresses = shared(other);
        (!addresses.is_empty()).then(|| DnsHost { names: vec![link.alias.clone(), other.name.to_string(), id.short()], addresses })
    };
    let hosts: Vec<DnsHost> = held.names.links.iter().filter_map(host).collect();
    (!hosts.is_empty()).then(|| DnsNetwork { name: BRIDGE.to_owned(), hosts })
}

fn host(endpoint: &v1::Endpoint) -> DnsHost {
    let mut names = vec![endpoint.name.clone()];
    names.extend(endpoint.container_id.parse::<ContainerId>().map(|id| id.short()));
    names.extend(endpoint.aliases.iter().cloned());
    let addresses: BTreeMap<bool, IpAddr> = [&endpoint.ipv4, &endpoint.ipv6]
        .into_iter()
        .filter_map(|bytes| convert::ip("address", bytes).ok().flatten())
        .map(|address| (address.is_ipv6(), address))
        .collect();
    DnsHost { names, addresses: addresses.into_values().collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_worlds::{attached, local, on};

    fn set(internal: bool) -> v1::Assignments {
        let network = |id: u8, name: &str| v1::NetworkAssignment {
            network: Some(v1::Network {
                id: vec![id; 16].into(),
                spec: Some(v1::NetworkSpec { name: name.into(), internal, ..Default::default() }),
                ..Default::default()
            }),
            endpoints: vec![v1::Endpoint {
                name: "web".into(),
                aliases: vec!["www".into()],
                container_id: ContainerId::from_bytes([0xab; 32]).to_string(),
                ipv4: vec![10, 0, 0, 2].into(),
                ..Default::default()
            }],
            mtu: 1370,
        };
        let (tasks, templates) = (vec![v1::Task { id: vec![5; 16].into(), ..Default::default() }], vec![v1::Template::default()]);
        v1::Assignments { networks: vec![network(1, "backend"), network(2, "other")], tasks, templates, ..Default::default() }
    }

    fn table() -> Table {
        Table::from([(ContainerId::from_bytes([5; 32]), on("client", attached(1, None)).into())])
    }

    /// With a resolver, and domains.
    pub(super) fn host_file() -> Resolvers {
        Resolvers::parse("nameserver 192.0.2.1\nsearch lan\n", |_| None)
    }

    #[test]
    fn a_container_may_ask_for_the_names_of_its_own_networks_alone() {
        let snapshot = snapshot(&set(false), &table(), &LocalTable::new(), &host_file(), |id| format!("/n/{id}").into());
        assert_eq!(snapshot.networks.values().map(|n| n.name.as_str()).collect::<Vec<_>>(), ["backend"]);
        let host = &snapshot.networks.values().next().unwrap().hosts[0];
        assert_eq!(host.names, ["web", "abababababab", "www"]);
        let container = snapshot.containers.values().next().unwrap();
        assert_eq!(snapshot.upstreams_of(container), ["192.0.2.1:53".parse::<SocketAddr>().unwrap()]);
        assert_eq!(container.inside, snapshot.upstreams);
    }

    #[test]
    fn an_ended_container_of_this_host_has_no_name_though_the_cluster_has_not_heard() {
        let mut set = v1::Assignments { node: Some(v1::Node { id: vec![7; 16].into(), ..Default::default() }), ..set(false) };
        for (node, endpoint, names) in [(7, 1, 1), (7, 2, 0), (8, 2, 1)] {
            let web = &mut set.networks[0].endpoints[0];
            (web.node_id, web.id) = (vec![node; 16].into(), vec![endpoint; 16].into());
            let snapshot = snapshot(&set, &table(), &LocalTable::new(), &host_file(), |_| PathBuf::new());
            assert_eq!(snapshot.networks.values().next().unwrap().hosts.len(), names, "endpoint {endpoint} of node {node}");
        }
    }

    #[test]
    fn a_task_on_the_ingress_network_has_a_resolver_but_no_neighbours() {
        let mut set = set(false);
        set.networks[0].network.as_mut().unwrap().id = convert::id_bytes(INGRESS_NETWORK);
        let task = on("task", Attached { network_id: INGRESS_NETWORK, ..attached(1, None) });
        let table = Table::from([(ContainerId::from_bytes([5; 32]), task.into())]);
        let snapshot = snapshot(&set, &table, &LocalTable::new(), &host_file(), |_| PathBuf::new());
        assert_eq!(snapshot.networks[&INGRESS_NETWORK.to_string()].hosts, []);
        assert_eq!(snapshot.upstreams_of(snapshot.containers.values().next().unwrap()).len(), 1);
    }

    #[test]
    fn a_container_on_internal_networks_has_no_resolver_outside() {
        let snapshot = snapshot(&set(true), &table(), &LocalTable::new(), &host_file(), |_| PathBuf::new());
        assert!(snapshot.upstreams_of(snapshot.containers.values().next().unwrap()).is_empty());
    }

    #[test]
    fn neither_the_ingress_network_nor_an_unknown_one_gives_an_internal_container_a_resolver_outside() {
        let mut set = set(true);
        let ingress = set.networks[1].network.as_mut().unwrap();
        (ingress.id, ingress.spec) = (convert::id_bytes(INGRESS_NETWORK), Some(v1::NetworkSpec::default()));
        for network_id in [INGRESS_NETWORK, NetworkId::from_bytes([9; 16])] {
            let mut task = on("task", attached(1, None));
            task.attached.push(Attached { network_id, ..attached(1, None) });
            let table = Table::from([(ContainerId::from_bytes([5; 32]), task.into())]);
            let snapshot = snapshot(&set, &table, &LocalTable::new(), &host_file(), |_| PathBuf::new());
            assert!(snapshot.upstreams_of(snapshot.containers.values().next().unwrap()).is_empty());
        }
    }

    #[test]
    fn a_server_of_the_host_that_any_overlay_hides_is_queried_from_the_host() {
        for network in 0..2 {
            let mut set = set(false);
            let prefix = Some(convert::prefix_to_wire("192.0.2.0/24".parse().unwrap()));
            set.networks[network].network.as_mut().unwrap().subnets = vec![v1::Subnet { prefix, ..Default::default() }];
            let snapshot = snapshot(&set, &table(), &LocalTable::new(), &host_file(), |_| PathBuf::new());
            let container = snapshot.containers.values().next().unwrap();
            assert_eq!((snapshot.upstreams_of(container).len(), container.inside.len()), (1, 0));
        }
    }

    #[test]
    fn only_the_hosts_loopback_is_queried_from_the_host() {
        let resolvers = Resolvers::parse("nameserver 127.0.0.53\nnameserver 192.0.2.1\n", |_| None);
        let served = |set: &v1::Assignments, table: &Table| {
            let snapshot = snapshot(set, table, &LocalTable::new(), &resolvers, |_| PathBuf::new());
            let container = snapshot.containers.values().next().unwrap();
            (snapshot.upstreams_of(container).len(), container.inside.iter().map(|server| server.ip().to_string()).collect::<Vec<_>>())
        };
        assert_eq!(served(&set(false), &table()), (2, vec!["192.0.2.1".to_owned()]));
        let mut with_dns = set(true);
        with_dns.networks[0].network.as_mut().unwrap().spec.as_mut().unwrap().dns_servers = vec![vec![10, 0, 0, 53].into()];
        assert_eq!(served(&with_dns, &table()), (1, vec!["10.0.0.53".to_owned()]));
        let mut own = table();
        own.values_mut().for_each(|held| std::sync::Arc::make_mut(held).names.servers = vec![[127, 0, 0, 1].into(), DNS_ADDRESS.into()]);
        assert_eq!(served(&with_dns, &own), (1, vec!["127.0.0.1".to_owned()]));
    }

    #[test]
    fn containers_find_each_other_on_networks_of_this_host_but_not_on_the_default_one() {
        let [one, other] = [5, 6].map(|id| ContainerId::from_bytes([id; 32]));
        let table = Table::from([
            (one, on("one", attached(3, Some("172.18.0.2"))).into()),
            (other, on("other", attached(3, Some("172.18.0.3"))).into()),
        ]);
        let served = |name| snapshot(&v1::Assignments::default(), &table, &local(3, name), &host_file(), |_| PathBuf::new());
        let named = served("front");
        let hosts = &named.networks.values().next().unwrap().hosts;
        assert_eq!((hosts.len(), hosts[1].names.join(" ")), (2, format!("other {} db", other.short())));
        assert!(served("bridge").networks.is_empty());
    }

    #[test]
    fn a_link_is_a_name_for_one_container_alone() {
        let [one, other] = [5, 6].map(|id| ContainerId::from_bytes([id; 32]));
        let mut linked = on("one", Attached { network_name: BRIDGE.into(), ..attached(3, Some("172.17.0.2")) });
        linked.names.links = vec![Link { container: Some(other), ..Link::parse("other:db2").unwrap() }];
        let silent = ContainerNetworks { asks: false, ..on("other", attached(3, Some("172.17.0.3"))) };
        let table = Table::from([(one, linked.into()), (other, silent.into())]);
        let snapshot = snapshot(&v1::Assignments::default(), &table, &local(3, "bridge"), &host_file(), |_| PathBuf::new());
        assert_eq!(snapshot.containers.keys().collect::<Vec<_>>(), [&one]);
        let host = &snapshot.networks[&snapshot.containers[&one].networks[0]].hosts[0];
        assert_eq!((host.names[0].as_str(), host.addresses[0].to_string()), ("db2", "172.17.0.3".to_owned()));
    }
}
