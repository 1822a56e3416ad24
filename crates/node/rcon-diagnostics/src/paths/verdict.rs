//! From this node's assignments and what its datapath reports, to the path to each peer and the reason for each missing one. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use rcon_proto::{
    Bytes,
    reachability::are_behind_different_nats,
    relays::is_managed,
    v1::{self, MissingPath, missing_path::Cause, peer_path::Kind},
};

/// What a node knows. Nodes are keyed by their ids.
#[derive(Debug, Default)]
pub struct Facts {
    /// Whether the managers see this node behind NAT.
    pub behind_nat: bool,
    /// The peers with a WireGuard session or no need for one, and their endpoints.
    pub sessions: BTreeMap<Bytes, Option<SocketAddr>>,
    /// Those of them that have no session, for lack of traffic.
    pub idle: BTreeSet<Bytes>,
    /// What the two helper processes report: the paths of managed peers, the relays and the counters.
    pub helpers: v1::HostPaths,
    /// Why `rcond peer-paths` does not do its work.
    pub helper_error: Option<String>,
    /// The public addresses of nodes behind NAT, as far as they are known.
    pub public: BTreeMap<Bytes, IpAddr>,
    /// Nodes that are known not to be ready.
    pub down: BTreeSet<Bytes>,
}

/// What this node shares with a peer.
#[derive(Default)]
struct Shared {
    encrypted: BTreeSet<String>,
    plain: BTreeSet<String>,
    mesh: bool,
}

/// The paths of the node that has these assignments.
#[must_use]
pub fn paths(set: &v1::Assignments, facts: &Facts) -> v1::HostPaths {
    let mut report = v1::HostPaths { peers: Vec::new(), ..facts.helpers.clone() };
    let Some(own) = &set.node else { return report };
    let judge = Judge { set, own, facts };
    let name = own.description.as_ref().map_or("", |description| &description.hostname);
    let chosen: BTreeMap<&Bytes, &v1::PeerPath> = facts.helpers.peers.iter().map(|path| (&path.node_id, path)).collect();
    let peers: BTreeMap<&Bytes, &v1::Peer> = set.mesh_peers.iter().chain(&set.peers).map(|peer| (&peer.node_id, peer)).collect();
    for (id, shared) in shared(set).into_iter().filter(|(id, _)| **id != own.id) {
        let Some(peer) = peers.get(id) else { continue };
        let has_tunnel = shared.mesh || !shared.encrypted.is_empty();
        let mut path = if has_tunnel { judge.tunnel_path(peer, chosen.get(id).copied()) } else { judge.plain_path(peer) };
        (path.node_id, path.hostname) = (id.clone(), peer.hostname.clone());
        if peer.state() == v1::NodeState::Ready {
            if has_tunnel && path.kind() == Kind::None {
                let missing = MissingPath {
                    networks: shared.encrypted.into_iter().collect(),
                    mesh: shared.mesh,
                    ..judge.cause(peer, chosen.get(id).copied())
                };
                report.missing.push(missing.between(name, &peer.hostname));
            }
            if judge.has_nat_towards(peer) || path.kind() == Kind::Relay {
                let plain = shared.plain.iter().map(|network| MissingPath::on_plain_overlay(network).between(name, &peer.hostname));
                report.missing.extend(plain);
            }
        }
        report.peers.push(path);
    }
    report
}

