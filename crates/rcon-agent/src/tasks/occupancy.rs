//! The containers of tasks that run on this node or are being started, as their workers have last seen them.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use rcon_types::TaskId;

use super::slots::{Footprint, Occupant};
use crate::operations::Volumes;

/// Shared by all workers.
#[derive(Default)]
pub struct Occupancy(Mutex<BTreeMap<TaskId, Occupant>>);

impl Occupancy {
    /// Notes that a task's container runs, or that it does not.
    pub fn set(&self, task: TaskId, occupant: Option<Occupant>) {
        match occupant {
            Some(occupant) => drop(self.lock().insert(task, occupant)),
            None => drop(self.lock().remove(&task)),
        }
    }

    /// The name of a container that has to end before this one starts.
    pub fn rival(&self, footprint: &Footprint, volumes: &Volumes) -> Option<String> {
        footprint.rival(self.lock().values(), &|name| volumes.is_external(name))
    }

    /// Notes that a container is being started, unless it has a rival. Of two that exclude each other, only one gets true.
    pub fn enter(&self, task: TaskId, occupant: Occupant, volumes: &Volumes) -> bool {
        let mut occupants = self.lock();
        let is_free = occupant.footprint().rival(occupants.values(), &|name| volumes.is_external(name)).is_none();
        if is_free {
            occupants.insert(task, occupant);
        }
        is_free
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TaskId, Occupant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
