//! A model host: its connection to the managers, its volumes with their contents, and a worker for each task.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use rcon_agent::tasks::{Action, Assigned, Assignment, Occupant};
use rcon_proto::{
    binds::is_path,
    v1::{self, VolumeContent, op::Op},
};
use rcon_state::State;
use rcon_types::TaskId;

use super::{
    random::Random,
    worker::{Surroundings, Worker},
};
use crate::harness::{agent::report, log::node_id};

/// By the number in their host names. Those that are lost for good stay in it.
pub type Hosts = BTreeMap<u16, Host>;

/// The contents of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Files {
    /// Given by the first write or by an import, and kept by a move.
    pub id: u64,
    pub writes: u64,
}

/// A volume, or a directory that tasks bind.
#[derive(Debug, Clone)]
pub struct Volume {
    /// Of a directory: when its host made the marks that it keeps beside it, or 0.
    pub created_ms: u64,
    pub files: Option<Files>,
    pub generation: u64,
    pub is_unused: bool,
    pub is_lost: bool,
    /// The files on a disk that is not mounted.
    pub unmounted: Option<Files>,
    pub copy_id: u64,
    pub is_imported: bool,
    /// The last claim under which each slot was started with it.
    pub uses: BTreeMap<(String, u64), v1::VolumeUse>,
    /// Whether a command has told the operator that no slot mounts it again. Only the invariants read this.
    pub is_given_up: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    On,
    Off,
    Destroyed,
}

pub struct Host {
    /// The number of its node id, which changes when it joins again.
    pub node: u16,
    pub power: Power,
    /// Whether it has left the cluster, or has heard that it was removed.
    pub has_left: bool,
    /// Whether its messages reach the managers, and theirs reach it.
    pub sends: bool,
    pub hears: bool,
    /// Whether tasks may start with volumes that have a standby.
    pub serves_image: bool,
    pub last_heartbeat_ms: u64,
    pub volumes: BTreeMap<String, Volume>,
    pub workers: BTreeMap<TaskId, Worker>,
    /// The paths that the managers have asked its daemon to report.
    pub bound_paths: BTreeSet<String>,
    /// The last report of its volumes that was acknowledged, and one that is on its way.
    pub stored_report: Option<v1::ReportVolumesRequest>,
    pub sent_report: Option<v1::ReportVolumesRequest>,
    /// The epoch of its assignments, while it has a session.
    epoch: Option<u64>,
}

impl Volume {
    pub const fn new(created_ms: u64) -> Self {
        Self {
            created_ms,
            files: None,
            generation: created_ms,
            is_unused: false,
            is_lost: false,
            uses: BTreeMap::new(),
            is_given_up: false,
            unmounted: None,
            copy_id: 0,
            is_imported: false,
        }
    }

    /// A directory that no task with a claim has used.
    pub const fn unmarked() -> Self {
        Self::new(0)
    }

    pub const fn is_marked(&self) -> bool {
        self.created_ms != 0
    }

    pub fn report(&self, name: &str, has_writer: bool) -> v1::NodeVolume {
        let content = match self.files {
            Some(_) => VolumeContent::Data,
            None if self.is_lost => VolumeContent::Lost,
            None if has_writer => VolumeContent::InUse,
            None if self.is_unused => VolumeContent::Unused,
            None => VolumeContent::Empty,
        };
        let Self { created_ms, copy_id, is_imported: imported, .. } = *self;
        let uses = self.uses.values().cloned().collect();
        v1::NodeVolume { name: name.to_owned(), created_ms, content: content.into(), uses, copy_id, imported, ..Default::default() }
    }

    pub const fn store_id(&mut self, id: u64) {
        (self.copy_id, self.is_imported) = (id, false);
    }
}

/// How the workers of a host behave in one step.
#[derive(Clone, Copy)]
pub struct Conditions {
    /// Some are slow.
    pub faults: bool,
    pub checks_rivals: bool,
}

impl Host {
    pub const fn new(node: u16, now_ms: u64) -> Self {
        Self {
            node,
            power: Power::On,
            has_left: false,
            sends: true,
            hears: true,
            serves_image: false,
            last_heartbeat_ms: now_ms,
            volumes: BTreeMap::new(),
            workers: BTreeMap::new(),
            bound_paths: BTreeSet::new(),
            stored_report: None,
            sent_report: None,
            epoch: None,
        }
    }

    pub fn is_heard(&self) -> bool {
        self.power == Power::On && self.sends && !self.has_left
    }

    pub fn is_connected(&self) -> bool {
        self.is_heard() && self.hears
    }

    pub const fn has_session(&self) -> bool {
        self.epoch.is_some()
    }

