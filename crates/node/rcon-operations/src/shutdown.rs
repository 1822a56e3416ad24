//! Stops all containers when the host goes down, while its network and file systems are still there; or those of some volumes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use rcon_engine::{ContainerRecord, Engine, IpcNamespace, ListFilter, PidNamespace};
use rcon_networking::attachments::{NetworkMode, Notes};
use rcon_types::{ContainerId, VolumeName};
use tokio::time::Instant;
use tracing::{info, warn};

/// After this time the remaining containers are killed, whatever their stop timeouts. systemd forces a shutdown after 30 minutes.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(20 * 60);

/// Stops every container, those that use another one first. No container starts afterwards.
pub async fn stop_containers(engine: &Engine) {
    engine.begin_host_shutdown();
    let deadline = Instant::now() + SHUTDOWN_LIMIT;
    let running = engine.list(ListFilter::Running);
    info!(containers = running.len(), "the host is going down; stopping its containers");
    for group in stop_order(running.iter().map(|record| (record.id, dependencies(record))).collect()) {
        let left = deadline.saturating_duration_since(Instant::now());
        let stop = |id: ContainerId| async move {
            if let Err(error) = engine.stop_for_host_shutdown(id, left).await {
                warn!(container = %id.short(), %error, "could not stop a container");
            }
        };
        join_all(group.into_iter().map(stop)).await;
    }
}

/// Stops the containers that mount one of these volumes, in the same order. Their tasks count as neither completed nor failed.
pub async fn interrupt_containers(engine: &Engine, volumes: &BTreeSet<VolumeName>) {
    let mut running = engine.list(ListFilter::Running);
    running.retain(|record| record.mounts.iter().filter_map(|point| point.volume()).any(|name| volumes.contains(name)));
    for group in stop_order(running.iter().map(|record| (record.id, dependencies(record))).collect()) {
        let stop = |id: ContainerId| async move {
            match engine.interrupt(id).await {
                Ok(()) if id.task().is_some() => {}
                Ok(()) => warn!(container = %id.short(), ?volumes, "stopped a container for its volume; `rconctl start` runs it again"),
                Err(error) => warn!(container = %id.short(), %error, "could not stop a container"),
            }
        };
        join_all(group.into_iter().map(stop)).await;
    }
}

/// The containers that this one links to, or whose namespaces it has joined.
fn dependencies(record: &ContainerRecord) -> Vec<ContainerId> {
    let notes = Notes::parse(&record.notes);
    let mut used: Vec<ContainerId> = notes.names.links.iter().filter_map(|link| link.container).collect();
    if let NetworkMode::Container(other) = notes.mode {
        used.push(other);
    }
    if let PidNamespace::Container(other) = record.security.pid {
        used.push(other);
    }
    if let IpcNamespace::Container(other) = record.security.ipc {
        used.push(other);
    }
    used
}

/// Groups that can each be stopped at once, in order. Containers that use each other go together.
fn stop_order<T: Ord + Copy>(mut dependencies: BTreeMap<T, Vec<T>>) -> Vec<Vec<T>> {
    let mut groups = Vec::new();
    while !dependencies.is_empty() {
        let used: BTreeSet<T> = dependencies.values().flatten().copied().collect();
        let mut group: Vec<T> = dependencies.keys().copied().filter(|id| !used.contains(id)).collect();
        if group.is_empty() {
            group.extend(dependencies.keys().copied());
        }
        for id in &group {
            dependencies.remove(id);
        }
        groups.push(group);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_stops_before_those_that_it_uses_and_a_cycle_stops_together() {
        let chain = [("db", vec![]), ("app", vec!["db", "gone"]), ("proxy", vec!["app"]), ("other", vec![])];
        assert_eq!(stop_order(chain.into()), [vec!["other", "proxy"], vec!["app"], vec!["db"]]);
        let cycle = [("a", vec!["b"]), ("b", vec!["a"]), ("c", vec!["a"])];
        assert_eq!(stop_order(cycle.into()), [vec!["c"], vec!["a", "b"]]);
    }
}
