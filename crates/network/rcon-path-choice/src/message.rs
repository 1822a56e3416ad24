//! The format of probes and answers. Integers are big-endian.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | [`MAGIC`] |
//! | 16, 16 | the ids of the sender and of the recipient |
//! | 8, 8 | the sender's instance, and its counter of messages |
//! | 8, 8 | the recipient's instance, and the version of its offer that the sender has |
//! | 8 | in an answer, the counter of the probe; 0 in a probe |
//! | 1 | 1 if the answered probe came from an address that is not one of the recipient's own |
//! | 8 | the version of the sender's offer; 0 if none follows |
//! | 1, 1 | offer: the TTL of the relays' answers, and the number of failed attempts |
//! | 8, 1 | offer: the plan of hole punching (0 for none), and the steps done |
//! | 2 lists | offer: interface addresses, public addresses. A count, then each as 4 or 6, the address and the port |
//! | any | ignored, for later versions |
//! | 16 | the tag over all of the above |

use std::net::{IpAddr, SocketAddr};

use rcon_types::NodeId;

use crate::limits::{MAX_ADDRESSES, MAX_DATAGRAM, MAX_OBSERVED};

/// The first bytes of every probe and answer. WireGuard's messages start with 1 to 4, so it ignores these.
pub const MAGIC: [u8; 4] = [0xf7, b'r', b'c', b'p'];

/// The node that a probe claims to be from, to find its state machine. Nothing is authenticated yet.
pub fn sender(datagram: &[u8]) -> Option<NodeId> {
    Some(nodes(datagram)?.0)
}

/// The claimed sender and recipient.
pub(crate) fn nodes(datagram: &[u8]) -> Option<(NodeId, NodeId)> {
    Reader(datagram).nodes().filter(|_| datagram.len() <= MAX_DATAGRAM)
}

/// A probe or an answer, without its tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    /// Random, and new whenever the sender's state machine is.
    pub(crate) instance: u64,
    /// Counts from 1 within the instance.
    pub(crate) counter: u64,
    /// The recipient's instance, and the version of its offer that the sender has.
    pub(crate) acknowledged: (u64, u64),
    /// The counter of the probe that this answers.
    pub(crate) answers: Option<u64>,
    /// Whether the answered probe has passed a NAT on its sender's side.
    pub(crate) translated: bool,
    /// The sender's offer with its version, which counts from 1.
    pub(crate) offer: Option<(u64, Offer)>,
}

/// What a node tells its peer about itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Offer {
    /// The addresses of its interfaces.
    pub(crate) addresses: Vec<SocketAddr>,
    /// Where relays see it.
    pub(crate) observed: Vec<SocketAddr>,
    /// The TTL with which the relays' answers arrive; 0 if unknown.
    pub(crate) ttl: u8,
    /// Attempts at hole punching that have failed in a row.
    pub(crate) failures: u8,
    /// Set while it is ready for hole punching, or at it.
    pub(crate) progress: Option<Progress>,
}

/// How far a node is in an attempt at hole punching.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// A digest of what the attempt is based on; never 0. Nodes proceed only while they have the same.
    pub(crate) plan: u64,
    /// The steps that it has done.
    pub(crate) steps: u8,
}

impl Offer {
    /// The public addresses that belong to a NAT router.
    pub(crate) fn translated(&self) -> impl Iterator<Item = SocketAddr> {
        self.observed.iter().copied().filter(|address| !self.addresses.contains(address))
    }
}

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(MAX_DATAGRAM);
        bytes.extend(MAGIC);
        bytes.extend(self.from.to_bytes());
        bytes.extend(self.to.to_bytes());
        for number in [self.instance, self.counter, self.acknowledged.0, self.acknowledged.1, self.answers.unwrap_or(0)] {
            bytes.extend(number.to_be_bytes());
        }
        bytes.push(self.translated.into());
        bytes.extend(self.offer.as_ref().map_or(0, |(version, _)| *version).to_be_bytes());
        if let Some((_, offer)) = &self.offer {
            let progress = offer.progress.unwrap_or(Progress { plan: 0, steps: 0 });
            bytes.extend([offer.ttl, offer.failures]);
            bytes.extend(progress.plan.to_be_bytes());
            bytes.push(progress.steps);
            encode_addresses(&offer.addresses, &mut bytes);
            encode_addresses(&offer.observed, &mut bytes);
        }
        bytes
    }

    /// Addresses that no peer can have are left out.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let (from, to) = reader.nodes()?;
        Some(Self {
            from,
            to,
            instance: reader.number()?,
            counter: reader.number()?,
            acknowledged: (reader.number()?, reader.number()?),
            answers: Some(reader.number()?).filter(|counter| *counter != 0),
            translated: reader.byte()? & 1 == 1,
            offer: match reader.number()? {
                0 => None,
                version => Some((version, reader.offer()?)),
            },
        })
    }
}

