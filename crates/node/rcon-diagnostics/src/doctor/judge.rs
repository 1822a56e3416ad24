//! From what was found on the way between two containers to one verdict. Pure.
//!
//! Everything is checked and shown; the verdict is the first thing wrong in the order of [`Cause`], where each may be why the later ones are.

use std::{collections::BTreeMap, net::IpAddr};

use rcon_net::WRONG_CHECKSUMS;
use rcon_proto::v1::{ExaminedPair, NodeFacts, check::Outcome, missing_path, peer_path::Kind};

/// After this long without a new handshake, WireGuard drops everything (its protocol's `REJECT_AFTER_TIME`).
const SESSION_MS: u64 = 180_000;

/// The remedy for a container that has cut itself off.
pub const OWN_SETTINGS_HINT: &str = "rcond never reverts that: change it back, or restart the container";

/// One end of the way.
#[derive(Debug, Clone)]
pub struct Side {
    /// The name of its node.
    pub node: String,
    /// The container's name.
    pub container: String,
    /// What its node knows, or why it did not say.
    pub facts: Result<NodeFacts, String>,
    /// What was dropped there while the probes were under way.
    pub dropped: BTreeMap<String, u64>,
}

/// What came of the probes in one direction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Way {
    /// Why there were none; empty: they were sent.
    pub error: String,
    /// Why the kernel did not let a packet out; empty: it did.
    pub refused: String,
    /// Small packets that were sent, and that arrived.
    pub small: (u32, u32),
    /// The largest packet that arrived.
    pub largest: u32,
    /// Packets that arrived otherwise than they were sent.
    pub damaged: u32,
}

impl Way {
    /// Whether all arrived as it was sent, up to packets of `mtu` bytes.
    #[must_use]
    pub const fn is_whole(&self, mtu: u32) -> bool {
        self.small.0 == self.small.1 && self.largest >= mtu && self.damaged == 0
    }
}

/// The network that both are on.
#[derive(Debug, Clone, Default)]
pub struct Common {
    /// Its name.
    pub name: String,
    /// Whether it is encrypted.
    pub encrypted: bool,
    /// Whether its containers are kept from each other.
    pub silent: bool,
    /// The largest packet that it is to carry.
    pub mtu: u32,
}

/// All that is known of a way.
#[derive(Debug, Clone)]
pub struct Case {
    /// The network.
    pub network: Common,
    /// Who looks for the other.
    pub from: Side,
    /// Who is looked for.
    pub to: Side,
    /// The name that `from` looks up; none: names do not matter on this network.
    pub name: Option<String>,
    /// The addresses of `to`.
    pub addresses: Vec<IpAddr>,
    /// From `from` to `to`.
    pub there: Way,
    /// And the other way.
    pub back: Way,
    /// Whether these are the ways of IPv6, and those of IPv4 are well.
    pub is_ipv6_alone: bool,
}

/// What can be wrong, causes before their effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Node,
    Policy,
    State,
    Kernel,
    OwnSettings,
    NoPath,
    Handshake,
    Firewall,
    Path,
    Checksum,
    Mtu,
    Loss,
    Name,
    Trouble,
    Unprobed,
}

impl Cause {
    /// The word for programs.
    fn code(self) -> &'static str {
        match self {
            Self::Node => "node-silent",
            Self::Policy => "policy",
            Self::State => "stale",
            Self::Kernel => "kernel",
            Self::OwnSettings => "own-settings",
            Self::NoPath => "no-path",
            Self::Handshake => "no-handshake",
            Self::Firewall => "firewall",
            Self::Path => "path",
            Self::Checksum => "checksum",
            Self::Mtu => "mtu",
            Self::Loss => "loss",
            Self::Name => "name",
            Self::Trouble => "trouble",
            Self::Unprobed => "unprobed",
        }
    }
}

/// Something wrong.
struct Wrong {
    cause: Cause,
    text: String,
    hint: String,
}

/// The checks as they are shown, and what is wrong.
#[derive(Default)]
struct Findings {
    shown: Vec<rcon_proto::v1::Check>,
    wrong: Vec<Wrong>,
}

impl Findings {
    fn show(&mut self, what: &str, outcome: Outcome, detail: impl Into<String>) {
        let check = rcon_proto::v1::Check { what: what.into(), outcome: outcome.into(), detail: detail.into() };
        // Both containers may be on one node.
        if !self.shown.contains(&check) {
            self.shown.push(check);
        }
    }

