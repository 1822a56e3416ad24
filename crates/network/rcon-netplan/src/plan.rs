//! From what the kernel looks like to what it should look like: removals first, then what everything else rests on.

mod policy;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use rcon_types::Protocol;

use crate::{
    balancer::Balancer,
    egress::EgressPolicy,
    firewall,
    forwarding::{FOR_CONTAINERS, OFF, SWITCH_V4, SWITCH_V6},
    kernel::{KernelState, Link, LinkKind, Namespace, NamespaceState, Port, Table},
    mesh::MESH_NETWORK,
    names,
    published::{Entrance, RELAY, Redirects},
    step::{Action, Scope, Step},
    wanted::Wanted,
};

/// The steps that turn `observed` into `wanted`. None, where nothing differs.
///
/// Containers' namespaces are expected to exist; the one of the overlays is made where it is missing.
#[must_use]
pub fn plan(wanted: &Wanted, observed: &KernelState) -> Vec<Step> {
    let differs = |(namespace, _): &(&Namespace, &NamespaceState)| !is_settled(**namespace, wanted, observed);
    let mut plan = Planner {
        wanted,
        observed,
        targets: wanted.state.namespaces.iter().filter(differs).map(|(namespace, state)| (*namespace, state)).collect(),
        found: observed.namespaces.iter().filter(differs).map(|(namespace, state)| (*namespace, state)).collect(),
        gone: BTreeSet::new(),
        forgotten: BTreeMap::new(),
        steps: Vec::new(),
    };
    plan.remove();
    plan.revoke_clients();
    plan.prepare();
    plan.enforce_policy();
    plan.build();
    plan.finish();
    plan.steps
}

/// Whether a container has all that it should, and its ports are as they should be, too. Of hundreds, all but the one that comes or goes are so.
fn is_settled(namespace: Namespace, wanted: &Wanted, observed: &KernelState) -> bool {
    let target = wanted.state.namespaces.get(&namespace).filter(|_| matches!(namespace, Namespace::Container(_)));
    let is_there = |namespace: &Namespace, name: &String| {
        let target = wanted.state.namespaces.get(namespace).and_then(|state| state.links.get(name));
        target == observed.namespaces.get(namespace).and_then(|state| state.links.get(name))
    };
    let rests = |link: &Link| match &link.kind {
        LinkKind::Veth { peer_namespace, peer } => is_there(peer_namespace, peer),
        LinkKind::Macvlan { parent, .. } => is_there(&Namespace::Host, parent),
        _ => true,
    };
    target.is_some_and(|target| observed.namespaces.get(&namespace) == Some(target) && target.links.values().all(rests))
}

