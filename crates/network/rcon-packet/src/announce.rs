//! Telling a station unasked where an address lives: a gratuitous ARP reply (RFC 826, RFC 5227 §3) and an unsolicited neighbour
//! advertisement (RFC 4861 §7.2.6), as whole Ethernet frames. Also probes for an address, and reading who claims one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rcon_types::MacAddr;

use crate::{
    checksum::Sum,
    frame::{ETHERNET, IPV6, PROTOCOL_ICMPV6, TYPE_IPV6},
};

/// The EtherType of ARP.
const TYPE_ARP: u16 = 0x0806;
/// Hardware type Ethernet, protocol IPv4, lengths 6 and 4, operation reply (RFC 826).
const ARP_REPLY: [u8; 8] = [0, 1, 0x08, 0, 6, 4, 0, 2];
/// The same with the operation request.
const ARP_REQUEST: [u8; 8] = [0, 1, 0x08, 0, 6, 4, 0, 1];
/// Bytes of an ARP packet for IPv4 over Ethernet.
const ARP: usize = 28;
/// All nodes of the link (RFC 4291 §2.7.1).
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// The type of a neighbour advertisement (RFC 4861 §4.4).
pub const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
/// The type of a neighbour solicitation (RFC 4861 §4.3).
const NEIGHBOUR_SOLICITATION: u8 = 135;
/// The prefix of solicited-node addresses, which end with the last 24 bits of their target (RFC 4291 §2.7.1).
const SOLICITED_NODE: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0);
/// The flag of an advertisement that answers a solicitation.
const SOLICITED: u8 = 0x40;
/// Neither a router nor asked, and to be believed more than what was known.
const OVERRIDE: u8 = 0x20;
/// The option with the target's Ethernet address, one unit of eight bytes long (RFC 4861 §4.6.1).
const TARGET_LINK_LAYER_ADDRESS: [u8; 2] = [2, 1];
/// Advertisement, target and the option.
const ADVERTISEMENT: usize = 8 + 16 + 8;
/// Proof that no router has passed the packet on (RFC 4861 §7.1.2).
const HOP_LIMIT: u8 = 255;

/// The frame that tells the station `listener` that `address` is at `mac`. It comes from `mac` itself.
#[must_use]
pub fn announcement(listener: MacAddr, address: IpAddr, mac: MacAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => arp_reply(listener, address, mac),
        IpAddr::V6(address) => neighbour_advertisement(address, mac),
    }
}

/// The frame that tells every station that `address` is at `mac`. For IPv4 it is a request, as some routers ignore gratuitous replies
/// (RFC 5227 §3).
#[must_use]
pub fn broadcast(address: IpAddr, mac: MacAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => arp_request(address, address, mac),
        IpAddr::V6(address) => neighbour_advertisement(address, mac),
    }
}

/// The frame that asks who has `address`, and changes no station's cache (RFC 5227 §2.1.1, RFC 4862 §5.4.2).
#[must_use]
pub fn probe(address: IpAddr, mac: MacAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => arp_request(Ipv4Addr::UNSPECIFIED, address, mac),
        IpAddr::V6(address) => {
            let mut message = [&[NEIGHBOUR_SOLICITATION, 0, 0, 0, 0, 0, 0, 0][..], &address.octets()[..]].concat();
            let group = Ipv6Addr::from_bits(SOLICITED_NODE.to_bits() | (address.to_bits() & 0xff_ffff));
            multicast_icmp(Ipv6Addr::UNSPECIFIED, group, mac, &mut message)
        }
    }
}

/// A station's statement that it has an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    /// The sender of an ARP packet, or the target of an advertisement.
    pub address: IpAddr,
    /// The station.
    pub mac: MacAddr,
    /// Whether it is gratuitous or unsolicited, and meant to replace what others know.
    pub is_announcement: bool,
}

/// The claim in an ARP packet or a neighbour advertisement; `None` for any other frame.
#[must_use]
pub fn claim(frame: &[u8]) -> Option<Claim> {
    let packet = frame.get(ETHERNET..)?;
    match u16::from_be_bytes(bytes_at(frame, 12)?) {
        TYPE_ARP if packet.starts_with(&ARP_REPLY) || packet.starts_with(&ARP_REQUEST) => {
            let (sender, target): ([u8; 4], [u8; 4]) = (bytes_at(packet, 14)?, bytes_at(packet, 24)?);
            Some(Claim { address: sender.into(), mac: MacAddr(bytes_at(packet, 8)?), is_announcement: sender == target })
        }
        TYPE_IPV6
            if bytes_at::<2>(packet, 6) == Some([PROTOCOL_ICMPV6, HOP_LIMIT]) && packet.get(IPV6) == Some(&NEIGHBOUR_ADVERTISEMENT) =>
        {
            let (target, flags): ([u8; 16], u8) = (bytes_at(packet, IPV6 + 8)?, *packet.get(IPV6 + 4)?);
            let is_announcement = flags & (SOLICITED | OVERRIDE) == OVERRIDE;
            Some(Claim { address: target.into(), mac: MacAddr(bytes_at(frame, 6)?), is_announcement })
        }
        _ => None,
    }
}

fn bytes_at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

fn arp_request(sender: Ipv4Addr, target: Ipv4Addr, mac: MacAddr) -> Vec<u8> {
    let header = ethernet(MacAddr::BROADCAST, mac, TYPE_ARP, 0);
    [&header[..], &ARP_REQUEST[..], &mac.0[..], &sender.octets()[..], &[0; 6][..], &target.octets()[..]].concat()
}

