//! Where the allocators stand, so that what was just freed is not given out again at once.

use std::net::{Ipv4Addr, Ipv6Addr};

/// The addresses of one network that were given out last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct AddressCursor {
    pub(crate) ipv4: Option<Ipv4Addr>,
    pub(crate) ipv6: Option<Ipv6Addr>,
    /// The serial number of the next MAC address; 0 while the network uses none.
    pub(crate) mac_serial: u32,
}
