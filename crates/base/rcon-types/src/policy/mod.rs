//! Network policy: the allow lists of a service or container, their text form, and what they allow.

mod internet;
mod syntax;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;

pub use self::{
    internet::NOT_INTERNET,
    syntax::{format_list, parse_list},
};
use crate::Protocol;

/// The most entries of one list.
pub const ENTRIES_MAX: usize = 1024;

/// A range of ports of one protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ports {
    /// Their protocol.
    pub protocol: Protocol,
    /// The lowest port, never 0.
    pub first: u16,
    /// The highest port, at least `first`.
    pub last: u16,
}

/// The containers that an entry of `allow_from` names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// Every container on the network, standalone ones included.
    Any,
    /// The tasks of the service with this full name.
    Service(String),
    /// The tasks of all services of this stack.
    Stack(String),
}

/// The addresses that an entry of `allow_to` names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Destination {
    /// Every address outside [`NOT_INTERNET`].
    Internet,
    /// A prefix without host bits, or one address.
    Network(IpNet),
}

/// An entry of `allow_from`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceRule {
    /// Who may connect.
    pub source: Source,
    /// `None`: every protocol, ICMP included.
    pub ports: Option<Ports>,
}

/// An entry of `allow_to`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DestinationRule {
    /// Where connections may go.
    pub destination: Destination,
    /// `None`: every protocol, ICMP included.
    pub ports: Option<Ports>,
}

/// What happens to a connection that the lists do not allow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    /// It is counted and refused.
    #[default]
    Enforce,
    /// It is counted, and passes.
    Audit,
}

/// The lists of a service or container. An absent list allows everything, an empty one nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Policy {
    /// Who may connect to it over overlays.
    pub allow_from: Option<BTreeSet<SourceRule>>,
    /// Where it may connect to outside its overlays.
    pub allow_to: Option<BTreeSet<DestinationRule>>,
    /// Applies to both lists.
    pub mode: Mode,
}

/// The identity of a connecting container. A standalone container has neither name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Client<'a> {
    /// The full name of its service.
    pub service: Option<&'a str>,
    /// The stack of that service.
    pub stack: Option<&'a str>,
}

impl Ports {
    /// Whether the range has this port.
    #[must_use]
    pub fn contains(&self, protocol: Protocol, port: u16) -> bool {
        self.protocol == protocol && (self.first..=self.last).contains(&port)
    }
}

impl Source {
    /// Whether it names this client.
    #[must_use]
    pub fn matches(&self, client: Client<'_>) -> bool {
        match self {
            Self::Any => true,
            Self::Service(name) => client.service == Some(name.as_str()),
            Self::Stack(name) => client.stack == Some(name.as_str()),
        }
    }
}

impl Destination {
    /// Whether it names this address.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        match self {
            Self::Internet => !NOT_INTERNET.iter().any(|prefix| prefix.contains(&address)),
            Self::Network(prefix) => prefix.contains(&address),
        }
    }
}

impl Policy {
    /// Whether `allow_from` allows this client, whatever the mode. `port` is `None` for a protocol without ports.
    #[must_use]
    pub fn allows_from(&self, client: Client<'_>, port: Option<(Protocol, u16)>) -> bool {
        self.allow_from.as_ref().is_none_or(|rules| rules.iter().any(|rule| rule.source.matches(client) && covers(rule.ports, port)))
    }

    /// Whether `allow_to` allows this address, whatever the mode. `port` is `None` for a protocol without ports.
    #[must_use]
    pub fn allows_to(&self, address: IpAddr, port: Option<(Protocol, u16)>) -> bool {
        self.allow_to.as_ref().is_none_or(|rules| rules.iter().any(|rule| rule.destination.contains(address) && covers(rule.ports, port)))
    }
}

fn covers(ports: Option<Ports>, port: Option<(Protocol, u16)>) -> bool {
    ports.is_none_or(|ports| port.is_some_and(|(protocol, port)| ports.contains(protocol, port)))
}
