//! The denials of this node by name, and their totals for the metrics. Pure and bounded.

use std::collections::BTreeMap;

use rcon_compat::denial::{Count, Flow, List, Party};
use rcon_proto::{Bytes, v1};
use rcon_types::policy::{Destination, Mode};

use crate::limits::{DENIED_FLOWS, DENIED_FLOWS_OF_PAIR, DENIED_SERIES};

/// The labels of a counter: the service that has the list (empty for any other owner), the list, and the mode.
pub type Series = (String, List, Mode);

/// What shares a quota, so that a port scan leaves room for the denials of others: a source and its destination, where all addresses of
/// the internet count as one destination, and so do all internal ones.
type Pair = (Party, Option<Party>, bool);

/// The denials since the last reset.
#[derive(Debug, Default)]
pub struct Tally {
    /// With the id of the network of the list's owner.
    flows: BTreeMap<(Flow, Bytes), Count>,
    pairs: BTreeMap<Pair, usize>,
    overflowed: bool,
    since_ms: u64,
    totals: BTreeMap<Series, u64>,
}

impl Tally {
    /// An empty tally that counts from this time on.
    pub fn new(now_ms: u64) -> Self {
        Self { since_ms: now_ms, ..Self::default() }
    }

    /// Counts packets of a flow. A new flow for which there is no room is only in the totals.
    pub fn add(&mut self, flow: Flow, network: Bytes, count: Count) {
        self.add_to_totals(&flow, count.packets);
        let key = (flow, network);
        if let Some(known) = self.flows.get_mut(&key) {
            known.include(count);
            return;
        }
        let pair = pair(&key.0);
        if self.flows.len() >= DENIED_FLOWS || self.pairs.get(&pair).is_some_and(|flows| *flows >= DENIED_FLOWS_OF_PAIR) {
            self.overflowed = true;
            return;
        }
        *self.pairs.entry(pair).or_default() += 1;
        self.flows.insert(key, count);
    }

    /// Counts packets whose flows the kernel had no room for.
    pub fn add_unrecorded(&mut self, list: List, mode: Mode, packets: u64) {
        self.overflowed = true;
        let total = self.totals.entry((String::new(), list, mode)).or_default();
        *total = total.saturating_add(packets);
    }

    /// Lets the totals start at zero.
    pub fn clear_totals(&mut self) {
        self.totals.values_mut().for_each(|total| *total = 0);
    }

    /// The denials that have `subject` at one end, or all if that is empty, on the networks that the caller may know of.
    pub fn read(&self, subject: &str, is_visible: impl Fn(&[u8]) -> bool) -> v1::NodeDenials {
        let mut read = v1::NodeDenials { overflowed: self.overflowed, since_ms: self.since_ms, ..Default::default() };
        let mut visible = BTreeMap::new();
        for ((flow, network), count) in self.flows.iter().filter(|((flow, _), _)| concerns(flow, subject)) {
            if *visible.entry(network).or_insert_with(|| is_visible(network)) {
                read.denials.push(flow.to_wire(*count));
            }
        }
        read.knows_subject = !read.denials.is_empty();
        read
    }

    /// The denials from one party to another.
    pub fn between<'a>(&'a self, source: &'a Party, destination: &'a Party) -> impl Iterator<Item = v1::Denial> + 'a {
        let flows = self.flows.iter().filter(move |((flow, _), _)| flow.source == *source && flow.destination == *destination);
        flows.map(|((flow, _), count)| flow.to_wire(*count))
    }

    /// Forgets what [`Tally::read`] returns for `subject`. The totals stay, as counters must.
    pub fn reset(&mut self, subject: &str, now_ms: u64) {
        self.flows.retain(|(flow, _), _| !concerns(flow, subject));
        self.pairs.clear();
        for (flow, _) in self.flows.keys() {
            *self.pairs.entry(pair(flow)).or_default() += 1;
        }
        // What was lost may have been anybody's.
        if subject.is_empty() {
            (self.overflowed, self.since_ms) = (false, now_ms);
        }
    }

    /// The packets of each series since the start, and whether the tally is incomplete.
    pub fn totals(&self) -> (BTreeMap<Series, u64>, bool) {
        (self.totals.clone(), self.overflowed)
    }

    fn add_to_totals(&mut self, flow: &Flow, packets: u64) {
        let mut series = (String::new(), flow.list, flow.mode);
        if let Party::Service { name, .. } = flow.owner() {
            let named = (name.clone(), flow.list, flow.mode);
            if self.totals.len() < DENIED_SERIES || self.totals.contains_key(&named) {
                series = named;
            }
        }
        let total = self.totals.entry(series).or_default();
        *total = total.saturating_add(packets);
    }
}

/// Whether a flow has `subject` at one end, or that is empty.
pub fn concerns(flow: &Flow, subject: &str) -> bool {
    subject.is_empty() || flow.source.is_called(subject) || flow.destination.is_called(subject)
}

fn pair(flow: &Flow) -> Pair {
    match &flow.destination {
        Party::Address(address) => (flow.source.clone(), None, Destination::Internet.contains(*address)),
        destination => (flow.source.clone(), Some(destination.clone()), false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deny(tally: &mut Tally, source: &str, destination: &str, port: usize) {
        let [source, destination] = [source, destination].map(|name| Party::Service { name: name.to_owned(), stack: String::new() });
        let flow = Flow { list: List::AllowFrom, source, destination, protocol: 6, port: port.try_into().unwrap(), mode: Mode::Enforce };
        tally.add(flow, Bytes::from_static(b"net"), Count { packets: 1, last_ms: 7 });
    }

    #[test]
    fn a_port_scan_overflows_only_its_own_quota_and_a_reset_keeps_the_totals() {
        let mut tally = Tally::new(1);
        (1..=DENIED_FLOWS).for_each(|port| deny(&mut tally, "scanner", "db", port));
        deny(&mut tally, "web", "db", 5432);
        deny(&mut tally, "web", "db", 5432);
        let all = tally.read("", |_| true);
        assert_eq!((all.denials.len(), all.overflowed), (DENIED_FLOWS_OF_PAIR + 1, true));
        tally.reset("scanner", 2);
        let left = tally.read("db", |_| true);
        assert_eq!((left.denials.len(), left.denials[0].packets, left.overflowed, left.since_ms), (1, 2, true, 1));
        assert!(!tally.read("db", |network| network != b"net").knows_subject);
        tally.reset("", 3);
        assert_eq!(tally.read("", |_| true), v1::NodeDenials { since_ms: 3, ..Default::default() });
        assert_eq!(tally.totals().0.into_values().collect::<Vec<_>>(), [DENIED_FLOWS as u64 + 2]);
    }

    #[test]
    fn flows_and_series_are_bounded_and_no_packet_is_missing_from_the_totals() {
        let mut tally = Tally::new(1);
        (0..=DENIED_FLOWS).for_each(|number| deny(&mut tally, "web", &format!("s{number}"), 80));
        let (totals, overflowed) = tally.totals();
        assert_eq!((tally.read("", |_| true).denials.len(), overflowed), (DENIED_FLOWS, true));
        assert_eq!((totals.len(), totals.values().sum::<u64>()), (DENIED_SERIES + 1, DENIED_FLOWS as u64 + 1));
    }
}
