//! Docker's network and IPAM plugins, for networks of this host (libnetwork's remote driver and IPAM protocols).
//!
//! Plugins keep state that outlives this process. So the call that undoes each change is written to a [`Journal`], and is made
//! when the network or endpoint goes, also after a crash or a reboot.

mod driver;
mod ipam;
mod journal;
pub(crate) mod wire;

pub(crate) use driver::{Endpoint, NetworkDriver};
pub(crate) use ipam::IpamDriver;
pub(crate) use journal::MovedInterface;
pub use journal::{Journal, Owner};
use rcon_engine::plugin::PluginError;
use rcon_types::{Failure, FailureKind};

fn failure(error: PluginError) -> Failure {
    match &error {
        PluginError::NotFound(name) => Failure::from_error(FailureKind::NotFound, &error)
            .hint(format!("start it: it needs the socket /run/docker/plugins/{name}.sock, or a file /etc/docker/plugins/{name}.spec")),
        PluginError::Transport { .. } => {
            Failure::from_error(FailureKind::Unavailable, &error).hint("check that the plugin runs, and read its log")
        }
        _ => Failure::from_error(FailureKind::FailedPrecondition, &error),
    }
}
