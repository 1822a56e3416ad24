//! What only this node knows to be wrong with it. Heartbeats carry a fingerprint of that, and the leader asks when it changes.

use std::{
    fs,
    hash::{DefaultHasher, Hasher},
};

use rcon_proto::{
    Message,
    v1::{self, ContainerState, failing_container::Fault},
};
use tokio::time::sleep;

use super::{Sampler, meminfo_bytes, problem};
use crate::{health::Trouble, limits};

/// The label of a task's container.
const TASK_LABEL: &str = "com.docker.swarm.task.id";
/// A container is in a crash loop from this many restarts, until it has run for this long.
const CRASH_LOOP: u32 = 2;
const SETTLING_MS: u64 = 60_000;
/// With less of the memory available, the host is low on it.
const LOW_MEMORY_PERCENT: u64 = 5;

impl Sampler {
    /// Keeps the fingerprint in the heartbeats current while this host is in a cluster. Never returns.
    pub async fn announce_conditions(self) {
        loop {
            sleep(limits::CONDITIONS_POLL).await;
            if self.health.membership.view().is_some() {
                Box::pin(self.conditions()).await;
            }
        }
    }

    /// The conditions as they are now. Heartbeats carry their fingerprint from here on.
    pub(super) async fn conditions(&self) -> v1::NodeConditions {
        let (mut problems, mut warnings) = (self.problems(), self.warnings(&[]).await);
        let helpers = &self.figures.networking.helpers;
        problems.extend(helpers.hangs().into_iter().map(|failure| problem(Trouble::new("helpers", failure))));
        warnings.extend(helpers.recent_kills().into_iter().map(|failure| problem(Trouble::new("helpers", failure))));
        let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let [available, total] = ["MemAvailable:", "MemTotal:"].map(|key| meminfo_bytes(&meminfo, key));
        let missing_paths = self.figures.paths.missing().await;
        let mut conditions = v1::NodeConditions {
            fingerprint: 0,
            problems: bounded(problems),
            warnings: bounded(warnings),
            is_low_on_memory: available * 100 < total * LOW_MEMORY_PERCENT,
            missing_paths: bounded(missing_paths),
            containers: bounded(self.failing_containers()),
        };
        conditions.fingerprint = fingerprint(&conditions);
        if let Some(view) = self.health.membership.view() {
            view.link.set_conditions(conditions.fingerprint);
        }
        conditions
    }

    fn failing_containers(&self) -> Vec<v1::FailingContainer> {
        let standalone = self.engine.records().into_iter().filter(|record| !record.labels.contains_key(TASK_LABEL));
        standalone.filter_map(|record| failing(self.containers.inspect(&record.id.to_string()).ok()?, rcon_clock::now_ms())).collect()
    }
}

fn bounded<T>(mut list: Vec<T>) -> Vec<T> {
    list.truncate(limits::CONDITIONS);
    list
}

/// Only this node computes it, so it need not be the same in every release.
fn fingerprint(conditions: &v1::NodeConditions) -> u64 {
    let (encoded, mut hasher) = (conditions.encode_to_vec(), DefaultHasher::new());
    hasher.write(&encoded);
    if encoded.is_empty() { 0 } else { hasher.finish().max(1) }
}

/// A container that has exited and is not restarted does not fail: it may have been stopped on purpose.
fn failing(view: v1::ContainerView, now_ms: u64) -> Option<v1::FailingContainer> {
    let (state, life) = (view.state(), view.life.unwrap_or_default());
    let is_running = state == ContainerState::Running;
    let is_unsettled = state == ContainerState::Restarting || (is_running && now_ms.saturating_sub(view.started_ms) < SETTLING_MS);
    let fault = if life.restarts >= CRASH_LOOP && is_unsettled {
        Fault::Restarting
    } else if is_running && life.health.is_some_and(|health| health.status == "unhealthy") {
        Fault::Unhealthy
    } else if state == ContainerState::Dead {
        Fault::Dead
    } else {
        return None;
    };
    Some(v1::FailingContainer { id: view.id, name: view.name, fault: fault.into(), restarts: life.restarts })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standalone_container_fails_while_it_keeps_restarting_or_is_unhealthy() {
        const NOW_MS: u64 = 1_000_000;
        for (state, started_ms, health, expected) in [
            (ContainerState::Restarting, 0, "", Some(Fault::Restarting)),
            (ContainerState::Running, NOW_MS, "", Some(Fault::Restarting)),
            (ContainerState::Running, 0, "unhealthy", Some(Fault::Unhealthy)),
            (ContainerState::Running, 0, "healthy", None),
            (ContainerState::Dead, 0, "", Some(Fault::Dead)),
            (ContainerState::Exited, NOW_MS, "unhealthy", None),
        ] {
            let health = Some(v1::Health { status: health.to_owned(), ..Default::default() });
            let life = Some(v1::ContainerLife { restarts: 5, health, ..Default::default() });
            let view = v1::ContainerView { state: state.into(), started_ms, life, ..Default::default() };
            assert_eq!(failing(view, NOW_MS).map(|found| found.fault()), expected, "{state:?}");
        }
    }

    #[test]
    fn only_a_node_without_conditions_has_the_fingerprint_zero() {
        assert_eq!(fingerprint(&v1::NodeConditions::default()), 0);
        assert_ne!(fingerprint(&v1::NodeConditions { is_low_on_memory: true, ..Default::default() }), 0);
    }
}