struct Planner<'a> {
    wanted: &'a Wanted,
    observed: &'a KernelState,
    /// What is wanted of each namespace, but for containers that have it.
    targets: Vec<(Namespace, &'a NamespaceState)>,
    /// What is in each namespace, but for the same containers.
    found: Vec<(Namespace, &'a NamespaceState)>,
    /// Interfaces that the steps so far have removed.
    gone: BTreeSet<(Namespace, &'a str)>,
    /// Addresses that no bridge of a namespace knows any more.
    forgotten: BTreeMap<Namespace, BTreeSet<IpAddr>>,
    steps: Vec<Step>,
}

impl<'a> Planner<'a> {
    fn push(&mut self, scope: Scope, namespace: Namespace, action: Action) {
        self.steps.push(Step { scope, namespace, action });
    }

    fn push_all(&mut self, scope: Scope, namespace: Namespace, actions: impl IntoIterator<Item = Action>) {
        self.steps.extend(actions.into_iter().map(|action| Step { scope, namespace, action }));
    }

    fn scope(&self, namespace: Namespace, link: &str) -> Scope {
        self.wanted.owners.get(&(namespace, link.to_owned())).copied().unwrap_or_else(|| whole(namespace))
    }

    /// The observed interface, where it is there, of the right kind, and not removed by a step before.
    fn kept(&self, namespace: Namespace, name: &str, wanted: &Link) -> Option<&'a Link> {
        let link = self.observed.namespaces.get(&namespace)?.links.get(name)?;
        (link.kind == wanted.kind && !self.gone.contains(&(namespace, name))).then_some(link)
    }

    /// What is not wanted any more goes before anything is made.
    fn remove(&mut self) {
        for (namespace, observed) in self.found.clone() {
            let empty = NamespaceState::default();
            let wanted = self.wanted.state.namespaces.get(&namespace).unwrap_or(&empty);
            self.remove_links(namespace, observed, wanted);
            self.remove_routes(namespace, observed, wanted);
            for (name, link) in &observed.links {
                let differs = |target: &&Link| *target != link && self.kept(namespace, name, target).is_some();
                if let Some(target) = wanted.links.get(name).filter(differs) {
                    self.remove_from_link(namespace, name, link, target);
                }
            }
        }
    }

    /// Interfaces of containers go with their other end, where they have one, and ports with the namespace of their container: the kernel is quicker at that.
    fn remove_links(&mut self, namespace: Namespace, observed: &'a NamespaceState, wanted: &NamespaceState) {
        for (name, link) in &observed.links {
            let is_plugged = || self.wanted.plugged.contains(&(namespace, name.clone()));
            if matches!(namespace, Namespace::Container(_)) && (!matches!(link.kind, LinkKind::Macvlan { .. }) || is_plugged()) {
                continue;
            }
            let fits = wanted.links.get(name).is_some_and(|target| target.kind == link.kind && self.peer_fits(namespace, name, target));
            if fits || self.gone.contains(&(namespace, name.as_str())) || is_somebody_elses(namespace, name, link) {
                continue;
            }
            let removal = if self.goes_by_itself(link) {
                // A socket in another process keeps the namespace alive, and later steps remove the rules that restrict its port.
                Action::SetUp { name: name.clone(), up: false }
            } else {
                Action::DeleteLink { name: name.clone() }
            };
            self.push(self.scope(namespace, name), namespace, removal);
            self.gone.insert((namespace, name));
            if let LinkKind::Veth { peer_namespace, peer } = &link.kind {
                self.gone.insert((*peer_namespace, peer));
            }
            self.forget(namespace, link.neighbours.keys().copied());
        }
    }

    /// Whether the container at the other end is gone.
    fn goes_by_itself(&self, link: &Link) -> bool {
        let LinkKind::Veth { peer_namespace: container @ Namespace::Container(_), .. } = &link.kind else { return false };
        !self.observed.namespaces.contains_key(container)
    }

    fn forget(&mut self, namespace: Namespace, addresses: impl IntoIterator<Item = IpAddr>) {
        self.forgotten.entry(namespace).or_default().extend(addresses);
    }

    /// Whether the other end of a pair is where it should be, under the name it should have.
    fn peer_fits(&self, namespace: Namespace, name: &str, wanted: &Link) -> bool {
        let LinkKind::Veth { peer_namespace, peer } = &wanted.kind else { return true };
        let there = self.observed.namespaces.get(peer_namespace).and_then(|state| state.links.get(peer));
        there.is_some_and(|link| link.kind == LinkKind::Veth { peer_namespace: namespace, peer: name.to_owned() })
    }

    fn remove_routes(&mut self, namespace: Namespace, observed: &NamespaceState, wanted: &NamespaceState) {
        for route in observed.routes.difference(&wanted.routes) {
            let ours = match namespace {
                Namespace::Host => false,
                Namespace::Overlay => true,
                Namespace::Container(_) => route.destination.prefix_len() == 0 && wanted.links.contains_key(&route.link),
            };
            if ours && !self.gone.contains(&(namespace, route.link.as_str())) {
                self.push(self.scope(namespace, &route.link), namespace, Action::DeleteRoute(route.clone()));
            }
        }
        // Also where the route went with its interface: the policy rule is still there.
        for route in observed.marked_routes.difference(&wanted.marked_routes) {
            self.push(self.scope(namespace, &route.link), namespace, Action::DeleteMarkedRoute(route.clone()));
        }
        for policy in observed.egress.iter().rev().filter(|policy| !wanted.egress.contains(policy)) {
            self.push(whole(namespace), namespace, Action::DeleteEgressPolicy(policy.clone()));
        }
    }

    fn remove_from_link(&mut self, namespace: Namespace, name: &str, observed: &Link, wanted: &Link) {
        let scope = self.scope(namespace, name);
        let named = || name.to_owned();
        if observed.filtered {
            self.remove_from_filtered_bridge(name, observed, wanted);
        }
        // Addresses that somebody adds to a container or to a bridge of the host are theirs.
        if namespace == Namespace::Overlay || name == names::HOST_LINK {
            let stale = observed.addresses.difference(&wanted.addresses);
            self.push_all(scope, namespace, stale.map(|address| Action::DeleteAddress { name: named(), address: *address }));
        }
        let stale: Vec<IpAddr> = observed.neighbours.keys().filter(|address| !wanted.neighbours.contains_key(address)).copied().collect();
        self.push_all(scope, namespace, stale.iter().map(|address| Action::DeleteNeighbour { name: named(), address: *address }));
        self.forget(namespace, stale);
        let stale = observed.tunnel_stations.difference(&wanted.tunnel_stations);
        let via = observed.lower();
        self.push_all(
            scope,
            namespace,
            stale.map(|(mac, host)| Action::DeleteTunnelStation { name: named(), mac: *mac, host: *host, via }),
        );
        if let (Some(there), Some(target)) = (&observed.port, &wanted.port) {
            let stale = there.stations.difference(&target.stations);
            self.push_all(scope, namespace, stale.map(|mac| Action::DeleteStation { name: named(), mac: *mac }));
        }
    }

    /// What must hold before any interface carries a packet: namespace, firewall, settings, and smaller MTUs.
    fn prepare(&mut self) {
        for (namespace, wanted) in self.targets.clone() {
            let observed = self.observed.namespaces.get(&namespace);
            if observed.is_none() && namespace == Namespace::Overlay {
                self.push(Scope::Host, namespace, Action::CreateNamespace);
            }
            let mut script = String::new();
            for (name, table) in &wanted.tables {
                script.push_str(&firewall::load_script(name, table, observed.and_then(|state| state.tables.get(name))));
            }
            if !script.is_empty() {
                self.push(Scope::Host, namespace, Action::Firewall { script });
            }
            self.publish(namespace, wanted, observed);
            self.admit(namespace, wanted, observed);
            let settings = sysctls(&wanted.sysctls, observed.map(|state| &state.sysctls));
            self.push_all(Scope::Host, namespace, settings);
            if let Some(observed) = observed.filter(|_| namespace == Namespace::Host) {
                self.stop_forwarding(wanted, observed);
            }
        }
        self.change_mtus(|wanted, observed| wanted < observed, Order::ContainersFirst);
    }

    /// A host that forwarded for containers alone does not go on without them: the rules that keep others out go as well.
    fn stop_forwarding(&mut self, wanted: &NamespaceState, observed: &NamespaceState) {
        let ours =
            |key: &&str| observed.sysctls.get(*key).is_some_and(|value| value == FOR_CONTAINERS) && !wanted.sysctls.contains_key(*key);
        let stops = [SWITCH_V4, SWITCH_V6].into_iter().filter(ours);
        let stops: Vec<Action> = stops.map(|key| Action::SetSysctl { key: key.to_owned(), value: OFF.to_owned() }).collect();
        self.push_all(Scope::Host, Namespace::Host, stops);
    }

    /// Ports that come and go in a table that stays; a new one has them from the start.
    fn publish(&mut self, namespace: Namespace, wanted: &NamespaceState, observed: Option<&NamespaceState>) {
        for (name, table) in &wanted.tables {
            let Some(there) = observed.and_then(|state| state.tables.get(name)).filter(|there| there.structure == table.structure) else {
                continue;
            };
            let (closed, opened) = (only_in(&there.redirects, &table.redirects), only_in(&table.redirects, &there.redirects));
            if !closed.is_empty() || !opened.is_empty() {
                self.push(Scope::Host, namespace, Action::Publish { closed, opened });
            }
        }
    }

    /// Who comes and goes in a table that stays, before any interface carries a packet.
    fn admit(&mut self, namespace: Namespace, wanted: &NamespaceState, observed: Option<&NamespaceState>) {
        for (&name, table) in &wanted.tables {
            let there = observed.and_then(|state| state.tables.get(name)).filter(|there| there.structure == table.structure);
            let Some(there) = there.filter(|there| there.members != table.members) else { continue };
            let gone = there.members.difference(&table.members).copied().collect();
            let come = table.members.difference(&there.members).copied().collect();
            self.push(Scope::Host, namespace, Action::Admit { table: name, gone, come });
        }
    }

    /// A client that keeps its port has a connection that is older than the port's way now. Of TCP that is so where a port closes or leads
    /// elsewhere; a datagram may have come before anybody took it, and went to the host itself.
    fn forget_misled(&mut self, namespace: Namespace, wanted: &NamespaceState, observed: &NamespaceState) {
        let none = Table::default();
        let mut misled = BTreeMap::new();
        for name in wanted.tables.keys().chain(observed.tables.keys()) {
            let (target, there) = (wanted.tables.get(name).unwrap_or(&none), observed.tables.get(name).unwrap_or(&none));
            // What leads to an address that is gone is forgotten with it.
            let gone = |way: &SocketAddr| self.forgotten.get(&namespace).is_some_and(|addresses| addresses.contains(&way.ip()));
            let changed = there.redirects.iter().filter(|(entrance, way)| target.redirects.get(entrance) != Some(way) && !gone(way));
            let is_new = |entrance: &Entrance| entrance.protocol != Protocol::Tcp && !there.redirects.contains_key(entrance);
            let new = target.redirects.iter().filter(|(entrance, _)| is_new(entrance));
            // What the relay takes is the host's own business before and after.
            let (changed, new) = (changed.filter(|(_, way)| **way != RELAY), new.filter(|(_, way)| **way != RELAY));
            misled.extend(changed.chain(new).map(|(entrance, _)| (*entrance, target.redirects.get(entrance).copied())));
        }
        if !misled.is_empty() {
            self.push(Scope::Host, namespace, Action::ForgetMisled { entrances: misled.into_iter().collect() });
        }
    }

    /// Running interfaces follow a network's MTU: containers first when it shrinks, last when it grows.
    fn change_mtus(&mut self, select: impl Fn(u32, u32) -> bool, order: Order) {
        let mut changes = Vec::new();
        for &(namespace, wanted) in &self.targets {
            for (name, link) in &wanted.links {
                if link.mtu != 0 && self.kept(namespace, name, link).is_some_and(|there| select(link.mtu, there.mtu)) {
                    changes.push((order.rank(namespace, link), namespace, name, link.mtu));
                }
            }
        }
        changes.sort();
        for (_, namespace, name, mtu) in changes {
            self.push(self.scope(namespace, name), namespace, Action::SetMtu { name: name.clone(), mtu });
        }
    }

    fn build(&mut self) {
        let mut links: Vec<(u8, Namespace, &'a String, &'a Link)> = Vec::new();
        for &(namespace, state) in &self.targets {
            let missing = state.links.iter().filter(|(name, link)| !self.is_as_wanted(namespace, name, link));
            links.extend(missing.map(|(name, link)| (Order::ContainersLast.rank(namespace, link), namespace, name, link)));
        }
        links.sort_by_key(|(rank, namespace, name, _)| (*rank, *namespace, *name));
        for &(_, namespace, name, link) in &links {
            self.create(namespace, name, link);
        }
        // The container's end first: the bridge then finds the carrier on when its own end goes up, and forwards at once.
        links.sort_by_key(|(rank, namespace, name, _)| {
            (*rank / 3, !matches!(namespace, Namespace::Container(_)) && *rank >= 3, *rank, *namespace, *name)
        });
        for &(_, namespace, name, link) in &links {
            self.configure(namespace, name, link);
        }
        self.change_mtus(|wanted, observed| wanted > observed, Order::ContainersLast);
    }

    /// Whether there is nothing to do about an interface, also after what was removed.
    fn is_as_wanted(&self, namespace: Namespace, name: &str, link: &Link) -> bool {
        let lost = |bridge: &str| self.gone.contains(&(namespace, bridge));
        self.kept(namespace, name, link) == Some(link) && !link.port.as_ref().is_some_and(|port| lost(&port.bridge))
    }

    fn create(&mut self, namespace: Namespace, name: &str, link: &Link) {
        if !is_made_from_here(namespace, link) || self.kept(namespace, name, link).is_some() {
            return;
        }
        let peer = match &link.kind {
            LinkKind::Veth { peer_namespace, peer } => self
                .wanted
                .state
                .namespaces
                .get(peer_namespace)
                .and_then(|state| state.links.get(peer))
                .map(|peer| Box::new(peer.newborn())),
            _ => None,
        };
        let create = Action::CreateLink { name: name.to_owned(), link: Box::new(link.newborn()), peer };
        self.push(self.scope(namespace, name), namespace, create);
    }

    fn configure(&mut self, namespace: Namespace, name: &str, wanted: &Link) {
        let scope = self.scope(namespace, name);
        let named = || name.to_owned();
        let newborn = wanted.newborn();
        let kept = self.kept(namespace, name, wanted);
        let there = kept.unwrap_or(&newborn);
        self.push_all(scope, namespace, sysctls(&wanted.sysctls, kept.map(|link| &link.sysctls)));
        if let Some(mac) = wanted.mac.filter(|_| wanted.mac != there.mac) {
            self.push(scope, namespace, Action::SetMac { name: named(), mac });
        }
        if wanted.filtered && kept.is_none() {
            self.push(scope, namespace, Action::FilterBridge { name: named(), on: true });
        }
        if let Some(port) = &wanted.port {
            self.configure_port(namespace, name, port, there.port.as_ref());
        }
        let missing = wanted.addresses.difference(&there.addresses);
        self.push_all(scope, namespace, missing.map(|address| Action::AddAddress { name: named(), address: *address }));
        let missing = wanted.tunnel_stations.difference(&there.tunnel_stations);
        self.push_all(
            scope,
            namespace,
            missing.map(|(mac, host)| Action::AddTunnelStation { name: named(), mac: *mac, host: *host, via: wanted.lower() }),
        );
        let missing = wanted.neighbours.iter().filter(|(address, mac)| there.neighbours.get(address) != Some(mac));
        self.push_all(scope, namespace, missing.map(|(address, mac)| Action::SetNeighbour { name: named(), address: *address, mac: *mac }));
        if wanted.up != there.up {
            self.push(scope, namespace, Action::SetUp { name: named(), up: wanted.up });
        }
    }

    fn configure_port(&mut self, namespace: Namespace, name: &str, wanted: &Port, there: Option<&Port>) {
        let scope = self.scope(namespace, name);
        let none = BTreeSet::new();
        let same_bridge = there.filter(|port| port.bridge == wanted.bridge && !self.gone.contains(&(namespace, port.bridge.as_str())));
        let behaves = same_bridge
            .is_some_and(|port| Port { stations: BTreeSet::new(), ..port.clone() } == Port { stations: BTreeSet::new(), ..wanted.clone() });
        if !behaves {
            self.push(
                scope,
                namespace,
                Action::SetPort { name: name.to_owned(), port: Port { stations: BTreeSet::new(), ..wanted.clone() } },
            );
        }
        let known = same_bridge.map_or(&none, |port| &port.stations);
        let missing = wanted.stations.difference(known);
        self.push_all(scope, namespace, missing.map(|mac| Action::AddStation { name: name.to_owned(), mac: *mac }));
    }

    /// Backends get connections only once their interfaces and the route for their replies exist.
    fn balance(&mut self, namespace: Namespace, wanted: &NamespaceState, observed: &NamespaceState) {
        for route in &wanted.marked_routes {
            if self.gone.contains(&(namespace, route.link.as_str())) || !observed.marked_routes.contains(route) {
                self.push(self.scope(namespace, &route.link), namespace, Action::AddMarkedRoute(route.clone()));
            }
        }
        for policy in &wanted.egress {
            let lost = matches!(policy, EgressPolicy::Route(_)) && self.gone.contains(&(namespace, names::OVERLAY_LINK));
            if lost || !observed.egress.contains(policy) {
                self.push(whole(namespace), namespace, Action::AddEgressPolicy(policy.clone()));
            }
        }
        if wanted.balancer != observed.balancer {
            let scope = if matches!(wanted.balancer, Balancer::Mesh(_)) { Scope::Network(MESH_NETWORK) } else { whole(namespace) };
            self.push(scope, namespace, Action::Balance(wanted.balancer.clone()));
        }
    }

    /// What rests on interfaces that are up, and what was needed until now.
    fn finish(&mut self) {
        let empty = NamespaceState::default();
        for (namespace, wanted) in self.targets.clone() {
            let observed = self.observed.namespaces.get(&namespace).unwrap_or(&empty);
            for route in &wanted.routes {
                let lost = self.gone.contains(&(namespace, route.link.as_str()));
                let foreign = observed.routes.iter().any(|there| {
                    matches!(namespace, Namespace::Container(_))
                        && there.destination == route.destination
                        && !wanted.links.contains_key(&there.link)
                        && !self.gone.contains(&(namespace, there.link.as_str()))
                });
                if (lost || !observed.routes.contains(route)) && !foreign {
                    self.push(self.scope(namespace, &route.link), namespace, Action::AddRoute(route.clone()));
                }
            }
            if wanted.redirects_dns && !observed.redirects_dns {
                self.push(whole(namespace), namespace, Action::RedirectDns);
            }
            self.balance(namespace, wanted, observed);
        }
        for (namespace, observed) in self.found.clone() {
            if !self.wanted.state.namespaces.contains_key(&namespace) {
                self.balance(namespace, &empty, observed);
            }
            let wanted = self.wanted.state.namespaces.get(&namespace).unwrap_or(&empty);
            let script: String = observed
                .tables
                .keys()
                .filter(|name| !wanted.tables.contains_key(*name))
                .map(|name| firewall::remove_script(name))
                .collect();
            if !script.is_empty() {
                self.push(Scope::Host, namespace, Action::Firewall { script });
            }
        }
        for (namespace, observed) in self.found.clone() {
            self.forget_misled(namespace, self.wanted.state.namespaces.get(&namespace).unwrap_or(&empty), observed);
        }
        for (namespace, addresses) in std::mem::take(&mut self.forgotten) {
            if !addresses.is_empty() {
                self.push(Scope::Host, namespace, Action::ForgetFlows { addresses: addresses.into_iter().collect() });
            }
        }
    }
}

/// What `one` has and `other` has not, or leads elsewhere.
fn only_in(one: &Redirects, other: &Redirects) -> Vec<(Entrance, SocketAddr)> {
    one.iter().filter(|(entrance, target)| other.get(entrance) != Some(target)).map(|(entrance, target)| (*entrance, *target)).collect()
}

/// Whose problem it is when something fails that belongs to no network.
fn whole(namespace: Namespace) -> Scope {
    match namespace {
        Namespace::Host | Namespace::Overlay => Scope::Host,
        Namespace::Container(id) => Scope::Container(id),
    }
}

/// Whether an interface of the host that has a name we want is not ours to remove; that we cannot have the name is then an error.
fn is_somebody_elses(namespace: Namespace, name: &str, link: &Link) -> bool {
    namespace == Namespace::Host && link.kind == LinkKind::Foreign && name != names::HOST_LINK && !names::is_container_port(name)
}

/// Pairs are made from the end that is a port; the one between host and overlays from inside.
fn is_made_from_here(namespace: Namespace, link: &Link) -> bool {
    match (&link.kind, namespace) {
        (LinkKind::Veth { peer_namespace: Namespace::Container(_), .. }, _) => true,
        (LinkKind::Veth { .. }, _) => namespace == Namespace::Overlay,
        (kind, Namespace::Container(_)) => matches!(kind, LinkKind::Macvlan { .. }),
        _ => true,
    }
}

/// In which order the interfaces of one network are treated.
#[derive(Clone, Copy)]
enum Order {
    ContainersFirst,
    ContainersLast,
}

impl Order {
    fn rank(self, namespace: Namespace, link: &Link) -> u8 {
        let rank = match (&link.kind, namespace) {
            (LinkKind::Wireguard, _) => 0,
            (LinkKind::Bridge, _) => 1,
            (LinkKind::Vxlan { .. } | LinkKind::Tap | LinkKind::Vlan { .. } | LinkKind::Foreign, _) => 2,
            (LinkKind::Veth { .. }, Namespace::Overlay | Namespace::Host) => 3,
            (LinkKind::Veth { .. }, Namespace::Container(_)) | (LinkKind::Macvlan { .. }, _) => 4,
        };
        match self {
            Self::ContainersLast => rank,
            Self::ContainersFirst => 4 - rank,
        }
    }
}

/// Settings to write. What a setting is that nobody has looked at, such as one that was not wanted until now, is anybody's guess.
fn sysctls(wanted: &BTreeMap<String, String>, observed: Option<&BTreeMap<String, String>>) -> Vec<Action> {
    let differs = |key: &String, value: &String| observed.and_then(|there| there.get(key)) != Some(value);
    let mut differing: Vec<(&String, &String)> = wanted.iter().filter(|(key, value)| differs(key, value)).collect();
    // Turning forwarding on throws away what interfaces learned from routers, unless they are told to keep listening before.
    differing.sort_by_key(|(key, _)| !key.ends_with("/accept_ra"));
    differing.into_iter().map(|(key, value)| Action::SetSysctl { key: key.clone(), value: value.clone() }).collect()
}
