//! Whom people mean: a container, a node, a slot, a service or a network, out of what all nodes found under a name. Pure.

use std::net::{IpAddr, SocketAddr};

use rcon_proto::{
    services::INGRESS_NETWORK,
    v1::{FindResponse, FoundContainer, Place},
};
use rcon_types::{
    ContainerId, Failure, FailureKind,
    lookup::{Match, best_matches},
};

/// Ways that are examined at once for a whole network.
pub const MOST_PAIRS: usize = 28;
/// The shortest beginning of an id.
const SHORTEST_ID: usize = 4;

/// A container, and the node that has it (its place among those that answered).
#[derive(Debug, Clone, Copy)]
pub struct Seat<'a> {
    /// Which node.
    pub node: usize,
    /// The container.
    pub container: &'a FoundContainer,
}

/// Two containers and the network that joins them.
#[derive(Debug, Clone, Copy)]
pub struct Pair<'a> {
    /// Who looks for the other.
    pub from: (Seat<'a>, &'a Place),
    /// The other.
    pub to: (Seat<'a>, &'a Place),
}

/// Whoever is meant by a name.
#[derive(Debug)]
pub struct Party<'a> {
    /// As it was typed.
    pub name: &'a str,
    /// Whether a node is meant, and any of its containers will do.
    pub is_node: bool,
    /// Its containers that run.
    pub seats: Vec<Seat<'a>>,
}

/// Whether a container has this name or id.
#[must_use]
pub fn is_called(container: &FoundContainer, name: &str) -> bool {
    container.name == name || (name.len() >= SHORTEST_ID && container.id.starts_with(name))
}

/// The service whose task a container is.
#[must_use]
pub fn service_of(container: &FoundContainer) -> Option<&str> {
    let (service, _) = container.name.split_once('.')?;
    container.id.parse::<ContainerId>().is_ok_and(|id| id.task().is_some()).then_some(service)
}

/// Whether containers resolve each other's names on a place's network. The default bridge has no DNS names.
#[must_use]
pub fn has_dns(place: &Place) -> bool {
    place.driver != "bridge" || place.endpoint.as_ref().is_some_and(|endpoint| !endpoint.names.is_empty())
}

/// Whether a place is on the network of the routing mesh, which does not connect its tasks with each other.
#[must_use]
pub fn is_ingress(place: &Place) -> bool {
    place.endpoint.as_ref().is_some_and(|endpoint| endpoint.network_id[..] == INGRESS_NETWORK.to_bytes())
}

/// Whether a container has a network with external access. The ingress network gives none to a task that has others.
#[must_use]
pub fn has_gateway(container: &FoundContainer) -> bool {
    let own = container.places.iter().filter(|place| container.places.len() == 1 || !is_ingress(place));
    own.filter_map(|place| place.endpoint.as_ref()).any(|end| !end.ipv4_gateway.is_empty() || !end.ipv6_gateway.is_empty())
}

/// What the nodes are asked to find for these arguments. They know no slots, so the service of each possible slot is added.
#[must_use]
pub fn search_terms(arguments: [&str; 2]) -> Vec<String> {
    let services = arguments.into_iter().filter(|name| outside(name).is_none()).filter_map(|name| Some(name.split_once('.')?.0));
    arguments.into_iter().chain(services).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Whether a place is on the network of this name or id.
#[must_use]
pub fn is_on(place: &Place, network: &str) -> bool {
    let endpoint = place.endpoint.clone().unwrap_or_default();
    let id: String = endpoint.network_id.iter().map(|byte| format!("{byte:02x}")).collect();
    endpoint.network == network || (network.len() >= SHORTEST_ID && id.starts_with(network))
}

/// An address outside, with a port or without.
#[must_use]
pub fn outside(text: &str) -> Option<(IpAddr, Option<u16>)> {
    let with_port = text.parse::<SocketAddr>().map(|address| (address.ip(), Some(address.port())));
    with_port.ok().or_else(|| Some((text.parse().ok()?, None)))
}

/// All containers that were found.
pub fn seats(found: &[FindResponse]) -> impl Iterator<Item = Seat<'_>> {
    found.iter().enumerate().flat_map(|(node, answer)| answer.containers.iter().map(move |container| Seat { node, container }))
}