/// Whether another host can be at this address.
pub(crate) fn is_usable(address: &SocketAddr) -> bool {
    let special = match address.ip() {
        IpAddr::V4(ip) => ip.is_broadcast() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.to_ipv4_mapped().is_some(),
    };
    let ip = address.ip();
    !(special || ip.is_loopback() || ip.is_unspecified() || ip.is_multicast() || address.port() == 0)
}

pub(crate) fn encode_addresses(addresses: &[SocketAddr], bytes: &mut Vec<u8>) {
    bytes.push(addresses.len() as u8);
    for address in addresses {
        match address.ip() {
            IpAddr::V4(ip) => bytes.extend([4].into_iter().chain(ip.octets())),
            IpAddr::V6(ip) => bytes.extend([6].into_iter().chain(ip.octets())),
        }
        bytes.extend(address.port().to_be_bytes());
    }
}

/// Panics unless whatever is decoded from the bytes survives encoding, within the size limit.
#[cfg(any(test, fuzzing))]
pub fn check_round_trip(bytes: &[u8]) {
    if let Some(message) = Message::decode(bytes) {
        let encoded = message.encode();
        assert!(encoded.len() + crate::keys::TAG <= MAX_DATAGRAM);
        assert_eq!(Message::decode(&encoded), Some(message));
    }
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*first)
    }

    fn byte(&mut self) -> Option<u8> {
        self.array().map(u8::from_be_bytes)
    }

    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_be_bytes)
    }

    fn nodes(&mut self) -> Option<(NodeId, NodeId)> {
        self.array().filter(|magic| *magic == MAGIC)?;
        Some((NodeId::from_bytes(self.array()?), NodeId::from_bytes(self.array()?)))
    }

    fn offer(&mut self) -> Option<Offer> {
        let (ttl, failures) = (self.byte()?, self.byte()?);
        let progress = Some(Progress { plan: self.number()?, steps: self.byte()? }).filter(|progress| progress.plan != 0);
        Some(Offer { ttl, failures, progress, addresses: self.addresses(MAX_ADDRESSES)?, observed: self.addresses(MAX_OBSERVED)? })
    }

    fn addresses(&mut self, limit: usize) -> Option<Vec<SocketAddr>> {
        let count = self.byte().filter(|count| usize::from(*count) <= limit)?;
        let mut addresses = (0..count).map(|_| self.address()).collect::<Option<Vec<_>>>()?;
        addresses.retain(is_usable);
        Some(addresses)
    }

    fn address(&mut self) -> Option<SocketAddr> {
        let ip = match self.byte()? {
            4 => IpAddr::from(self.array::<4>()?),
            6 => IpAddr::from(self.array::<16>()?),
            _ => return None,
        };
        Some(SocketAddr::new(ip, u16::from_be_bytes(self.array()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(addresses: Vec<SocketAddr>, observed: Vec<SocketAddr>) -> Message {
        let offer = Offer { addresses, observed, ttl: 61, failures: 2, progress: Some(Progress { plan: 9, steps: 3 }) };
        let (from, to) = (NodeId::from_bytes([1; 16]), NodeId::from_bytes([2; 16]));
        Message { from, to, instance: 3, counter: 4, acknowledged: (5, 6), answers: Some(7), translated: true, offer: Some((8, offer)) }
    }

    #[test]
    fn the_largest_message_fits_and_no_part_of_it_is_a_message() {
        let address = "[2001:db8::1]:51820".parse().unwrap();
        let message = message(vec![address; MAX_ADDRESSES], vec![address; MAX_OBSERVED]);
        let bytes = message.encode();
        assert_eq!((sender(&bytes), Message::decode(&bytes)), (Some(message.from), Some(message)));
        check_round_trip(&bytes);
        assert!((0..bytes.len()).all(|length| Message::decode(&bytes[..length]).is_none()));
    }

    #[test]
    fn too_many_addresses_are_refused_and_impossible_ones_are_left_out() {
        let good: SocketAddr = "192.168.1.2:51820".parse().unwrap();
        assert_eq!(Message::decode(&message(vec![good; MAX_ADDRESSES + 1], vec![]).encode()), None);
        for bad in ["127.0.0.1:1", "0.0.0.0:1", "224.0.0.1:1", "255.255.255.255:1", "169.254.1.1:1", "10.0.0.1:0", "[::ffff:127.0.0.1]:1"] {
            let bytes = message(vec![bad.parse().unwrap(), good], vec![]).encode();
            assert_eq!(Message::decode(&bytes), Some(message(vec![good], vec![])), "{bad}");
        }
    }
}
