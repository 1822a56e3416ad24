//! The load balancer's table as nf_tables messages. For VIPs, and without the IPv6 twins of its sets and rules, it reads:
//!
//! ```text
//! table inet rcon_lb {
//!     map frontends_v4 { type ipv4_addr : verdict; }             # VIP : goto pick_N
//!     map backends_v4 { type ipv4_addr . mark : ipv4_addr; }     # VIP . position : backend
//!     set udp_used_v4 { type ipv4_addr; flags dynamic; }
//!     chain output { type nat hook output priority -100; goto frontends; }
//!     chain prerouting { type nat hook prerouting priority -100; goto frontends; }
//!     chain frontends { ip daddr vmap @frontends_v4; }
//!     chain pick_3 {
//!         meta l4proto udp add @udp_used_v4 { ip daddr }
//!         dnat ip to ip daddr . numgen random mod 3 map @backends_v4
//!         goto pick_1
//!     }
//!     chain pick_1 { …; goto pick_0; }
//!     chain pick_0 { meta l4proto tcp reject with tcp reset; reject; }
//! }
//! ```
//!
//! A packet that races with a shrinking pool can miss its position, and falls through to position 0. The routing mesh's frontends also
//! have a protocol and a port, and its backends a port; it has no `output` chain and no `udp_used` sets.

use std::{collections::BTreeSet, io};

use rcon_netplan::{Backend, Balancer, Frontend, address::octets, balancer::Change};
use rcon_types::Protocol;

use crate::{
    attribute::Attributes,
    expression::{Family, Rule, goto},
    nf_tables::{
        self, DELETE_CHAIN, DELETE_ELEMENTS, DELETE_TABLE, FAMILY_INET, GET_TABLE, HOOK_OUTPUT, HOOK_PREROUTING, NEW_CHAIN, NEW_ELEMENTS,
        NEW_RULE, NEW_SET, NEW_TABLE, SET_IS_DYNAMIC, header, request, value,
    },
    socket::{Message, Netlink},
};

const TABLE: &str = "rcon_lb";
const DISPATCH_CHAIN: &str = "frontends";
/// Names of sets, by [`Family`].
const FRONTENDS: [&str; 2] = ["frontends_v4", "frontends_v6"];
const BACKENDS: [&str; 2] = ["backends_v4", "backends_v6"];
pub(super) const UDP_USED: [&str; 2] = ["udp_used_v4", "udp_used_v6"];

/// `NF_IP_PRI_NAT_DST`.
const PRIORITY: i32 = -100;
/// `NFT_SET_MAP`.
const SET_IS_MAP: u32 = 0x8;
/// `NFT_DATA_VERDICT`.
const VERDICT_TYPE: u32 = 0xffff_ff00;

/// A data type as nft numbers it (`enum datatypes` in its `include/datatype.h`), and its length in bytes. The kernel only needs the length;
/// the number lets `nft list` print the elements.
#[derive(Clone, Copy)]
struct DataType(u32, u32);

impl DataType {
    const PROTOCOL: Self = Self(12, 4);
    const PORT: Self = Self(13, 4);
    /// `mark`: a 32-bit number in host byte order, as `numgen` makes it.
    const POSITION: Self = Self(19, 4);

    fn address(family: Family) -> Self {
        Self(if family == Family::V4 { 7 } else { 8 }, family.bytes())
    }

    /// The concatenation of both.
    fn then(self, next: Self) -> Self {
        Self(self.0 << 6 | next.0, self.1 + next.1)
    }
}

/// Whether the namespace has the table.
pub(super) fn exists(socket: &mut Netlink) -> io::Result<bool> {
    match socket.get(&request(GET_TABLE, 0, in_table())) {
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(false),
        answer => answer.map(|_| true),
    }
}

/// Replaces whatever table there is with `balancer`, or with nothing.
pub(super) fn replace(balancer: &Balancer) -> Vec<Message> {
    // Created first, so that the deletion cannot fail.
    let mut messages = vec![create(NEW_TABLE, in_table()), request(DELETE_TABLE, 0, in_table())];
    let with_ports = match balancer {
        Balancer::Absent | Balancer::Unknown => return messages,
        Balancer::Vips(_) => false,
        Balancer::Mesh(_) => true,
    };
    messages.push(create(NEW_TABLE, in_table()));
    let mut dispatch = Vec::new();
    for family in Family::BOTH {
        messages.extend(sets(family, with_ports));
        dispatch.push(load_frontend(family, with_ports).verdict_from(FRONTENDS[family as usize]));
    }
    let refusals = [Rule::default().protocol_is(Protocol::Tcp.number()).reset(), Rule::default().reject()];
    messages.extend(chain(&pick(0), None, refusals));
    messages.extend(pick_chain(1, with_ports));
    messages.extend(chain(DISPATCH_CHAIN, None, dispatch));
    // In a container, `prerouting` serves those that it routes for.
    messages.extend(chain("prerouting", Some(HOOK_PREROUTING), [Rule::default().goto(DISPATCH_CHAIN)]));
    if !with_ports {
        messages.extend(chain("output", Some(HOOK_OUTPUT), [Rule::default().goto(DISPATCH_CHAIN)]));
    }
    messages.extend(update(balancer, &Change::between(&Balancer::Absent, balancer)));
    messages
}

