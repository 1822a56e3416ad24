//! The claims of slots on volumes: an assignment makes them, and they last once a task may have run. A task that changes an anonymous
//! volume makes one too.

use rcon_proto::{
    binds::{is_path, is_runtime_path},
    convert,
    v1::{self, TaskState},
};
use rcon_types::{NodeId, TaskId, VolumeName};

use super::{Halt, Transition};
use crate::{Claimed, CopyState};

/// The most anonymous volumes of one task that its slot claims.
const MAX_ANONYMOUS_VOLUMES: usize = 64;

/// A slot that is about to run on a node.
#[derive(Clone, Copy)]
pub(super) struct Claimant<'a> {
    pub service: &'a str,
    pub slot: u64,
    pub node: NodeId,
}

impl Transition {
    /// Whether what the scheduler relied on still holds for each volume.
    pub(super) fn may_claim(&self, claimant: Claimant<'_>, volumes: &[v1::PlannedVolume]) -> bool {
        self.state.all_pins().next().is_none() && volumes.iter().all(|volume| self.may_claim_one(claimant, volume))
    }

    fn may_claim_one(&self, Claimant { service, slot, node }: Claimant<'_>, volume: &v1::PlannedVolume) -> bool {
        let (state, name) = (&self.state, &volume.name);
        let (here, reported) = (state.volume_copy(name, node), state.reported_volume(name, node));
        if self.check_volume_name(name).is_err() || here.is_some_and(|copy| state.is_copy_closed(copy)) {
            return false;
        }
        let is_external_here = reported.map_or(volume.declared_external, v1::NodeVolume::is_external);
        let claim = state.volume_claim(service, slot, name);
        if let Some((claimed, copy)) = claim.and_then(|claim| Some((claim.node()?, state.volume_copy(name, claim.node()?)?))) {
            let is_replaceable = volume.declared_external && (copy.external || state.is_copy_missing(copy));
            return claimed == node || is_replaceable || (copy.external && is_external_here);
        }
        let is_new = !here.is_some_and(v1::VolumeCopy::is_current)
            && !volume.declared_external
            && !is_external_here
            && !reported.is_some_and(|volume| state.may_have_data(volume));
        let is_further_replica =
            || claim.is_none() && state.volume_copies(name).any(|(_, copy)| copy.is_current() && state.may_copy_again(copy, service));
        !is_new || is_further_replica() || state.foreign_copies(name, service) == volume.foreign_copies
    }

    /// Records that a slot mounts a volume. An external volume that the mount describes in full is the same everywhere, and needs no claim.
    pub(super) fn claim(&mut self, claimant: Claimant<'_>, volume: &v1::PlannedVolume) -> Option<v1::TaskVolume> {
        let (Claimant { service, slot, node }, name) = (claimant, &volume.name);
        let reported = self.state.reported_volume(name, node).cloned();
        let old = self.state.volume_claim(service, slot, name).cloned();
        let kept = old.as_ref().filter(|old| old.node() == Some(node)).and_then(|_| self.state.volume_copy(name, node));
        let is_local = reported.as_ref().map_or(kept.is_some_and(|copy| !self.state.is_copy_missing(copy)), |there| !there.is_external());
        if volume.declared_external && !is_local {
            old.iter().for_each(|old| self.release_claim(old));
            return None;
        }
        let replicated = volume.wants_standby || self.state.replication_of(name, node).is_some();
        let as_mounted = |copy| if volume.may_be_empty { v1::VolumeCopy { may_be_empty: true, had_files: false, ..copy } } else { copy };
        if let Some((copy, mut claim)) = kept.cloned().map(as_mounted).zip(old.clone()) {
            if kept != Some(&copy) {
                self.volumes_mut().write_copy(name, node, Some(copy.clone()));
            }
            if claim.epoch != self.state.epoch() {
                claim.epoch = self.state.epoch();
                self.volumes_mut().put_claim(claim.clone());
            }
            return Some(task_volume(&copy, &claim, replicated));
        }
        let (name_of_claim, target) = (name.clone(), volume.target.clone());
        let claim = self.dated(v1::VolumeClaim { service: service.to_owned(), slot, name: name_of_claim, target, ..Default::default() });
        let reset = old.as_ref().map_or(0, |old| old.reset);
        let copy = self.state.volume_copy(name, node).filter(|copy| copy.is_current()).cloned().unwrap_or_else(|| {
            self.new_copy(claimant, name, reported.as_ref(), old.as_ref().map_or_else(|| self.awaited_reset(name), |old| old.reset))
        });
        let copy = as_mounted(copy);
        // The slot takes the place of the same slot of a removed service. The claims of the creator and of slots that were scaled away
        // stay, as those would otherwise get a new volume when they come back.
        let is_replaced = |other: &&v1::VolumeClaim| {
            other.slot == slot && other.service != copy.creator && self.state.service_by_name(&other.service).is_none()
        };
        let replaced: Vec<v1::VolumeClaim> = self.state.claims_on(name, Some(node)).filter(is_replaced).cloned().collect();
        replaced.iter().for_each(|other| self.volumes_mut().remove_claim(other));
        old.iter().for_each(|old| self.release_claim(old));
        let claimed = task_volume(&copy, &claim, replicated);
        // Such a claim must not end with a task that never starts: it may be the only record of which copy is the right one.
        // After a restore the slot may have run here under a later claim than `old`. The time of the new one would hide that.
        let has_run_here = old.as_ref().zip(reported.as_ref()).is_some_and(|(old, volume)| {
            volume.uses.iter().any(|used| used.service == service && used.slot == slot && used.is_later_than(old))
        });
        let started = !replaced.is_empty() || (has_run_here && copy.used) || (copy.external && old.is_some_and(|old| old.started));
        let (node_id, pattern) = (copy.node_id.clone(), volume.pattern.clone());
        self.volumes_mut().write_copy(name, node, Some(copy));
        self.volumes_mut().put_claim(v1::VolumeClaim { node_id, started, reset, pattern, ..claim });
        Some(claimed)
    }

