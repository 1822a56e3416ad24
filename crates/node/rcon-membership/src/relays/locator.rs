//! Keeps [`Locations`] up to date: resolves the names of relays and peers, and looks for a relay that does not answer at its other
//! addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use futures::{StreamExt, future::join_all, stream};
use rcon_networking::relays::Locations;
use rcon_proto::{relays::is_managed, v1};
use rcon_rpc::{Address, first_to_answer};
use rcon_types::NodeId;
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use super::RelayUse;
use crate::{addresses::resolve, limits};

/// How long the address in use may take to answer once another one has. The relay may only just have started.
const SECOND_CHANCE: Duration = Duration::from_millis(500);
/// For how many rounds an address may accept connections without a session resulting. Another host may have that private address.
const PATIENCE_ROUNDS: u32 = 6;
/// Names that are resolved at the same time.
const LOOKUPS: usize = 8;

impl RelayUse {
    /// Starts from the addresses at which a helper that has outlived the previous daemon is connected.
    pub(super) async fn adopt_locations(&self) {
        let relays = self.connected_relays().await.unwrap_or_default();
        let names = self.resolved(names(&self.networking.ledger.current(), &BTreeMap::new())).await;
        self.update(|known| *known = Locations { names, relays, managers: self.view.link.worked() });
    }

    /// Runs for ever.
    pub(super) async fn follow_locations(&self) {
        tokio::join!(self.follow_names(), self.follow_relays());
    }

    async fn follow_names(&self) {
        let mut due = Instant::now();
        loop {
            let managers = self.view.link.worked();
            let wanted = names(&self.networking.ledger.current(), &managers);
            self.update(|known| known.managers = managers);
            if Instant::now() >= due || !self.locations().names.keys().eq(&wanted) {
                let names = self.resolved(wanted).await;
                self.update(|known| known.names = names);
                due = Instant::now() + limits::RESOLVE_AGAIN;
            }
            self.next_sample().await;
        }
    }

    /// A name that does not resolve keeps the addresses that it had.
    async fn resolved(&self, names: BTreeSet<String>) -> BTreeMap<String, Vec<IpAddr>> {
        let mut found: BTreeMap<_, _> = stream::iter(names).map(look_up).buffer_unordered(LOOKUPS).collect().await;
        for (name, before) in self.locations().names {
            if let Some(ips) = found.get_mut(&name).filter(|ips| ips.is_empty()) {
                *ips = before;
            }
        }
        found
    }

    async fn follow_relays(&self) {
        let mut failed_rounds = BTreeMap::<NodeId, u32>::new();
        loop {
            sleep(rcon_session::limits::BEAT).await;
            let (port, mut relays) = self.relays_with_a_choice();
            if relays.is_empty() {
                continue;
            }
            let Some(connected) = self.connected_relays().await else { continue };
            self.update(|known| {
                known.relays.extend(&connected);
                known.relays.retain(|node, _| relays.contains_key(node));
            });
            relays.retain(|node, _| !connected.contains_key(node));
            failed_rounds.retain(|node, _| relays.contains_key(node));
            let mut searches = Vec::new();
            for (node, ips) in &relays {
                let rounds = failed_rounds.entry(*node).or_default();
                *rounds += 1;
                searches.push(better_address(ips, port, *rounds > PATIENCE_ROUNDS));
            }
            let found = join_all(searches).await;
            for (node, ip) in relays.keys().zip(found).filter_map(|(node, ip)| Some((*node, ip?))) {
                info!(relay = %node, address = %ip, "trying another address of a relay");
                failed_rounds.remove(&node);
                self.update(|known| _ = known.relays.insert(node, ip));
            }
        }
    }

    /// The relay port, and the other nodes' relays that have several addresses.
    fn relays_with_a_choice(&self) -> (u16, BTreeMap<NodeId, Vec<IpAddr>>) {
        let set = self.networking.ledger.current();
        let Some(relays) = &set.relays else { return (0, BTreeMap::new()) };
        let known = self.locations();
        let located = relays.nodes.iter().filter_map(|relay| {
            let node = NodeId::from_slice(&relay.node_id).ok().filter(|node| *node != self.view.identity.node_id())?;
            Some((node, known.of_relay(node, relay)))
        });
        (relays.port.try_into().unwrap_or(0), located.filter(|(_, ips)| ips.len() > 1).collect())
    }

    /// `None` if the helper does not run.
    async fn connected_relays(&self) -> Option<BTreeMap<NodeId, IpAddr>> {
        let relays = self.networking.tunnel.relays.paths_status().await?.relays;
        Some(relays.iter().filter(|relay| relay.transport.is_some()).map(|relay| (relay.node, relay.address.ip())).collect())
    }

    pub(super) fn locations(&self) -> Locations {
        self.networking.tunnel.relays.locations.borrow().clone()
    }

    fn update(&self, change: impl FnOnce(&mut Locations)) {
        self.networking.tunnel.relays.locations.send_if_modified(|known| {
            let before = known.clone();
            change(known);
            before != *known
        });
    }
}

/// Another of `ips` that accepts a connection, unless the first, which is in use, does too and is not given up.
async fn better_address(ips: &[IpAddr], port: u16, is_given_up: bool) -> Option<IpAddr> {
    let mut others: Vec<Address> = ips.iter().map(|ip| Address::from_ip(*ip, port)).collect();
    let in_use = others.remove(0);
    let other = first_to_answer(others, rcon_session::limits::HEAD_START.0).await?;
    let stays = !is_given_up && matches!(timeout(SECOND_CHANCE, first_to_answer([in_use], Duration::ZERO)).await, Ok(Some(_)));
    (!stays).then(|| ips[other + 1])
}

async fn look_up(name: String) -> (String, Vec<IpAddr>) {
    let Ok(host) = name.parse::<Address>() else { return (name, Vec::new()) };
    let mut ips = resolve(&host).await;
    // DNS servers rotate their answers.
    ips.sort_unstable();
    (name, ips)
}

/// The DNS names of the relays, of the peers whose paths are chosen, and those at which `managers` were reached.
fn names(set: &v1::Assignments, managers: &BTreeMap<NodeId, Address>) -> BTreeSet<String> {
    let relays = set.relays.iter().flat_map(|relays| &relays.nodes).flat_map(|relay| &relay.control_addresses).map(String::as_str);
    let peers = set.peers.iter().chain(&set.mesh_peers).filter(|peer| set.node.as_ref().is_some_and(|own| is_managed(own, peer)));
    let listed = relays.chain(peers.flat_map(|peer| peer.addresses())).filter_map(|address| address.parse::<Address>().ok());
    listed.chain(managers.values().cloned()).filter(|address| address.ip().is_none()).map(|name| name.host().to_owned()).collect()
}
