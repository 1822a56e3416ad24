//! One task on a model host: the agent's real [`step`], with a model of the container that its actions concern.
//!
//! The image's name says what a container does:
//!
//! | image | behaviour |
//! |---|---|
//! | `missing` | is rejected |
//! | `unhealthy` | fails its health check after 40 seconds |
//! | `crash` | exits with 1 after two seconds |
//! | `batch` | exits with 0 after two seconds |
//! | `v2`, `v4` | passes its health check after a second |

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rcon_agent::tasks::{
    Action, Assigned, Assignment, Footprint, Observed, Occupant, PostStart, Sockets, Started, VolumeCheck, never_started, of_failure, step,
};
use rcon_engine::{Exit, Health, HealthStatus};
use rcon_operations::{TaskContainer, TaskRun};
use rcon_proto::{
    binds::is_path,
    v1::{self, TaskState},
};
use rcon_state::{Claimed, State};
use rcon_types::{Failure, FailureKind};

use super::{
    anonymous::{Fresh, TARGET, Writes},
    host::Volume,
    random::Random,
    workloads::sources,
};

pub struct Worker {
    pub assignment: Assignment,
    /// The task as the host last heard of it.
    pub task: Arc<v1::Task>,
    pub template: Arc<v1::Template>,
    /// The names of its volumes and directories, and whether it writes to them. A fresh volume is among them once it has changed.
    pub mounts: Vec<(String, bool)>,
    pub fresh: Option<Fresh>,
    pub status: Option<v1::TaskStatus>,
    /// What other workers know of it.
    pub occupant: Option<Occupant>,
    /// Whether the invariants have yet to see the start of its process.
    pub is_new_run: bool,
    /// Whether the managers had reason to go on without it: its node was down or removed, or their state was restored.
    pub is_abandoned: bool,
    footprint: Arc<Footprint>,
    observed: Observed,
    /// When its process started or exited.
    since_ms: u64,
    /// When its process will have obeyed the stop signal.
    stops_at_ms: Option<u64>,
    is_waiting_for_stop: bool,
}

/// What a worker acts on.
pub struct Surroundings<'a> {
    pub now_ms: u64,
    pub volumes: &'a mut BTreeMap<String, Volume>,
    /// Where secrets come from; none without a connection.
    pub managers: Option<&'a State>,
    pub random: &'a mut Random,
    pub faults: bool,
    pub serves_image: bool,
}

impl Worker {
    pub fn new(assigned: Assigned, node: &v1::Node) -> Self {
        let (task, template) = (assigned.task.clone(), assigned.template.clone());
        let in_slot = |(source, writes): (&str, bool)| (source.replace("{{.Task.Slot}}", &task.slot.to_string()), writes);
        let kept = task.volumes.iter().filter(|claimed| !claimed.target.is_empty()).map(|claimed| (claimed.name.clone(), true));
        let mounts = template.task.iter().flat_map(sources).map(in_slot).chain(kept).collect();
        // The agent takes the fresh volume from the task's container.
        let (fresh, mut created) = (Fresh::of(&template, &task), v1::Task::clone(&task));
        let as_mounted = |fresh: &Fresh| v1::TaskVolume { name: fresh.name.clone(), target: TARGET.to_owned(), ..Default::default() };
        created.volumes.extend(fresh.as_ref().map(as_mounted));
        Self {
            assignment: Assignment::Assigned(assigned),
            mounts,
            fresh,
            footprint: Arc::new(Footprint::of_task(&template, &created, node).unwrap()),
            task,
            template,
            status: None,
            occupant: None,
            is_new_run: false,
            is_abandoned: false,
            observed: Observed::new(None, Started::Never),
            since_ms: 0,
            stops_at_ms: None,
            is_waiting_for_stop: false,
        }
    }

    pub fn image(&self) -> &str {
        &self.template.task.as_ref().unwrap().container.as_ref().unwrap().image
    }

    pub const fn is_running(&self) -> bool {
        matches!(self.observed.container, Some(TaskContainer { run: TaskRun::Running { .. }, .. }))
    }

    pub fn was_restarted(&self) -> bool {
        self.observed.container.as_ref().is_some_and(|container| container.starts > 1)
    }

    /// Whether it has a container with this volume, running or not.
    pub fn holds(&self, volume: &str) -> bool {
        self.observed.container.is_some() && self.mounts.iter().any(|(name, _)| name == volume)
    }

    pub fn remove_container(&mut self) {
        self.observed.container = None;
    }

    /// Notes whether the containers of all its primaries run.
    pub fn observe_primaries(&mut self, are_running: bool) {
        self.observed.awaited_primary = (!are_running).then(|| "its primary".to_owned());
    }

    /// Ends its process, if it has one.
    pub fn exit(&mut self, code: i32, now_ms: u64) {
        if self.is_running() {
            let (duration_ms, stopped) = (Some(now_ms - self.since_ms), self.stops_at_ms.take().is_some());
            self.observed.container.as_mut().unwrap().run = TaskRun::Exited { exit: exit(code, ""), duration_ms, stopped };
            (self.since_ms, self.is_waiting_for_stop) = (now_ms, false);
        }
    }

