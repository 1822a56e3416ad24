//! Watches the ways to the hosts that share an overlay with this one. What one of them swallows without a word is no longer sent: this
//! host then says that its underlay has the smaller MTU, and all networks follow.
//!
//! Encrypted networks need none of this where our own tunnel encrypts: it finds out by itself, and for each host apart. The kernel's does not.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    net::IpAddr,
    sync::Arc,
};

use futures::{StreamExt, stream};
use rcon_net::HostNet;
use rcon_networking::{tunnel_watch::TunnelWatch, underlay::underlay_mtu};
use rcon_proto::{
    convert,
    v1::{Assignments, NetworkAssignment},
};
use rcon_session::ledger::Ledger;
use rcon_types::Mtu;
use tokio::{sync::watch, time::sleep};
use tracing::{info, warn};

use crate::{limits, settings::NodeSettings};

/// Ways that are measured at the same time.
const AT_ONCE: usize = 8;
/// Paths that were wide or silent and are measured again in one round. Narrow ones are measured in every round.
const SAMPLE: usize = 32;
/// Rounds for which a way that does not answer is taken to be as narrow as the last daemon found one.
const GUESSED_ROUNDS: u64 = 8;

/// What is needed to look at the ways.
pub struct Paths {
    /// The hands.
    pub net: HostNet,
    /// Whom this host shares networks with.
    pub ledger: Arc<Ledger>,
    /// Who encrypts.
    pub tunnel: TunnelWatch,
    /// Where it is.
    pub settings: watch::Receiver<NodeSettings>,
    /// What the narrowest way carries, where that is less than this host's interface takes.
    pub narrowest: watch::Sender<Option<Mtu>>,
}

impl Paths {
    /// Looks for as long as the node is a member: soon after there is another host, and then now and again.
    pub async fn run(self) {
        let mut sets = self.ledger.watch();
        let neighbours = |set: &Assignments| neighbours(set, !self.tunnel.finds_narrow_paths());
        // Which way was narrow before this daemon started is not known: all are, until they answer or have had some rounds to.
        let before = *self.narrowest.borrow();
        let mut narrow: BTreeMap<_, _> =
            neighbours(&self.ledger.current()).into_iter().filter_map(|other| Some((other, before?.0))).collect();
        let (mut settled, mut rounds) = (BTreeSet::new(), 0_u64);
        let mut cursor = None;
        let mut due = std::pin::pin!(sleep(limits::PATH_LOOK));
        loop {
            let known = neighbours(&sets.borrow_and_update());
            // Not all again for each one who comes: with a hundred hosts that was a fifth of the work of an attachment.
            self.look(&(&known - &settled), &mut narrow).await;
            settled.extend(known.iter().filter(|other| !narrow.contains_key(other)));
            loop {
                tokio::select! {
                    () = &mut due => {
                        due.set(sleep(limits::PATH_LOOK));
                        settled.retain(|other| known.contains(other));
                        take_sample(&mut settled, &mut cursor);
                        rounds += 1;
                        if rounds == GUESSED_ROUNDS && before.is_some() {
                            narrow.clear();
                        }
                        break;
                    }
                    changed = sets.changed() => match changed {
                        Ok(()) if neighbours(&sets.borrow_and_update()) == known => {}
                        Ok(()) => break,
                        Err(_) => return,
                    },
                }
            }
        }
    }

    async fn look(&self, others: &BTreeSet<IpAddr>, narrow: &mut BTreeMap<IpAddr, u32>) {
        let own = self.settings.borrow().interface_address();
        let Ok(mtu) = underlay_mtu(&self.net, own).await else { return };
        let measured = stream::iter(others.iter().copied())
            .map(|other| async move { (other, self.net.path_carries(own, other, mtu.0).await) })
            .buffer_unordered(AT_ONCE);
        *narrow = narrow_ways(narrow, measured.collect().await, mtu);
        let narrowest = narrow.iter().map(|(other, carries)| (*carries, *other)).min();
        let now = narrowest.map(|(carries, _)| Mtu(carries));
        if self.narrowest.send_if_modified(|known| std::mem::replace(known, now) != now) {
            match narrowest {
                Some((carries, other)) => {
                    warn!(%other, carries, interface = mtu.0, "MTU black hole: the path to a host drops packets that fit the interface's MTU")
                }
                None => info!("the path MTU to all hosts has recovered"),
            }
        }
    }
}