    fn bad(&mut self, what: &str, cause: Cause, text: impl Into<String>, hint: impl Into<String>) {
        let text = text.into();
        self.show(what, Outcome::Bad, text.clone());
        self.wrong.push(Wrong { cause, text, hint: hint.into() });
    }
}

/// The verdict.
#[must_use]
pub fn judge(case: &Case) -> ExaminedPair {
    let mut findings = Findings::default();
    names(case, &mut findings);
    policy(case, &mut findings);
    for side in [&case.from, &case.to] {
        node(case, side, &mut findings);
    }
    path(case, &mut findings);
    handshake(case, &mut findings);
    ways(case, &mut findings);
    firewall(case, &mut findings);
    let (from, to, network) = (&case.from.container, &case.to.container, &case.network.name);
    let mut pair = ExaminedPair {
        from: format!("{from} on {}", case.from.node),
        to: format!("{to} on {}", case.to.node),
        network: network.clone(),
        checks: findings.shown,
        ..Default::default()
    };
    let flows = case.there.small.1 > 0 && case.back.small.1 > 0;
    // What a node complains of is the reason only where nothing else is, but for what it says of lost packets.
    let rank = |wrong: &&Wrong| if wrong.cause == Cause::Trouble && !flows { Cause::Handshake } else { wrong.cause };
    match findings.wrong.iter().min_by_key(rank) {
        None => {
            pair.code = "ok".into();
            let paths = [&case.from, &case.to].into_iter().filter_map(|side| side.facts.as_ref().ok()?.path.as_ref());
            let relayed = paths.filter(|_| case.network.encrypted).find(|path| path.kind() == Kind::Relay);
            let through = relayed.map(|path| format!(", through {}", path.label())).unwrap_or_default();
            pair.verdict = format!("`{from}` and `{to}` reach each other on network `{network}`{through}");
        }
        Some(wrong) => {
            pair.code = wrong.cause.code().into();
            let result = match wrong.cause {
                Cause::Unprobed => "may or may not reach each other:",
                _ if flows => "reach each other, but",
                _ => "do not reach each other:",
            };
            let family = if case.is_ipv6_alone { " (over IPv6; IPv4 works)" } else { "" };
            pair.verdict = format!("`{from}` and `{to}` {result} {}{family}", wrong.text);
            pair.hint = wrong.hint.clone();
        }
    }
    pair
}

fn names(case: &Case, findings: &mut Findings) {
    let Some(name) = &case.name else { return findings.show("name", Outcome::Skipped, "no name was resolved") };
    let Ok(facts) = &case.from.facts else { return findings.show("name", Outcome::Skipped, "") };
    let asker = &case.from.container;
    if !facts.resolve_error.is_empty() {
        let text = format!("`{asker}` cannot resolve `{name}`: {}", facts.resolve_error);
        let hint = format!("see the log of rcond on {}; a firewall inside the container may block port 53", case.from.node);
        return findings.bad("name", Cause::Name, text, hint);
    }
    let resolved: Vec<IpAddr> = facts.resolved.iter().filter_map(|bytes| address(bytes)).collect();
    let list = resolved.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    if resolved.iter().any(|address| case.addresses.contains(address)) {
        findings.show("name", Outcome::Ok, format!("`{asker}` resolves `{name}` to {list}"));
    } else {
        let found = if list.is_empty() { "nothing".to_owned() } else { format!("another address ({list})") };
        let hint = "another container may have that name on another network of this one: see `rconctl network inspect`";
        findings.bad("name", Cause::Name, format!("`{asker}` resolves `{name}` to {found}"), hint);
    }
}

fn policy(case: &Case, findings: &mut Findings) {
    let network = &case.network.name;
    if case.network.silent {
        let text = format!("network `{network}` isolates its containers from each other");
        return findings.bad("policy", Cause::Policy, text, "it was created with the option `icc=false`: use another network for both");
    }
    findings.show("policy", Outcome::Ok, format!("both are on network `{network}`, which allows traffic between containers"));
}

