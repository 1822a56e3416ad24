//! Creates conntrack entries without address translation. Numbers are those of `include/uapi/linux/netfilter/nfnetlink_conntrack.h`.

use std::net::IpAddr;

use rcon_netplan::address::octets;
use rcon_types::Protocol;

use crate::{
    attribute::Attributes,
    conntrack::{DELETE, PROTOCOL_INFO, SUBSYSTEM, TCP_ESTABLISHED, TUPLE_ORIGINAL, TUPLE_REPLY},
    nf_tables::{header, request},
    socket::Message,
};

const NEW: u16 = SUBSYSTEM;
const STATUS: u16 = 3;
pub(crate) const TIMEOUT: u16 = 7;
/// `IPS_SEEN_REPLY | IPS_ASSURED | IPS_CONFIRMED`.
const ESTABLISHED_STATUS: u32 = 0b1110;
/// Of `enum tcp_conntrack`.
pub(crate) const TCP_CLOSE: u8 = 8;
/// The default of `nf_conntrack_tcp_timeout_close`.
const CLOSE_TIMEOUT_S: u32 = 10;
/// `IP_CT_TCP_FLAG_CLOSE_INIT | IP_CT_TCP_FLAG_BE_LIBERAL`: a SYN replaces the entry, and any sequence number is valid.
const CLOSE_FLAGS: u8 = 0b1100;

/// A TCP or UDP connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) protocol: u8,
    pub(crate) client: (IpAddr, u16),
    pub(crate) server: (IpAddr, u16),
}

impl Key {
    /// Deletes the entry that the connection has, in whichever direction.
    pub(crate) fn delete(&self) -> Message {
        request(DELETE, 0, self.original())
    }

    pub(crate) fn create_established(&self, timeout_s: u32) -> Message {
        self.create(timeout_s, Attributes::default().bytes(1, &[TCP_ESTABLISHED]))
    }

    pub(crate) fn create_closed(&self) -> Message {
        let flags_and_mask = [CLOSE_FLAGS; 2];
        self.create(CLOSE_TIMEOUT_S, Attributes::default().bytes(1, &[TCP_CLOSE]).bytes(4, &flags_and_mask).bytes(5, &flags_and_mask))
    }

    /// Types of `tcp_info`: state 1, flags of the original direction 4, of the reply direction 5.
    fn create(&self, timeout_s: u32, tcp_info: Attributes) -> Message {
        let reply = self.tuple(self.server, self.client);
        let mut entry = self.original().nest(TUPLE_REPLY, reply).be32(STATUS, ESTABLISHED_STATUS).be32(TIMEOUT, timeout_s);
        if self.protocol == Protocol::Tcp.number() {
            entry = entry.nest(PROTOCOL_INFO, Attributes::default().nest(1, tcp_info));
        }
        request(NEW, libc::NLM_F_CREATE | libc::NLM_F_EXCL, entry)
    }

    fn original(&self) -> Attributes {
        let family = if self.client.0.is_ipv4() { libc::AF_INET as u8 } else { libc::AF_INET6 as u8 };
        Attributes::after(&header(family, 0)).nest(TUPLE_ORIGINAL, self.tuple(self.client, self.server))
    }

    fn tuple(&self, from: (IpAddr, u16), to: (IpAddr, u16)) -> Attributes {
        let source_kind = if from.0.is_ipv4() { 1 } else { 3 };
        let addresses = Attributes::default().bytes(source_kind, &octets(from.0)).bytes(source_kind + 1, &octets(to.0));
        let ports = Attributes::default().bytes(1, &[self.protocol]).bytes(2, &from.1.to_be_bytes()).bytes(3, &to.1.to_be_bytes());
        Attributes::default().nest(1, addresses).nest(2, ports)
    }
}