    /// Gives a task's slot the anonymous volumes that the task has just changed, except where the slot has one already.
    ///
    /// Through `volumes_from`, several slots report one volume. Each claims it, whichever is first.
    pub(super) fn claim_changed_volumes(&mut self, task: &v1::Task, changed: Vec<v1::AnonymousVolume>) {
        let Some(node) = task.node().filter(|_| task.slot > 0 && !changed.is_empty()) else { return };
        let Some(service) = self.state.template_of(task).map(|template| template.service_name.clone()) else { return };
        for v1::AnonymousVolume { name, target, .. } in changed.into_iter().take(MAX_ANONYMOUS_VOLUMES) {
            let is_taken = self.state.volume_copies(&name).any(|(other, copy)| other != node || !copy.is_current())
                || self.state.claims_of_slot(&service, task.slot).any(|claim| claim.target == target);
            if is_taken || name.parse::<VolumeName>().is_err() || !target.starts_with('/') {
                continue;
            }
            if self.state.volume_copy(&name, node).is_none() {
                // No label can say that its service empties it.
                let copy = self.new_copy(Claimant { service: &service, slot: task.slot, node }, &name, None, 0);
                self.store_copy(self.observed(v1::VolumeCopy { used: true, may_be_empty: true, ..copy }));
            }
            let (service, node_id) = (service.clone(), task.node_id.clone());
            let claim =
                self.dated(v1::VolumeClaim { service, slot: task.slot, name, node_id, started: true, target, ..Default::default() });
            self.volumes_mut().put_claim(claim);
        }
        // A service that was created again under this name may have a task in the slot already.
        if self.state.service_named(&service).is_some_and(|current| current.id != task.service_id) {
            self.decide_again([service].into());
        }
    }

    /// The claim with the current epoch, and later than every known claim of its slot, also one from lost history or from another cluster.
    pub(super) fn dated(&self, claim: v1::VolumeClaim) -> v1::VolumeClaim {
        let (state, epoch) = (&self.state, self.state.epoch());
        let stored = state.volume_claim(&claim.service, claim.slot, &claim.name).map(Claimed::generation);
        let uses = state.reported_volumes(&claim.name).flat_map(|(_, volume)| &volume.uses).filter(|used| used.slot == claim.slot);
        let (mut next, mut claimed_ms) = ((epoch, self.index), self.time_ms.max(1));
        for (generation, time_ms) in uses.map(Claimed::generation).chain(stored) {
            next = next.max(generation.map_or(next, |known| (known.epoch, known.index.saturating_add(1))));
            claimed_ms = claimed_ms.max(time_ms.saturating_add(1));
        }
        let generation = state.has_copy_ids().then_some(v1::ClaimGeneration { epoch: next.0, index: next.1 });
        v1::VolumeClaim { claimed_ms, generation, epoch, ..claim }
    }

    /// The `reset` of the slots that wait for a volume of which no copy is left. They share the next one, whichever slot gets it first.
    fn awaited_reset(&self, name: &str) -> u64 {
        if self.state.volume_copies(name).any(|(_, copy)| copy.is_current()) {
            return 0;
        }
        self.state.claims_on(name, None).map(|claim| claim.reset).max().unwrap_or(0)
    }

    fn new_copy(&self, claimant: Claimant<'_>, name: &str, reported: Option<&v1::NodeVolume>, reset: u64) -> v1::VolumeCopy {
        let used = reported.is_some_and(|volume| self.state.may_have_data(volume) || volume.is_external());
        self.observed(v1::VolumeCopy {
            name: name.to_owned(),
            node_id: convert::id_bytes(claimant.node),
            hostname: self.hostname(claimant.node),
            creator: if used { String::new() } else { claimant.service.to_owned() },
            used,
            reset,
            ..v1::VolumeCopy::default()
        })
    }

