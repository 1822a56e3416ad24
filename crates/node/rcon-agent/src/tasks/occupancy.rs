//! The containers of tasks that run on this node or are being started, as their workers have last seen them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use rcon_operations::Volumes;
use rcon_types::{MutexExt, TaskId};

use super::slots::{Footprint, Occupant};

/// Shared by all workers.
#[derive(Default)]
pub struct Occupancy {
    occupants: Mutex<BTreeMap<TaskId, Occupant>>,
    /// The tasks whose slots are gone by the newest assignments, which their workers may not have seen yet.
    leaving: Mutex<BTreeSet<TaskId>>,
}

impl Occupancy {
    /// Notes that a task's container runs, or that it does not.
    pub fn set(&self, task: TaskId, occupant: Option<Occupant>) {
        match occupant {
            Some(occupant) => drop(self.occupants.locked().insert(task, occupant)),
            None => drop(self.occupants.locked().remove(&task)),
        }
    }

    /// The name of a container that has to end before this one starts.
    pub fn rival(&self, footprint: &Footprint, volumes: &Volumes) -> Option<String> {
        footprint.rival(&self.current(&self.occupants.locked()), &|name| volumes.is_external(name))
    }

    /// Notes that a container is being started, unless it has a rival. Of two that exclude each other, only one gets true.
    pub fn enter(&self, task: TaskId, occupant: Occupant, volumes: &Volumes) -> bool {
        let mut occupants = self.occupants.locked();
        let is_free = occupant.footprint().rival(&self.current(&occupants), &|name| volumes.is_external(name)).is_none();
        if is_free {
            occupants.insert(task, occupant);
        }
        is_free
    }

    /// Replaces the set of tasks whose slots are gone.
    pub fn set_leaving(&self, tasks: BTreeSet<TaskId>) {
        *self.leaving.locked() = tasks;
    }

    fn current(&self, occupants: &BTreeMap<TaskId, Occupant>) -> Vec<Occupant> {
        let leaving = self.leaving.locked();
        occupants.iter().map(|(task, occupant)| if leaving.contains(task) { occupant.leaving() } else { occupant.clone() }).collect()
    }
}
