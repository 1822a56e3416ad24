//! A network of this host whose containers are on the wire of one of its interfaces, each with an Ethernet address of its own.

use std::{collections::BTreeMap, fmt};

use rcon_types::{EndpointId, Mtu};
use serde::{Deserialize, Serialize};

use crate::{
    desired::{LocalEndpoint, OverlaySubnet},
    kernel::{Link, LinkKind},
};

/// The largest number of a VLAN (IEEE 802.1Q-2018 §9.6).
const MOST_VLAN: u16 = 4094;

/// Who of the containers on one interface hears whom (`man ip-link`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MacvlanMode {
    /// Each other directly.
    #[default]
    Bridge,
    /// Each other by way of a switch that sends frames back.
    Vepa,
    /// Not each other.
    Private,
    /// There is one container, and it has the interface for itself.
    Passthru,
}

/// The network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MacvlanNetwork {
    /// Its name, for messages only.
    pub name: String,
    /// The interface of the host.
    pub parent: String,
    /// Whether the parent is a VLAN that is there for this network's sake.
    pub makes_parent: bool,
    /// Who hears whom.
    pub mode: MacvlanMode,
    /// Whether containers get no default route.
    pub internal: bool,
    /// Absent: the parent's.
    pub mtu: Option<Mtu>,
    /// Any number of either family; the gateway is a router on that wire.
    pub subnets: Vec<OverlaySubnet>,
    /// The containers on it.
    pub local: BTreeMap<EndpointId, LocalEndpoint>,
}

impl MacvlanNetwork {
    /// Whether containers have a default route here.
    #[must_use]
    pub fn has_egress(&self) -> bool {
        !self.internal && self.subnets.iter().any(|subnet| subnet.gateway.is_some())
    }

    /// The VLAN that is made for it.
    #[must_use]
    pub fn vlan(&self) -> Option<Link> {
        let (lower, id) = vlan_of(&self.parent).filter(|_| self.makes_parent)?;
        Some(Link { up: true, ..Link::new(LinkKind::Vlan { lower, id }, 0) })
    }
}

/// What a name such as `eth0.90` says: the interface, and the number of the VLAN on it.
#[must_use]
pub fn vlan_of(name: &str) -> Option<(String, u16)> {
    let (lower, id) = name.rsplit_once('.')?;
    let id = id.parse().ok().filter(|id| (1..=MOST_VLAN).contains(id))?;
    (!lower.is_empty()).then(|| (lower.to_owned(), id))
}

impl fmt::Display for MacvlanMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bridge => "bridge",
            Self::Vepa => "vepa",
            Self::Private => "private",
            Self::Passthru => "passthru",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_vlan_says_what_it_is() {
        assert_eq!(vlan_of("eth0.90"), Some(("eth0".to_owned(), 90)));
        assert_eq!(vlan_of("br.lan.7"), Some(("br.lan".to_owned(), 7)));
        for none in ["eth0", "eth0.0", "eth0.4095", "eth0.x", ".5"] {
            assert_eq!(vlan_of(none), None, "{none}");
        }
    }
}