    /// Makes the claims of a task last once it may have run, and ends those of one that finished without having started.
    pub(super) fn settle_claims(&mut self, task: &v1::Task) {
        let Some(node) = task.node().filter(|_| !task.volumes.is_empty() && task.state() >= TaskState::Running) else { return };
        let Some(service) = self.state.template_of(task).map(|template| template.service_name.clone()) else { return };
        let says_so = task.state() == TaskState::Rejected || task.status.as_ref().is_some_and(|status| status.never_started);
        let never_started = says_so && task.running_ms == 0;
        for volume in &task.volumes {
            let claim = self.state.volume_claim(&service, task.slot, &volume.name).filter(|claim| claim.node() == Some(node)).cloned();
            let Some((claim, copy)) = claim.zip(self.state.volume_copy(&volume.name, node).cloned()) else { continue };
            if !never_started {
                // A task also claims paths that it does not bind itself, so only a report shows that a path exists.
                let exists = copy.exists || (task.running_ms != 0 && !is_path(&copy.name));
                let confirmed = v1::VolumeCopy { used: true, exists, ..copy.clone() };
                let confirmed = if self.state.has_copy_ids() { self.observed(confirmed) } else { confirmed };
                if !claim.started || confirmed != copy {
                    self.volumes_mut().write_copy(&volume.name, node, Some(confirmed));
                    self.volumes_mut().put_claim(v1::VolumeClaim { started: true, ..claim });
                }
            } else if !claim.started && copy.is_mountable() && self.users(&claim).all(|user| user.id == task.id) {
                self.release_claim(&claim);
                if claim.reset != 0 {
                    self.volumes_mut().put_claim(v1::VolumeClaim { node_id: Default::default(), ..claim });
                }
            }
        }
    }

    /// Stops the tasks that have a claim and are not known to have run. After a restore their slots may have run elsewhere.
    ///
    /// The claims on a copy that is or was being moved, or may have been used, outlast that, so such a copy has to exist from now on. A
    /// format without claims has no copies, and its tasks have no `volumes`, so it does nothing there.
    pub(super) fn stop_unstarted_tasks_with_claims(&mut self) -> Result<(), Halt> {
        let is_lasting = |claim: &v1::VolumeClaim| claim.started || self.users(claim).next().is_none();
        let keeps_claims =
            |copy: &v1::VolumeCopy| copy.used || !copy.is_mountable() || self.state.claims_on(&copy.name, copy.node()).any(is_lasting);
        let is_in_doubt = |copy: &v1::VolumeCopy| copy.is_current() && !(copy.used && copy.exists) && keeps_claims(copy);
        let copies = self.state.all_volume_copies().filter(|(_, copy)| is_in_doubt(copy));
        for (node, copy) in copies.map(|(node, copy)| (node, copy.clone())).collect::<Vec<_>>() {
            self.volumes_mut().write_copy(&copy.name.clone(), node, Some(v1::VolumeCopy { used: true, exists: true, ..copy }));
        }
        let is_unstarted = |task: &v1::Task| task.is_active() && task.running_ms == 0 && !task.volumes.is_empty();
        let ids: Vec<TaskId> = self.state.tasks().filter(|(_, task)| is_unstarted(task)).map(|(id, _)| id).collect();
        ids.into_iter().try_for_each(|id| self.advance_desired_state(id, TaskState::Shutdown))
    }

    /// The unfinished tasks that rely on the claim. They may belong to a service that was created again under the same name.
    fn users<'a>(&'a self, claim: &'a v1::VolumeClaim) -> impl Iterator<Item = &'a v1::Task> {
        let tasks = claim.node().into_iter().flat_map(|node| self.state.tasks_of_node(node)).map(|(_, task)| task);
        tasks.filter(|task| task.slot == claim.slot && task.is_active()).filter(|task| {
            task.volumes.iter().any(|volume| volume.name == claim.name)
                && self.state.template_of(task).is_some_and(|template| template.service_name == claim.service)
        })
    }

    /// Removes a claim. The record of its copy goes with the last claim, unless the node may have data in it.
    fn release_claim(&mut self, claim: &v1::VolumeClaim) {
        self.volumes_mut().remove_claim(claim);
        let Some(node) = claim.node().filter(|node| self.state.claims_on(&claim.name, Some(*node)).next().is_none()) else { return };
        let has_no_data = |copy: &v1::VolumeCopy| !copy.used || copy.external || self.state.is_copy_missing(copy);
        if self.state.volume_copy(&claim.name, node).is_some_and(|copy| copy.is_mountable() && has_no_data(copy)) {
            self.volumes_mut().write_copy(&claim.name, node, None);
        }
    }
}

/// What a task's node checks and stores before the start.
fn task_volume(copy: &v1::VolumeCopy, claim: &v1::VolumeClaim, replicated: bool) -> v1::TaskVolume {
    v1::TaskVolume {
        name: copy.name.clone(),
        must_exist: CopyState::of(copy) == CopyState::Current && !is_runtime_path(&copy.name),
        claimed_ms: claim.claimed_ms,
        identity: copy.identity(),
        generation: claim.generation,
        replicated,
        target: claim.target.clone(),
    }
}
