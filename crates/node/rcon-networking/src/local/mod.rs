//! Networks that live on this host alone, in a cluster or in none: what users made, kept on disk, and who has which address of them.
//!
//! The table of networks is one small file that is replaced whole and synced. Who has which address is kept with the containers'
//! endpoints ([`crate::attachments`]), which no reboot survives, since no running container does. An address is chosen and written down
//! in one step, so none is ever given twice, wherever the agent is killed.

mod bridge_mtu;
#[cfg(test)]
mod crash_tests;
mod macvlan_options;
mod network;
mod options;
mod plugin_options;
mod registry;
mod remote;
mod spec;

pub use bridge_mtu::BridgeMtu;
pub(crate) use bridge_mtu::default_bridge_mtu;
pub(crate) use macvlan_options::MacvlanOptions;
pub use network::{BRIDGE, Beside, Driver, LocalNetwork, LocalTable};
pub(crate) use options::BridgeOptions;
pub(crate) use plugin_options::PluginOptions;
pub use registry::LocalNetworks;
pub use remote::Remote;
pub use spec::take_unknown_options;
pub(crate) use spec::{MOST_SUBNETS, Surrounding, network as from_spec};
