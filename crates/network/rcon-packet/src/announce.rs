//! Telling a station unasked where an address lives: a gratuitous ARP reply (RFC 826, RFC 5227 §3) and an unsolicited neighbour
//! advertisement (RFC 4861 §7.2.6), as whole Ethernet frames.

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
/// Bytes of an ARP packet for IPv4 over Ethernet.
const ARP: usize = 28;
/// All nodes of the link (RFC 4291 §2.7.1).
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// Where frames for [`ALL_NODES`] go (RFC 2464 §7).
const ALL_NODES_MAC: MacAddr = MacAddr([0x33, 0x33, 0, 0, 0, 1]);
/// The type of a neighbour advertisement (RFC 4861 §4.4).
const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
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
    let length = u16::try_from(ADVERTISEMENT).unwrap_or(u16::MAX);
    let (from, to) = (address.octets(), ALL_NODES.octets());
    let pseudo_header = Sum::of(&from).and(&to).add_number(length).add_number(PROTOCOL_ICMPV6.into());
    let checksum = pseudo_header.and(&message).checksum();
    message[2..4].copy_from_slice(&checksum);

    let mut frame = ethernet(ALL_NODES_MAC, mac, TYPE_IPV6, IPV6 + ADVERTISEMENT);
    frame.extend_from_slice(&[0x60, 0, 0, 0]);
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(&[PROTOCOL_ICMPV6, HOP_LIMIT]);
    frame.extend_from_slice(&from);
    frame.extend_from_slice(&to);
    frame.extend_from_slice(&message);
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

    fn hexadecimal(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}
