//! Whom people mean: a container, a node or a network, out of what all nodes found under a name. Pure.

use std::net::{IpAddr, SocketAddr};

use rcon_proto::v1::{FindResponse, FoundContainer, Place};
use rcon_types::{
    Failure, FailureKind,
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

/// The container or the node of this name.
///
/// # Errors
/// When nobody has it, or the container does not run.
pub fn party<'a>(name: &'a str, found: &'a [FindResponse]) -> Result<Party<'a>, Failure> {
    let called = seats(found).filter(|seat| is_called(seat.container, name));
    let named: Vec<Seat<'a>> = best_matches(called, |seat| Match::of(name, &seat.container.id, &seat.container.name));
    let running: Vec<Seat<'a>> = named.iter().copied().filter(|seat| seat.container.running).collect();
    if let (Some(seat), true) = (named.first(), running.is_empty()) {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("container `{}` is not running", seat.container.name));
        return Err(failure.hint(format!("`rconctl start {}` on {}", seat.container.name, found[seat.node].hostname)));
    }
    if !running.is_empty() {
        return Ok(Party { name, is_node: false, seats: running });
    }
    if let Some(node) = found.iter().position(|answer| answer.hostname == name) {
        let seats = seats(found).filter(|seat| seat.node == node && seat.container.running).collect();
        return Ok(Party { name, is_node: true, seats });
    }
    let failure = Failure::new(FailureKind::NotFound, format!("`{name}` is neither a reachable node nor a container on one"));
    Err(failure.hint("containers of other nodes are found from a manager, or from a node on the same network; see `rconctl node ls`"))
}

/// Two containers of these parties on one network, those on different nodes first; and two more where they share both a plain network and an
/// encrypted one, which go different ways.
#[must_use]
pub fn pairs<'a>(from: &Party<'a>, to: &Party<'a>) -> Vec<Pair<'a>> {
    let ends = from.seats.iter().flat_map(|a| to.seats.iter().map(move |b| (a, b))).filter(|(a, b)| a.container.id != b.container.id);
    let joined = ends.flat_map(|(a, b)| common(a.container, b.container).map(|(here, there)| Pair { from: (*a, here), to: (*b, there) }));
    let mut joined: Vec<Pair<'a>> = joined.collect();
    joined.sort_by_key(|pair| pair.from.0.node == pair.to.0.node);
    let mut kinds = std::collections::BTreeSet::new();
    joined.retain(|pair| kinds.insert(pair.from.1.encrypted));
    joined
}

fn common<'a>(a: &'a FoundContainer, b: &'a FoundContainer) -> impl Iterator<Item = (&'a Place, &'a Place)> {
    let id = |place: &Place| place.endpoint.as_ref().map(|endpoint| endpoint.network_id.clone());
    a.places.iter().filter_map(move |here| Some((here, b.places.iter().find(|there| id(there) == id(here))?)))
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
mod tests {
    use rcon_proto::v1::EndpointView;

    use super::*;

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
        let node = |name: &str, containers| FindResponse { hostname: name.into(), containers, ..Default::default() };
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
