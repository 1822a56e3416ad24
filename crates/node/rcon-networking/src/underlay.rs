//! The interface through which this host reaches the others.

use std::net::IpAddr;

use rcon_net::HostNet;
use rcon_types::{Failure, FailureKind, Mtu};

/// The MTU of the interface that has an address of this host.
pub async fn underlay_mtu(net: &HostNet, address: IpAddr) -> Result<Mtu, Failure> {
    match net.underlay(address).await.map_err(|e| e.failure())? {
        Some(underlay) => Ok(underlay.mtu),
        None => Err(Failure::new(FailureKind::FailedPrecondition, format!("no interface of this host has the address {address}"))
            .hint("restore the host's address; if it has changed for good, run `rconctl swarm leave --force` and join again")),
    }
}
