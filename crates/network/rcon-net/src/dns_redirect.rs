//! The one rule in a container's namespace: port 53 of the resolver leads to where `rcond dns` listens.
//!
//! Numbers are those of `include/uapi/linux/netfilter/nf_tables.h`.

use std::io;

use rcon_netplan::{DNS_ADDRESS, DNS_PORT};

use crate::{
    attribute::Attributes,
    expression::{Family, Rule},
    firewall::generation,
    nf_tables::{DELETE_TABLE, HOOK_OUTPUT, NEW_CHAIN, NEW_RULE, NEW_TABLE, commit, header, request},
    socket::Netlink,
};

const TABLE: &str = "rcon";
const CHAIN: &str = "dns";
/// What containers ask (RFC 1035 §4.2).
const PORT_ASKED: u16 = 53;

const FAMILY_IPV4: u8 = 2;
/// `NF_IP_PRI_NAT_DST`.
const PRIORITY_NAT_DST: i32 = -100;

/// Puts the rule in place of whatever the table had, and returns the ruleset's generation after it.
pub(crate) fn install(socket: &mut Netlink) -> io::Result<u32> {
    let protocols = [libc::IPPROTO_UDP, libc::IPPROTO_TCP].map(|number| u8::try_from(number).unwrap_or(0));
    let mut messages = vec![
        // Made first, so that there is something to delete.
        request(NEW_TABLE, libc::NLM_F_CREATE, named_table(1)),
        request(DELETE_TABLE, 0, named_table(1)),
        request(NEW_TABLE, libc::NLM_F_CREATE, named_table(1)),
        request(NEW_CHAIN, libc::NLM_F_CREATE, chain()),
    ];
    messages.extend(protocols.map(|protocol| request(NEW_RULE, libc::NLM_F_CREATE | libc::NLM_F_APPEND, rule(protocol))));
    commit(socket, &messages)?;
    generation(socket)
}

fn named_table(attribute: u16) -> Attributes {
    Attributes::after(&header(FAMILY_IPV4, 0)).text(attribute, TABLE)
}

/// Types: table 1, name 3, hook 4 {number 1, priority 2}, policy 5, type 7.
fn chain() -> Attributes {
    let hook = Attributes::default().be32(1, HOOK_OUTPUT).bytes(2, &PRIORITY_NAT_DST.to_be_bytes());
    named_table(1).text(3, CHAIN).nest(4, hook).text(7, "nat")
}

/// Types: table 1, chain 2, expressions 4.
fn rule(protocol: u8) -> Attributes {
    let asked = Rule::default().protocol_is(protocol).destination(Family::V4).equals(&DNS_ADDRESS.octets());
    let rule = asked.destination_port().equals(&PORT_ASKED.to_be_bytes()).dnat_to_port(Family::V4, DNS_PORT);
    named_table(1).text(2, CHAIN).nest(4, rule.finish())
}