/// Why this node cannot use any relay; `None` if it can, or has no use for one.
#[must_use]
pub fn without_relay(set: &v1::Assignments, facts: &Facts) -> Option<MissingPath> {
    let relays = &set.relays.as_ref()?.nodes;
    let choose = "`rconctl node update --relay NODE` chooses a node that is not behind NAT";
    if relays.is_empty() {
        return Some(MissingPath::new(Cause::NoRelay, "they need a relay, and no node is one", choose));
    }
    if facts.helpers.relays.iter().any(|relay| !relay.transport.is_empty()) {
        return None;
    }
    if relays.iter().all(|relay| facts.down.contains(&relay.node_id)) {
        let names = relays.iter().map(|relay| relay.hostname.as_str()).collect::<Vec<_>>().join(", ");
        let reason = format!("they need a relay, and every relay is down ({names})");
        return Some(MissingPath::new(Cause::NoRelay, reason, format!("start it again, or add one: {choose}")));
    }
    let failed = facts.helpers.relays.iter().find(|relay| !facts.down.contains(&relay.node_id))?;
    let why = if failed.error.is_empty() { "no answer yet" } else { &failed.error };
    let (own, port) = (&set.node.as_ref()?.description.as_ref()?.hostname, set.relays.as_ref()?.port);
    let reason = format!("node {own} cannot connect to any relay ({} at {}: {why})", failed.hostname, failed.address);
    let hint = format!(
        "open the relay port, {port}/tcp and {port}/udp, from {own} to {}, or choose an open one with `rconctl swarm update --relay-port PORT`",
        failed.hostname
    );
    Some(MissingPath::new(Cause::RelayUnreachable, reason, hint))
}

fn shared(set: &v1::Assignments) -> BTreeMap<&Bytes, Shared> {
    let mut shared: BTreeMap<&Bytes, Shared> = BTreeMap::new();
    for assignment in &set.networks {
        let Some(spec) = assignment.network.as_ref().and_then(|network| network.spec.as_ref()) else { continue };
        for node in assignment.endpoints.iter().map(|endpoint| &endpoint.node_id).collect::<BTreeSet<_>>() {
            let entry = shared.entry(node).or_default();
            let names = if spec.encrypted { &mut entry.encrypted } else { &mut entry.plain };
            names.insert(spec.name.clone());
        }
    }
    set.mesh_peers.iter().for_each(|peer| shared.entry(&peer.node_id).or_default().mesh = true);
    shared
}

struct Judge<'a> {
    set: &'a v1::Assignments,
    own: &'a v1::Node,
    facts: &'a Facts,
}