/// Removes the [`SAMPLE`] addresses after `cursor` from `settled`, so that each comes up in turn.
fn take_sample(settled: &mut BTreeSet<IpAddr>, cursor: &mut Option<IpAddr>) {
    let (later, earlier): (Vec<IpAddr>, Vec<IpAddr>) = settled.iter().partition(|other| Some(**other) > *cursor);
    for other in later.into_iter().chain(earlier).take(SAMPLE) {
        settled.remove(&other);
        *cursor = Some(other);
    }
}

/// The ways that carry less than `mtu`, and what. Of a host that did not answer, what was known holds: one lost ping must not change the MTU of a cluster.
fn narrow_ways(before: &BTreeMap<IpAddr, u32>, measured: Vec<(IpAddr, Option<u32>)>, mtu: Mtu) -> BTreeMap<IpAddr, u32> {
    let known = measured.into_iter().filter_map(|(other, carries)| Some((other, carries.or_else(|| before.get(&other).copied())?)));
    known.filter(|(_, carries)| *carries < mtu.0).collect()
}

/// The addresses of the other hosts of all networks, or of those alone that are not encrypted.
fn neighbours(set: &Assignments, of_all: bool) -> BTreeSet<IpAddr> {
    let own = set.node.as_ref().map(|node| node.id.clone()).unwrap_or_default();
    let is_encrypted = |network: &NetworkAssignment| network.network.as_ref().and_then(|n| Some(n.spec.as_ref()?.encrypted));
    let looked_at = set.networks.iter().filter(|network| of_all || is_encrypted(network) == Some(false));
    let nodes: HashSet<_> =
        looked_at.flat_map(|network| &network.endpoints).map(|endpoint| &endpoint.node_id).filter(|id| **id != own).collect();
    let others = set.peers.iter().filter(|peer| nodes.contains(&peer.node_id));
    others.filter_map(|peer| convert::ip("data_address", &peer.data_address).ok().flatten()).collect()
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1::{Endpoint, Network, NetworkSpec, Node, Peer};

    use super::*;

    #[test]
    fn a_way_is_narrow_until_it_is_seen_to_be_wide_or_leads_to_nobody() {
        let [silent, mended, gone] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
        let before = BTreeMap::from([(silent, 1400), (mended, 1400), (gone, 1400)]);
        assert_eq!(narrow_ways(&before, vec![(silent, None), (mended, Some(1500))], Mtu(1500)), BTreeMap::from([(silent, 1400)]));
    }

    #[test]
    fn every_path_is_sampled_in_turn() {
        let all: BTreeSet<IpAddr> = (0..70).map(|last| IpAddr::from([10, 0, 0, last])).collect();
        let (mut cursor, mut sampled) = (None, BTreeSet::new());
        for _ in 0..all.len().div_ceil(SAMPLE) {
            let mut settled = all.clone();
            take_sample(&mut settled, &mut cursor);
            assert_eq!(settled.len(), all.len() - SAMPLE);
            sampled.extend(&all - &settled);
        }
        assert_eq!(sampled, all);
    }

    #[test]
    fn hosts_of_encrypted_networks_are_looked_at_where_the_tunnel_does_not() {
        let network = |encrypted, nodes: &[u8]| NetworkAssignment {
            network: Some(Network { spec: Some(NetworkSpec { encrypted, ..Default::default() }), ..Default::default() }),
            endpoints: nodes.iter().map(|node| Endpoint { node_id: vec![*node].into(), ..Default::default() }).collect(),
            mtu: 1450,
        };
        let peer = |node: u8| Peer { node_id: vec![node].into(), data_address: vec![10, 0, 0, node].into(), ..Default::default() };
        let set = Assignments {
            node: Some(Node { id: vec![1].into(), ..Default::default() }),
            networks: vec![network(false, &[1, 2]), network(true, &[1, 3])],
            peers: [1, 2, 3].map(peer).to_vec(),
            ..Default::default()
        };
        assert_eq!(neighbours(&set, false), BTreeSet::from([IpAddr::from([10, 0, 0, 2])]));
        assert_eq!(neighbours(&set, true), BTreeSet::from([2, 3].map(|last| IpAddr::from([10, 0, 0, last]))));
    }
}