/// What one node says of itself: does it follow the cluster, and does its kernel follow it.
fn node(case: &Case, side: &Side, findings: &mut Findings) {
    let node = &side.node;
    let facts = match &side.facts {
        Ok(facts) => facts,
        Err(why) => {
            let hint = format!("see `rconctl node ls`, and check that rcond runs on {node} and its port 2377/tcp is reachable");
            return findings.bad("state", Cause::Node, format!("node {node} does not answer: {why}"), hint);
        }
    };
    let other = if std::ptr::eq(side, &case.from) { &case.to.container } else { &case.from.container };
    let behind = facts.in_cluster && (!facts.connected || facts.applied_revision < facts.revision);
    if !facts.knows_other {
        let why = if facts.connected { "" } else { ", and it reaches no manager" };
        let hint = format!("check whether {node} reaches port 2377/tcp of a manager");
        findings.bad("state", Cause::State, format!("node {node} does not know of `{other}` yet{why}"), hint);
    } else if behind {
        let text = match facts.connected {
            false => format!("node {node} reaches no manager: it stays at revision {}", facts.revision),
            true => format!("node {node} has applied revision {} instead of {}", facts.applied_revision, facts.revision),
        };
        findings.bad(
            "state",
            Cause::State,
            text,
            format!("check whether {node} reaches port 2377/tcp of a manager, and the log of its rcond"),
        );
    } else if facts.in_cluster {
        findings.show("state", Outcome::Ok, format!("node {node} has applied revision {} and knows `{other}`", facts.revision));
    }
    match facts.differences.as_slice() {
        [] => findings.show("kernel", Outcome::Ok, format!("node {node} has the expected interfaces, neighbours and forwarding entries")),
        [first, rest @ ..] => {
            let more = if rest.is_empty() { String::new() } else { format!(", and {} more", rest.len()) };
            let text = format!("the kernel state of node {node} differed from the desired state (missing: {first}{more})");
            let hint = "it was changed outside rcond, which is repairing it now: run this again in a second";
            findings.bad("kernel", Cause::Kernel, text, hint);
        }
    }
    if !facts.own_settings.is_empty() {
        let text = format!("`{}` has changed its own network configuration: {}", side.container, facts.own_settings.join(", "));
        if [&case.there, &case.back].iter().all(|way| way.is_whole(case.network.mtu)) {
            findings.show("settings", Outcome::Ok, text);
        } else {
            findings.bad("settings", Cause::OwnSettings, text, OWN_SETTINGS_HINT);
        }
    }
    for trouble in &facts.troubles {
        findings.bad("trouble", Cause::Trouble, format!("node {node} reports: {}", trouble.text), trouble.hint.clone());
    }
}

/// How the two nodes reach each other. The probes have the last word: a missing path is a fault only if none of them arrived.
fn path(case: &Case, findings: &mut Findings) {
    let ends = [(&case.from, &case.to), (&case.to, &case.from)].map(|(side, other)| (side.facts.as_ref().ok(), &side.node, &other.node));
    let missing = ends.iter().filter_map(|&(facts, ..)| facts?.missing_path.as_ref()).min_by_key(|missing| missing.cause);
    // The check of the handshake says more about a pair that only lacks that.
    if let Some(missing) = missing.filter(|missing| missing.cause() != missing_path::Cause::NoHandshake)
        && (case.there.small.1 == 0 || case.back.small.1 == 0)
    {
        let text = format!("nodes {} and {} have no path: {}", case.from.node, case.to.node, missing.reason);
        return findings.bad("path", Cause::NoPath, text, missing.hint.clone());
    }
    for (facts, here, there) in ends {
        let Some(path) = facts.and_then(|facts| facts.path.as_ref()).filter(|_| case.network.encrypted) else { continue };
        match path.kind() {
            Kind::Direct => findings.show("path", Outcome::Ok, format!("node {here} sends to {there} directly ({})", path.address)),
            Kind::Relay => findings.show("path", Outcome::Ok, format!("node {here} sends to {there} through {}", path.label())),
            Kind::Idle | Kind::None | Kind::Unspecified => {}
        }
    }
}

