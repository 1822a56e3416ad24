//! How the kernel's counters of denied flows have grown between two readings. Pure.

use std::{collections::BTreeMap, net::IpAddr};

use rcon_netplan::policy::denials::{Denials, DeniedFlow, FLOWS_MAX, List};
use rcon_types::policy::Mode;

type Key = (List, Mode, IpAddr, IpAddr, u8, Option<u16>);

/// The counters as they were last read.
#[derive(Debug, Default)]
pub struct Counters {
    flows: BTreeMap<Key, u64>,
    totals: BTreeMap<(List, Mode), u64>,
}

/// What was denied between two readings.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// Each with its new packets.
    pub flows: Vec<DeniedFlow>,
    /// The packets that found their set full.
    pub unrecorded: Vec<(List, Mode, u64)>,
}

impl Counters {
    /// Takes a new reading.
    pub fn advance(&mut self, read: &Denials) -> Growth {
        let grown = |flow: &DeniedFlow| DeniedFlow { packets: increase(self.flows.get(&key(flow)), flow.packets), ..*flow };
        let flows: Vec<DeniedFlow> = read.flows.iter().map(grown).filter(|flow| flow.packets > 0).collect();
        let mut unrecorded = Vec::new();
        for (&(list, mode), &total) in &read.totals {
            let is_of_kind = |flow: &&DeniedFlow| (flow.list, flow.mode) == (list, mode);
            let size = |ipv4: bool| read.flows.iter().filter(is_of_kind).filter(|flow| flow.source.is_ipv4() == ipv4).count();
            // The total and the set are not read at one instant, so a difference alone proves nothing.
            if size(true).max(size(false)) >= FLOWS_MAX {
                let recorded: u64 = flows.iter().filter(is_of_kind).map(|flow| flow.packets).sum();
                unrecorded.push((list, mode, increase(self.totals.get(&(list, mode)), total).saturating_sub(recorded)));
            }
        }
        *self = Self { flows: read.flows.iter().map(|flow| (key(flow), flow.packets)).collect(), totals: read.totals.clone() };
        Growth { flows, unrecorded }
    }

    /// Notes that these flows were deleted from the kernel.
    pub fn deleted(&mut self, flows: &[DeniedFlow]) {
        for flow in flows {
            self.flows.remove(&key(flow));
        }
    }
}

/// A counter that is lower than before has started again.
fn increase(before: Option<&u64>, now: u64) -> u64 {
    now.checked_sub(before.copied().unwrap_or_default()).unwrap_or(now)
}

const fn key(flow: &DeniedFlow) -> Key {
    (flow.list, flow.mode, flow.source, flow.destination, flow.protocol, flow.port)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn flow(port: u16, packets: u64) -> DeniedFlow {
        let (source, destination) = (IpAddr::from([10, 0, 0, 2]), IpAddr::from([10, 0, 0, 3]));
        let (list, mode) = (List::AllowFrom, Mode::Enforce);
        DeniedFlow { list, mode, source, destination, protocol: 6, port: Some(port), packets, idle: Duration::ZERO }
    }

    fn reading(flows: Vec<DeniedFlow>, total: u64) -> Denials {
        Denials { flows, totals: BTreeMap::from([((List::AllowFrom, Mode::Enforce), total)]) }
    }

    #[test]
    fn each_packet_is_counted_once_also_when_a_counter_starts_again() {
        let mut counters = Counters::default();
        assert_eq!(counters.advance(&reading(vec![flow(1, 5), flow(2, 5), flow(3, 5), flow(4, 5)], 20)).flows.len(), 4);
        counters.deleted(&[flow(4, 5)]);
        let growth = counters.advance(&reading(vec![flow(1, 5), flow(2, 7), flow(3, 1), flow(4, 6)], 30));
        assert_eq!(growth, Growth { flows: vec![flow(2, 2), flow(3, 1), flow(4, 6)], unrecorded: Vec::new() });
    }

    #[test]
    fn packets_that_found_their_set_full_are_reported() {
        let full: Vec<DeniedFlow> = (1..).take(FLOWS_MAX).map(|port| flow(port, 1)).collect();
        let growth = Counters::default().advance(&reading(full, FLOWS_MAX as u64 + 9));
        assert_eq!(growth.unrecorded, [(List::AllowFrom, Mode::Enforce, 9)]);
    }
}
