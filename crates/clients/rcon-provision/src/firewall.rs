//! The rules that a host's own firewall needs, as `docs/firewalls.md` lists them.

use std::{fmt, net::IpAddr};

use ipnet::IpNet;

use crate::report::prefix;

/// The rule that lets the traffic of rcon's interfaces be forwarded. All other rules are `PORT/PROTOCOL`.
pub const FORWARDING: &str = "forwarding";

/// A firewall that provisioning can configure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirewallKind {
    /// ufw, while it is active.
    Ufw,
    /// firewalld, while it runs.
    Firewalld,
    /// Docker's rules for forwarding.
    Docker,
}

impl fmt::Display for FirewallKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ufw => "ufw",
            Self::Firewalld => "firewalld",
            Self::Docker => "docker",
        })
    }
}

/// The UDP ports of a cluster's overlays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverlayPorts {
    /// VXLAN.
    pub plain: u32,
    /// WireGuard.
    pub encrypted: u32,
}

impl OverlayPorts {
    /// Those of a new cluster.
    pub const DEFAULT: Self = Self { plain: 4789, encrypted: 2377 };
}

/// A firewall of a host, with some of its rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Firewall {
    /// The program.
    pub kind: FirewallKind,
    /// `PORT[-PORT]/PROTOCOL` or `forwarding`.
    pub rules: Vec<String>,
    /// Of firewalld: the zone that has these rules.
    pub zone: Zone,
}

/// A zone of firewalld, and the packets that it gets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Zone {
    /// Empty for other firewalls.
    pub name: String,
    is_default: bool,
    /// A final `+` matches any rest.
    interfaces: Vec<String>,
    sources: Vec<IpNet>,
}

impl Firewall {
    /// Reads `KIND [zone=NAME default=yes|no bound=INTERFACE|SOURCE…] RULE…`, where a rule may have several ports: `4789,2377/udp`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        let name = words.next()?;
        let kind = [FirewallKind::Ufw, FirewallKind::Firewalld, FirewallKind::Docker].into_iter().find(|kind| kind.to_string() == name)?;
        let (mut rules, mut zone) = (Vec::new(), Zone::default());
        for word in words {
            match word.split_once(['=', '/']) {
                Some(("zone", name)) => name.clone_into(&mut zone.name),
                Some(("default", value)) => zone.is_default = value == "yes",
                Some(("bound", value)) => match prefix(value) {
                    Some(source) => zone.sources.push(source),
                    None => zone.interfaces.push(value.to_owned()),
                },
                Some((ports, protocol @ ("tcp" | "udp"))) => rules.extend(ports.split(',').map(|port| format!("{port}/{protocol}"))),
                _ => rules.push(word.to_owned()),
            }
        }
        Some(Self { kind, rules, zone })
    }

    /// The zone that gets a packet: that of its source, else that of its interface, else the default one.
    pub(crate) fn zone_of<'a>(all: &'a [Self], source: Option<IpAddr>, interface: &str) -> Option<&'a str> {
        let zones = || all.iter().map(|firewall| &firewall.zone);
        let matches = |bound: &String| bound == interface || bound.strip_suffix('+').is_some_and(|start| interface.starts_with(start));
        let of_source = source.and_then(|source| zones().find(|zone| zone.sources.iter().any(|net| net.contains(&source))));
        let bound = of_source.or_else(|| zones().find(|zone| zone.interfaces.iter().any(matches)));
        bound.or_else(|| zones().find(|zone| zone.is_default)).map(|zone| zone.name.as_str())
    }

    /// The rules that it lacks for forwarding and for these ports, if any.
    pub(crate) fn missing(&self, ports: &[(u32, &str)]) -> Option<Self> {
        let mut rules = Vec::new();
        for (port, protocol) in ports.iter().filter(|_| self.kind != FirewallKind::Docker) {
            let rule = format!("{port}/{protocol}");
            if !rules.contains(&rule) && !self.rules.iter().any(|known| allows(known, *port, protocol) == Some(true)) {
                rules.push(rule);
            }
        }
        rules.extend(self.rules.iter().all(|rule| rule != FORWARDING).then(|| FORWARDING.to_owned()));
        (!rules.is_empty()).then(|| Self { kind: self.kind, rules, zone: self.zone.clone() })
    }
}

impl fmt::Display for Firewall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.zone.name.is_empty() { self.kind.fmt(f) } else { write!(f, "{} (zone {})", self.kind, self.zone.name) }
    }
}

fn allows(rule: &str, port: u32, protocol: &str) -> Option<bool> {
    let ports = rule.strip_suffix(protocol)?.strip_suffix('/')?;
    let (first, last) = ports.split_once(['-', ':']).unwrap_or((ports, ports));
    Some((first.parse::<u32>().ok()?..=last.parse().ok()?).contains(&port))
}