    /// Loses what the daemon has only in memory.
    pub fn restart_daemon(&mut self, has_rebooted: bool) {
        let started = if has_rebooted && self.observed.started != Started::Never { Started::EarlierBoot } else { self.observed.started };
        self.observed = Observed::new(self.observed.container.take(), started);
        (self.status, self.is_waiting_for_stop) = (None, false);
        match &mut self.assignment {
            Assignment::Assigned(assigned) => assigned.confirmed = false,
            other => *other = Assignment::Unknown,
        }
    }

    /// Lets its process do what it does by itself, and notes whether it runs.
    pub fn advance(&mut self, now_ms: u64) {
        if self.is_running() {
            let mut health = None;
            match (self.image(), now_ms - self.since_ms) {
                _ if self.stops_at_ms.is_some_and(|time_ms| time_ms <= now_ms) => self.exit(143, now_ms),
                ("crash", 2_000..) => self.exit(1, now_ms),
                ("batch", 2_000..) => self.exit(0, now_ms),
                ("unhealthy", 40_000..) => health = Some(HealthStatus::Unhealthy),
                ("v2" | "v4", 1_000..) => health = Some(HealthStatus::Healthy),
                _ => {}
            }
            if let Some(status) = health {
                self.observed.container.as_mut().unwrap().health = Some(Health { status, ..Health::default() });
            }
        }
        self.occupant = self.is_running().then(|| Occupant::new(self.footprint.clone(), &self.assignment));
    }

    /// One round of the agent's loop. Returns the action, unless there is nothing to do at the moment.
    pub fn work(&mut self, others: &[Occupant], around: &mut Surroundings<'_>) -> Option<Action> {
        if self.is_waiting_for_stop {
            return None;
        }
        let has_exited = matches!(self.observed.container, Some(TaskContainer { run: TaskRun::Exited { .. }, .. }));
        let elapsed = Duration::from_millis(around.now_ms - self.since_ms);
        (self.observed.since_start, self.observed.since_exit) = (elapsed, elapsed);
        // Only an unhealthy task is withdrawn by its node here, 40 s after its start.
        self.observed.since_withdrawal = elapsed.saturating_sub(Duration::from_secs(40));
        if self.fresh.is_some() && self.is_running() && elapsed >= Duration::from_secs(3) {
            self.change_fresh_volume(Writes::WhileRunning, around);
            if around.random.one_in(4) {
                self.check_volumes();
            }
        }
        let may_start = !self.is_running() && self.task.is_active() && !self.task.is_meant_to_stop();
        self.observed.rival = may_start.then(|| self.footprint.rival(others, &|_| false)).flatten();
        let next = step(&self.assignment, &self.observed);
        if has_exited && next.status.is_some() {
            self.observed.outcome.clone_from(&next.status);
        }
        self.status = next.status;
        let is_done = self.execute(next.action, around);
        self.advance(around.now_ms);
        is_done.then_some(next.action)
    }

    fn execute(&mut self, action: Action, around: &mut Surroundings<'_>) -> bool {
        let failed = |state, why: &str| never_started(of_failure(state, &Failure::new(FailureKind::NotFound, why)));
        let is_held = !around.serves_image && self.task.volumes.iter().any(|volume| volume.replicated);
        match action {
            Action::Wait | Action::WaitFor(_) => return false,
            Action::Prepare | Action::Start | Action::Restart if is_held => return false,
            Action::Prepare if !self.template.secrets().is_empty() && around.managers.is_none() => return false,
            Action::Prepare => self.observed.outcome = self.prepare(around).err().map(|why| failed(TaskState::Rejected, why)),
            Action::Start => self.observed.outcome = self.start(around).err().map(|why| failed(TaskState::Failed, why)),
            Action::Restart if self.require_volumes(around).is_err() => return false,
            Action::Restart => {
                self.observed.outcome = None;
                self.run(around);
            }
            Action::ReadSockets { .. } => {
                let listens = self.observed.since_start >= Duration::from_secs(1);
                // Listeners are read again for as long as the task runs.
                let is_news = self.observed.sockets.as_ref().is_none_or(|known| known.listening.is_empty() == listens);
                self.observed.sockets = Some(Sockets { listening: listens.then_some(80).into_iter().collect(), ..Sockets::default() });
                return is_news;
            }
            Action::Stop => {
                self.change_fresh_volume(Writes::AtStopSignal, around);
                let may_be_slow = self.template.task.as_ref().unwrap().container.as_ref().unwrap().stop_timeout_s.is_some();
                let is_slow = may_be_slow && around.faults && around.random.one_in(12);
                let takes_ms = if is_slow { 65_000 + around.random.below(25_000) } else { around.random.below(4_000) };
                self.stops_at_ms.get_or_insert(around.now_ms + takes_ms);
                self.is_waiting_for_stop = true;
            }
            Action::PostStart => self.observed.post_start = PostStart::Ended(Ok(())),
            Action::CheckVolumes => self.check_volumes(),
            Action::StopUnrecorded => unreachable!("the model's engine loses no records"),
            Action::StoreCertificate => self.observed.certificate_stored = Some(Ok(())),
            Action::WithdrawSecrets => self.observed.secrets_withdrawn = true,
            Action::Remove => {}
        }
        true
    }

