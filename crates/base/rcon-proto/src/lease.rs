//! The lease that a standby grants to its primary, which keeps two terms of a volume from answering at once.
//!
//! Both sides count by their own monotonic clocks, in ms since any fixed moment. The primary counts from its request and the standby from
//! its answer, so the primary's lease ends first. Neither a leader nor a wall clock takes part.

use rcon_types::NodeId;

use crate::v1::{self, ReplicaAction};

/// How long a primary may answer after a request that was granted.
pub const LEASE_MS: u64 = 20_000;
/// The time between two requests.
pub const RENEWAL_MS: u64 = 2000;
/// The standby waits a tenth longer, for clocks that run at different rates.
const EXPIRY_MS: u64 = LEASE_MS + LEASE_MS / 10;
/// After this time without a grant the primary asks to be disarmed, which leaves the rest of the lease for an election.
const PATIENCE_MS: u64 = 7000;
/// How long a primary that reaches only its standby keeps its volumes, so that a short partition stops nothing.
const HAND_OVER_AFTER_MS: u64 = 30_000;

/// The primary's side, for one term and one standby.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    term: Option<v1::Term>,
    standby: Option<NodeId>,
    began_ms: u64,
    /// When the last request that was granted was sent.
    granted_ms: Option<u64>,
    /// The first and the last of the requests in a row whose answers asked for the last snapshot.
    asked_ms: Option<(u64, u64)>,
}

impl Lease {
    /// No lease yet.
    #[must_use]
    pub fn new(replication: &v1::Replication, now_ms: u64) -> Self {
        Self { term: replication.term, standby: replication.standby(), began_ms: now_ms, granted_ms: None, asked_ms: None }
    }

    /// Begins anew if the term or the standby has changed, since only the standby that may be promoted can vouch for a lease.
    pub fn follow(&mut self, replication: &v1::Replication, now_ms: u64) {
        if (self.term, self.standby) != (replication.term, replication.standby()) {
            *self = Self::new(replication, now_ms);
        }
    }

    /// Takes the answer to a request that was sent at `requested_ms`, since the last change in [`Self::follow`].
    pub fn record(&mut self, requested_ms: u64, answer: &v1::RenewLeaseResponse) {
        if answer.granted {
            self.granted_ms = self.granted_ms.max(Some(requested_ms));
        }
        let unbroken = self.asked_ms.filter(|(_, last_ms)| requested_ms <= last_ms + PATIENCE_MS);
        self.asked_ms = answer.wants_last_snapshot.then(|| (unbroken.map_or(requested_ms, |(first_ms, _)| first_ms), requested_ms));
    }

    /// How much longer the fence may stay open. `None` before the first grant: a fence that an earlier process has opened is left to close.
    #[must_use]
    pub fn remaining_ms(&self, now_ms: u64) -> Option<u64> {
        self.granted_ms.map(|granted_ms| (granted_ms + LEASE_MS).saturating_sub(now_ms))
    }

    /// Whether it is being renewed. Only then may a fence be reported, because the writes until its end are within `max_loss`.
    #[must_use]
    pub fn is_healthy(&self, now_ms: u64) -> bool {
        self.granted_ms.is_some() && !self.is_failing(now_ms)
    }

    /// Whether the primary should ask to be disarmed.
    #[must_use]
    pub fn is_failing(&self, now_ms: u64) -> bool {
        now_ms >= self.granted_ms.unwrap_or(self.began_ms) + PATIENCE_MS
    }

    /// Whether the primary should stop its containers and send its last snapshot.
    #[must_use]
    pub fn must_hand_over(&self, now_ms: u64) -> bool {
        self.asked_ms.is_some_and(|(first_ms, last_ms)| last_ms >= first_ms + HAND_OVER_AFTER_MS && now_ms <= last_ms + PATIENCE_MS)
    }
}

/// The standby's side. A process keeps one for each image, from its first order on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grants {
    granted_ms: u64,
    heard_ms: u64,
    /// The step of the replication since which `heard_ms` counts.
    step: Option<v1::Term>,
}

impl Grants {
    /// An earlier process may have granted a lease just now.
    #[must_use]
    pub const fn new(now_ms: u64) -> Self {
        Self { granted_ms: now_ms, heard_ms: now_ms, step: None }
    }

    /// Answers a request. `order` must be this node's latest order, and stay so until this returns.
    pub fn answer(
        &mut self,
        order: &v1::ReplicaOrder,
        image: &v1::ReplicaStatus,
        (caller, request): (NodeId, &v1::RenewLeaseRequest),
        now_ms: u64,
    ) -> v1::RenewLeaseResponse {
        let is_for_caller = |replication: &&v1::Replication| {
            order.action() == ReplicaAction::Receive && replication.primary() == Some(caller) && replication.term == request.term
        };
        let Some(replication) = order.replication.as_ref().filter(is_for_caller) else {
            return v1::RenewLeaseResponse { refusal: "the standby has no order to follow this node".to_owned(), ..Default::default() };
        };
        (self.heard_ms, self.step) = (now_ms, replication.step);
        let settings = replication.settings.unwrap_or_default();
        let [sent, stored] = [&request.snapshot, &image.newest].map(|snapshot| snapshot.as_ref().map(v1::ReplicaSnapshot::position));
        let refusal = if !settings.is_auto() {
            ""
        } else if sent.is_none_or(|(term, _)| term != replication.term) || stored < sent {
            "the standby has no current snapshot"
        } else if image.is_damaged || image.is_broken {
            "the standby is damaged"
        } else if request.age_ms.saturating_add(LEASE_MS) > settings.loss_limit_ms() {
            "the standby is further behind than max_loss allows"
        } else {
            self.granted_ms = now_ms;
            ""
        };
        let granted = settings.is_auto() && refusal.is_empty();
        v1::RenewLeaseResponse { granted, refusal: refusal.to_owned(), wants_last_snapshot: order.wants_last_snapshot }
    }

    /// Whether the primary has been silent for `failover_after` in the current step.
    pub fn is_primary_silent(&mut self, replication: &v1::Replication, now_ms: u64) -> bool {
        if self.step != replication.step {
            (self.heard_ms, self.step) = (now_ms, replication.step);
        }
        now_ms >= self.heard_ms + replication.settings.unwrap_or_default().silence_limit_ms()
    }

    /// How long an order to promote has to wait.
    #[must_use]
    pub const fn wait_ms(&self, replication: &v1::Replication, now_ms: u64) -> u64 {
        if replication.awaits_lease { (self.granted_ms + EXPIRY_MS).saturating_sub(now_ms) } else { 0 }
    }
}
