//! One change to the kernel, as a value. Each can be carried out twice without harm.

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, SocketAddr},
};

use ipnet::IpNet;
use rcon_types::{ContainerId, MacAddr, NetworkId};

use crate::{
    balancer::Balancer,
    egress::EgressPolicy,
    kernel::{Link, Namespace, Port, Route},
    members::Member,
    policy::PolicyTables,
    published::Entrance,
};

/// Whose problem it is when a step fails; what rests on it is then skipped. A container is the master of its own namespace, so what fails
/// there is nobody else's problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// All networks'.
    Host,
    /// All encrypted networks'.
    Encrypted,
    /// One network's.
    Network(NetworkId),
    /// That of one container on one network.
    Endpoint(NetworkId, ContainerId),
    /// One container's.
    Container(ContainerId),
}

impl Scope {
    /// Whether it makes no sense to go on here after failures in the scopes `broken`.
    #[must_use]
    pub fn is_broken(self, broken: &BTreeSet<Self>, encrypted: &BTreeSet<NetworkId>) -> bool {
        let network = match self {
            Self::Network(id) | Self::Endpoint(id, _) => Some(id),
            Self::Host | Self::Encrypted | Self::Container(_) => None,
        };
        let network =
            network.is_some_and(|id| broken.contains(&Self::Network(id)) || (encrypted.contains(&id) && broken.contains(&Self::Encrypted)));
        network || broken.contains(&self) || broken.contains(&Self::Host)
    }
}

/// A change, where it is to be made, and who is waiting for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// Who suffers when it fails.
    pub scope: Scope,
    /// Where.
    pub namespace: Namespace,
    /// What.
    pub action: Action,
}

