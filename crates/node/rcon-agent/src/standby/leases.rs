//! What the images of this node share about their leases, and the standby's side of them. The rules are in `rcon_proto::lease`.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_engine::Engine;
use rcon_identity::PeerIdentity;
use rcon_membership::members::Member;
use rcon_networking::{fences::Fences, limits::DISARM};
use rcon_peers::client::Peers;
use rcon_proto::{
    lease::Grants,
    v1::{self, FenceOrder, ReplicaAction},
};
use rcon_session::{ledger::Ledger, replica_orders::Progress};
use rcon_types::{MutexExt, NodeId};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tracing::warn;

use super::wire;
use crate::limits::{ISOLATION, LEASE_POLL};

/// A planned stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stopping {
    /// The containers keep running.
    Daemon,
    /// A primary stays armed, in case its last snapshot does not arrive.
    Host,
}

/// The leases that this node grants and holds.
pub(crate) struct Leases {
    pub(super) engine: Engine,
    pub(super) ledger: Arc<Ledger>,
    pub(super) peers: Peers,
    pub(super) fences: Arc<Fences>,
    /// The zero of the monotonic times.
    pub(super) began: Instant,
    /// What is about to stop.
    pub(super) stopping: watch::Sender<Option<Stopping>>,
    /// Locked from the reading of an order until its grant is recorded, so that a promotion knows of every grant.
    grants: Mutex<BTreeMap<u64, Grants>>,
    /// A copy of the list of members, which can be read while a manager is being asked for a new one.
    members: Mutex<Arc<Vec<Member>>>,
}

impl Leases {
    pub(crate) fn new(engine: Engine, ledger: Arc<Ledger>, peers: Peers, fences: Arc<Fences>) -> Self {
        let (began, stopping) = (Instant::now(), watch::Sender::new(None));
        Self { engine, ledger, peers, fences, began, stopping, grants: Mutex::default(), members: Mutex::default() }
    }

    /// Whether the last list of members has this node with this key.
    pub(crate) fn knows(&self, peer: &PeerIdentity) -> bool {
        self.peers.members().own().is_some_and(|own| own.own().cluster_id == peer.cluster_id)
            && self.member(peer.node_id).is_some_and(|member| member.key_digest == Some(peer.public_key_digest))
    }

    /// Answers a primary.
    pub(crate) fn answer(&self, caller: NodeId, request: &v1::RenewLeaseRequest) -> v1::RenewLeaseResponse {
        let (id, orders) = (request.id, self.ledger.replica_orders());
        let image = wire::status(id, &self.engine.replica(id).unwrap_or_default());
        let mut grants = self.grants.locked();
        let Some(Progress { order, .. }) = orders.get(id) else {
            return v1::RenewLeaseResponse { refusal: "the standby has no order for the volume".to_owned(), ..Default::default() };
        };
        let now_ms = self.now_ms();
        let mut answer = grants.entry(id).or_insert_with(|| Grants::new(now_ms)).answer(&order, &image, (caller, request), now_ms);
        drop(grants);
        // Without a manager, nobody would promote it.
        answer.wants_last_snapshot &= orders.is_answered_within(ISOLATION);
        let is_primary = order.replication.as_ref().and_then(v1::Replication::primary) == Some(caller);
        if let Some(sent) = request.snapshot.as_ref().filter(|_| is_primary && order.action() == ReplicaAction::Receive) {
            let confirmed = v1::ReplicaSnapshot { term: sent.term, number: sent.number, taken_ms: sent.taken_ms, ..Default::default() };
            orders.note(id, |notes| notes.confirmed = Some(confirmed));
        }
        self.note_silence(id);
        answer
    }

    /// Has the volumes disarmed whose fences would close while this daemon is away, and waits for that for a while.
    pub(crate) async fn disarm_for_stop(&self, stopping: Stopping) {
        self.stopping.send_replace(Some(stopping));
        let mut entries = self.ledger.replica_orders().watch();
        let is_pending = |(id, entry): (&u64, &Progress)| match entry.order.fence() {
            _ if entry.order.action() == ReplicaAction::Receive => {
                entry.order.replication.as_ref().is_some_and(|replication| replication.arming() != v1::Arming::Disarmed)
            }
            _ if stopping == Stopping::Host => false,
            FenceOrder::Enforce => true,
            FenceOrder::Remove => self.fences.may_exist(*id),
            FenceOrder::Keep => false,
        };
        if timeout(DISARM, entries.wait_for(|all| !all.iter().any(is_pending))).await.is_err() {
            warn!("a volume with `failover: auto` is still armed: its containers may lose their network until rcond is back");
        }
    }

    /// Returns when the leases that this node has granted have expired. The order must be to promote already.
    pub(super) async fn until_expired(&self, id: u64, replication: &v1::Replication) {
        let wait_ms = self.grants.locked().entry(id).or_insert_with(|| Grants::new(self.now_ms())).wait_ms(replication, self.now_ms());
        sleep(Duration::from_millis(wait_ms)).await;
    }

    /// Brings the standby's notes of an image up to date, whatever this node's role is.
    pub(super) fn note_silence(&self, id: u64) {
        let (orders, mut grants) = (self.ledger.replica_orders(), self.grants.locked());
        let (order, now_ms) = (orders.get(id).unwrap_or_default().order, self.now_ms());
        let is_standby = order.action() == ReplicaAction::Receive;
        let is_silent = if let Some(replication) = &order.replication {
            let own = grants.entry(id).or_insert_with(|| Grants::new(now_ms));
            is_standby && own.is_primary_silent(replication, now_ms) && replication.settings.unwrap_or_default().is_auto()
        } else {
            grants.remove(&id);
            false
        };
        orders.note(id, |notes| {
            notes.primary_is_silent = is_silent;
            notes.confirmed.take_if(|_| !is_standby);
        });
    }

    /// Keeps the copy of the list of members while this node has orders, for ever.
    pub(super) async fn follow_members(&self) {
        let mut entries = self.ledger.replica_orders().watch();
        while entries.wait_for(|all| !all.is_empty()).await.is_ok() {
            let members = self.peers.members().all_or_last().await;
            *self.members.locked() = members;
            sleep(LEASE_POLL).await;
        }
    }

    pub(super) fn member(&self, id: NodeId) -> Option<Member> {
        self.members.locked().iter().find(|member| member.id == id).cloned()
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }
}
