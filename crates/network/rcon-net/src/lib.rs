//! The hands of a host's network: observe the kernel, execute the steps that `rcon-netplan` decided.
//!
//! In flows a [`HostNetwork`](rcon_netplan::HostNetwork) from the agent, out flow [`Report`]s of what does not work and why.
//! One thread of its own ([`HostNet`]) holds the netlink sockets of the host, of `rcon-overlay` and of the containers, applies
//! changes in the order they come, and notices damage by itself. Nothing here decides what the network should be.

mod announce;
mod applied;
mod attribute;
mod balancer;
mod capability;
mod connections;
mod conntrack;
mod conntrack_entry;
mod container_port;
mod dns_redirect;
mod egress;
mod element_change;
mod error;
mod execute;
mod expression;
mod fence;
mod firewall;
mod floating;
mod flows;
mod foreign;
mod handle;
mod host_net;
mod interface;
mod link_up;
mod listeners;
mod listing;
mod lost_connections;
mod marked_routes;
mod members;
mod message;
mod monitor;
mod namespace;
mod news;
mod nf_tables;
mod nft_version;
mod observe;
mod pass;
mod path;
mod policy;
mod probe;
mod publish;
mod reach;
mod reading;
mod report;
mod ruleset;
mod socket;
mod sysctl;
mod tap;
mod tcp_reset;
mod throughput;
mod traffic;
pub mod tunnel_client;
mod tunnel_tables;
mod user_namespace;
mod wireguard;
mod worker;

pub use capability::{Capabilities, MissingCapability, probe};
pub use connections::{TcpConnection, tcp_connections};
pub use container_port::connect_in_namespace;
pub use error::NetError;
pub use fence::Fence;
pub use floating::{FloatingAddresses, FloatingStatus, own_addresses};
pub use host_net::{HostNet, Options, Surroundings, Underlay};
pub use interface::{ContainerInterface, InterfaceSettings};
pub use listeners::tcp_listeners;
pub use lost_connections::OpenConnections;
pub use policy::{PolicySupport, policy_support};
pub use probe::{ProbeSocket, Refused, WRONG_CHECKSUMS};
pub use rcon_netplan::floating::Order as FloatingOrder;
pub use rcon_packet::control::{
    DropReason as TunnelDrop, Endpoint as TunnelEndpoint, Status as TunnelStatus, Tables as TunnelTables, TablesUpdate as TunnelUpdate,
};
pub use rcon_packet::{
    lookup::Answer as NameAnswer,
    probe::{Heard, SECRET as PROBE_SECRET},
};
pub use reach::Origin;
pub use report::{Problem, Report};
pub use ruleset::assess_firewall;
pub use throughput::Transferred;
pub use traffic::{Counters, NetworkTraffic};
pub use tunnel_tables::{TunnelTablesCache, tunnel_tables};
pub use user_namespace::user_namespace;
pub use wireguard::{WireguardDevice, WireguardPeer, private_key as wireguard_private_key};
