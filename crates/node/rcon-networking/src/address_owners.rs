//! Who may have had each overlay address since the kernel's denials were last collected. Pure.
//!
//! The kernel counts by address, and follows the assignments with a delay. So a former owner is kept until a collection has begun after
//! the kernel applied its removal.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use rcon_compat::denial::Party;
use rcon_proto::{Bytes, convert, v1};

use crate::changes::differing_endpoints;

/// A service or standalone container on a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// Its name.
    pub party: Party,
    /// The id of the network.
    pub network: Bytes,
}

/// The owners of all addresses on this node's overlays.
#[derive(Debug, Default)]
pub struct Owners {
    /// The epoch and revision of `current`.
    version: (u64, u64),
    current: BTreeMap<IpAddr, Owner>,
    /// Each with the revision that removed it.
    former: BTreeMap<IpAddr, Vec<(Owner, u64)>>,
    /// What `current` was computed from, if that was shared.
    set: Option<Arc<v1::Assignments>>,
}

impl Owners {
    /// Takes the owners from newer assignments.
    pub fn follow(&mut self, set: &v1::Assignments) {
        if std::mem::replace(&mut self.version, (set.epoch, set.revision)) == (set.epoch, set.revision) {
            return;
        }
        let replaced = std::mem::replace(&mut self.current, owners(set));
        self.set = None;
        self.keep_former(replaced);
    }

    /// The same, by the endpoints that differ since the last call. No two endpoints of a node's overlays have the same address.
    pub fn follow_changes(&mut self, set: Arc<v1::Assignments>) {
        match self.set.take().filter(|old| (old.networks.len(), &old.service_addresses) == (set.networks.len(), &set.service_addresses)) {
            Some(old) => {
                let pairs = old.networks.iter().zip(&set.networks);
                let differing: Vec<_> = pairs.map(|(old, new)| differing_endpoints(&old.endpoints, &new.endpoints)).collect();
                let [removed, added] = [0, 1].map(|side| owners_of(&set, differing.iter().flat_map(|both| both[side].iter().copied())));
                for address in removed.keys() {
                    self.current.remove(address);
                }
                self.current.extend(added);
                self.version = (set.epoch, set.revision);
                self.keep_former(removed);
            }
            None => self.follow(&set),
        }
        self.set = Some(set);
    }

    fn keep_former(&mut self, replaced: BTreeMap<IpAddr, Owner>) {
        for (address, owner) in replaced {
            if self.current.get(&address) != Some(&owner) {
                let former = self.former.entry(address).or_default();
                former.retain(|(other, _)| *other != owner);
                // Two different ones make the address ambiguous already.
                former.drain(..former.len().saturating_sub(1));
                former.push((owner, self.version.1));
            }
        }
    }

    /// Forgets the owners that were removed up to `applied`, the kernel's revision before a collection that is now counted.
    /// Returns their addresses.
    pub fn collected(&mut self, applied: u64) -> BTreeSet<IpAddr> {
        let mut released = BTreeSet::new();
        self.former.retain(|address, former| {
            released.extend(former.iter().any(|(_, removed)| *removed <= applied).then_some(*address));
            former.retain(|(_, removed)| *removed > applied);
            !former.is_empty()
        });
        released
    }

    /// The owner of an address, and its network. If there is none, or several may have had it, the party is the address itself.
    pub fn of(&self, address: IpAddr) -> Owner {
        let former = self.former.get(&address).into_iter().flatten().map(|(owner, _)| owner);
        let mut candidates = former.chain(self.current.get(&address));
        match candidates.next() {
            Some(first) if candidates.all(|other| other == first) => first.clone(),
            first => Owner { party: Party::Address(address), network: first.map(|first| first.network.clone()).unwrap_or_default() },
        }
    }
}

/// The owner of each address in these assignments.
pub fn owners(set: &v1::Assignments) -> BTreeMap<IpAddr, Owner> {
    owners_of(set, set.networks.iter().flat_map(|network| &network.endpoints))
}

fn owners_of<'set>(set: &v1::Assignments, endpoints: impl Iterator<Item = &'set v1::Endpoint>) -> BTreeMap<IpAddr, Owner> {
    let services: BTreeMap<&Bytes, &v1::ServiceAddress> = set.service_addresses.iter().map(|known| (&known.service_id, known)).collect();
    let mut owners = BTreeMap::new();
    for endpoint in endpoints {
        let party = match services.get(&endpoint.service_id) {
            Some(service) => Party::Service { name: service.name.clone(), stack: service.stack.clone() },
            None if endpoint.service_id.is_empty() => Party::Container { name: endpoint.name.clone(), id: endpoint.container_id.clone() },
            // A service has no address on the ingress network. The names of its tasks begin with its own.
            None => Party::Service { name: endpoint.name.split('.').next().unwrap_or_default().to_owned(), stack: String::new() },
        };
        let addresses = [&endpoint.ipv4, &endpoint.ipv6].into_iter().filter_map(|bytes| convert::ip("address", bytes).ok().flatten());
        owners.extend(addresses.map(|address| (address, Owner { party: party.clone(), network: endpoint.network_id.clone() })));
    }
    owners
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: [u8; 4] = [10, 0, 0, 5];

    proptest::proptest! {
        #[test]
        fn following_changes_gives_the_same_owners(rounds in crate::test_worlds::any_changes()) {
            let (mut whole, mut changed, mut world) = (Owners::default(), Owners::default(), crate::test_worlds::World::new());
            for (revision, toggled) in (1..).zip(rounds) {
                world = &world ^ &toggled;
                let set = Arc::new(v1::Assignments { revision, ..crate::test_worlds::set(&world) });
                whole.follow(&set);
                changed.follow_changes(set);
                proptest::prop_assert_eq!((&changed.current, &changed.former), (&whole.current, &whole.former));
            }
        }
    }

    /// Assignments in which a container has the address; a name with a dot is that of a task.
    fn held_by(revision: u64, name: Option<&str>) -> v1::Assignments {
        let endpoint = |name: &str| v1::Endpoint {
            name: name.to_owned(),
            ipv4: ADDRESS.to_vec().into(),
            service_id: if name.contains('.') { vec![1; 16].into() } else { Bytes::new() },
            ..Default::default()
        };
        let network = v1::NetworkAssignment { endpoints: name.map(endpoint).into_iter().collect(), ..Default::default() };
        v1::Assignments { revision, networks: vec![network], ..Default::default() }
    }

    fn shown(owners: &Owners) -> String {
        owners.of(ADDRESS.into()).party.to_string()
    }

    #[test]
    fn a_client_that_is_gone_keeps_its_denials_until_the_kernel_has_removed_it() {
        let mut owners = Owners::default();
        owners.follow(&held_by(1, Some("once")));
        owners.follow(&held_by(2, None));
        assert!(owners.collected(1).is_empty());
        assert_eq!(shown(&owners), "once");
        assert_eq!(owners.collected(2), BTreeSet::from([IpAddr::from(ADDRESS)]));
        assert_eq!(shown(&owners), "10.0.0.5");
    }

    #[test]
    fn the_next_owner_of_an_address_never_gets_the_denials_of_the_last() {
        let mut owners = Owners::default();
        owners.follow(&held_by(1, Some("once")));
        owners.follow(&held_by(2, Some("web.1.a")));
        assert_eq!(shown(&owners), "10.0.0.5");
        owners.collected(2);
        owners.follow(&held_by(3, None));
        owners.follow(&held_by(4, Some("web.1.b")));
        assert_eq!(shown(&owners), "web", "tasks of one service are one party");
    }
}