/// The container, node, slot or service of this name, in this order. A slot is `SERVICE.NUMBER` or `SERVICE.NODE`.
///
/// # Errors
/// When nobody has it, or none of its containers runs.
pub fn party<'a>(name: &'a str, found: &'a [FindResponse]) -> Result<Party<'a>, Failure> {
    let called = seats(found).filter(|seat| is_called(seat.container, name));
    let mut named: Vec<Seat<'a>> = best_matches(called, |seat| Match::of(name, &seat.container.id, &seat.container.name));
    if named.is_empty() {
        if let Some(node) = found.iter().position(|answer| answer.hostname == name) {
            let seats = seats(found).filter(|seat| seat.node == node && seat.container.running).collect();
            return Ok(Party { name, is_node: true, seats });
        }
        named = seats(found).filter(|seat| is_task_for(seat.container, &found[seat.node].hostname, name)).collect();
    }
    let Some(first) = named.first().copied() else {
        let failure = Failure::new(FailureKind::NotFound, format!("`{name}` is neither a reachable node nor a container on one"));
        if let Some((bare, _)) = name.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()) {
            return Err(failure.hint(format!("only an IP address takes a port; give `{bare}` alone")));
        }
        return Err(failure.hint(
            "a service or a slot needs a running task: see `rconctl service ls`. Containers of other nodes are found from a manager, or from a \
             node on the same network: see `rconctl node ls`",
        ));
    };
    named.retain(|seat| seat.container.running);
    if !named.is_empty() {
        return Ok(Party { name, is_node: false, seats: named });
    }
    let (container, node) = (&first.container.name, &found[first.node].hostname);
    let (message, hint) = match service_of(first.container) {
        Some(service) => (format!("no task of `{name}` is running"), format!("`rconctl service ps --no-trunc {service}` shows why")),
        None => (format!("container `{container}` is not running"), format!("`rconctl start {container}` on {node}")),
    };
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
}

/// Whether a container of the node `hostname` is a task of the service or slot `name`.
fn is_task_for(container: &FoundContainer, hostname: &str, name: &str) -> bool {
    let (service, slot) = name.split_once('.').map_or((name, None), |(service, slot)| (service, Some(slot)));
    service_of(container) == Some(service) && slot.is_none_or(|slot| slot == hostname || container.name.split('.').nth(1) == Some(slot))
}

impl Party<'_> {
    /// Whether all tasks of a service are meant.
    #[must_use]
    pub fn is_service(&self) -> bool {
        !self.is_node && self.seats.iter().all(|seat| service_of(seat.container) == Some(self.name))
    }

    /// Keeps one task on each node if this is a service, which bounds the pairs of two large services.
    #[must_use]
    pub fn sampled(mut self) -> Self {
        if self.is_service() {
            self.seats.dedup_by_key(|seat| seat.node);
        }
        self
    }
}

/// Two containers of these parties on one network, first those on different nodes, then those with DNS names; and two more where they share both a plain network and an
/// encrypted one, which go different ways.
#[must_use]
pub fn pairs<'a>(from: &Party<'a>, to: &Party<'a>) -> Vec<Pair<'a>> {
    let ends = from.seats.iter().flat_map(|a| to.seats.iter().map(move |b| (a, b))).filter(|(a, b)| a.container.id != b.container.id);
    let joined = ends.flat_map(|(a, b)| common(a.container, b.container).map(|(here, there)| Pair { from: (*a, here), to: (*b, there) }));
    let mut joined: Vec<Pair<'a>> = joined.collect();
    joined.sort_by_key(|pair| (pair.from.0.node == pair.to.0.node, !has_dns(pair.to.1)));
    let mut kinds = std::collections::BTreeSet::new();
    joined.retain(|pair| kinds.insert(pair.from.1.encrypted));
    joined
}

