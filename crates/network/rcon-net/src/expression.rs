//! The nf_tables expressions of the rules that are sent over netlink. Numbers are those of `include/uapi/linux/netfilter/nf_tables.h`.
//!
//! A rule loads values into consecutive 32-bit registers, which makes them one concatenated key. A lookup overwrites them with its result.

use crate::{attribute::Attributes, nf_tables::value};

/// `NFT_REG_VERDICT`.
const VERDICT_REGISTER: u32 = 0;
/// `NFT_REG32_00`.
const FIRST_REGISTER: u32 = 8;
const META_OUTPUT_INTERFACE: u32 = 5;
const META_FAMILY: u32 = 15;
const META_L4_PROTOCOL: u32 = 16;
const NETWORK_HEADER: u32 = 1;
const TRANSPORT_HEADER: u32 = 2;
const NUMGEN_RANDOM: u32 = 1;
const NAT_DESTINATION: u32 = 1;
/// `NF_NAT_RANGE_PROTO_SPECIFIED`.
const NAT_PORT_GIVEN: u32 = 2;
const REJECT_TCP_RESET: u32 = 1;
/// `NFT_REJECT_ICMPX_UNREACH`, and its code `NFT_REJECT_ICMPX_PORT_UNREACH`.
const REJECT_PORT_UNREACHABLE: (u32, u8) = (2, 1);
const GOTO: i32 = -4;
/// `NF_ACCEPT`.
const ACCEPT: u32 = 1;
/// `LOOPBACK_IFINDEX`, in every namespace.
const LOOPBACK_INDEX: u32 = 1;

/// An address family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    V4,
    V6,
}

impl Family {
    pub(crate) const BOTH: [Self; 2] = [Self::V4, Self::V6];

    /// The length of an address in bytes.
    pub(crate) const fn bytes(self) -> u32 {
        match self {
            Self::V4 => 4,
            Self::V6 => 16,
        }
    }

    /// `NFPROTO_IPV4` or `NFPROTO_IPV6`.
    const fn number(self) -> u8 {
        match self {
            Self::V4 => 2,
            Self::V6 => 10,
        }
    }
}

/// The expressions of one rule. Each method is documented with what nft prints for it.
#[derive(Debug, Default)]
pub(crate) struct Rule {
    expressions: Attributes,
    /// The registers that the key has so far.
    words: u32,
}

impl Rule {
    /// `meta nfproto FAMILY`.
    pub(crate) fn family_is(self, family: Family) -> Self {
        self.meta(META_FAMILY).equals(&[family.number()])
    }

    /// `meta l4proto PROTOCOL`.
    pub(crate) fn protocol_is(self, protocol: u8) -> Self {
        self.protocol().equals(&[protocol])
    }

    /// Appends `ip daddr` (RFC 791 §3.1) or `ip6 daddr` (RFC 8200 §3) to the key.
    pub(crate) fn destination(self, family: Family) -> Self {
        self.payload(NETWORK_HEADER, if family == Family::V4 { 16 } else { 24 }, family.bytes())
    }

    /// Appends `meta l4proto` to the key.
    pub(crate) fn protocol(self) -> Self {
        self.meta(META_L4_PROTOCOL)
    }

    /// Appends `th dport` to the key.
    pub(crate) fn destination_port(self) -> Self {
        self.payload(TRANSPORT_HEADER, 2, 2)
    }

    /// Appends `numgen random mod MODULUS` to the key. Types: register 1, modulus 2, kind 3.
    pub(crate) fn random(self, modulus: u32) -> Self {
        let data = self.destination_register().be32(2, modulus).be32(3, NUMGEN_RANDOM);
        self.loads(1, "numgen", data)
    }

    /// `KEY == BYTES`. Types: register 1, operation 2 (0: equal), value 3.
    pub(crate) fn equals(self, bytes: &[u8]) -> Self {
        self.consumes("cmp", Attributes::default().be32(1, FIRST_REGISTER).be32(2, 0).nest(3, value(bytes)))
    }

    /// `dnat to :PORT`, which keeps the address. Types: kind 1, family 2, the port's register 5, flags 7.
    pub(crate) fn dnat_to_port(self, family: Family, port: u16) -> Self {
        let port = Attributes::default().be32(1, FIRST_REGISTER).nest(2, value(&port.to_be_bytes()));
        let nat = Attributes::default().be32(1, NAT_DESTINATION).be32(2, family.number().into());
        self.consumes("immediate", port).consumes("nat", nat.be32(5, FIRST_REGISTER).be32(7, NAT_PORT_GIVEN))
    }