/// Applies `change`, which leads to `balancer`.
pub(super) fn update(balancer: &Balancer, change: &Change) -> Vec<Message> {
    let with_ports = matches!(balancer, Balancer::Mesh(_));
    let mut messages: Vec<Message> = change.added_sizes.iter().flat_map(|size| pick_chain(*size, with_ports)).collect();
    let frontends = change.removed_frontends.iter().map(|frontend| element(FRONTENDS, frontend, None));
    let backends = change.removed_backends.iter().map(|(frontend, position)| element(BACKENDS, frontend, Some(*position)));
    messages.extend(nf_tables::elements_of(TABLE, FAMILY_INET, DELETE_ELEMENTS, 0, frontends.chain(backends)));
    let frontends = change.added_frontends.iter().map(|(frontend, size)| (element(FRONTENDS, frontend, None), goto(&pick(*size))));
    let backends = change.added_backends.iter().map(|(frontend, at, backend)| (element(BACKENDS, frontend, Some(*at)), data(backend)));
    messages.extend(add_elements(frontends.chain(backends).map(|((map, key), data)| (map, key.nest(2, data)))));
    messages.extend(change.removed_sizes.iter().map(|size| request(DELETE_CHAIN, 0, in_table().text(3, &pick(*size)))));
    messages
}

/// Adds those of `vips` that `balancer` has to the `udp_used` sets.
pub(super) fn restore_udp_used(balancer: &Balancer, vips: &BTreeSet<Frontend>) -> Vec<Message> {
    if vips.is_empty() {
        return Vec::new();
    }
    let pools = balancer.pools();
    add_elements(vips.iter().filter(|vip| pools.contains_key(vip)).map(|vip| element(UDP_USED, vip, None)))
}

/// The start of every message: the table's name is type 1 in all of them.
pub(super) fn in_table() -> Attributes {
    Attributes::after(&header(FAMILY_INET, 0)).text(1, TABLE)
}

fn create(kind: u16, body: Attributes) -> Message {
    request(kind, libc::NLM_F_CREATE, body)
}

fn add_elements(elements: impl Iterator<Item = (&'static str, Attributes)>) -> Vec<Message> {
    nf_tables::elements_of(TABLE, FAMILY_INET, NEW_ELEMENTS, libc::NLM_F_CREATE, elements)
}

/// Types: name 2, flags 3, key's type 4 and length 5, data's type 6 and length 7, an id 10 that is mandatory but unused here.
fn sets(family: Family, with_ports: bool) -> Vec<Message> {
    let address = DataType::address(family);
    let frontend = if with_ports { address.then(DataType::PROTOCOL).then(DataType::PORT) } else { address };
    let backend = if with_ports { address.then(DataType::PORT) } else { address };
    let set = |names: [&str; 2], flags, key: DataType| {
        in_table().text(2, names[family as usize]).be32(3, flags).be32(4, key.0).be32(5, key.1).be32(10, 0)
    };
    let mut sets = vec![
        set(FRONTENDS, SET_IS_MAP, frontend).be32(6, VERDICT_TYPE),
        set(BACKENDS, SET_IS_MAP, frontend.then(DataType::POSITION)).be32(6, backend.0).be32(7, backend.1),
    ];
    sets.extend((!with_ports).then(|| set(UDP_USED, SET_IS_DYNAMIC, address)));
    sets.into_iter().map(|set| create(NEW_SET, set)).collect()
}

/// Types of a chain: name 3, hook 4 {number 1, priority 2}, type 7. Of a rule: chain 2, expressions 4.
fn chain(name: &str, hook: Option<u32>, rules: impl IntoIterator<Item = Rule>) -> Vec<Message> {
    let mut chain = in_table().text(3, name);
    if let Some(hook) = hook {
        chain = chain.nest(4, Attributes::default().be32(1, hook).bytes(2, &PRIORITY.to_be_bytes())).text(7, "nat");
    }
    let append = |rule: Rule| request(NEW_RULE, libc::NLM_F_CREATE | libc::NLM_F_APPEND, in_table().text(2, name).nest(4, rule.finish()));
    [create(NEW_CHAIN, chain)].into_iter().chain(rules.into_iter().map(append)).collect()
}

fn pick(size: usize) -> String {
    format!("pick_{size}")
}

fn pick_chain(size: usize, with_ports: bool) -> Vec<Message> {
    let dnat = |family| load_frontend(family, with_ports).random(word(size)).dnat_from(BACKENDS[family as usize], family, with_ports);
    let fallback = Rule::default().goto(&pick(usize::from(size > 1)));
    // Here and not in the dispatch chain, which would have to use a map as a set: Linux before 6.5 refuses that.
    let record_udp = |family: Family| {
        Rule::default().family_is(family).protocol_is(Protocol::Udp.number()).destination(family).add_to(UDP_USED[family as usize])
    };
    let records = Family::BOTH.into_iter().filter(|_| !with_ports).map(record_udp);
    chain(&pick(size), None, records.chain(Family::BOTH.map(dnat)).chain([fallback]))
}

fn load_frontend(family: Family, with_ports: bool) -> Rule {
    let rule = Rule::default().family_is(family).destination(family);
    if with_ports { rule.protocol().destination_port() } else { rule }
}

/// The set of the frontend's family, and an element with only its key. Each part of a concatenation is padded to 4 bytes.
fn element(sets: [&'static str; 2], frontend: &Frontend, position: Option<usize>) -> (&'static str, Attributes) {
    let mut key = octets(frontend.address);
    if let Some((protocol, port)) = frontend.port {
        key.extend([protocol.number(), 0, 0, 0]);
        key.extend(padded(port));
    }
    key.extend(position.into_iter().flat_map(|position| word(position).to_ne_bytes()));
    (sets[usize::from(frontend.address.is_ipv6())], Attributes::default().nest(1, value(&key)))
}

fn data(backend: &Backend) -> Attributes {
    let mut bytes = octets(backend.address);
    bytes.extend(backend.port.into_iter().flat_map(padded));
    value(&bytes)
}

fn padded(port: u16) -> [u8; 4] {
    (u32::from(port) << 16).to_be_bytes()
}

fn word(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
