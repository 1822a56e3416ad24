//! A network that lives on this host alone: a bridge among the host's own interfaces, as Docker has it.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use ipnet::IpNet;
use rcon_types::{EndpointId, Mtu};

use crate::desired::LocalEndpoint;

/// A bridge and the containers on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BridgeNetwork {
    /// Its name, for messages only.
    pub name: String,
    /// The bridge's name among the host's interfaces.
    pub device: String,
    /// Whether nothing leaves it.
    pub internal: bool,
    /// Whether its containers may talk to each other (`icc`).
    pub talking: bool,
    /// Of containers, ports and bridge.
    pub mtu: Mtu,
    /// Any number of either family.
    pub subnets: Vec<BridgeSubnet>,
    /// How the host routes for it.
    pub routing: BridgeRouting,
    /// The containers on it.
    pub local: BTreeMap<EndpointId, LocalEndpoint>,
}

/// Deviations from how a host usually routes for a bridge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BridgeRouting {
    /// The host has no IPv4 address on the bridge: the containers' gateway is another machine.
    pub external_gateway_v4: bool,
    /// The address that masqueraded IPv4 leaves with, instead of the outgoing interface's.
    pub source_v4: Option<Ipv4Addr>,
    /// The same for IPv6.
    pub source_v6: Option<Ipv6Addr>,
    /// Interfaces of the host from which published ports are open at the containers' own addresses.
    pub trusted_interfaces: BTreeSet<String>,
}

/// A subnet of a bridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BridgeSubnet {
    /// The prefix.
    pub prefix: IpNet,
    /// The host's address there; absent where the host has none.
    pub gateway: Option<IpAddr>,
    /// Whether containers leave with the host's address.
    pub masquerade: bool,
    /// What may come in that nobody inside has asked for.
    pub inbound: Inbound,
}

/// What may come to a bridge from elsewhere, published ports aside.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Inbound {
    /// Nothing.
    Published,
    /// Pings, and connections to published ports at the containers' own addresses, also from other bridges: the gateway mode `routed`.
    Pings,
    /// Everything.
    All,
}

impl BridgeNetwork {
    /// The subnet that `address` lies in.
    #[must_use]
    pub fn subnet_of(&self, address: IpAddr) -> Option<&BridgeSubnet> {
        self.subnets.iter().find(|subnet| subnet.prefix.contains(&address))
    }

    /// Whether containers can leave the network here.
    #[must_use]
    pub fn has_egress(&self) -> bool {
        !self.internal && self.subnets.iter().any(|subnet| subnet.gateway.is_some())
    }

    /// Whether there is an IPv6 prefix.
    #[must_use]
    pub fn has_ipv6(&self) -> bool {
        self.subnets.iter().any(|subnet| subnet.prefix.addr().is_ipv6())
    }
}
