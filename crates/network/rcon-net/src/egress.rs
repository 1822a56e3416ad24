//! The rules and the route of [`EgressPolicy`], as netlink messages.
//!
//! Numbers are those of `include/uapi/linux/rtnetlink.h` and `include/uapi/linux/fib_rules.h`.

use std::{collections::BTreeSet, io, net::Ipv4Addr};

use ipnet::Ipv4Net;
use rcon_netplan::egress::{DESTINATION_PRIORITY, EXCEPTION_PRIORITY, EgressPolicy, LOCAL_PRIORITY, TABLE};

use crate::{
    attribute::{self, Attributes},
    marked_routes::{HEADER, ON_LINK, RULE_LOOKUP, RULE_PRIORITY, TABLE_OFFSET},
    nf_tables::request,
    socket::{Message, Netlink},
};

/// `AF_INET`.
const FAMILY: u8 = 2;
/// `FR_ACT_GOTO`.
const RULE_GOTO: u8 = 2;
/// `FRA_DST`, `FRA_IIFNAME` and `FRA_GOTO`.
const RULE_DESTINATION: u16 = 1;
const RULE_INPUT: u16 = 3;
const RULE_TARGET: u16 = 4;

/// Errors of [`add`] and [`delete`] that mean that a part was done before.
pub(crate) const DONE_BEFORE: &[i32] = &[libc::EEXIST, libc::ENOENT, libc::ESRCH];

/// Adds `policy`. `link` finds the index of the link to the host.
pub(crate) fn add(policy: &EgressPolicy, link: impl FnOnce() -> io::Result<u32>) -> io::Result<Vec<Message>> {
    Ok(match policy {
        EgressPolicy::LocalLast => move_local(0, LOCAL_PRIORITY),
        EgressPolicy::Route(gateway) => {
            let route = header(0, TABLE, libc::RTPROT_STATIC, libc::RTN_UNICAST, ON_LINK);
            let route = route.bytes(libc::RTA_GATEWAY, &gateway.octets()).bytes(libc::RTA_OIF, &link()?.to_ne_bytes());
            vec![request(libc::RTM_NEWROUTE, libc::NLM_F_CREATE | libc::NLM_F_REPLACE, route)]
        }
        EgressPolicy::Exception { input, destination } => vec![new_rule(exception(input, *destination))],
        EgressPolicy::Destination(prefix) => vec![new_rule(rule(DESTINATION_PRIORITY, *prefix, TABLE, RULE_LOOKUP))],
    })
}

/// Deletes `policy`.
pub(crate) fn delete(policy: &EgressPolicy) -> Vec<Message> {
    match policy {
        EgressPolicy::LocalLast => move_local(LOCAL_PRIORITY, 0),
        EgressPolicy::Route(_) => vec![request(libc::RTM_DELROUTE, 0, header(0, TABLE, 0, 0, 0))],
        EgressPolicy::Exception { input, destination } => vec![request(libc::RTM_DELRULE, 0, exception(input, *destination))],
        EgressPolicy::Destination(prefix) => vec![request(libc::RTM_DELRULE, 0, rule(DESTINATION_PRIORITY, *prefix, TABLE, RULE_LOOKUP))],
    }
}

/// The policy that the namespace has.
pub(crate) fn read(socket: &mut Netlink) -> io::Result<BTreeSet<EgressPolicy>> {
    let rules = dump(socket, libc::RTM_GETRULE)?;
    let mut policy: BTreeSet<EgressPolicy> = rules.iter().filter_map(|body| read_rule(body)).collect();
    // The kernel leaves out a priority of 0.
    let is_first = |body: &Vec<u8>| body.get(HEADER..).is_some_and(|attributes| attribute::find(attributes, RULE_PRIORITY).is_none());
    if rules.iter().any(is_first) {
        policy.remove(&EgressPolicy::LocalLast);
    }
    for route in dump(socket, libc::RTM_GETROUTE)?.iter().filter(|body| body.get(TABLE_OFFSET) == Some(&TABLE)) {
        policy.extend(route.get(HEADER..).and_then(|attributes| address(attributes, libc::RTA_GATEWAY)).map(EgressPolicy::Route));
    }
    Ok(policy)
}

fn dump(socket: &mut Netlink, kind: u16) -> io::Result<Vec<Vec<u8>>> {
    match socket.dump(&request(kind, 0, header(0, 0, 0, 0, 0))) {
        // A kernel without policy routing.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EOPNOTSUPP)) => Ok(Vec::new()),
        messages => Ok(messages?.into_iter().map(|(_, body)| body).collect()),
    }
}

fn read_rule(body: &[u8]) -> Option<EgressPolicy> {
    let (&[FAMILY, length, ..], attributes) = body.split_first_chunk::<HEADER>()? else { return None };
    let destination = Ipv4Net::new(address(attributes, RULE_DESTINATION).unwrap_or(Ipv4Addr::UNSPECIFIED), length).ok()?;
    match u32::from_ne_bytes(*attribute::find(attributes, RULE_PRIORITY)?.first_chunk()?) {
        LOCAL_PRIORITY => Some(EgressPolicy::LocalLast),
        DESTINATION_PRIORITY => Some(EgressPolicy::Destination(destination)),
        EXCEPTION_PRIORITY => {
            let input = String::from_utf8_lossy(attribute::find(attributes, RULE_INPUT)?).trim_end_matches('\0').to_owned();
            Some(EgressPolicy::Exception { input, destination })
        }
        _ => None,
    }
}

fn address(attributes: &[u8], kind: u16) -> Option<Ipv4Addr> {
    Some(Ipv4Addr::from(*attribute::find(attributes, kind)?.first_chunk::<4>()?))
}

/// The new rule comes first, so that the table is never out of reach.
fn move_local(from: u32, to: u32) -> Vec<Message> {
    let local = |priority| rule(priority, Ipv4Net::default(), libc::RT_TABLE_LOCAL, RULE_LOOKUP);
    vec![new_rule(local(to)), request(libc::RTM_DELRULE, 0, local(from))]
}

fn exception(input: &str, destination: Ipv4Net) -> Attributes {
    rule(EXCEPTION_PRIORITY, destination, 0, RULE_GOTO).text(RULE_INPUT, input).bytes(RULE_TARGET, &LOCAL_PRIORITY.to_ne_bytes())
}

fn new_rule(rule: Attributes) -> Message {
    request(libc::RTM_NEWRULE, libc::NLM_F_CREATE | libc::NLM_F_EXCL, rule)
}

fn rule(priority: u32, destination: Ipv4Net, table: u8, action: u8) -> Attributes {
    let rule = header(destination.prefix_len(), table, 0, action, 0).bytes(RULE_PRIORITY, &priority.to_ne_bytes());
    if destination.prefix_len() == 0 { rule } else { rule.bytes(RULE_DESTINATION, &destination.network().octets()) }
}

/// A route's header, or a rule's, whose action is in the place of the route's type.
fn header(prefix_length: u8, table: u8, protocol: u8, kind: u8, flags: u32) -> Attributes {
    let fixed = [FAMILY, prefix_length, 0, 0, table, protocol, libc::RT_SCOPE_UNIVERSE, kind];
    Attributes::after(&[&fixed[..], &flags.to_ne_bytes()].concat())
}