    fn change_fresh_volume(&mut self, occasion: Writes, around: &mut Surroundings<'_>) {
        if let Some(fresh) = self.fresh.as_mut().filter(|fresh| fresh.writes == occasion && !fresh.is_changed) {
            fresh.is_changed = true;
            around.volumes.insert(fresh.name.clone(), Volume::new(around.now_ms));
            self.mounts.push((fresh.name.clone(), true));
        }
    }

    fn check_volumes(&mut self) {
        let found = self.fresh.iter().map(Fresh::report).collect();
        self.observed.volume_check = Some(VolumeCheck::new(self.observed.container.as_ref().unwrap(), found));
    }

    /// Makes the directories that it binds, and marks those that it has claimed.
    fn prepare_directories(&self, around: &mut Surroundings<'_>) {
        for (path, _) in self.mounts.iter().filter(|(name, _)| is_path(name)) {
            let directory = around.volumes.entry(path.clone()).or_insert_with(Volume::unmarked);
            if let Some(claimed) = self.task.volumes.iter().find(|claimed| claimed.name == *path && !directory.is_marked()) {
                let recorded_ms = claimed.identity.map(|copy| copy.created_ms).filter(|time_ms| *time_ms != 0);
                directory.created_ms = recorded_ms.unwrap_or(around.now_ms);
            }
        }
    }

    fn prepare(&mut self, around: &mut Surroundings<'_>) -> Result<(), &'static str> {
        if self.image() == "missing" || (around.faults && around.random.one_in(20)) {
            return Err("no such image");
        }
        self.prepare_directories(around);
        self.require_volumes(around)?;
        for (name, _) in &self.mounts {
            let volume = around.volumes.entry(name.clone()).or_insert_with(|| Volume::new(around.now_ms + around.random.below(1_000)));
            volume.is_unused = volume.files.is_none() && volume.is_marked();
            volume.generation += 1;
        }
        self.observed.container =
            Some(TaskContainer { run: TaskRun::Created, starts: 0, health: None, ports: Vec::new(), has_volumes: true });
        let is_stored = |used: &v1::SecretReference| around.managers.unwrap().secret_data(used.id().unwrap(), used.data_version).is_some();
        if self.template.secrets().iter().all(is_stored) { Ok(()) } else { Err("no such version of the secret") }
    }

    fn start(&mut self, around: &mut Surroundings<'_>) -> Result<(), &'static str> {
        self.require_volumes(around)?;
        for claimed in &self.task.volumes {
            let volume = around.volumes.get_mut(&claimed.name).unwrap();
            if let Some(identity) = claimed.identity.filter(|identity| identity.id != volume.copy_id) {
                if !claimed.must_exist {
                    (volume.is_lost, volume.uses) = (false, BTreeMap::new());
                }
                volume.store_id(identity.id);
            }
            let (service, slot) = (self.template.service_name.clone(), self.task.slot);
            let used = v1::VolumeUse { service: service.clone(), slot, claimed_ms: claimed.claimed_ms, generation: claimed.generation };
            let stored = volume.uses.entry((service, slot)).or_default();
            if used.is_later_than(&*stored) {
                *stored = used;
            }
        }
        self.observed.started = Started::ThisBoot;
        if around.faults && around.random.one_in(15) {
            let run = TaskRun::Exited { exit: exit(125, "could not start"), duration_ms: None, stopped: false };
            self.observed.container.as_mut().unwrap().run = run;
            return Err("could not start");
        }
        self.run(around);
        Ok(())
    }

    fn run(&mut self, around: &mut Surroundings<'_>) {
        let health = ["unhealthy", "v2", "v4"].contains(&self.image()).then(Health::default);
        let container = self.observed.container.as_mut().unwrap();
        (container.run, container.starts, container.health) = (TaskRun::Running { pid: 1 }, container.starts + 1, health);
        (self.since_ms, self.is_new_run) = (around.now_ms, true);
        for (name, _) in &self.mounts {
            let volume = around.volumes.get_mut(name).unwrap();
            (volume.is_unused, volume.generation) = (false, volume.generation + 1);
        }
    }

    fn require_volumes(&self, around: &Surroundings<'_>) -> Result<(), &'static str> {
        let is_accepted = |claimed: &v1::TaskVolume| match around.volumes.get(&claimed.name) {
            // A directory may be emptied, but not disappear.
            Some(found) if found.is_lost && is_path(&claimed.name) => !claimed.must_exist,
            found => claimed.accepts(found.map(|volume| volume.report(&claimed.name, false)).as_ref()),
        };
        if self.task.volumes.iter().all(is_accepted) { Ok(()) } else { Err("a volume is missing") }
    }
}

fn exit(code: i32, error: &str) -> Exit {
    Exit { code, error: error.to_owned(), oom_killed: false, finished_ms: 0 }
}
