//! The addresses that the destination `internet` leaves out.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// Sorted, and no two overlap. The documentation ranges are not among them.
pub const NOT_INTERNET: &[IpNet] = &[
    v4([0, 0, 0, 0], 8),
    v4([10, 0, 0, 0], 8),
    // Shared address space, RFC 6598.
    v4([100, 64, 0, 0], 10),
    v4([127, 0, 0, 0], 8),
    // Azure serves a VM's configuration at this public address.
    v4([168, 63, 129, 16], 32),
    v4([169, 254, 0, 0], 16),
    v4([172, 16, 0, 0], 12),
    // Protocol assignments, RFC 6890.
    v4([192, 0, 0, 0], 24),
    v4([192, 168, 0, 0], 16),
    // Benchmarking, RFC 2544.
    v4([198, 18, 0, 0], 15),
    // Multicast, reserved and broadcast.
    v4([224, 0, 0, 0], 3),
    // Below global unicast (2000::/3): unspecified, loopback, IPv4-mapped and NAT64.
    v6(0, 3),
    // Teredo and 6to4, which can embed a private IPv4 address.
    v6(0x2001, 32),
    v6(0x2002, 16),
    // Above global unicast: reserved, unique local, link-local and multicast.
    v6(0x4000, 2),
    v6(0x8000, 1),
];

const fn v4([a, b, c, d]: [u8; 4], length: u8) -> IpNet {
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, d), length))
}

const fn v6(first_group: u16, length: u8) -> IpNet {
    IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(first_group, 0, 0, 0, 0, 0, 0, 0), length))
}