/// Sender and target are both the address itself, which makes the reply gratuitous. For one station alone, it counts as proof that
/// the address is reachable; a broadcast one would not.
fn arp_reply(listener: MacAddr, address: Ipv4Addr, mac: MacAddr) -> Vec<u8> {
    let mut frame = ethernet(listener, mac, TYPE_ARP, ARP);
    frame.extend_from_slice(&ARP_REPLY);
    for _ in 0..2 {
        frame.extend_from_slice(&mac.0);
        frame.extend_from_slice(&address.octets());
    }
    frame
}

fn neighbour_advertisement(address: Ipv6Addr, mac: MacAddr) -> Vec<u8> {
    let mut message = [0; ADVERTISEMENT];
    message[0] = NEIGHBOUR_ADVERTISEMENT;
    message[4] = OVERRIDE;
    message[8..24].copy_from_slice(&address.octets());
    message[24..26].copy_from_slice(&TARGET_LINK_LAYER_ADDRESS);
    message[26..].copy_from_slice(&mac.0);
    multicast_icmp(address, ALL_NODES, mac, &mut message)
}

/// Fills in the checksum of `message`. The group's last four bytes make its Ethernet address (RFC 2464 §7).
fn multicast_icmp(from: Ipv6Addr, group: Ipv6Addr, mac: MacAddr, message: &mut [u8]) -> Vec<u8> {
    let length = u16::try_from(message.len()).unwrap_or(u16::MAX);
    let (from, to) = (from.octets(), group.octets());
    let pseudo_header = Sum::of(&from).and(&to).add_number(length).add_number(PROTOCOL_ICMPV6.into());
    let checksum = pseudo_header.and(message).checksum();
    message[2..4].copy_from_slice(&checksum);

    let mut frame = ethernet(MacAddr([0x33, 0x33, to[12], to[13], to[14], to[15]]), mac, TYPE_IPV6, IPV6 + message.len());
    frame.extend_from_slice(&[0x60, 0, 0, 0]);
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(&[PROTOCOL_ICMPV6, HOP_LIMIT]);
    frame.extend_from_slice(&from);
    frame.extend_from_slice(&to);
    frame.extend_from_slice(message);
    frame
}

/// An Ethernet header with room for `payload` bytes behind it.
fn ethernet(destination: MacAddr, source: MacAddr, kind: u16, payload: usize) -> Vec<u8> {
    let mut frame = Vec::with_capacity(ETHERNET + payload);
    frame.extend_from_slice(&destination.0);
    frame.extend_from_slice(&source.0);
    frame.extend_from_slice(&kind.to_be_bytes());
    frame
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{Headers, Network};

    const LISTENER: MacAddr = MacAddr([2, 0, 0, 0, 0, 9]);
    const MAC: MacAddr = MacAddr([2, 0x42, 10, 0, 0, 2]);

    #[test]
    fn an_ipv4_address_is_announced_by_a_gratuitous_reply() {
        let frame = announcement(LISTENER, [10, 0, 0, 2].into(), MAC);
        let expected = "020000000009 02420a000002 0806 0001 0800 06 04 0002 02420a000002 0a000002 02420a000002 0a000002";
        assert_eq!(hexadecimal(&frame), expected.replace(' ', ""));
    }

    #[test]
    fn an_ipv6_address_is_announced_by_an_unsolicited_advertisement() {
        let address: Ipv6Addr = "fd10:1::2".parse().unwrap();
        let frame = announcement(LISTENER, address.into(), MAC);
        let headers = Headers::parse(&frame).unwrap();
        assert_eq!((headers.network, headers.end, frame.len()), (Network::V6, 86, 86));
        assert_eq!(hexadecimal(&frame[..14]), "33330000000102420a00000286dd");
        assert_eq!((frame[20], frame[21]), (PROTOCOL_ICMPV6, HOP_LIMIT));
        assert!(headers.pseudo_sum(&frame, PROTOCOL_ICMPV6, ADVERTISEMENT).and(&frame[54..]).is_valid());
        // Neither router nor solicited, but overriding; then the target and where it lives.
        assert_eq!((frame[54], frame[55], &frame[58..62]), (136, 0, &[0x20, 0, 0, 0][..]));
        assert_eq!(frame[62..78], address.octets());
        assert_eq!(hexadecimal(&frame[78..]), "020102420a000002");
    }

    #[test]
    fn announcements_claim_their_address_and_probes_do_not() {
        for address in ["10.0.0.2", "fd10:1::2"].map(|address| address.parse::<IpAddr>().unwrap()) {
            for frame in [broadcast(address, MAC), announcement(LISTENER, address, MAC)] {
                assert_eq!(claim(&frame), Some(Claim { address, mac: MAC, is_announcement: true }));
                assert_eq!(claim(&frame[..41]), None);
            }
            assert!(claim(&probe(address, MAC)).is_none_or(|claim| claim.address.is_unspecified()));
        }
    }

    #[test]
    fn a_question_or_an_answer_is_no_announcement() {
        let mut answer = broadcast("fd10:1::2".parse().unwrap(), MAC);
        answer[58] |= SOLICITED;
        for frame in [answer, arp_request([10, 0, 0, 2].into(), [10, 0, 0, 1].into(), MAC)] {
            assert!(!claim(&frame).unwrap().is_announcement);
        }
    }

    fn hexadecimal(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}
