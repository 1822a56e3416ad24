//! Load balancing by DNAT: the VIPs in a container's network namespace, and the routing mesh in `rcon-overlay`.
//!
//! Both use one table layout. A verdict map sends each [`Frontend`] to the chain for its number of backends, which draws a random index and
//! looks the [`Backend`] up in a second map. A backend that joins or leaves is therefore a few map elements ([`Change`]), and conntrack keeps
//! open connections where they are.

mod change;

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use rcon_types::Protocol;

pub use change::{Change, keep_positions};

/// What clients connect to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Frontend {
    /// The destination address.
    pub address: IpAddr,
    /// The destination port. A VIP has none: it takes every protocol and port.
    pub port: Option<(Protocol, u16)>,
}

/// Where a connection is sent. It has the address family of its frontend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Backend {
    /// The new destination address.
    pub address: IpAddr,
    /// The new destination port. Behind a VIP the port is not translated.
    pub port: Option<u16>,
}

/// The backends of each frontend. Each position is equally likely, so repeating a backend weights it. A frontend without backends refuses
/// connections.
pub type Pools = BTreeMap<Frontend, Vec<Backend>>;

/// The load balancer of one network namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Balancer {
    /// There is no table.
    #[default]
    Absent,
    /// There is a table whose content is not known, as after a restart. Only ever observed.
    Unknown,
    /// The VIPs of each network of a container. All containers of a network share its value.
    Vips(Vec<Arc<Pools>>),
    /// Both stages of the routing mesh.
    Mesh(Arc<Pools>),
}

impl Balancer {
    /// All frontends with their backends.
    #[must_use]
    pub fn pools(&self) -> BTreeMap<Frontend, &[Backend]> {
        let parts = match self {
            Self::Absent | Self::Unknown => &[],
            Self::Vips(networks) => networks.as_slice(),
            Self::Mesh(pools) => std::slice::from_ref(pools),
        };
        parts.iter().flat_map(|pools| pools.iter()).map(|(frontend, backends)| (*frontend, backends.as_slice())).collect()
    }

    /// Adds the VIPs of one more network.
    pub(crate) fn add_vips(&mut self, pools: &Arc<Pools>) {
        match self {
            Self::Vips(networks) => networks.push(Arc::clone(pools)),
            _ => *self = Self::Vips(vec![Arc::clone(pools)]),
        }
    }
}

impl Frontend {
    /// A VIP.
    #[must_use]
    pub const fn vip(address: IpAddr) -> Self {
        Self { address, port: None }
    }
}

impl From<IpAddr> for Backend {
    fn from(address: IpAddr) -> Self {
        Self { address, port: None }
    }
}

impl From<SocketAddr> for Backend {
    fn from(address: SocketAddr) -> Self {
        Self { address: address.ip(), port: Some(address.port()) }
    }
}

impl fmt::Display for Balancer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent | Self::Unknown => f.write_str("remove the load balancer"),
            Self::Vips(_) => f.write_str("update the backends of the VIPs"),
            Self::Mesh(_) => f.write_str("update the backends of the routing mesh"),
        }
    }
}
