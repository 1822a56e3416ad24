//! The difference between two sets of tables.

use std::collections::BTreeMap;

use rcon_types::{Mtu, NodeId, Revision, Vni, difference::Difference};
use serde::{Deserialize, Serialize};

use super::{Network, Origin, Peer, Station, Tables};

/// What turns one set of tables into another with the same cluster, key file, address and port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TablesUpdate {
    /// The origin of the tables that it applies to.
    pub base: Origin,
    /// The revision of the result.
    pub revision: Revision,
    /// The peers that come and go. A changed one does both.
    pub peers: Difference<Peer>,
    /// All networks of the result in order, if they are not the same as before.
    order: Option<Vec<Vni>>,
    /// The networks that are new or differ.
    networks: Vec<NetworkUpdate>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NetworkUpdate {
    vni: Vni,
    tap: String,
    mtu: Mtu,
    stations: Difference<Station>,
    replicate_to: Difference<NodeId>,
}

impl TablesUpdate {
    /// `None` if more differs than the revision, peers and networks, or if a list that differs is not sorted.
    #[must_use]
    pub fn between(old: &Tables, new: &Tables) -> Option<Self> {
        if !old.has_settings_of(new) {
            return None;
        }
        let (known, mut networks) = (old.networks_by_vni(), Vec::new());
        for network in new.networks.iter().filter(|network| known.get(&network.vni) != Some(network)) {
            let (Network { vni, tap, mtu, stations, replicate_to }, before) = (network, known.get(&network.vni));
            let stations = difference(before.map_or(&[][..], |before| &before.stations[..]), stations)?;
            let replicate_to = difference(before.map_or(&[][..], |before| &before.replicate_to[..]), replicate_to)?;
            networks.push(NetworkUpdate { vni: *vni, tap: tap.clone(), mtu: *mtu, stations, replicate_to });
        }
        let order = Some(vnis(new)).filter(|order| *order != vnis(old));
        Some(Self { base: old.origin(), revision: new.revision, peers: difference(&old.peers, &new.peers)?, order, networks })
    }

    /// The number of stations that come or go.
    #[must_use]
    pub fn changed_stations(&self) -> usize {
        self.networks.iter().map(|network| network.stations.len()).sum()
    }

    /// The unchecked result; `None` if the tables lack something that it names.
    pub(super) fn applied_to(&self, mut tables: Tables) -> Option<Tables> {
        let order = self.order.clone().unwrap_or_else(|| vnis(&tables));
        let mut networks: BTreeMap<Vni, Network> = tables.networks.into_iter().map(|network| (network.vni, network)).collect();
        for update in &self.networks {
            let (stations, replicate_to) = networks.remove(&update.vni).map(|old| (old.stations, old.replicate_to)).unwrap_or_default();
            let (stations, replicate_to) = (changed(stations, &update.stations)?, changed(replicate_to, &update.replicate_to)?);
            networks.insert(update.vni, Network { vni: update.vni, tap: update.tap.clone(), mtu: update.mtu, stations, replicate_to });
        }
        tables.networks = order.iter().map(|vni| networks.remove(vni)).collect::<Option<_>>()?;
        tables.peers = changed(tables.peers, &self.peers)?;
        tables.revision = self.revision;
        Some(tables)
    }
}

fn vnis(tables: &Tables) -> Vec<Vni> {
    tables.networks.iter().map(|network| network.vni).collect()
}

fn difference<T: Ord + Clone>(old: &[T], new: &[T]) -> Option<Difference<T>> {
    if old == new {
        return Some(Difference::between(&[], &[]));
    }
    (old.is_sorted() && new.is_sorted()).then(|| Difference::between(old, new))
}

fn changed<T: Ord + Clone>(mut list: Vec<T>, difference: &Difference<T>) -> Option<Vec<T>> {
    if !difference.fits(&list) {
        return None;
    }
    difference.apply(&mut list);
    Some(list)
}