fn common<'a>(a: &'a FoundContainer, b: &'a FoundContainer) -> impl Iterator<Item = (&'a Place, &'a Place)> {
    let id = |place: &Place| place.endpoint.as_ref().map(|endpoint| endpoint.network_id.clone());
    a.places
        .iter()
        .filter(|here| !is_ingress(here))
        .filter_map(move |here| Some((here, b.places.iter().find(|there| id(there) == id(here))?)))
}

/// A container a node on the network of this name, each with each other as far as that is bearable.
///
/// # Errors
/// When fewer than two are on it.
pub fn whole_network<'a>(name: &str, found: &'a [FindResponse]) -> Result<Vec<Pair<'a>>, Failure> {
    let on_it = |seat: Seat<'a>| seat.container.places.iter().find(|place| is_on(place, name)).map(|place| (seat, place));
    let all: Vec<(Seat<'a>, &Place)> = seats(found).filter(|seat| seat.container.running).filter_map(on_it).collect();
    let mut chosen: Vec<(Seat<'a>, &Place)> = Vec::new();
    for end in &all {
        if chosen.iter().all(|(seat, _)| seat.node != end.0.node) {
            chosen.push(*end);
        }
    }
    if chosen.len() < 2 {
        chosen = all.into_iter().take(2).collect();
    }
    if chosen.len() < 2 {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("fewer than two containers are on a network `{name}`"));
        return Err(failure.hint("give two containers or nodes, or start another container on the network"));
    }
    let count = chosen.len();
    // Neighbours first: where not all pairs can be examined, each node is still in some.
    let pairs = (1..=count / 2).flat_map(|step| (0..count).map(move |at| (at, (at + step) % count)));
    let mut pairs: Vec<(usize, usize)> = pairs.map(|(a, b)| (a.min(b), a.max(b))).collect();
    let mut seen = std::collections::BTreeSet::new();
    pairs.retain(|pair| seen.insert(*pair));
    Ok(pairs.into_iter().take(MOST_PAIRS.max(count)).map(|(a, b)| Pair { from: chosen[a], to: chosen[b] }).collect())
}

#[cfg(test)]
pub(super) mod tests {
    use rcon_proto::v1::EndpointView;
    use rcon_types::TaskId;

    use super::*;

    /// A place on the network `name`, which has DNS names unless it is `bridge`.
    pub(crate) fn on(name: &str, driver: &str) -> Place {
        let names = if name == "bridge" { Vec::new() } else { vec!["name".to_owned()] };
        let endpoint = EndpointView { network: name.into(), network_id: name.as_bytes().to_vec().into(), names, ..Default::default() };
        Place { endpoint: Some(endpoint), driver: driver.into(), ..Default::default() }
    }

    /// A running container.
    pub(crate) fn standalone(name: &str, places: &[Place]) -> FoundContainer {
        FoundContainer { running: true, places: places.to_vec(), ..container(name, &[]) }
    }

    /// A running task in a slot such as `web.1`.
    pub(crate) fn task(slot: &str, places: &[Place]) -> FoundContainer {
        let mut bytes = [7; 16];
        bytes[..slot.len()].copy_from_slice(slot.as_bytes());
        let id = TaskId::from_bytes(bytes);
        FoundContainer { id: ContainerId::of_task(id).to_string(), ..standalone(&format!("{slot}.{id}"), places) }
    }

    /// A node's answer.
    pub(crate) fn node(name: &str, containers: Vec<FoundContainer>) -> FindResponse {
        FindResponse { hostname: name.into(), containers, ..Default::default() }
    }

