//! Places at the door, shared fairly by those who knock: when all are taken, whoever holds the most gives up the oldest of them.
//!
//! So a stranger with a thousand connections is in nobody's way but their own, and a host that is alone at the door may have every place.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr},
    sync::{Arc, Mutex},
};

use rcon_types::MutexExt;
use tokio::sync::oneshot;

/// A number of places.
pub(crate) struct Places {
    most: usize,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    next: u64,
    /// Who holds which places, the oldest first. A place that is removed here is lost by its holder.
    by_source: BTreeMap<IpAddr, BTreeMap<u64, oneshot::Sender<()>>>,
}

/// One place; free again when dropped.
pub(crate) struct Place {
    places: Arc<Places>,
    source: IpAddr,
    number: u64,
    lost: oneshot::Receiver<()>,
}

/// Whom a place counts for: an IPv4 address, or the network of an IPv6 address, as one host commands all of that.
fn source(remote: IpAddr) -> IpAddr {
    match remote.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX))),
        v4 => v4,
    }
}

impl Places {
    pub(crate) fn new(most: usize) -> Arc<Self> {
        Arc::new(Self { most, taken: Mutex::default() })
    }

    /// A place, if need be that of somebody who has more.
    pub(crate) fn take(self: &Arc<Self>, remote: IpAddr) -> Place {
        let source = source(remote);
        let mut taken = self.taken.locked();
        if taken.by_source.values().map(BTreeMap::len).sum::<usize>() >= self.most {
            taken.free_one();
        }
        let (sender, lost) = oneshot::channel();
        let number = taken.next;
        taken.next += 1;
        taken.by_source.entry(source).or_default().insert(number, sender);
        Place { places: Arc::clone(self), source, number, lost }
    }
}

impl Taken {
    fn free_one(&mut self) {
        // Of those who hold as many, the one who has been here for the longest time.
        let most = self.by_source.iter().max_by_key(|(_, held)| (held.len(), std::cmp::Reverse(held.first_key_value().map(|(n, _)| *n))));
        if let Some((source, number)) = most.and_then(|(source, held)| Some((*source, *held.first_key_value()?.0))) {
            self.free(source, number);
        }
    }

    fn free(&mut self, source: IpAddr, number: u64) {
        let Some(held) = self.by_source.get_mut(&source) else { return };
        held.remove(&number);
        if held.is_empty() {
            self.by_source.remove(&source);
        }
    }
}

impl Place {
    /// Completes when somebody else was given this place.
    pub(crate) async fn lost(&mut self) {
        // Nothing is ever sent: its end is the message.
        let _ = (&mut self.lost).await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.places.taken.locked().free(self.source, self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_lost(place: &mut Place) -> bool {
        place.lost.try_recv() == Err(oneshot::error::TryRecvError::Closed)
    }

    #[test]
    fn whoever_holds_the_most_places_gives_up_the_oldest() {
        let places = Places::new(4);
        let [greedy, modest, late]: [IpAddr; 3] = [[10, 0, 0, 1].into(), [10, 0, 0, 2].into(), [10, 0, 0, 3].into()];
        let mut first = places.take(modest);
        let mut held: Vec<Place> = (0..3).map(|_| places.take(greedy)).collect();
        assert!(!is_lost(&mut first) && held.iter_mut().all(|place| !is_lost(place)), "all places may be taken");
        let mut newest = places.take(late);
        assert_eq!(held.iter_mut().map(is_lost).collect::<Vec<_>>(), [true, false, false]);
        let mut more = places.take(greedy);
        assert_eq!(held.iter_mut().map(is_lost).collect::<Vec<_>>(), [true, true, false], "they pay for their next one themselves");
        assert!(!is_lost(&mut first) && !is_lost(&mut newest) && !is_lost(&mut more));
        drop((held, newest));
        let _again = (places.take(late), places.take(late));
        assert!(!is_lost(&mut first) && !is_lost(&mut more), "a place that was left is free");
    }

    #[test]
    fn a_network_of_ipv6_addresses_counts_as_one_host() {
        let places = Places::new(2);
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        let mut other = places.take(address("2001:db8:0:2::1"));
        let mut first = places.take(address("2001:db8:0:1::1"));
        let mut second = places.take(address("2001:db8:0:1:ffff::2"));
        assert!(is_lost(&mut other), "of two who hold one, the older");
        let _third = places.take(address("2001:db8:0:3::1"));
        assert!(is_lost(&mut first) && !is_lost(&mut second));
        assert_eq!(source(address("::ffff:10.0.0.1")), address("10.0.0.1"));
    }
}