impl Judge<'_> {
    /// `chosen` is what `rcond peer-paths` reports of this peer.
    fn tunnel_path(&self, peer: &v1::Peer, chosen: Option<&v1::PeerPath>) -> v1::PeerPath {
        let session = self.facts.sessions.get(&peer.node_id);
        if let Some(chosen) = chosen {
            // A path that is only being tried carries nothing yet, and its probes do not pass through WireGuard.
            return match session.is_some() {
                true => chosen.clone(),
                false => v1::PeerPath { kind: Kind::None.into(), rtt_us: None, ..chosen.clone() },
            };
        }
        // A session outlives its peer by minutes, and a loopback endpoint is useless without `rcond peer-paths`.
        let is_orphaned = |endpoint: &SocketAddr| endpoint.ip().is_loopback() && is_managed(self.own, peer);
        match session.filter(|endpoint| peer.state() != v1::NodeState::Down && !endpoint.as_ref().is_some_and(is_orphaned)) {
            Some(_) if self.facts.idle.contains(&peer.node_id) => v1::PeerPath { kind: Kind::Idle.into(), ..Default::default() },
            Some(endpoint) => {
                let address = endpoint.map(|endpoint| endpoint.to_string()).unwrap_or_default();
                v1::PeerPath { kind: Kind::Direct.into(), address, ..Default::default() }
            }
            None => v1::PeerPath { kind: Kind::None.into(), ..Default::default() },
        }
    }

    fn plain_path(&self, peer: &v1::Peer) -> v1::PeerPath {
        let kind = if peer.state() == v1::NodeState::Down || self.has_nat_towards(peer) { Kind::None } else { Kind::Direct };
        v1::PeerPath { kind: kind.into(), ..Default::default() }
    }

    fn has_nat_towards(&self, peer: &v1::Peer) -> bool {
        let own = self.facts.behind_nat || self.own.is_behind_nat();
        own != (peer.behind_nat || self.facts.public.contains_key(&peer.node_id)) || self.is_behind_another_nat(peer)
    }

    fn is_behind_another_nat(&self, peer: &v1::Peer) -> bool {
        are_behind_different_nats(self.facts.public.get(&self.own.id).copied(), self.facts.public.get(&peer.node_id).copied())
    }

    /// Why there is no tunnel to a peer.
    fn cause(&self, peer: &v1::Peer, chosen: Option<&v1::PeerPath>) -> MissingPath {
        let port = self.set.cluster.as_ref().map_or(0, |cluster| cluster.encrypted_port);
        if !is_managed(self.own, peer) {
            let hint = format!("allow UDP port {port} between them; otherwise they turn to a relay after 10 s");
            return MissingPath::new(Cause::NoHandshake, "they have no WireGuard session", hint);
        }
        let own = self.own.description.as_ref().map_or("", |description| &description.hostname);
        if let Some(error) = &self.facts.helper_error {
            let reason = format!("`rcond peer-paths` does not work on node {own}: {error}");
            return MissingPath::new(Cause::HelperFailed, reason, format!("run `rconctl doctor` on {own}, and see the log of its rcond"));
        }
        if chosen.is_some_and(|path| path.rtt_us.is_some()) {
            let hint = format!("allow UDP port {port} on both nodes, also on the loopback interface, where relayed packets arrive");
            return MissingPath::new(Cause::NoHandshake, "they answer probes, but have no WireGuard session", hint);
        }
        let mut missing = without_relay(self.set, self.facts).unwrap_or_else(|| {
            let other = &peer.hostname;
            let reason = format!("node {other} answers neither directly nor through a relay");
            MissingPath::new(
                Cause::PeerSilent,
                reason,
                format!("run `rconctl doctor` on {other}, which checks its connections to the relays"),
            )
        });
        if !self.is_behind_another_nat(peer) {
            missing.hint = format!("allow UDP port {port} between the nodes, or else {}", missing.hint);
        }
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> Bytes {
        vec![number; 16].into()
    }

    /// The assignments of h2, which shares one network with h3. Both are behind NAT, and h1 is the relay.
    fn assignments(encrypted: bool) -> v1::Assignments {
        let description = v1::NodeDescription { hostname: "h2".into(), behind_nat: true, needs_relay: true, ..Default::default() };
        let spec = v1::NetworkSpec { name: "backend".into(), encrypted, ..Default::default() };
        let endpoints = [2, 3].map(|node| v1::Endpoint { node_id: id(node), ..Default::default() }).into();
        let peer = v1::Peer { node_id: id(3), hostname: "h3".into(), state: v1::NodeState::Ready.into(), ..Default::default() };
        let relay = v1::Relay { node_id: id(1), hostname: "h1".into(), ..Default::default() };
        v1::Assignments {
            node: Some(v1::Node { id: id(2), description: Some(description), ..Default::default() }),
            cluster: Some(v1::ClusterView { encrypted_port: 51820, ..Default::default() }),
            networks: vec![v1::NetworkAssignment {
                network: Some(v1::Network { spec: Some(spec), ..Default::default() }),
                endpoints,
                mtu: 0,
            }],
            peers: vec![v1::Peer { behind_nat: true, needs_relay: true, ..peer }],
            relays: Some(v1::Relays { port: 51821, nodes: vec![relay], members: Vec::new() }),
            ..Default::default()
        }
    }

    /// `transport` is that of the connection to h1.
    fn facts(kind: Kind, transport: &str) -> Facts {
        let path =
            v1::PeerPath { node_id: id(3), kind: kind.into(), relay: "h1".into(), transport: transport.into(), ..Default::default() };
        let relay = v1::RelayConnection { node_id: id(1), hostname: "h1".into(), transport: transport.into(), ..Default::default() };
        Facts {
            behind_nat: true,
            sessions: [(id(3), None)].into(),
            helpers: v1::HostPaths { peers: vec![path], relays: vec![relay], ..Default::default() },
            public: [(id(2), [203, 0, 113, 2].into()), (id(3), [203, 0, 113, 3].into())].into(),
            ..Default::default()
        }
    }

    fn outcome(set: &v1::Assignments, facts: &Facts) -> (String, Vec<Cause>) {
        let report = paths(set, facts);
        (report.peers.iter().map(v1::PeerPath::label).collect(), report.missing.iter().map(MissingPath::cause).collect())
    }

    #[test]
    fn a_managed_pair_without_a_path_is_told_why() {
        let set = assignments(true);
        assert_eq!(outcome(&set, &facts(Kind::Relay, "tcp")), ("relay h1 (tcp)".to_owned(), vec![]));
        let no_relays = v1::Assignments { relays: Some(v1::Relays::default()), ..set.clone() };
        for (set, facts, cause) in [
            (&set, facts(Kind::None, "udp"), Cause::PeerSilent),
            (&set, facts(Kind::None, ""), Cause::RelayUnreachable),
            (&set, Facts { sessions: BTreeMap::new(), ..facts(Kind::Direct, "") }, Cause::RelayUnreachable),
            (&set, Facts { down: [id(1)].into(), ..facts(Kind::None, "") }, Cause::NoRelay),
            (&no_relays, facts(Kind::None, ""), Cause::NoRelay),
            (&set, Facts { helper_error: Some("gone".into()), ..facts(Kind::None, "") }, Cause::HelperFailed),
        ] {
            assert_eq!(outcome(set, &facts), ("none".to_owned(), vec![cause]));
        }
    }

    #[test]
    fn a_pair_that_could_have_a_direct_path_is_told_its_port() {
        let set = assignments(true);
        let names_port = |public: [u8; 2]| {
            let public = [(id(2), IpAddr::from([203, 0, 113, public[0]])), (id(3), IpAddr::from([203, 0, 113, public[1]]))].into();
            paths(&set, &Facts { public, ..facts(Kind::None, "") }).missing[0].hint.contains("UDP port 51820")
        };
        assert!(names_port([1, 1]) && !names_port([1, 2]));
    }

    #[test]
    fn answered_probes_without_a_session_are_no_path() {
        let mut facts = Facts { sessions: BTreeMap::new(), ..facts(Kind::Relay, "udp") };
        facts.helpers.peers[0].rtt_us = Some(400);
        assert_eq!(outcome(&assignments(true), &facts), ("none".to_owned(), vec![Cause::NoHandshake]));
    }

    #[test]
    fn an_unmanaged_pair_is_direct_while_it_has_a_session() {
        let mut set = assignments(true);
        set.peers[0].needs_relay = false;
        set.node.as_mut().unwrap().description.as_mut().unwrap().needs_relay = false;
        let with_session = Facts { helpers: Default::default(), ..facts(Kind::None, "") };
        let without = Facts { helpers: Default::default(), sessions: BTreeMap::new(), ..facts(Kind::None, "") };
        assert_eq!(outcome(&set, &with_session), ("direct".to_owned(), vec![]));
        assert_eq!(outcome(&set, &without).1, [Cause::NoHandshake]);
        assert_eq!(outcome(&set, &Facts::default()).1, [Cause::NoHandshake]);
        set.peers[0].state = v1::NodeState::Down.into();
        assert_eq!(outcome(&set, &with_session), ("none".to_owned(), vec![]), "that it is down is reported elsewhere");
    }

    #[test]
    fn an_idle_peer_is_neither_direct_nor_missing() {
        let facts = Facts { sessions: [(id(3), None)].into(), idle: [id(3)].into(), ..Default::default() };
        assert_eq!(outcome(&assignments(true), &facts), ("idle".to_owned(), vec![]));
    }

    #[test]
    fn a_plain_overlay_has_a_path_only_within_one_site() {
        let (set, mut facts) = (assignments(false), facts(Kind::None, "udp"));
        assert_eq!(outcome(&set, &facts), ("none".to_owned(), vec![Cause::PlainOverlay]));
        facts.public.insert(id(3), [203, 0, 113, 2].into());
        assert_eq!(outcome(&set, &facts), ("direct".to_owned(), vec![]));
    }
}
