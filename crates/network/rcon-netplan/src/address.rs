//! IP addresses as the kernel takes them.

use std::net::IpAddr;

/// The 4 or 16 bytes of an address, in network byte order.
#[must_use]
pub fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(v4) => v4.octets().to_vec(),
        IpAddr::V6(v6) => v6.octets().to_vec(),
    }
}
