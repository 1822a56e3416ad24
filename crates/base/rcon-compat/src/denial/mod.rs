//! Denials of network policy: their typed form, their table rows, and the entries that would allow them.

pub mod script;
pub mod suggest;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt, net::IpAddr};

pub use rcon_proto::v1::denial::List;
use rcon_proto::{convert, v1};
use rcon_rules::text::{age_text, time_text};
use rcon_types::{
    Protocol,
    policy::{Client, Mode, Policy},
};
use serde_json::{Value, json};

/// A shorter beginning of a container's id would match by chance.
const SHORTEST_ID: usize = 4;

/// One end of a connection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// Any task of a service.
    Service {
        /// Its full name.
        name: String,
        /// Empty without a stack.
        stack: String,
    },
    /// A standalone container.
    Container {
        /// Its name.
        name: String,
        /// Its full id.
        id: String,
    },
    /// An address outside the overlays, or one whose owner is not known.
    Address(IpAddr),
}

/// What was denied.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    /// The list that lacks an entry.
    pub list: List,
    /// Who opened the connection.
    pub source: Party,
    /// Who it was for.
    pub destination: Party,
    /// The IP protocol number.
    pub protocol: u8,
    /// The destination's port; 0 for a protocol without ports.
    pub port: u16,
    /// Whether the packets were refused, or only counted.
    pub mode: Mode,
}

/// How often a flow was denied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Count {
    /// Its packets.
    pub packets: u64,
    /// When the latest was collected, in milliseconds of Unix time.
    pub last_ms: u64,
}

impl Party {
    /// `None` if the message names nobody.
    pub fn from_wire(wire: &v1::PolicyParty) -> Option<Self> {
        if !wire.service.is_empty() {
            Some(Self::Service { name: wire.service.clone(), stack: wire.stack.clone() })
        } else if !wire.container.is_empty() {
            Some(Self::Container { name: wire.container.clone(), id: wire.container_id.clone() })
        } else {
            convert::ip("address", &wire.address).ok().flatten().map(Self::Address)
        }
    }

    /// The party as a message.
    pub fn to_wire(&self) -> v1::PolicyParty {
        match self.clone() {
            Self::Service { name, stack } => v1::PolicyParty { service: name, stack, ..Default::default() },
            Self::Container { name, id } => v1::PolicyParty { container: name, container_id: id, ..Default::default() },
            Self::Address(address) => v1::PolicyParty { address: convert::ip_bytes(address), ..Default::default() },
        }
    }

    /// Whether a user means this party by `reference`. The container name of a task means its service.
    pub fn is_called(&self, reference: &str) -> bool {
        match self {
            Self::Service { name, .. } => reference.split('.').next() == Some(name.as_str()),
            Self::Container { name, id } => name == reference || (reference.len() >= SHORTEST_ID && id.starts_with(reference)),
            Self::Address(_) => false,
        }
    }

    /// Its identity for `allow_from`.
    pub fn client(&self) -> Client<'_> {
        match self {
            Self::Service { name, stack } => {
                Client { service: Some(name.as_str()), stack: Some(stack.as_str()).filter(|stack| !stack.is_empty()) }
            }
            Self::Container { .. } | Self::Address(_) => Client::default(),
        }
    }

    /// `service`, `container` or `address`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Service { .. } => "service",
            Self::Container { .. } => "container",
            Self::Address(_) => "address",
        }
    }
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service { name, .. } | Self::Container { name, .. } => f.write_str(name),
            Self::Address(address) => write!(f, "{address}"),
        }
    }
}

impl Flow {
    /// `None` if the message is malformed.
    pub fn from_wire(wire: &v1::Denial) -> Option<Self> {
        Some(Self {
            list: List::try_from(wire.list).ok()?,
            source: Party::from_wire(wire.source.as_ref()?)?,
            destination: Party::from_wire(wire.destination.as_ref()?)?,
            protocol: u8::try_from(wire.protocol).ok()?,
            port: u16::try_from(wire.port).ok()?,
            mode: if wire.mode() == v1::PolicyMode::Audit { Mode::Audit } else { Mode::Enforce },
        })
    }

    /// The flow and its count as a message.
    pub fn to_wire(&self, count: Count) -> v1::Denial {
        let mode = if self.mode == Mode::Audit { v1::PolicyMode::Audit } else { v1::PolicyMode::Enforce };
        v1::Denial {
            list: self.list.into(),
            source: Some(self.source.to_wire()),
            destination: Some(self.destination.to_wire()),
            protocol: self.protocol.into(),
            port: self.port.into(),
            mode: mode.into(),
            packets: count.packets,
            last_ms: count.last_ms,
        }
    }

    /// The party that has the list.
    pub const fn owner(&self) -> &Party {
        match self.list {
            List::AllowFrom => &self.destination,
            List::AllowTo => &self.source,
        }
    }

    /// The port as an entry can name it; `None` if only an entry without ports allows the flow.
    pub fn nameable_port(&self) -> Option<(Protocol, u16)> {
        let protocol = match self.protocol {
            6 => Protocol::Tcp,
            17 => Protocol::Udp,
            132 => Protocol::Sctp,
            _ => return None,
        };
        (self.port != 0).then_some((protocol, self.port))
    }

    /// Whether the lists of its owner allow the flow.
    pub fn is_allowed_by(&self, policy: &Policy) -> bool {
        match (self.list, &self.destination) {
            (List::AllowFrom, _) => policy.allows_from(self.source.client(), self.nameable_port()),
            (List::AllowTo, Party::Address(address)) => policy.allows_to(*address, self.nameable_port()),
            (List::AllowTo, _) => policy.allow_to.is_none(),
        }
    }

    /// `5432/tcp`, `icmp` or `protocol 47`.
    pub fn port_text(&self) -> String {
        match (self.nameable_port(), self.protocol) {
            (Some((protocol, port)), _) => format!("{port}/{protocol}"),
            (None, 1 | 58) => "icmp".to_owned(),
            (None, number) => format!("protocol {number}"),
        }
    }
}

impl Count {
    /// Adds the packets of another count.
    pub fn include(&mut self, other: Self) {
        *self = Self { packets: self.packets.saturating_add(other.packets), last_ms: self.last_ms.max(other.last_ms) };
    }
}

/// `allow_from` or `allow_to`.
pub const fn list_name(list: List) -> &'static str {
    match list {
        List::AllowFrom => "allow_from",
        List::AllowTo => "allow_to",
    }
}

/// Sums the denials of each flow, and leaves out malformed ones.
pub fn merge<'a>(denials: impl IntoIterator<Item = &'a v1::Denial>) -> BTreeMap<Flow, Count> {
    let mut merged: BTreeMap<Flow, Count> = BTreeMap::new();
    for denial in denials {
        if let Some(flow) = Flow::from_wire(denial) {
            merged.entry(flow).or_default().include(Count { packets: denial.packets, last_ms: denial.last_ms });
        }
    }
    merged
}

/// A row of `network denied`.
pub fn row(flow: &Flow, count: Count, now_ms: u64) -> Value {
    json!({
        "Source": flow.source.to_string(),
        "SourceKind": flow.source.kind(),
        "Destination": flow.destination.to_string(),
        "DestinationKind": flow.destination.kind(),
        "Port": flow.port_text(),
        "Packets": count.packets,
        "List": list_name(flow.list),
        "Mode": flow.mode.to_string(),
        "LastSeen": age_text(count.last_ms, now_ms),
        "LastSeenAt": time_text(count.last_ms),
    })
}