    /// `KEY vmap @MAP`.
    pub(crate) fn verdict_from(self, map: &str) -> Self {
        self.consumes("lookup", lookup(map).be32(3, VERDICT_REGISTER))
    }

    /// `add @SET { KEY }`. Types: set 1, operation 3 (0: add), the key's register 4.
    pub(crate) fn add_to(self, set: &str) -> Self {
        self.consumes("dynset", Attributes::default().text(1, set).be32(3, 0).be32(4, FIRST_REGISTER))
    }

    /// `dnat to KEY map @MAP`. Types: kind 1, family 2, the address's register 3, the port's register 5.
    pub(crate) fn dnat_from(self, map: &str, family: Family, with_port: bool) -> Self {
        let nat = Attributes::default().be32(1, NAT_DESTINATION).be32(2, family.number().into()).be32(3, FIRST_REGISTER);
        let nat = if with_port { nat.be32(5, FIRST_REGISTER + family.bytes() / 4) } else { nat };
        self.consumes("lookup", lookup(map).be32(3, FIRST_REGISTER)).consumes("nat", nat)
    }

    /// `reject with tcp reset`.
    pub(crate) fn reset(self) -> Self {
        self.consumes("reject", Attributes::default().be32(1, REJECT_TCP_RESET))
    }

    /// `reject`.
    pub(crate) fn reject(self) -> Self {
        let (kind, code) = REJECT_PORT_UNREACHABLE;
        self.consumes("reject", Attributes::default().be32(1, kind).bytes(2, &[code]))
    }

    /// `goto CHAIN`.
    pub(crate) fn goto(self, chain: &str) -> Self {
        self.consumes("immediate", Attributes::default().be32(1, VERDICT_REGISTER).nest(2, goto(chain)))
    }

    /// `oif "lo"`.
    pub(crate) fn leaves_by_loopback(self) -> Self {
        self.meta(META_OUTPUT_INTERFACE).equals(&LOOPBACK_INDEX.to_ne_bytes())
    }

    /// `numgen random mod 1 offset KEY @SET`, since nft has no syntax for looking a constant up. The offset is type 4.
    pub(crate) fn set_has(self, set: &str, key: u32) -> Self {
        let constant = self.destination_register().be32(2, 1).be32(3, NUMGEN_RANDOM).be32(4, key);
        self.loads(1, "numgen", constant).consumes("lookup", lookup(set))
    }

    /// `accept`.
    pub(crate) fn accept(self) -> Self {
        let verdict = Attributes::default().nest(2, Attributes::default().be32(1, ACCEPT));
        self.consumes("immediate", Attributes::default().be32(1, VERDICT_REGISTER).nest(2, verdict))
    }

    /// The value of `NFTA_RULE_EXPRESSIONS`.
    pub(crate) fn finish(self) -> Attributes {
        self.expressions
    }

    fn meta(self, key: u32) -> Self {
        let data = self.destination_register().be32(2, key);
        self.loads(1, "meta", data)
    }

    fn payload(self, base: u32, offset: u32, length: u32) -> Self {
        let data = self.destination_register().be32(2, base).be32(3, offset).be32(4, length);
        self.loads(length.div_ceil(4), "payload", data)
    }

    fn destination_register(&self) -> Attributes {
        Attributes::default().be32(1, FIRST_REGISTER + self.words)
    }

    fn loads(self, words: u32, name: &str, data: Attributes) -> Self {
        let words = self.words + words;
        Self { words, ..self.consumes(name, data) }
    }

    fn consumes(self, name: &str, data: Attributes) -> Self {
        Self { expressions: self.expressions.nest(1, Attributes::default().text(1, name).nest(2, data)), words: 0 }
    }
}

/// The verdict `goto CHAIN` as data. Types: verdict 2 {code 1, chain 2}.
pub(crate) fn goto(chain: &str) -> Attributes {
    Attributes::default().nest(2, Attributes::default().bytes(1, &GOTO.to_be_bytes()).text(2, chain))
}

/// Types: set 1, the key's register 2. The result's register is type 3.
fn lookup(set: &str) -> Attributes {
    Attributes::default().text(1, set).be32(2, FIRST_REGISTER)
}