/// A change in one namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Make the namespace.
    CreateNamespace,
    /// Write a value below `/proc/sys`.
    SetSysctl {
        /// Path below `/proc/sys`.
        key: String,
        /// What to write.
        value: String,
    },
    /// Remove an interface; of a pair both ends go.
    DeleteLink {
        /// Its name.
        name: String,
    },
    /// Make an interface, down. Of a pair both ends are made.
    CreateLink {
        /// Its name.
        name: String,
        /// What it shall be; only kind, address and MTU matter here.
        link: Box<Link>,
        /// The other end of a pair.
        peer: Option<Box<Link>>,
    },
    /// Change its MTU.
    SetMtu {
        /// Its name.
        name: String,
        /// In bytes.
        mtu: u32,
    },
    /// Change its Ethernet address.
    SetMac {
        /// Its name.
        name: String,
        /// The new one.
        mac: MacAddr,
    },
    /// Make it a port, or correct how it behaves as one.
    SetPort {
        /// Its name.
        name: String,
        /// How it shall behave; forwarding entries come apart.
        port: Port,
    },
    /// Set it up or down.
    SetUp {
        /// Its name.
        name: String,
        /// Up, or down.
        up: bool,
    },
    /// Give it an address.
    AddAddress {
        /// Its name.
        name: String,
        /// With the length of the prefix.
        address: IpNet,
    },
    /// Take an address away.
    DeleteAddress {
        /// Its name.
        name: String,
        /// With the length of the prefix.
        address: IpNet,
    },
    /// Make or correct a permanent neighbour.
    SetNeighbour {
        /// On which interface.
        name: String,
        /// Whose.
        address: IpAddr,
        /// Where.
        mac: MacAddr,
    },
    /// Forget a neighbour.
    DeleteNeighbour {
        /// On which interface.
        name: String,
        /// Whose.
        address: IpAddr,
    },
    /// Say that a station lives behind a port of a bridge.
    AddStation {
        /// The port.
        name: String,
        /// The station.
        mac: MacAddr,
    },
    /// Take that back.
    DeleteStation {
        /// The port.
        name: String,
        /// The station.
        mac: MacAddr,
    },
    /// Say to which host a VXLAN device sends for a station.
    AddTunnelStation {
        /// The device.
        name: String,
        /// The station; all zeros: broadcast and multicast.
        mac: MacAddr,
        /// The host.
        host: IpAddr,
        /// The only interface that the packet may take, where there is only one.
        via: Option<&'static str>,
    },
    /// Take that back.
    DeleteTunnelStation {
        /// The device.
        name: String,
        /// The station; all zeros: broadcast and multicast.
        mac: MacAddr,
        /// The host.
        host: IpAddr,
        /// The interface that was given with it: to the kernel it is a part of the entry's name.
        via: Option<&'static str>,
    },
    /// Make a route.
    AddRoute(Route),
    /// Remove a route.
    DeleteRoute(Route),
    /// Add a route for packets with a mark, and its policy rule.
    AddMarkedRoute(Route),
    /// Remove both.
    DeleteMarkedRoute(Route),
    /// Add a policy rule or route for traffic that leaves containers.
    AddEgressPolicy(EgressPolicy),
    /// Remove one.
    DeleteEgressPolicy(EgressPolicy),
    /// Bring the load balancer to this state in one transaction, then delete the UDP flows to backends that have left.
    Balance(Balancer),
    /// One transaction of nft's language for all tables of the namespace.
    Firewall {
        /// The script.
        script: String,
    },
    /// One transaction of elements: published ports that come, go or lead elsewhere.
    Publish {
        /// Entrances that are closed, or lead elsewhere from now on, and where they led.
        closed: Vec<(Entrance, SocketAddr)>,
        /// Entrances that are opened, and where they lead.
        opened: Vec<(Entrance, SocketAddr)>,
    },
    /// One transaction of elements: who may speak for whom from now on.
    Admit {
        /// The table.
        table: &'static str,
        /// Who may not any more.
        gone: Vec<Member>,
        /// Who may now.
        come: Vec<Member>,
    },
    /// Set [`Link::filtered`] of a bridge.
    FilterBridge {
        /// The bridge.
        name: String,
        /// The new value.
        on: bool,
    },
    /// Take addresses that are gone out of the clients of all allow lists.
    RevokeClients {
        /// The addresses.
        addresses: Vec<IpAddr>,
    },
    /// Bring the tables of network policy to this state.
    EnforcePolicy {
        /// The state.
        tables: PolicyTables,
        /// The addresses that may have connections from before their first `allow_from`.
        running: Vec<IpAddr>,
    },
    /// Redirect port 53 of the containers' resolver.
    RedirectDns,
    /// Delete the connections of addresses that are gone; those of overlays also where they pass the host.
    ForgetFlows {
        /// The addresses.
        addresses: Vec<IpAddr>,
    },
    /// Delete the connections through these entrances that do not lead where they should.
    ForgetMisled {
        /// Each with where it leads; nowhere, where it is closed.
        entrances: Vec<(Entrance, Option<SocketAddr>)>,
    },
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.namespace, self.action)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateNamespace => f.write_str("create the namespace"),
            Self::SetSysctl { key, value } => write!(f, "set {key} to {value}"),
            Self::DeleteLink { name } => write!(f, "delete {name}"),
            Self::CreateLink { name, link, .. } => {
                write!(f, "create {name} as {} with mtu {}", link.kind, link.mtu)?;
                link.mac.map_or(Ok(()), |mac| write!(f, " and address {mac}"))
            }
            Self::SetMtu { name, mtu } => write!(f, "set the mtu of {name} to {mtu}"),
            Self::SetMac { name, mac } => write!(f, "set the address of {name} to {mac}"),
            Self::SetPort { name, port } => {
                write!(f, "attach {name} to bridge {}", port.bridge)?;
                for (flag, word) in [(port.learning, " learning"), (port.flood, " flooded"), (port.suppresses_neighbours, " suppressing")] {
                    f.write_str(if flag { word } else { "" })?;
                }
                for (flag, word) in [(port.locked, " locked"), (port.isolated, " isolated"), (port.hairpin, " returning")] {
                    f.write_str(if flag { word } else { "" })?;
                }
                Ok(())
            }
            Self::SetUp { name, up: true } => write!(f, "set {name} up"),
            Self::SetUp { name, up: false } => write!(f, "set {name} down"),
            Self::AddAddress { name, address } => write!(f, "add {address} to {name}"),
            Self::DeleteAddress { name, address } => write!(f, "remove {address} from {name}"),
            Self::SetNeighbour { name, address, mac } => write!(f, "add neighbour {address} at {mac} on {name}"),
            Self::DeleteNeighbour { name, address } => write!(f, "remove neighbour {address} on {name}"),
            Self::AddStation { name, mac } => write!(f, "forward {mac} to {name}"),
            Self::DeleteStation { name, mac } => write!(f, "stop forwarding {mac} to {name}"),
            Self::AddTunnelStation { name, mac, host, via } => {
                write!(f, "send {mac} from {name} to {host}")?;
                via.map_or(Ok(()), |via| write!(f, " via {via}"))
            }
            Self::DeleteTunnelStation { name, mac, host, .. } => write!(f, "stop sending {mac} from {name} to {host}"),
            Self::AddRoute(route) => write!(f, "add route {route}"),
            Self::DeleteRoute(route) => write!(f, "delete route {route}"),
            Self::AddMarkedRoute(route) => write!(f, "add route {route} for marked packets"),
            Self::AddEgressPolicy(policy) => write!(f, "add {policy}"),
            Self::DeleteEgressPolicy(policy) => write!(f, "delete {policy}"),
            Self::DeleteMarkedRoute(route) => write!(f, "delete route {route} for marked packets"),
            Self::Balance(balancer) => balancer.fmt(f),
            Self::Firewall { script } => write!(f, "load {} lines of firewall rules", script.lines().count()),
            Self::Publish { closed, opened } => {
                f.write_str("publish")?;
                closed.iter().try_for_each(|(entrance, _)| write!(f, " -{entrance}"))?;
                opened.iter().try_for_each(|(entrance, target)| write!(f, " +{entrance}={target}"))
            }
            Self::Admit { table, gone, come } => {
                write!(f, "update the sets of {table}")?;
                gone.iter().try_for_each(|member| write!(f, " -{member}"))?;
                come.iter().try_for_each(|member| write!(f, " +{member}"))
            }
            Self::FilterBridge { name, on: true } => write!(f, "filter the frames of {name}"),
            Self::FilterBridge { name, on: false } => write!(f, "stop filtering the frames of {name}"),
            Self::RevokeClients { addresses } => {
                f.write_str("remove from the allow lists")?;
                addresses.iter().try_for_each(|address| write!(f, " {address}"))
            }
            Self::EnforcePolicy { tables: PolicyTables::Present(_), .. } => f.write_str("update the rules of network policy"),
            Self::EnforcePolicy { .. } => f.write_str("remove the rules of network policy"),
            Self::RedirectDns => f.write_str("redirect port 53 of the resolver"),
            Self::ForgetFlows { addresses } => {
                f.write_str("flush the conntrack entries of")?;
                addresses.iter().try_for_each(|address| write!(f, " {address}"))
            }
            Self::ForgetMisled { entrances } => {
                f.write_str("flush stale conntrack entries for")?;
                entrances.iter().try_for_each(|(entrance, _)| write!(f, " {entrance}"))
            }
        }
    }
}