    #[test]
    fn a_slot_or_a_service_means_its_running_tasks() {
        let ended = |slot| FoundContainer { running: false, ..task(slot, &[]) };
        let found = [
            node("h1", vec![ended("web.1"), task("web.10", &[]), ended("web.2"), standalone("web.3.x", &[])]),
            node("h2.example", vec![task("web.1", &[]), task("web.4", &[])]),
        ];
        let nodes = |name| party(name, &found).unwrap().seats.iter().map(|seat| seat.node).collect::<Vec<_>>();
        assert_eq!([nodes("web.1"), nodes("web.h1"), nodes("web.h2.example"), nodes("web")], [vec![1], vec![0], vec![1, 1], vec![0, 1, 1]]);
        assert!(party("web", &found).unwrap().is_service() && !party("web.1", &found).unwrap().is_service());
        assert_eq!(party("web", &found).unwrap().sampled().seats.len(), 2);
        for name in ["web.2", found[0].containers[2].name.as_str()] {
            assert_eq!(party(name, &found).unwrap_err().hint.unwrap(), "`rconctl service ps --no-trunc web` shows why");
        }
        assert_eq!(party("web.3", &found).unwrap_err().kind, FailureKind::NotFound, "a container that is only named like a task");
        assert_eq!(search_terms(["web.1", "192.0.2.1"]), ["web.1", "192.0.2.1", "web"]);
    }

    #[test]
    fn a_network_with_dns_names_is_preferred_to_the_default_bridge() {
        let places = [on("bridge", "bridge"), on("own", "bridge")];
        let found = [node("h1", vec![standalone("a", &places), standalone("b", &places)])];
        let chosen = pairs(&party("a", &found).unwrap(), &party("b", &found).unwrap());
        assert_eq!(chosen.iter().map(|pair| pair.to.1).collect::<Vec<_>>(), [&places[1]]);
    }

    fn container(name: &str, networks: &[u8]) -> FoundContainer {
        let place = |id: &u8| Place {
            endpoint: Some(EndpointView { network: format!("net{id}"), network_id: vec![*id; 16].into(), ..Default::default() }),
            ..Default::default()
        };
        let id = format!("{:0<64}", name.bytes().map(|byte| format!("{byte:x}")).collect::<String>());
        FoundContainer {
            id,
            name: name.into(),
            running: !networks.is_empty(),
            places: networks.iter().map(place).collect(),
            ..Default::default()
        }
    }

    fn cluster() -> Vec<FindResponse> {
        vec![
            node("h1", vec![container("web", &[1, 2]), container("old", &[])]),
            node("h2", vec![container("db", &[2]), container("web2", &[1])]),
            node("h3", vec![container("alone", &[3]), container("third", &[1])]),
        ]
    }

    fn joined(from: &str, to: &str) -> Option<String> {
        let found = cluster();
        let (from, to) = (party(from, &found).unwrap(), party(to, &found).unwrap());
        let pair = pairs(&from, &to).into_iter().next()?;
        let network = pair.from.1.endpoint.clone().unwrap().network;
        Some(format!("{} {} {network}", pair.from.0.container.name, pair.to.0.container.name))
    }

    #[test]
    fn two_names_mean_two_containers_and_the_network_that_joins_them() {
        assert_eq!(joined("web", "db").unwrap(), "web db net2");
        assert_eq!(joined("h1", "h3").unwrap(), "web third net1", "of nodes any container that fits");
        assert_eq!(joined("web", "alone"), None);
        let found = cluster();
        assert!(party("old", &found).unwrap_err().to_string().contains("`rconctl start old` on h1"));
        assert!(party("nobody", &found).is_err());
    }

    #[test]
    fn of_a_whole_network_each_node_is_examined_with_each_other() {
        let found = cluster();
        let pairs = whole_network("net1", &found).unwrap();
        let names: Vec<String> = pairs.iter().map(|pair| format!("{}-{}", pair.from.0.container.name, pair.to.0.container.name)).collect();
        assert_eq!(names, ["web-web2", "web2-third", "web-third"]);
        assert!(whole_network("net3", &found).is_err());
    }

    #[test]
    fn addresses_outside_may_have_a_port() {
        assert_eq!(outside("192.0.2.1:80"), Some(([192, 0, 2, 1].into(), Some(80))));
        assert_eq!(outside("[2001:db8::1]:53").unwrap().1, Some(53));
        assert_eq!(outside("2001:db8::1").unwrap().1, None);
        assert_eq!(outside("web"), None);
    }
}
