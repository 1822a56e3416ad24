//! Policy routing for the routing mesh's replies: `ip rule add not fwmark 0/0xffffffff lookup TABLE`, and a default route in that table.
//!
//! Numbers are those of `include/uapi/linux/rtnetlink.h` and `include/uapi/linux/fib_rules.h`.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use ipnet::IpNet;
use rcon_netplan::{address::octets, mesh::MARKED_TABLE};

use crate::{
    attribute::{self, Attributes},
    conntrack,
    nf_tables::request,
    reading::RawRoute,
    socket::{Message, Netlink},
};

/// The length of `struct rtmsg` and of `struct fib_rule_hdr`, and where both have their table.
pub(crate) const HEADER: usize = 12;
pub(crate) const TABLE_OFFSET: usize = 4;
/// `FR_ACT_TO_TBL`.
pub(crate) const RULE_LOOKUP: u8 = 1;
/// `FIB_RULE_INVERT`.
const RULE_INVERT: u32 = 2;
/// `FRA_PRIORITY`, `FRA_FWMARK` and `FRA_FWMASK`.
pub(crate) const RULE_PRIORITY: u16 = 6;
const RULE_MARK: u16 = 10;
const RULE_MASK: u16 = 16;
/// `RTNH_F_ONLINK`: the route does not depend on the interface's carrier and addresses.
pub(crate) const ON_LINK: u32 = 4;

/// Adds the default route through `gateway` on the interface `index`, then the rule. `EEXIST` means that the rule was there.
pub(crate) fn add(index: u32, gateway: IpAddr) -> Vec<Message> {
    let route = header(gateway, libc::RTPROT_STATIC, libc::RTN_UNICAST, ON_LINK);
    let route = route.bytes(libc::RTA_GATEWAY, &octets(gateway)).bytes(libc::RTA_OIF, &index.to_ne_bytes());
    vec![
        request(libc::RTM_NEWROUTE, libc::NLM_F_CREATE | libc::NLM_F_REPLACE, route),
        request(libc::RTM_NEWRULE, libc::NLM_F_CREATE | libc::NLM_F_EXCL, rule(gateway)),
    ]
}

/// Deletes the rule and the route of the address family of `gateway`.
pub(crate) fn delete(gateway: IpAddr) -> Vec<Message> {
    vec![request(libc::RTM_DELRULE, 0, rule(gateway)), request(libc::RTM_DELROUTE, 0, header(gateway, 0, 0, 0))]
}

/// The routes that marked packets take: those of the families that have the rule.
pub(crate) fn read(socket: &mut Netlink) -> io::Result<Vec<RawRoute>> {
    let mut routes = Vec::new();
    for any in [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()] {
        let mut dump = |kind| -> io::Result<Vec<Vec<u8>>> {
            let question = Attributes::after(&[family(any), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
            let bodies = match socket.dump(&request(kind, 0, question)) {
                // A kernel without policy routing for this family.
                Err(error) if matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EOPNOTSUPP)) => Vec::new(),
                messages => messages?,
            };
            let is_ours = |body: &Vec<u8>| body.first() == Some(&family(any)) && body.get(TABLE_OFFSET) == Some(&MARKED_TABLE);
            Ok(bodies.into_iter().map(|(_, body)| body).filter(is_ours).collect())
        };
        if !dump(libc::RTM_GETRULE)?.is_empty() {
            routes.extend(dump(libc::RTM_GETROUTE)?.iter().filter_map(|body| default_route(body, any)));
        }
    }
    Ok(routes)
}

fn default_route(body: &[u8], any: IpAddr) -> Option<RawRoute> {
    let (&[_, 0, ..], attributes) = body.split_first_chunk::<HEADER>()? else { return None };
    let gateway = conntrack::address(attribute::find(attributes, libc::RTA_GATEWAY)?);
    let index = u32::from_ne_bytes(*attribute::find(attributes, libc::RTA_OIF)?.first_chunk()?);
    Some(RawRoute { destination: IpNet::new_assert(any, 0), gateway, index, of_kernel: false })
}

fn rule(gateway: IpAddr) -> Attributes {
    let rule = header(gateway, 0, RULE_LOOKUP, RULE_INVERT).bytes(RULE_PRIORITY, &u32::from(MARKED_TABLE).to_ne_bytes());
    rule.bytes(RULE_MARK, &0_u32.to_ne_bytes()).bytes(RULE_MASK, &u32::MAX.to_ne_bytes())
}

/// A route's header, or a rule's, whose action is in the place of the route's type.
fn header(gateway: IpAddr, protocol: u8, kind: u8, flags: u32) -> Attributes {
    let fixed = [family(gateway), 0, 0, 0, MARKED_TABLE, protocol, libc::RT_SCOPE_UNIVERSE, kind];
    Attributes::after(&[&fixed[..], &flags.to_ne_bytes()].concat())
}

fn family(address: IpAddr) -> u8 {
    u8::try_from(if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 }).unwrap_or_default()
}
