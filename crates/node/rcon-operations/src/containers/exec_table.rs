//! The exec instances of this host, in memory: a restart of the daemon forgets them.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use rcon_compat::container::api::{ExecInstance, ExecState};
use rcon_engine::InputFrame;
use rcon_proto::Message;
use rcon_types::{Failure, FailureKind};
use tokio::sync::mpsc;

/// How long an instance that is not running is kept; at least Docker's five minutes.
const RETENTION: Duration = Duration::from_secs(600);
/// The most instances on a host.
const MAX_INSTANCES: usize = 4096;
/// The most bytes of all their commands and variables.
const MAX_BYTES: usize = 32 * 1024 * 1024;
/// The most that run in one container. Each holds one of the shim's 256 connections, and signals and attachments need some too.
const MAX_RUNNING_PER_CONTAINER: usize = 192;

pub(super) struct Entry {
    pub(super) instance: ExecInstance,
    /// The process' input, while it runs.
    pub(super) input: Option<mpsc::Sender<InputFrame>>,
    /// When it was created, or when it exited.
    pub(super) since: Instant,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct ExecTable(HashMap<String, Entry>);

impl ExecTable {
    /// Adds an instance. Expired ones go, and then as many of the oldest that are not running as the limits require.
    pub(super) fn insert(&mut self, instance: ExecInstance, now: Instant) -> Result<(), Failure> {
        let is_running = |entry: &Entry| entry.instance.state == ExecState::Running;
        self.0.retain(|_, entry| is_running(entry) || now.duration_since(entry.since) < RETENTION);
        let bytes = instance.head.encoded_len() + instance.detach_keys.len();
        let mut total = self.0.values().map(|entry| entry.bytes).sum::<usize>() + bytes;
        while self.0.len() >= MAX_INSTANCES || total > MAX_BYTES {
            let oldest = self.0.values().filter(|entry| !is_running(entry)).min_by_key(|entry| entry.since);
            let Some(removed) = oldest.map(|entry| entry.instance.id.clone()).and_then(|id| self.0.remove(&id)) else {
                return Err(too_many("this host"));
            };
            total -= removed.bytes;
        }
        self.0.insert(instance.id.clone(), Entry { instance, input: None, since: now, bytes });
        Ok(())
    }

    pub(super) fn get(&mut self, id: &str) -> Result<&mut Entry, Failure> {
        self.0.get_mut(id).ok_or_else(|| Failure::new(FailureKind::NotFound, format!("No such exec instance: {id}")))
    }

    /// Marks an instance as running, which it can be only once.
    pub(super) fn claim(&mut self, id: &str) -> Result<ExecInstance, Failure> {
        let container = self.get(id)?.instance.head.container.clone();
        let running = self.of(&container).filter(|instance| instance.state == ExecState::Running).count();
        let instance = &mut self.get(id)?.instance;
        let conflict = |state: &str| Failure::new(FailureKind::Conflict, format!("exec command {id} {state}"));
        match instance.state {
            ExecState::Running => Err(conflict("is already running")),
            ExecState::Exited(_) => Err(conflict("has already run")),
            ExecState::Created if running >= MAX_RUNNING_PER_CONTAINER => Err(too_many("this container")),
            ExecState::Created => {
                instance.state = ExecState::Running;
                Ok(instance.clone())
            }
        }
    }

    /// The instances of a container, by its full id.
    pub(super) fn of<'a>(&'a self, container: &'a str) -> impl Iterator<Item = &'a ExecInstance> {
        self.0.values().map(|entry| &entry.instance).filter(move |instance| instance.head.container == container)
    }
}

fn too_many(place: &str) -> Failure {
    Failure::new(FailureKind::ResourceExhausted, format!("too many exec processes are running in {place}"))
        .hint("wait until some have exited")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instance(id: usize) -> ExecInstance {
        ExecInstance { id: id.to_string(), ..Default::default() }
    }

    #[test]
    fn an_instance_starts_once_and_a_container_runs_a_bounded_number() {
        let (mut table, now) = (ExecTable::default(), Instant::now());
        (0..=MAX_RUNNING_PER_CONTAINER).for_each(|id| table.insert(instance(id), now).unwrap());
        (1..=MAX_RUNNING_PER_CONTAINER).for_each(|id| drop(table.claim(&id.to_string()).unwrap()));
        assert_eq!(table.claim("1").unwrap_err().kind, FailureKind::Conflict);
        assert_eq!(table.claim("0").unwrap_err().kind, FailureKind::ResourceExhausted);
    }

    #[test]
    fn old_instances_make_room_unless_they_are_running() {
        let (mut table, start) = (ExecTable::default(), Instant::now());
        let large = |id| ExecInstance { detach_keys: "x".repeat(MAX_BYTES / 2), ..instance(id) };
        table.insert(large(0), start).unwrap();
        table.claim("0").unwrap();
        table.insert(large(1), start).unwrap();
        table.insert(large(2), start).unwrap();
        assert!(table.get("1").is_err() && table.get("2").is_ok());
        table.insert(instance(3), start + RETENTION).unwrap();
        assert!(table.get("2").is_err() && table.get("0").is_ok());
    }
}
