//! The vocabulary of rcon: ids, names, units, roles and the one shape of a failure that crosses processes.
//!
//! Everything here is a plain value. Nothing here reads a clock, a file, the environment or the network; whoever needs
//! randomness for an id hands the bytes in. Text is parsed at the edge (`FromStr`) and trusted afterwards.

pub mod api_socket;
pub mod architecture;
mod backoff;
pub mod boolean;
pub mod cluster;
pub mod csv;
pub mod device;
pub mod difference;
pub mod duration;
pub mod failure;
pub mod filter;
pub mod go_json;
pub mod htpasswd;
pub mod http_proxy;
pub mod id;
pub mod id_map;
pub mod list;
mod lock;
pub mod lookup;
pub mod mount;
pub mod name;
pub mod net;
pub mod network_options;
pub mod policy;
pub mod port;
pub mod port_forward;
pub mod prometheus;
pub mod registry;
pub mod size;
pub mod ssh;
pub mod system_paths;
pub mod text;

pub use backoff::Backoff;
pub use cluster::{Availability, NodeState, Role};
pub use failure::{Failure, FailureKind};
pub use id::{ClusterId, ContainerId, EndpointId, Id, NetworkId, NodeId, ParseIdError, ServiceId, TaskId, TemplateId};
pub use id_map::{HostIds, IdMap};
pub use lock::{MutexExt, RwLockExt};
pub use mount::{Mount, MountError, MountSource};
pub use name::{ContainerName, NameError, NetworkName, NodeName, VolumeName};
pub use net::{MacAddr, Mtu, Vni};
pub use port::{ContainerPort, PortError, PortRange, Protocol, Publication};
pub use size::{ByteSize, ParseByteSizeError};

/// The index of the Raft entry up to which a view of the cluster is complete. 0 means "nothing seen yet".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct Revision(pub u64);

impl std::fmt::Display for Revision {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)
    }
}
