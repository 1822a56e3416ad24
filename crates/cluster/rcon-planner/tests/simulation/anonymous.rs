//! The anonymous volumes of tasks, and the invariants about when a slot keeps one. From then on `data` judges it like a named volume.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{NodeId, TaskId};

use super::{
    data::{Data, slot_of},
    host::Hosts,
    invariants::{KEEPS_CHANGES, UNCHANGED_IS_FREE, Violation, require},
    situations::{Seen, Situation},
    worker::Worker,
    workloads::{IDLE, NOTES, SNAPSHOTS},
};

const PREFIX: &str = "anonymous-";
/// The `VOLUME` of the images.
pub const TARGET: &str = "/state";

/// When the tasks of a service first write to their anonymous volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writes {
    Never,
    WhileRunning,
    AtStopSignal,
}

/// The anonymous volume that a task gets if its slot has none.
pub struct Fresh {
    pub name: String,
    pub writes: Writes,
    pub is_changed: bool,
}

impl Writes {
    /// None if the service has no anonymous volume.
    fn of(service: &str) -> Option<Self> {
        match service {
            IDLE => Some(Self::Never),
            NOTES => Some(Self::WhileRunning),
            SNAPSHOTS => Some(Self::AtStopSignal),
            _ => None,
        }
    }
}

impl Fresh {
    pub fn of(template: &v1::Template, task: &v1::Task) -> Option<Self> {
        let writes = Writes::of(&template.service_name).filter(|_| task.volumes.iter().all(|claimed| claimed.target != TARGET))?;
        Some(Self { name: format!("{PREFIX}{}", TaskId::from_slice(&task.id).unwrap()), writes, is_changed: false })
    }

    pub fn report(&self) -> v1::AnonymousVolume {
        v1::AnonymousVolume { name: self.name.clone(), target: TARGET.to_owned(), is_changed: self.is_changed }
    }
}

/// A task's first write to a fresh volume.
struct Change {
    slot: String,
    writer: TaskId,
    task: Arc<v1::Task>,
    /// Whether the managers had reason to go on without its report: its node was down, or had restarted it after a failure.
    is_cut_off: bool,
    /// Once the managers have its report: the tasks that they had created by then.
    earlier_tasks: Option<BTreeSet<TaskId>>,
}

impl Change {
    /// Whether a task of its slot may not start on a fresh volume. That of a service which was created again waits for no report.
    fn binds(&self, id: TaskId, worker: &Worker) -> bool {
        let has_waited = worker.task.service_id == self.task.service_id && !self.is_cut_off && !worker.is_abandoned;
        has_waited || self.earlier_tasks.as_ref().is_some_and(|earlier| !earlier.contains(&id))
    }
}

#[derive(Default)]
pub struct Changes {
    /// Those that no operator has given up.
    kept: Vec<Change>,
    /// The names of all volumes that tasks have changed.
    names: BTreeSet<String>,
    /// Where each slot has last started.
    hosts: BTreeMap<String, u16>,
}

impl Changes {
    /// Checks the containers that have started, and what the cluster has recorded.
    pub fn check(&mut self, state: &State, hosts: &Hosts, seen: &mut Seen) -> Result<(), Violation> {
        for change in self.kept.iter_mut().filter(|change| change.earlier_tasks.is_none()) {
            let is_reported = state.task(change.writer).is_some_and(|task| task.changed_volumes().next().is_some());
            change.earlier_tasks = is_reported.then(|| state.tasks().map(|(id, _)| id).collect());
        }
        for (number, host) in hosts {
            for (id, worker) in host.workers.iter().filter(|(_, worker)| worker.is_new_run && !worker.was_restarted()) {
                let Some(writes) = Writes::of(&worker.template.service_name) else { continue };
                let slot = slot_of(worker);
                let missed = self.kept.iter().find(|change| worker.fresh.is_some() && change.slot == slot && change.binds(*id, worker));
                let writer = missed.map(|change| change.writer);
                require(writer.is_none(), KEEPS_CHANGES, || format!("{slot}: task {id} on h{number} lacks the volume of {writer:?}"))?;
                let has_moved = self.hosts.insert(slot, *number).is_some_and(|last| last != *number);
                seen.extend(match writes {
                    Writes::Never => has_moved.then_some(Situation::UnchangedVolumeLeft),
                    Writes::WhileRunning => worker.fresh.is_none().then_some(Situation::ChangeFoundAgain),
                    Writes::AtStopSignal => worker.fresh.is_none().then_some(Situation::ChangeAtStopFoundAgain),
                });
            }
        }
        let unchanged = state.all_volume_copies().find(|(_, copy)| copy.name.starts_with(PREFIX) && !self.names.contains(&copy.name));
        require(unchanged.is_none(), UNCHANGED_IS_FREE, || format!("{unchanged:?}"))
    }

    /// Gives their first files to the volumes that tasks have just changed.
    pub fn record(&mut self, hosts: &mut Hosts, data: &mut Data) {
        for host in hosts.values_mut() {
            for (id, worker) in &host.workers {
                let Some(fresh) = worker.fresh.as_ref().filter(|fresh| fresh.is_changed && !self.names.contains(&fresh.name)) else {
                    continue;
                };
                let (slot, files) = (slot_of(worker), Some(data.new_files()));
                host.volumes.get_mut(&fresh.name).unwrap().files = files;
                data.redirect(&fresh.name, std::slice::from_ref(&slot), files);
                self.names.insert(fresh.name.clone());
                let is_cut_off = worker.is_abandoned || worker.was_restarted();
                self.kept.push(Change { slot, writer: *id, task: worker.task.clone(), is_cut_off, earlier_tasks: None });
            }
        }
    }

    /// Notes that a node is down or removed.
    pub fn cut_off(&mut self, node: NodeId) {
        self.kept.iter_mut().filter(|change| change.task.node() == Some(node)).for_each(|change| change.is_cut_off = true);
    }

    /// Notes that the operator has let these slots start empty.
    pub fn give_up(&mut self, slots: &[String]) {
        self.kept.retain(|change| !slots.contains(&change.slot));
    }
}
