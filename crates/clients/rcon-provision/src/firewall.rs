//! The rules that a host's own firewall needs, as `docs/firewalls.md` lists them.

use std::fmt;

/// The rule that lets the traffic of rcon's interfaces be forwarded. All other rules are `PORT/PROTOCOL`.
pub const FORWARDING: &str = "forwarding";
/// The cluster's default port, and those of routes.
const TCP_PORTS: [u16; 3] = [2377, 80, 443];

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
    pub const DEFAULT: Self = Self { plain: 4789, encrypted: 51820 };
}

/// A firewall of a host, with some of its rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Firewall {
    /// The program.
    pub kind: FirewallKind,
    /// `PORT/PROTOCOL` or `forwarding`.
    pub rules: Vec<String>,
}

impl Firewall {
    /// Reads `KIND RULE…`, where a rule may have several ports: `4789,51820/udp`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        let name = words.next()?;
        let kind = [FirewallKind::Ufw, FirewallKind::Firewalld, FirewallKind::Docker].into_iter().find(|kind| kind.to_string() == name)?;
        let mut rules = Vec::new();
        for word in words {
            match word.split_once('/') {
                Some((ports, protocol @ ("tcp" | "udp"))) => rules.extend(ports.split(',').map(|port| format!("{port}/{protocol}"))),
                _ => rules.push(word.to_owned()),
            }
        }
        Some(Self { kind, rules })
    }

    /// The rules that it lacks, if any.
    pub(crate) fn missing(&self, ports: OverlayPorts) -> Option<Self> {
        let mut rules = Vec::new();
        if self.kind != FirewallKind::Docker {
            rules.extend(TCP_PORTS.map(|port| format!("{port}/tcp")));
            rules.extend([ports.plain, ports.encrypted].map(|port| format!("{port}/udp")));
        }
        rules.push(FORWARDING.to_owned());
        rules.retain(|rule| !self.rules.contains(rule));
        (!rules.is_empty()).then_some(Self { kind: self.kind, rules })
    }
}
