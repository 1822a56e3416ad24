//! The networks of this host's containers: desired state, the reconcile loop, local networks, CNI, DNS and published ports.

pub mod attachments;
pub(crate) mod changes;
pub mod cni;
pub mod desired;
pub mod dns_settings;
pub mod helpers;
pub mod host_routes;
pub mod ingress;
mod inherited_dns;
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
mod service_names;
mod shared_names;
mod silent_peers;
pub mod stored_encryptions;
pub mod stored_policy;
#[cfg(test)]
pub(crate) mod test_worlds;
pub mod tunnel_watch;
pub(crate) mod turns;
pub mod underlay;
pub mod view;
