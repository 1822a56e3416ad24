//! This node's membership of a cluster: joining and leaving, its role, certificate, keys and addresses, and the list of members.
//!
//! In: the `swarm` commands, and the node's assignments. Out: the session with a manager, and this host's description. A manager in the
//! same process is started and stopped through [`cluster_side`].

mod addresses;
pub mod cluster_side;
pub mod control;
mod devices;
pub mod disk_use;
mod duplicate;
pub mod floating;
pub mod host;
mod ingress;
mod join_probe;
mod keys;
pub mod limits;
mod member_cache;
pub mod members;
pub mod membership;
mod moving;
pub mod parts;
mod paths;
mod presence;
pub mod recall;
mod relays;
mod role;
mod route_faults;
pub mod service_volumes;
pub mod settings;
pub mod view;
pub mod volume_inventory;
