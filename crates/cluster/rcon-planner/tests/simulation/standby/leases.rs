//! A model of a node's clock, leases and fence. The real rules decide what is granted, and how long a promotion waits.

use std::collections::BTreeMap;

use rcon_proto::{
    lease::{Grants, Lease},
    v1::{self, FenceOrder, ReplicaAction},
};
use rcon_types::NodeId;

use super::{Bug, images::Node, world::VOLUME};
use crate::harness::log::node_id;

/// What the daemon has only in memory.
#[derive(Default)]
pub struct Memory {
    pub lease: Option<Lease>,
    /// By the id of the image.
    pub grants: BTreeMap<u64, Grants>,
    /// The last snapshot that the standby has stored, and when it was taken by this node's clock.
    pub acknowledged: Option<(v1::ReplicaSnapshot, u64)>,
    pub is_leaving: bool,
    /// It waits to be disarmed before a planned stop.
    pub is_stopping: bool,
}

/// A request for a lease, or its answer, on its way.
pub struct Renewal {
    pub from: NodeId,
    pub to: NodeId,
    pub request: v1::RenewLeaseRequest,
    /// By the primary's clock.
    pub requested_ms: u64,
    pub answer: Option<v1::RenewLeaseResponse>,
}

impl Node {
    /// Whether a packet of its database would leave the container.
    pub fn can_answer(&self) -> bool {
        self.fence.is_none_or(|closes_ms| self.clock_ms < closes_ms)
    }

    /// The order by which it is a primary.
    pub fn serving(&self) -> Option<&v1::ReplicaOrder> {
        let has_volume = |order: &&v1::ReplicaOrder| {
            self.images.get(&order.replication.as_ref().unwrap().id).is_some_and(|image| !image.status.live_volumes.is_empty())
        };
        self.orders.iter().filter(has_volume).find(|order| matches!(order.action(), ReplicaAction::Serve | ReplicaAction::HandOver))
    }

    /// Follows the orders for the fence, fills in the reports, and returns the request for a lease.
    pub fn keep_leases(&mut self, bug: Option<Bug>) -> Option<Renewal> {
        let now_ms = self.clock_ms;
        for order in &self.orders {
            let record = order.replication.as_ref().unwrap();
            let grants = self.memory.grants.entry(record.id).or_insert_with(|| Grants::new(now_ms));
            let Some(status) = self.images.get_mut(&record.id).map(|image| &mut image.status) else { continue };
            status.primary_is_silent = order.action() == ReplicaAction::Receive && grants.is_primary_silent(record, now_ms);
            (status.has_lease, status.fenced_step, status.disarm_reason, status.is_leaving) = (false, None, String::new(), false);
            if order.fence() == FenceOrder::Remove && !status.live_volumes.is_empty() {
                self.fence = None;
            }
        }
        let Some(order) = self.serving().cloned() else {
            // The fence is in the container's namespace.
            self.fence.take_if(|_| !self.host.has_writer(VOLUME));
            (self.memory.lease, self.memory.acknowledged) = (None, None);
            return None;
        };
        let record = order.replication.as_ref().unwrap();
        let lease = self.memory.lease.get_or_insert_with(|| Lease::new(record, now_ms));
        lease.follow(record, now_ms);
        self.memory.is_leaving |= lease.must_hand_over(now_ms);
        let status = &mut self.images.get_mut(&record.id).unwrap().status;
        let must_disarm = record.settings.unwrap().is_auto() && (lease.is_failing(now_ms) || self.memory.is_stopping);
        if order.fence() == FenceOrder::Enforce {
            self.fence = lease.remaining_ms(now_ms).map(|left_ms| now_ms + left_ms).or(self.fence).or(Some(0));
            self.fence.take_if(|_| bug == Some(Bug::HasNoFence) || (must_disarm && bug == Some(Bug::DisarmsWithoutTheLeader)));
            status.fenced_step = record.arming_step.filter(|_| lease.is_healthy(now_ms));
        }
        (status.has_lease, status.is_leaving) = (lease.is_healthy(now_ms), self.memory.is_leaving);
        status.disarm_reason = if must_disarm { "no lease" } else { "" }.to_owned();
        let (snapshot, taken_ms) = self.memory.acknowledged.clone().unzip();
        let age_ms = taken_ms.filter(|_| bug != Some(Bug::IgnoresTheLag)).map_or(0, |taken_ms| now_ms - taken_ms);
        let request = v1::RenewLeaseRequest { id: record.id, term: record.term, snapshot, age_ms };
        Some(Renewal { from: node_id(self.host.node), to: record.standby()?, request, requested_ms: now_ms, answer: None })
    }

    pub fn answer(&mut self, renewal: &Renewal) -> Option<v1::RenewLeaseResponse> {
        let id = renewal.request.id;
        let order = self.orders.iter().find(|order| order.replication.as_ref().unwrap().id == id)?;
        let image = &self.images.get(&id)?.status;
        Some(self.memory.grants.get_mut(&id)?.answer(order, image, (renewal.from, &renewal.request), self.clock_ms))
    }

    /// The daemon drops the calls to an earlier standby, or of an earlier term.
    pub fn take_answer(&mut self, renewal: &Renewal, answer: &v1::RenewLeaseResponse) {
        let Some(record) = self.serving().and_then(|order| order.replication.clone()) else { return };
        if let Some(lease) =
            self.memory.lease.as_mut().filter(|_| (record.term, record.standby()) == (renewal.request.term, Some(renewal.to)))
        {
            lease.follow(&record, self.clock_ms);
            lease.record(renewal.requested_ms, answer);
        }
    }
}
