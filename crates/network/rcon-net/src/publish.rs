//! Published ports as the kernel has them: elements of maps, and connections that lead where they should not.

use std::{
    collections::{BTreeSet, HashMap},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use rcon_netplan::{Entrance, address::octets, published::RELAY};
use rcon_types::Protocol;

use crate::{
    attribute::Attributes,
    conntrack::Tuple,
    nf_tables::{self, DELETE_ELEMENTS, FAMILY_INET, NEW_ELEMENTS, value},
    socket::Message,
};

/// The messages of one transaction: what is closed goes first, so that an entrance may lead elsewhere.
pub(crate) fn messages(closed: &[(Entrance, SocketAddr)], opened: &[(Entrance, SocketAddr)]) -> Vec<Message> {
    let key_of = |entrance: &Entrance| Attributes::default().nest(1, value(&key(entrance)));
    let gone = closed.iter().map(|(entrance, target)| (entrance.place(*target), key_of(entrance)));
    let new = opened.iter().map(|(entrance, target)| {
        let leads = |key: Attributes| if *target == RELAY { key } else { key.nest(2, value(&place(target.ip(), target.port()))) };
        (entrance.place(*target), leads(key_of(entrance)))
    });
    let mut messages = elements(DELETE_ELEMENTS, 0, gone);
    messages.extend(elements(NEW_ELEMENTS, libc::NLM_F_CREATE, new));
    messages
}

fn elements(kind: u16, flags: libc::c_int, elements: impl Iterator<Item = (&'static str, Attributes)>) -> Vec<Message> {
    nf_tables::elements(FAMILY_INET, kind, flags, elements)
}

/// The parts of a concatenation begin at multiples of 4 bytes.
fn key(entrance: &Entrance) -> Vec<u8> {
    let address = entrance.at.ip();
    let mut bytes = if address.is_unspecified() { Vec::new() } else { octets(address) };
    bytes.extend([entrance.protocol.number(), 0, 0, 0]);
    bytes.extend(number(entrance.at.port()));
    bytes
}

fn place(address: IpAddr, port: u16) -> Vec<u8> {
    let mut bytes = octets(address);
    bytes.extend(number(port));
    bytes
}

fn number(port: u16) -> [u8; 4] {
    let [high, low] = port.to_be_bytes();
    [high, low, 0, 0]
}

/// Whether a connection came through one of `entrances` and leads elsewhere than that does now. `own` are the addresses of the namespace.
pub(crate) fn is_misled(
    original: &Tuple,
    reply: &Tuple,
    entrances: &HashMap<Entrance, Option<SocketAddr>>,
    own: &BTreeSet<IpAddr>,
) -> bool {
    let Some(protocol) = Protocol::ALL.into_iter().find(|protocol| protocol.number() == original.protocol) else { return false };
    let (Some(asked), Some(answering)) = (original.destination_port(), reply.source_port()) else { return false };
    let address = original.destination;
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let at = |address| entrances.get(&Entrance { protocol, at: SocketAddr::new(address, asked) });
    let way = at(address).or_else(|| at(any).filter(|_| address.is_loopback() || own.contains(&address)));
    way.is_some_and(|target| *target != Some(SocketAddr::new(reply.source, answering)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tuple(protocol: u8, source: &str, destination: &str) -> Tuple {
        let (source, destination): (SocketAddr, SocketAddr) = (source.parse().unwrap(), destination.parse().unwrap());
        let ports = [source.port().to_be_bytes(), destination.port().to_be_bytes()].concat();
        Tuple { source: source.ip(), destination: destination.ip(), protocol, ports }
    }

    #[test]
    fn only_connections_that_lead_elsewhere_than_their_port_are_misled() {
        let entrance = |at: &str| Entrance { protocol: Protocol::Udp, at: at.parse().unwrap() };
        let entrances = HashMap::from([(entrance("0.0.0.0:53"), Some("10.0.0.2:53".parse().unwrap())), (entrance("192.0.2.1:54"), None)]);
        let own = BTreeSet::from(["192.0.2.1".parse().unwrap()]);
        let client = "198.51.100.7:4000";
        for (protocol, asked, answering, misled) in [
            (17, "192.0.2.1:53", "10.0.0.2:53", false),
            (17, "192.0.2.1:53", "10.0.0.3:53", true),
            (17, "192.0.2.1:53", "192.0.2.1:53", true),
            (17, "127.0.0.1:53", "127.0.0.1:53", true),
            // The host's own questions to somebody else.
            (17, "203.0.113.9:53", "203.0.113.9:53", false),
            (6, "192.0.2.1:53", "192.0.2.1:53", false),
            (17, "192.0.2.1:54", "10.0.0.2:54", true),
        ] {
            let found = is_misled(&tuple(protocol, client, asked), &tuple(protocol, answering, client), &entrances, &own);
            assert_eq!(found, misled, "{protocol} {asked} {answering}");
        }
    }
}
