//! The entries that allow denied flows: as narrow as the syntax permits, and merged where there would be too many.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_types::{
    Protocol,
    policy::{Destination, DestinationRule, NOT_INTERNET, Ports, Source, SourceRule},
};

use super::{Flow, List, Party};

/// More ports of one protocol between two parties become one range.
pub const SEPARATE_PORTS: usize = 16;
/// More addresses with the same port become `internet`, or the smallest prefix that has them.
pub const SEPARATE_ADDRESSES: usize = 8;

/// Why an entry allows more than was denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Widening {
    /// Only `*` matches a standalone container.
    AnyContainer,
    /// Only an entry without ports matches a protocol such as ICMP.
    AllProtocols,
    /// More than [`SEPARATE_PORTS`] ports were denied.
    PortRange,
    /// More than [`SEPARATE_ADDRESSES`] addresses were denied.
    AddressRange,
}

/// An entry in its canonical form.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// Empty if it allows exactly what was denied, so that such entries sort first.
    pub widenings: BTreeSet<Widening>,
    /// What the flags and Compose take.
    pub text: String,
}

type Denied = BTreeSet<Option<(Protocol, u16)>>;

/// The entries that allow these flows of one list. A flow from an address of an unknown owner gets none.
///
/// An exact entry stays beside a wider one that covers it, as the user may not want the wider one.
pub fn entries<'a>(flows: impl IntoIterator<Item = &'a Flow>) -> BTreeSet<Entry> {
    let (mut sources, mut addresses) = (BTreeMap::<Source, Denied>::new(), BTreeMap::<IpAddr, Denied>::new());
    for flow in flows {
        let denied = match (flow.list, &flow.source, &flow.destination) {
            (List::AllowFrom, Party::Service { name, .. }, _) => sources.entry(Source::Service(name.clone())).or_default(),
            (List::AllowFrom, Party::Container { .. }, _) => sources.entry(Source::Any).or_default(),
            (List::AllowTo, _, Party::Address(address)) => addresses.entry(*address).or_default(),
            _ => continue,
        };
        denied.insert(flow.nameable_port());
    }
    let mut entries = destination_entries(&addresses);
    for (source, denied) in sources {
        for (ports, widening) in port_ranges(&denied) {
            let widenings = widening.into_iter().chain((source == Source::Any).then_some(Widening::AnyContainer)).collect();
            entries.insert(Entry { widenings, text: SourceRule { source: source.clone(), ports }.to_string() });
        }
    }
    entries
}

fn port_ranges(denied: &Denied) -> Vec<(Option<Ports>, Option<Widening>)> {
    let mut ranges: Vec<(Option<Ports>, Option<Widening>)> = Vec::new();
    for protocol in [Protocol::Tcp, Protocol::Udp, Protocol::Sctp] {
        let ports: Vec<u16> = denied.iter().flatten().filter(|(other, _)| *other == protocol).map(|(_, port)| *port).collect();
        let widening = (ports.len() > SEPARATE_PORTS).then_some(Widening::PortRange);
        let runs = ports.chunk_by(|port, next| widening.is_some() || next - port == 1);
        ranges.extend(runs.map(|run| (Some(Ports { protocol, first: run[0], last: run[run.len() - 1] }), widening)));
    }
    if denied.contains(&None) {
        ranges.push((None, Some(Widening::AllProtocols)));
    }
    ranges
}

fn destination_entries(addresses: &BTreeMap<IpAddr, Denied>) -> BTreeSet<Entry> {
    // Addresses are merged only within the internet or one internal range, so that no entry opens both.
    let mut groups: BTreeMap<_, Vec<IpAddr>> = BTreeMap::new();
    for (address, denied) in addresses {
        let range = NOT_INTERNET.iter().position(|prefix| prefix.contains(address));
        for (ports, widening) in port_ranges(denied) {
            groups.entry((range, ports, widening)).or_default().push(*address);
        }
    }
    let mut entries = BTreeSet::new();
    for ((range, ports, widening), addresses) in groups {
        let is_merged = addresses.len() > SEPARATE_ADDRESSES;
        let destinations: Vec<Destination> = match range {
            None if is_merged => vec![Destination::Internet],
            Some(_) if is_merged => vec![common_prefix(addresses[0], addresses[addresses.len() - 1])],
            _ => addresses.into_iter().map(|address| Destination::Network(address.into())).collect(),
        };
        for destination in destinations {
            let widenings = widening.into_iter().chain(is_merged.then_some(Widening::AddressRange)).collect();
            entries.insert(Entry { widenings, text: DestinationRule { destination, ports }.to_string() });
        }
    }
    entries
}

fn common_prefix(first: IpAddr, last: IpAddr) -> Destination {
    let mut destination = Destination::Network(first.into());
    while let Destination::Network(prefix) = destination
        && !prefix.contains(&last)
        && let Some(wider) = prefix.supernet()
    {
        destination = Destination::Network(wider);
    }
    destination
}
