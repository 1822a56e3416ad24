//! Brings the records in line with the nodes' images after a restore, an `adopt`, or a host that has joined again.

use rcon_proto::v1::{self, ReplicaAction, ReplicationPhase};
use rcon_types::NodeId;

use super::{GRACE_MS, Standbys, choice::is_capable, detached, store, with_nodes};
use crate::volumes::{commands::is_unavailable, tasks::is_down};

impl Standbys<'_> {
    /// Makes a node the primary of an image whose volumes its slots have claimed.
    pub(super) fn follow_copies(self) -> Option<v1::Replication> {
        let mut images = self.reports.iter().flat_map(|(node, images)| images.iter().map(move |image| (*node, image)));
        images.find_map(|(node, image)| self.follow_image(node, image))
    }

    fn follow_image(self, node: NodeId, image: &v1::ReplicaStatus) -> Option<v1::Replication> {
        let known = self.state.replication(image.id);
        if known.is_some_and(|record| !self.copies(record).is_empty())
            || image.live_volumes.iter().any(|name| self.state.replication_of(name, node).is_some())
            || (image.action() == ReplicaAction::Revert && image.error.is_empty())
        {
            return None;
        }
        let old = known.cloned().unwrap_or_else(|| v1::Replication { id: image.id, settings: image.settings, ..Default::default() });
        let record = with_nodes(v1::Replication { volumes: image.live_volumes.clone(), ..old.clone() }, Some(node), old.standby());
        let copies = self.copies(&record);
        if copies.is_empty() || copies.iter().any(|copy| !copy.is_mountable() || is_unavailable(self.state, copy)) {
            return None;
        }
        Some(match known.and_then(|_| self.resolve_doubt(&record)) {
            Some(adopted) => adopted,
            None if image.term < old.term || old.phase() == ReplicationPhase::InDoubt => self.enter(&record, ReplicationPhase::InDoubt),
            // Without a step it is unconfirmed, so all nodes are asked for their images first.
            None => v1::Replication { term: image.term, step: None, ..self.enter(&record, ReplicationPhase::Active) },
        })
    }

    /// Begins a new term if an operator has adopted the primary's copy since the last step.
    pub(super) fn resolve_doubt(self, record: &v1::Replication) -> Option<v1::Replication> {
        let is_adopted = |copy: &&v1::VolumeCopy| {
            let generations = self.state.claims_on(&copy.name, copy.node()).map(|claim| claim.generation.unwrap_or_default());
            let oldest = generations.map(|generation| v1::Term { epoch: generation.epoch, index: generation.index }).min();
            oldest > record.step && oldest.is_some_and(|oldest| oldest.epoch >= self.state.epoch())
        };
        let active = || self.enter(record, ReplicationPhase::Active);
        let adopted = || v1::Replication { term: self.next_term(record), promoted: None, rollback_to: 0, ..active() };
        self.copies(record).iter().any(is_adopted).then(adopted)
    }

    /// Only a restore or a recovery loses terms, and each raises the epoch.
    pub(super) fn has_later_term(self, record: &v1::Replication) -> bool {
        self.state.epoch() > 1 && self.images(record.id).any(|(_, image)| image.term > record.term)
    }

    /// Once the nodes that are up have reported, the primary of the highest term wins. If it is not among them, or was handing over, the
    /// slots wait.
    pub(super) fn confirm(self, record: &v1::Replication) -> Option<v1::EditVolumes> {
        let silent = self.state.nodes().filter(|(id, node)| is_capable(node) && !self.reports.contains_key(id)).map(|(id, _)| id);
        if silent.chain(self.state.nodes_without_inventory()).any(|node| !is_down(self.state, node)) {
            return None;
        }
        let term = self.images(record.id).filter_map(|(_, image)| image.term).chain(record.term).max();
        // A later term would have begun on the standby, so that is waited for even while it is down.
        if term == record.term && record.standby().is_some_and(|node| self.state.node(node).is_some() && !self.reports.contains_key(&node))
        {
            return self.resolve_doubt(record).map(store);
        }
        let live: Vec<_> = self.images(record.id).filter(|(_, image)| image.term == term && !image.live_volumes.is_empty()).collect();
        let mut known = record.clone();
        let unknown = self.images(record.id).map(|(node, _)| node).filter(|node| record.nodes().all(|other| other != *node));
        known.former_ids.extend(unknown.map(rcon_proto::convert::id_bytes));
        let is_plain = |copy: &&v1::VolumeCopy| copy.used && !is_unavailable(self.state, copy);
        let has_volumes = self.image(record.id, record.primary()).is_some_and(|image| !image.live_volumes.is_empty());
        let phase = match live[..] {
            // If it was sealed in this very step, only the recorded standby could have been promoted, and that has reported.
            [(node, image)] if (!image.sealed || image.is_sealed_in(record)) && record.primary() == Some(node) => {
                (known.term, known.volumes) = (term, image.live_volumes.clone());
                ReplicationPhase::Active
            }
            [(node, image)] if !image.sealed && term > record.term => {
                let contents = v1::ReplicaSnapshot { volumes: image.live_volumes.clone(), ..Default::default() };
                let mut edit = self.switch(&known, node, &contents, None);
                edit.replications.iter_mut().for_each(|record| (record.term, record.promoted) = (term, None));
                return Some(edit);
            }
            [] if term == record.term => match record.phase() {
                ReplicationPhase::Promoting | ReplicationPhase::Converting => record.phase(),
                // The primary had not begun the rollback, and nobody waits for it any more.
                _ if record.rollback_to != 0 && has_volumes => ReplicationPhase::Active,
                // The volumes were converted back after the backup.
                _ if self.is_ready(record.primary()) && self.copies(record).iter().all(is_plain) => return Some(store(detached(&known))),
                _ => ReplicationPhase::Active,
            },
            // Nodes find a restored manager one by one, and count as down until then.
            [] if self
                .state
                .nodes()
                .any(|(id, node)| !self.reports.contains_key(&id) && self.now_ms < node.state_changed_ms + GRACE_MS) =>
            {
                return None;
            }
            _ => ReplicationPhase::InDoubt,
        };
        Some(store(self.enter(&known, phase)))
    }
}
