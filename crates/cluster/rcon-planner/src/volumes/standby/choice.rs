//! Which node is the standby.

use rcon_proto::{
    replication::MAX_REPLICAS,
    v1::{self, Availability},
};
use rcon_types::NodeId;

use super::{GRACE_MS, Standbys};
use crate::{constraint, platform::architecture, scheduler::check_node, spec::supports_platform, volumes::moves::mounting_template};

/// How long a standby that has a snapshot may be down or failing before another node takes its place.
const REPLACE_AFTER_MS: u64 = 3_600_000;

pub(super) fn is_capable(node: &v1::Node) -> bool {
    check_support(node).is_ok()
}

/// Why a node cannot have any image.
pub(crate) fn check_support(node: &v1::Node) -> Result<(), &str> {
    let support = node
        .description
        .as_ref()
        .and_then(|node| node.standby_support.as_ref())
        .ok_or("it has not reported whether it supports standbys")?;
    if support.usable { Ok(()) } else { Err(&support.reason) }
}

impl Standbys<'_> {
    /// The standby that the record should have. One that does not work stays while there is no other.
    pub(super) fn choose_standby(self, record: &v1::Replication) -> Option<NodeId> {
        let present = record.standby().filter(|node| self.state.node(*node).is_some());
        if !record.wants_standby() {
            // The destination of a move, and afterwards its source, until that has removed its volumes.
            return present.filter(|node| record.awaits_scrub || self.check_names(record, *node).is_err());
        }
        if present.is_some_and(|node| !self.needs_replacing(record, node)) {
            return present;
        }
        // A node with a snapshot needs only an increment. Other nodes that were tried come last, in the order in which they were.
        let own_architecture = record.primary().and_then(|primary| self.state.node(primary)).and_then(architecture);
        let rank = |(id, node): &(NodeId, &v1::Node)| {
            // The files of some databases, such as PostgreSQL's indexes, depend on the architecture.
            let is_foreign = architecture(node) != own_architecture;
            let is_behind_nat = node.description.as_ref().is_some_and(|description| description.behind_nat);
            let has_parent = present.is_none() && self.image(record.id, Some(*id)).is_some_and(|image| image.newest.is_some());
            let tried = record.former_ids.iter().position(|former| *former == node.id);
            (!has_parent, tried, is_foreign, is_behind_nat, self.other_images(record, *id))
        };
        let must_take_over = present.is_some() && self.is_drained(record.primary());
        let check = |id: NodeId| if must_take_over { self.check_destination(record, id) } else { self.check_standby(record, id) };
        let eligible = self.state.nodes().filter(|(id, _)| Some(*id) != present && check(*id).is_ok());
        eligible.min_by_key(rank).map(|(id, _)| id).or(present)
    }

    fn needs_replacing(self, record: &v1::Replication, id: NodeId) -> bool {
        let Some(node) = self.state.node(id).filter(|_| self.has_lasted(record, GRACE_MS)) else { return false };
        let is_long_ago = |time_ms: u64| self.now_ms.saturating_sub(time_ms) >= REPLACE_AFTER_MS;
        // After the primary's disk was rolled back, the standby has the better copy.
        let [sent, received] = [record.primary(), Some(id)].map(|node| Some(self.image(record.id, node)?.newest.as_ref()?.position()));
        if sent.is_some() && received > sent && self.recovery_point(record).is_some() {
            return false;
        }
        // A drain does not finish until a standby can take the slots.
        let blocks_drain = self.is_drained(record.primary()) && self.check_destination(record, id).is_err();
        if !self.is_ready(Some(id)) {
            return self.now_ms.saturating_sub(node.state_changed_ms) >= if blocks_drain { GRACE_MS } else { REPLACE_AFTER_MS };
        }
        let interval_ms = record.settings.unwrap_or_default().interval_ms;
        let is_stale = self.recovery_point(record).is_none_or(|point| is_long_ago(point.taken_ms.saturating_add(interval_ms)));
        let is_primarys_fault =
            self.has_faulty_primary(record) && self.image(record.id, Some(id)).is_none_or(|image| image.error.is_empty());
        (is_stale && self.reports.contains_key(&id) && self.error(record).is_some() && !is_primarys_fault)
            || blocks_drain
            || (self.is_settled(id) && self.check_promotable(record, id).is_err())
    }

    /// False for a node that has just returned. A former primary then still has to remove its volumes.
    pub(super) fn is_settled(self, id: NodeId) -> bool {
        self.state.node(id).is_none_or(|node| self.now_ms.saturating_sub(node.state_changed_ms) >= GRACE_MS)
    }

    /// Why the slots could not run on a standby, even while that is active and has room.
    pub(super) fn check_promotable(self, record: &v1::Replication, id: NodeId) -> Result<(), String> {
        self.check_names(record, id)?;
        let node = self.state.node(id).ok_or("it was removed")?;
        self.claims(record).filter_map(|claim| mounting_template(self.state, claim)).try_for_each(|template| {
            let (task, service) = (template.task.as_ref(), &template.service_name);
            if !constraint::satisfied(task, node) {
                return Err(format!("it does not satisfy the constraints of service `{service}`"));
            }
            if supports_platform(task, node) {
                Ok(())
            } else {
                Err(format!("the image of service `{service}` is not for its architecture"))
            }
        })
    }

    /// Why a node cannot become the standby.
    pub(super) fn check_standby(self, record: &v1::Replication, id: NodeId) -> Result<(), String> {
        if record.primary() == Some(id) {
            return Err("it is the primary".to_owned());
        }
        self.check_capacity(record, id)?;
        let node = self.state.node(id).filter(|node| node.availability() == Availability::Active).ok_or("it is paused or drained")?;
        self.check_names(record, id)?;
        self.claims(record).filter_map(|claim| mounting_template(self.state, claim)).try_for_each(|template| {
            let why = check_node(self.state, template, node);
            why.map_err(|filter| format!("service `{}` cannot run there ({})", template.service_name, filter.explain(1)))
        })
    }

    /// Why a node cannot hold the image.
    pub(super) fn check_capacity(self, record: &v1::Replication, id: NodeId) -> Result<(), String> {
        check_support(self.state.node(id).filter(|_| self.is_ready(Some(id))).ok_or("it is down")?)?;
        if self.other_images(record, id) < MAX_REPLICAS { Ok(()) } else { Err(format!("it has {MAX_REPLICAS} such volumes")) }
    }

    /// A node has one volume of a name, so a promotion needs the names to be free.
    pub(super) fn check_names(self, record: &v1::Replication, id: NodeId) -> Result<(), String> {
        for name in &record.volumes {
            if self.state.volume_copy(name, id).is_some_and(v1::VolumeCopy::is_current) {
                return Err(format!("other slots use its own volume `{name}`"));
            }
            if self.state.reported_volume(name, id).is_some() {
                let host = super::host(self.state, record, Some(id));
                return Err(format!("it has another volume `{name}`, which `rconctl volume rm --force --node {host} {name}` deletes"));
            }
        }
        Ok(())
    }

    fn other_images(self, record: &v1::Replication, id: NodeId) -> usize {
        self.state.replications().filter(|other| other.id != record.id && other.nodes().any(|node| node == id)).count()
    }
}