    /// Takes the node's assignments.
    pub fn receive(&mut self, state: &State) {
        let Some(node) = state.node(node_id(self.node)) else { return self.leave() };
        let is_new_session = self.epoch.replace(state.epoch()) != Some(state.epoch());
        if is_new_session {
            (self.stored_report, self.sent_report) = (None, None);
        }
        for (id, worker) in &mut self.workers {
            if state.task(*id).is_none_or(|task| task.node_id != node.id || task.assigned_ms == 0) {
                worker.assignment = Assignment::Removed;
            }
        }
        for (id, task) in state.tasks_of_node(node_id(self.node)) {
            let assigned = |template| Assigned { task: Arc::new(task.clone()), template, confirmed: true };
            match self.workers.get_mut(&id) {
                Some(worker) if !is_new_session && worker.task.version == task.version => {}
                Some(worker) => {
                    let assigned = assigned(worker.template.clone());
                    (worker.task, worker.assignment) = (assigned.task.clone(), Assignment::Assigned(assigned));
                }
                None => drop(self.workers.insert(id, Worker::new(assigned(Arc::new(state.template_of(task).unwrap().clone())), node))),
            }
        }
    }

    /// Stops its tasks, and keeps its volumes.
    pub fn leave(&mut self) {
        (self.has_left, self.epoch) = (true, None);
        self.workers.values_mut().for_each(|worker| worker.assignment = Assignment::Removed);
    }

    pub const fn end_session(&mut self) {
        self.epoch = None;
    }

    pub fn restart_daemon(&mut self) {
        self.end_session();
        self.bound_paths.clear();
        self.workers.values_mut().for_each(|worker| worker.restart_daemon(false));
    }

    pub fn power_off(&mut self, now_ms: u64) {
        (self.power, self.epoch) = (Power::Off, None);
        self.bound_paths.clear();
        for worker in self.workers.values_mut() {
            worker.exit(255, now_ms);
            worker.restart_daemon(true);
        }
    }

    /// Lets each worker act, and returns what they did.
    pub fn work(&mut self, state: &State, now_ms: u64, random: &mut Random, conditions: Conditions) -> Vec<(TaskId, Action)> {
        let Conditions { faults, checks_rivals } = conditions;
        let managers = self.is_connected().then_some(state);
        let mut around = Surroundings { now_ms, volumes: &mut self.volumes, managers, random, faults, serves_image: self.serves_image };
        self.workers.values_mut().for_each(|worker| worker.advance(now_ms));
        let occupants = |workers: &BTreeMap<TaskId, Worker>| -> Vec<Occupant> {
            workers.values().filter_map(|worker| worker.occupant.clone()).filter(|_| checks_rivals).collect()
        };
        let (mut others, mut done) = (occupants(&self.workers), Vec::new());
        for id in self.workers.keys().copied().collect::<Vec<_>>() {
            let is_running = |task: &[u8]| self.workers.values().any(|other| other.task.id[..] == *task && other.is_running());
            let has_primaries = self.workers[&id].task.primary_task_ids.iter().all(|primary| is_running(primary));
            self.workers.get_mut(&id).unwrap().observe_primaries(has_primaries);
            while !(faults && around.random.one_in(4)) {
                let Some(action) = self.workers.get_mut(&id).and_then(|worker| worker.work(&others, &mut around)) else { break };
                if action == Action::Remove {
                    self.workers.remove(&id);
                }
                others = occupants(&self.workers);
                done.push((id, action));
            }
        }
        done
    }

    /// The statuses that the node's assignments do not show yet.
    pub fn reports(&self) -> Vec<Op> {
        let assigned = self.workers.values().filter(|worker| matches!(worker.assignment, Assignment::Assigned(_)));
        assigned
            .filter_map(|worker| Some(report(&worker.task, worker.status.clone().filter(|status| worker.task.needs(status))?)))
            .collect()
    }

    pub fn inventory(&self) -> v1::ReportVolumesRequest {
        let summary = |(name, volume): (&String, &Volume)| volume.report(name, self.has_writer(name));
        let known = self.volumes.iter().filter(|(name, volume)| !is_path(name) || volume.is_marked() || self.bound_paths.contains(*name));
        let absent = |path: &String| v1::NodeVolume { name: path.clone(), content: VolumeContent::Absent.into(), ..Default::default() };
        let unknown = self.bound_paths.iter().filter(|path| !self.volumes.contains_key(*path));
        v1::ReportVolumesRequest { volumes: known.map(summary).chain(unknown.map(absent)).collect(), truncated: false }
    }

    pub fn has_writer(&self, volume: &str) -> bool {
        self.workers.values().any(|worker| worker.is_running() && worker.mounts.iter().any(|(name, writes)| name == volume && *writes))
    }

    /// Whether a container has the volume, other than those of finished tasks.
    pub fn has_users(&self, volume: &str) -> bool {
        let is_finished = |worker: &Worker| matches!(&worker.assignment, Assignment::Assigned(own) if own.task.state().is_finished());
        self.workers.values().any(|worker| worker.holds(volume) && (worker.is_running() || !is_finished(worker)))
    }

    /// Removes a volume with the containers of finished tasks. False if it has other users.
    pub fn remove_volume(&mut self, volume: &str) -> bool {
        if self.has_users(volume) {
            return false;
        }
        self.workers.values_mut().filter(|worker| worker.holds(volume)).for_each(Worker::remove_container);
        self.volumes.remove(volume);
        true
    }
}
