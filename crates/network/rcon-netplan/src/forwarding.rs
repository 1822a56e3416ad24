//! For whose sake a host forwards packets.
//!
//! Containers need a host that forwards. One that did not do so before them must not become everybody's router with the first of them: there,
//! what is neither from nor to a container is dropped. The setting itself says whose wish it is: everybody who wants a router writes 1, and
//! we write 2, which is the same to the kernel. So it is known for as long as the host runs, whatever becomes of `rcond`, and whoever writes 1
//! later is heeded.

use std::collections::BTreeSet;

/// The switch of IPv4, below `/proc/sys`.
pub const SWITCH_V4: &str = "net/ipv4/ip_forward";
/// The switch of IPv6, below `/proc/sys`.
pub const SWITCH_V6: &str = "net/ipv6/conf/all/forwarding";
/// What we write while containers need it and nobody else wants it.
pub const FOR_CONTAINERS: &str = "2";
/// What everybody else writes.
pub const FOR_ALL: &str = "1";
/// What a host has that forwards nothing.
pub const OFF: &str = "0";

/// For whom a host forwards packets of one family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Forwards {
    /// For containers at most: nobody else has asked for it.
    #[default]
    ForContainers,
    /// For everybody, as somebody wants it to.
    ForAll,
}

/// What an observer found out about a host's forwarding.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Forwarding {
    /// Of IPv4.
    pub v4: Forwards,
    /// Of IPv6.
    pub v6: Forwards,
    /// Bridges that are not ours. What stays on one of them is not forwarded, though the firewall may be shown it as if it were.
    pub bridges: BTreeSet<String>,
}

impl Forwards {
    /// What the switch is while containers need it.
    #[must_use]
    pub fn setting(self) -> &'static str {
        match self {
            Self::ForContainers => FOR_CONTAINERS,
            Self::ForAll => FOR_ALL,
        }
    }
}

/// Whether somebody else wants what `current` says of a switch, so that `wanted` must not be written over it.
#[must_use]
pub fn is_somebody_elses(key: &str, current: &str, wanted: &str) -> bool {
    [SWITCH_V4, SWITCH_V6].contains(&key) && current == FOR_ALL && wanted != FOR_ALL
}
