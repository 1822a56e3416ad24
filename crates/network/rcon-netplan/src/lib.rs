//! What this host's kernel should look like, and the steps there from what it looks like.
//!
//! In flows a [`HostNetwork`] (what the cluster wants of this host) and a [`KernelState`] (what was observed); out flows a
//! list of [`Step`]s. Everything is a value: nothing here opens a socket, reads a clock or knows a file descriptor.
//! `rcon-net` observes and executes.
//!
//! The way through: [`HostNetwork`] → [`Wanted`] (the same in the kernel's words) → [`plan`](plan::plan) against the observed [`KernelState`] →
//! steps, removals first. The same pass mends a host after a crash, after damage by hand, and after a change of the cluster.
//! While the kernel is known to be as it was left, [`Changes`] limits that work to the networks and containers that differ.

pub mod address;
pub mod admission;
pub mod announce;
pub mod applied;
pub mod balancer;
pub mod bridge;
pub mod bridge_rules;
pub mod changes;
pub mod connection_limit;
pub mod constants;
pub mod desired;
pub mod dns;
pub mod drops;
pub mod egress;
pub mod firewall;
pub mod floating;
pub mod foreign;
pub mod forwarding;
pub mod guard;
pub mod ipam;
pub mod kernel;
pub mod link_address;
pub mod macvlan;
pub mod members;
pub mod mesh;
pub mod names;
pub mod plan;
pub mod policy;
pub mod published;
pub mod relay;
pub mod step;
pub mod wanted;

pub use admission::Admission;
pub use announce::{Announcement, announcements};
pub use balancer::{Backend, Balancer, Frontend, Pools};
pub use bridge::{BridgeNetwork, BridgeRouting, BridgeSubnet, Inbound};
pub use changes::Changes;
pub use constants::{DNS_ADDRESS, DNS_PORT, GATEWAY_MAC};
pub use desired::{EncryptedBackend, HostNetwork, LocalEndpoint, NodeSettings, OverlayNetwork, OverlaySubnet, RemoteEndpoint, RemoteHost};
pub use forwarding::{Forwarding, Forwards};
pub use kernel::{KernelState, Namespace};
pub use link_address::LinkAddresses;
pub use macvlan::{MacvlanMode, MacvlanNetwork};
pub use members::{Member, Members};
pub use mesh::{MESH_NETWORK, Mesh, MeshAddress, MeshPort};
pub use plan::plan;
pub use policy::{ContainerPolicy, Lists, Policies, ServiceIdentity};
pub use published::{Entrance, PublishedPort, Redirects};
pub use step::{Action, Scope, Step};
pub use wanted::{HostFacts, Wanted};
