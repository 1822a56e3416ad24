//! The networks of this host's containers: desired state, the reconcile loop, local networks, CNI, DNS and published ports.
//!
//! In: the node's assignments, and the networks that containers request. Out: the desired state for `rcon-netplan` and `rcon-net`, and
//! the tables of the helper processes, which this crate supervises.

pub mod address_owners;
pub mod attachments;
pub(crate) mod changes;
pub mod cni;
mod desired;
mod dns_settings;
pub mod fences;
#[cfg(fuzzing)]
pub mod fuzzing;
pub mod helpers;
pub mod host_routes;
pub mod ingress;
mod inherited_dns;
pub mod limits;
pub mod lingering;
pub mod links;
pub mod local;
pub mod name_settings;
pub mod names;
pub mod networking;
pub mod plugin;
pub mod policies;
pub mod ports;
pub mod reconcile;
pub mod relays;
pub mod requests;
pub mod resets;
mod service_names;
mod shared_names;
mod silent_peers;
mod stored_encryptions;
pub mod stored_policy;
#[cfg(test)]
pub(crate) mod test_worlds;
pub mod tunnel_watch;
pub mod turns;
pub mod underlay;
pub mod view;