fn handshake(case: &Case, findings: &mut Findings) {
    if !case.network.encrypted || case.from.node == case.to.node {
        return;
    }
    for (side, other) in [(&case.from, &case.to), (&case.to, &case.from)] {
        let Some(tunnel) = side.facts.as_ref().ok().and_then(|facts| facts.tunnel.as_ref()) else { continue };
        let (here, there) = (&side.node, &other.node);
        match tunnel.handshake_age_ms {
            Some(age) if age < SESSION_MS => {
                findings.show("handshake", Outcome::Ok, format!("the last handshake of nodes {here} and {there} was {} s ago", age / 1000));
            }
            _ if !tunnel.knows_peer => {
                let text = format!("the tunnel of node {here} does not know node {there}");
                findings.bad("handshake", Cause::State, text, format!("see the log of rcond on {here}"));
            }
            age => {
                let since = age.map_or_else(String::new, |age| format!(" for {} s", age / 1000));
                let text = format!("nodes {here} and {there} have had no handshake{since}, and nothing is sent unencrypted");
                let at = if tunnel.endpoint.is_empty() { there } else { &tunnel.endpoint };
                let hint = format!("allow UDP port {} between the two, also in firewalls on the path ({here} sends to {at})", tunnel.port);
                findings.bad("handshake", Cause::Handshake, text, hint);
            }
        }
    }
}

fn ways(case: &Case, findings: &mut Findings) {
    for (way, from, to) in [(&case.there, &case.from, &case.to), (&case.back, &case.to, &case.from)] {
        let (sent, arrived) = way.small;
        let line = format!("`{}` to `{}`", from.container, to.container);
        if !way.error.is_empty() {
            findings.show("probe", Outcome::Skipped, format!("{line}: {}", way.error));
            let text = format!("no probe could be sent from {line}: {}", way.error);
            findings.wrong.push(Wrong { cause: Cause::Unprobed, text, hint: "check that both are still running, and try again".into() });
            continue;
        }
        if !way.refused.is_empty() {
            let text = format!("`{}` cannot send to `{}`: {}", from.container, to.container, way.refused);
            let hint = "a firewall or the routes inside the container block it";
            findings.bad("probe", Cause::Path, text, hint);
            continue;
        }
        let refused = to.dropped.get(WRONG_CHECKSUMS).copied().unwrap_or_default();
        if way.damaged > 0 || arrived < sent && refused > 0 {
            let text = format!("packets from node {} to node {} arrive corrupted", from.node, to.node);
            let hint = "a network card or its driver computes checksums wrongly: try `ethtool -K INTERFACE tx off rx off` on both";
            findings.bad("probe", Cause::Checksum, text, hint);
            continue;
        }
        if arrived == 0 {
            let text = format!("nothing that `{}` sends arrives at `{}`", from.container, to.container);
            findings.bad("probe", Cause::Path, text, lost(case, from, to));
            continue;
        }
        if arrived < sent {
            let text = format!("{} of {sent} packets from node {} to node {} were lost", sent - arrived, from.node, to.node);
            findings.bad("probe", Cause::Loss, text, "the network between the hosts loses packets, or one of them is overloaded");
        } else {
            findings.show("probe", Outcome::Ok, format!("{line}: {arrived} of {sent} packets arrived intact"));
        }
        if way.largest < case.network.mtu {
            let text = format!(
                "MTU black hole: packets of more than {} bytes do not get from node {} to node {}, but network `{}` has an MTU of {}",
                way.largest, from.node, to.node, case.network.name, case.network.mtu
            );
            findings.bad("mtu", Cause::Mtu, text, small_path(case, way.largest));
        } else {
            findings.show("mtu", Outcome::Ok, format!("{line}: packets of {} bytes arrive", way.largest));
        }
    }
}

fn lost(case: &Case, from: &Side, to: &Side) -> String {
    if from.node == to.node {
        return format!(
            "a firewall inside one of the containers may drop it: run `nft list ruleset` in the network namespace of `{}`",
            to.container
        );
    }
    match case.network.encrypted {
        true => format!("something between {} and {} drops UDP, perhaps in one direction only", from.node, to.node),
        false => {
            let port = from.facts.as_ref().map_or(0, |facts| facts.data_path_port);
            format!("allow UDP port {port} from {} to {}, and check their `DataAddress` in `rconctl node inspect`", from.node, to.node)
        }
    }
}

fn small_path(case: &Case, largest: u32) -> String {
    let missing = case.network.mtu - largest;
    format!(
        "the path MTU between the hosts is below the MTU of their interfaces: lower that by {missing}, or create the network with `--opt mtu={largest}`"
    )
}

