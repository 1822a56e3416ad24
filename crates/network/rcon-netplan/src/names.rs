//! Names of kernel objects: functions of ids and numbers alone, at most 15 bytes (`IFNAMSIZ` in `linux/if.h`, less its zero).
//!
//! The third letter says what a thing is, so that firewall rules can match a kind by `rcx*`.

use rcon_types::{EndpointId, NetworkId, Vni};

/// The namespace that holds all overlays, as a file below `<run-dir>/netns/`.
pub const OVERLAY_NAMESPACE: &str = "rcon-overlay";
/// The host's end of the pair of links that carries egress and published ports.
pub const HOST_LINK: &str = "rcon-link";
/// The other end, inside `rcon-overlay`.
pub const OVERLAY_LINK: &str = "rcl0";
/// The kernel's WireGuard device inside `rcon-overlay`.
pub const WIREGUARD: &str = "rcw0";
/// What an interface that rests on one of the host's is called until it is where it belongs.
pub const NEWBORN: &str = "rcm0";
/// VXLAN ports, as a pattern of nftables.
pub const ANY_VXLAN: &str = "rcx*";
/// TAP ports, as a pattern of nftables.
pub const ANY_TAP: &str = "rct*";

/// The bridge of the network `bridge`, among the host's own interfaces.
pub const DEFAULT_BRIDGE: &str = "rcon0";
/// How the names of the other bridges of this host begin.
const HOST_BRIDGE: &str = "rcn";
/// How the names of containers' ports begin.
const CONTAINER_PORT: &str = "rcp";
/// How many characters of an id are in a name.
const ID_CHARACTERS: usize = 12;

/// The bridge of a network that lives on this host alone: `rcn` and the first 12 characters of its id.
#[must_use]
pub fn host_bridge(network: NetworkId) -> String {
    format!("{HOST_BRIDGE}{}", network.short())
}

/// Whether an interface of the host has one of our names.
#[must_use]
pub fn is_ours(name: &str) -> bool {
    matches!(name, HOST_LINK | DEFAULT_BRIDGE) || name.starts_with(HOST_BRIDGE) || is_container_port(name)
}

/// Whether an interface of the host has a name as [`container_port`] gives them: nobody else's interface has.
#[must_use]
pub fn is_container_port(name: &str) -> bool {
    name.strip_prefix(CONTAINER_PORT).is_some_and(|id| id.len() == ID_CHARACTERS && id.bytes().all(|b| b.is_ascii_alphanumeric()))
}

/// The bridge of a network: `rcb4096`.
#[must_use]
pub fn bridge(vni: Vni) -> String {
    format!("rcb{vni}")
}

/// The VXLAN device of a network: `rcx4096`.
#[must_use]
pub fn vxlan(vni: Vni) -> String {
    format!("rcx{vni}")
}

/// The TAP of an encrypted network with the userspace backend: `rct4096`.
#[must_use]
pub fn tap(vni: Vni) -> String {
    format!("rct{vni}")
}

/// The bridge's end of a container's link: `rcp` and the first 12 characters (62 bits) of the endpoint's id.
#[must_use]
pub fn container_port(endpoint: EndpointId) -> String {
    format!("{CONTAINER_PORT}{}", endpoint.short())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_fits_the_kernel() {
        let endpoint = EndpointId::from_bytes([0xff; 16]);
        let network = NetworkId::from_bytes([0xff; 16]);
        assert!(is_container_port(&container_port(endpoint)) && !is_container_port("rcp0") && !is_container_port(&host_bridge(network)));
        for name in [
            host_bridge(network),
            bridge(Vni::MAX),
            vxlan(Vni::MAX),
            tap(Vni::MAX),
            container_port(endpoint),
            HOST_LINK.into(),
            OVERLAY_LINK.into(),
        ] {
            assert!(name.len() <= 15 && !name.is_empty(), "{name}");
        }
        assert_eq!(bridge(Vni::FIRST), "rcb4096");
    }
}