/// Rules that counted while packets got lost.
fn firewall(case: &Case, findings: &mut Findings) {
    let lossy = |way: &Way| way.error.is_empty() && way.small.1 == 0;
    if !lossy(&case.there) && !lossy(&case.back) {
        if !case.there.error.is_empty() || !case.back.error.is_empty() {
            return findings.show("firewall", Outcome::Skipped, "unknown, as not all probes were sent");
        }
        return findings.show("firewall", Outcome::Ok, "no rule was seen to drop the probes");
    }
    let sides = [&case.from, &case.to];
    let dropped = sides.iter().flat_map(|side| side.dropped.iter().map(move |(rule, packets)| (*packets, rule, &side.node)));
    match dropped.filter(|(_, rule, _)| *rule != WRONG_CHECKSUMS).max_by_key(|(packets, ..)| *packets) {
        Some((packets, rule, node)) => {
            let text = format!("node {node} dropped {packets} packets meanwhile ({rule})");
            let hint = if rule.starts_with(&format!("counter {} ", rcon_netplan::firewall::STRANGERS_COUNTER)) {
                let network = &case.network.name;
                format!(
                    "the sender's `DataAddress` in `rconctl node inspect` is wrong; correct it, or run `rconctl network encrypt {network}`"
                )
            } else {
                "if that is a firewall rule, remove it, or accept the network's packets before it".to_owned()
            };
            findings.bad("firewall", Cause::Firewall, text, hint);
        }
        None => findings.show("firewall", Outcome::Skipped, "no rule with a counter was seen to drop the probes"),
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    rcon_proto::convert::ip("address", bytes).ok().flatten()
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1::{Trouble, TunnelFacts};

    use super::*;

    fn side(node: &str, container: &str) -> Side {
        let tunnel = TunnelFacts { knows_peer: true, handshake_age_ms: Some(7000), port: 51820, ..Default::default() };
        let facts = NodeFacts {
            in_cluster: true,
            connected: true,
            revision: 41,
            applied_revision: 41,
            knows_other: true,
            tunnel: Some(tunnel),
            resolved: vec![vec![10, 0, 0, 3].into()],
            data_path_port: 4789,
            ..Default::default()
        };
        Side { node: node.into(), container: container.into(), facts: Ok(facts), dropped: BTreeMap::new() }
    }

    #[test]
    fn the_verdict_names_the_relay_or_why_there_is_no_path() {
        use rcon_proto::v1::{MissingPath, PeerPath};
        let mut case = healthy();
        let facts = case.from.facts.as_mut().unwrap();
        facts.path = Some(PeerPath { kind: Kind::Relay.into(), relay: "h9".into(), transport: "tcp".into(), ..Default::default() });
        facts.missing_path = Some(MissingPath::new(missing_path::Cause::PeerSilent, "silent", ""));
        assert!(judge(&case).verdict.ends_with("`backend`, through relay h9 (tcp)"), "probes that arrive refute a missing path");

        case.to.facts.as_mut().unwrap().missing_path = Some(MissingPath::new(missing_path::Cause::RelayUnreachable, "closed", "open it"));
        case.there.small.1 = 0;
        let pair = judge(&case);
        assert_eq!((pair.code.as_str(), pair.hint.as_str()), ("no-path", "open it"));
        assert!(pair.verdict.ends_with("nodes h1 and h2 have no path: closed"), "{}", pair.verdict);
    }

    fn healthy() -> Case {
        let way = Way { small: (10, 10), largest: 1370, ..Way::default() };
        Case {
            network: Common { name: "backend".into(), encrypted: true, silent: false, mtu: 1370 },
            from: side("h1", "web"),
            to: side("h2", "db"),
            name: Some("db".into()),
            addresses: vec![[10, 0, 0, 3].into()],
            there: way.clone(),
            back: way,
            is_ipv6_alone: false,
        }
    }

    fn facts(side: &mut Side) -> &mut NodeFacts {
        side.facts.as_mut().unwrap()
    }

    /// Breaks a healthy way; the verdict's code, and all of its words.
    fn broken(damage: impl FnOnce(&mut Case)) -> (String, String) {
        let mut case = healthy();
        damage(&mut case);
        let pair = judge(&case);
        assert_eq!(pair.code == "ok", pair.hint.is_empty(), "whatever is wrong has a remedy: {pair:?}");
        (pair.code, format!("{} {}", pair.verdict, pair.hint))
    }

    fn deaf(case: &mut Case) {
        (case.there.small.1, case.there.largest) = (0, 0);
        (case.back.small.1, case.back.largest) = (0, 0);
    }

    #[test]
    fn a_healthy_way_is_healthy() {
        let (code, words) = broken(|_| {});
        assert_eq!(code, "ok");
        assert_eq!(words, "`web` and `db` reach each other on network `backend` ");
    }

    #[test]
    fn each_broken_link_of_the_chain_has_its_verdict() {
        type Damage = fn(&mut Case);
        let cases: [(&str, &str, Damage); 19] = [
            ("name", "cannot resolve `db`: no response", |case| facts(&mut case.from).resolve_error = "no response".into()),
            ("name", "resolves `db` to nothing", |case| facts(&mut case.from).resolved.clear()),
            ("policy", "icc=false", |case| {
                case.network.silent = true;
                deaf(case);
            }),
            ("node-silent", "node h2 does not answer: no route", |case| {
                case.to.facts = Err("no route".into());
                case.there.error = "h2 does not answer".into();
                deaf(case);
            }),
            ("stale", "node h1 does not know of `db` yet, and it reaches no manager", |case| {
                facts(&mut case.from).knows_other = false;
                facts(&mut case.from).connected = false;
                deaf(case);
            }),
            ("stale", "node h2 reaches no manager: it stays at revision 41", |case| facts(&mut case.to).connected = false),
            ("stale", "has applied revision 40 instead of 41", |case| facts(&mut case.to).applied_revision = 40),
            ("kernel", "missing: overlay: set eth0 up, and 1 more", |case| {
                facts(&mut case.to).differences = vec!["overlay: set eth0 up".into(), "more".into()];
                deaf(case);
            }),
            ("no-handshake", "UDP port 51820", |case| {
                for side in [&mut case.from, &mut case.to] {
                    facts(side).tunnel.as_mut().unwrap().handshake_age_ms = None;
                }
                deaf(case);
            }),
            ("mtu", "more than 1200 bytes do not get from node h1 to node h2", |case| case.there.largest = 1200),
            ("path", "nothing that `db` sends arrives at `web`", |case| (case.back.small.1, case.back.largest) = (0, 0)),
            ("path", "allow UDP port 4789 from h2 to h1", |case| {
                case.network.encrypted = false;
                (case.back.small.1, case.back.largest) = (0, 0);
            }),
            ("path", "`db` cannot send to `web`: not permitted", |case| case.back.refused = "not permitted".into()),
            ("checksum", "from node h1 to node h2 arrive corrupted", |case| case.there.damaged = 3),
            ("checksum", "from node h1 to node h2 arrive corrupted", |case| {
                (case.there.small.1, case.there.largest) = (0, 0);
                case.to.dropped = [(WRONG_CHECKSUMS.to_owned(), 12)].into();
            }),
            ("unprobed", "no probe could be sent from `db` to `web`: gone", |case| case.back.error = "gone".into()),
            ("loss", "4 of 10 packets from node h1 to node h2 were lost", |case| case.there.small.1 = 6),
            ("firewall", "node h2 dropped 12 packets meanwhile (chain INPUT", |case| {
                case.to.dropped = [("chain INPUT: drop".into(), 12), ("other".into(), 1)].into();
                deaf(case);
            }),
            ("trouble", "another firewall", |case| {
                facts(&mut case.to).troubles = vec![Trouble { text: "another firewall".into(), hint: "open it".into() }];
                deaf(case);
            }),
        ];
        for (code, words, damage) in cases {
            let (found, said) = broken(damage);
            assert!(found == code && said.contains(words), "{code}: {words}\nfound {found}: {said}");
        }
    }

    #[test]
    fn what_does_no_harm_is_said_and_is_not_the_reason() {
        let (_, words) = broken(|case| facts(&mut case.to).troubles = vec![Trouble { text: "a chain".into(), hint: "look".into() }]);
        assert!(words.contains("reach each other, but node h2 reports: a chain"), "{words}");
        let (code, _) = broken(|case| case.to.dropped = [("chain INPUT: drop".into(), 12)].into());
        assert_eq!(code, "ok", "a firewall that dropped something else");
    }
}
