//! Guesses whether a service's specification works, so that a rollback may return to it. Only entries from before verdicts, and the
//! migration, depend on that.

use std::collections::BTreeSet;

use rcon_proto::{
    listening::MAX_LISTED_PORTS,
    services::MAX_RESTART_DELAY_MS,
    v1::{self, ServiceChange},
};
use rcon_types::ServiceId;

use super::Rule;
use crate::apply::Transition;

/// Failed deploys and updates that have stayed for this long are in use, so a rollback does not skip them.
pub(super) const SKIPPABLE_DEPLOY_MS: u64 = 24 * 3_600_000;

impl Transition {
    /// Whether an old entry's update leaves the previous specification alone.
    pub(crate) fn guesses_failure(&self, old: &v1::Service, update: &v1::UpdateService) -> bool {
        let guesses = self.state.follows(Rule::SafeUpdates) && !self.state.follows(Rule::Releases);
        guesses && (update.keep_previous_spec || self.keeps_rollback_target(old, update.spec.as_ref()))
    }

    /// Whether an update to `new` leaves the previous specification alone, because the current one is not known to work.
    pub(super) fn keeps_rollback_target(&self, old: &v1::Service, new: Option<&v1::ServiceSpec>) -> bool {
        has_unconfirmed_routes(old, self.time_ms) || (has_unfinished_update(old, new) && !self.has_proven_itself(old))
    }

    /// The value of `routes_unconfirmed_ms` for a service that is stored with a new specification. It still has the old value.
    ///
    /// An update to closed ports converges, so its status does not show that it has taken the site down.
    pub(crate) fn routes_unconfirmed_ms(&self, id: ServiceId, service: &v1::Service) -> u64 {
        let guesses = self.state.follows(Rule::Listening) && !self.state.follows(Rule::Releases);
        let Some(spec) = service.spec.as_ref().filter(|_| guesses) else { return 0 };
        let ports = routed_ports(spec);
        let is_moved = || service.previous_spec.as_ref().is_some_and(|previous| !routed_ports(previous).is_subset(&ports));
        let since_ms = match service.change() {
            ServiceChange::Update | ServiceChange::Rebalance if has_unconfirmed_routes(service, self.time_ms) => {
                service.routes_unconfirmed_ms
            }
            // Without replicas, no task could confirm them.
            ServiceChange::Update if is_moved() && spec.replicas != Some(0) => self.time_ms.max(1),
            _ => return 0,
        };
        if ports.is_empty() || self.state.tasks_of_service(id).any(|(_, task)| self.may_serve_on(task, &ports)) { 0 } else { since_ms }
    }

    /// Records that the routes of a task's service work, if the task's new status shows that.
    pub(crate) fn confirm_routes(&mut self, task: &v1::Task) {
        let Ok(id) = ServiceId::from_slice(&task.service_id) else { return };
        let Some(service) = self.state.service(id).filter(|service| service.routes_unconfirmed_ms != 0) else { return };
        if service.spec.as_ref().is_some_and(|spec| self.may_serve_on(task, &routed_ports(spec))) {
            self.write_status(id, v1::Service { routes_unconfirmed_ms: 0, ..service.clone() }, service.status.clone());
        }
    }

    /// An older node reports no ports, and a full list may leave some out. Such a task is assumed to listen.
    /// On a current node, the first report after a restart in place has no ports either, but shows nothing.
    fn may_serve_on(&self, task: &v1::Task, ports: &BTreeSet<u32>) -> bool {
        let may_listen =
            |report: &v1::ListeningPorts| report.ports.len() == MAX_LISTED_PORTS || report.ports.iter().any(|port| ports.contains(port));
        let is_first_run = task.status.as_ref().is_some_and(|status| status.local_restarts == 0);
        let node = task.node().and_then(|node| self.state.node(node));
        let is_on_older_node = node.is_some_and(|node| node.description.is_some() && !Rule::Listening.is_known_to(node));
        task.is_serving() && task.listening().map_or(is_first_run || is_on_older_node, may_listen)
    }

    /// Whether all tasks of a service have run its current template for so long that neither the update nor the restart policy would
    /// count a crash against it. Nothing ends the pause of an update that recovered.
    fn has_proven_itself(&self, service: &v1::Service) -> bool {
        let monitor_ms = service.spec.as_ref().and_then(|spec| spec.update?.monitor_ms).unwrap_or(0);
        let window_ms = service.spec.as_ref().and_then(|spec| spec.task.as_ref()?.restart).map_or(0, |policy| policy.window_ms);
        let stable_ms = monitor_ms.max(window_ms).max(MAX_RESTART_DELAY_MS);
        let tasks = ServiceId::from_slice(&service.id).into_iter().flat_map(|id| self.state.tasks_of_service(id)).map(|(_, task)| task);
        let mut wanted = tasks.filter(|task| task.is_active() && !task.is_meant_to_stop()).peekable();
        let is_proven = |task: &v1::Task| {
            task.template_id == service.template_id && task.is_serving() && task.running_ms.saturating_add(stable_ms) <= self.time_ms
        };
        wanted.peek().is_some() && wanted.all(is_proven)
    }
}

/// Whether a recent update has moved the service's routes to ports on which no task has listened since.
const fn has_unconfirmed_routes(service: &v1::Service, now_ms: u64) -> bool {
    service.routes_unconfirmed_ms != 0 && now_ms < service.routes_unconfirmed_ms.saturating_add(SKIPPABLE_DEPLOY_MS)
}

/// Whether the latest update has failed, or is one that `new` only continues: with the same tasks, but for their secrets' versions.
fn has_unfinished_update(old: &v1::Service, new: Option<&v1::ServiceSpec>) -> bool {
    let tasks = |spec: &v1::ServiceSpec| {
        let spec = spec.without_secret_versions();
        (spec.task.unwrap_or_default(), spec.endpoint)
    };
    let is_update = old.change() == ServiceChange::Update && old.previous_spec.is_some();
    match old.status.as_ref().and_then(|status| status.update.as_ref()).filter(|_| is_update).map(v1::UpdateStatus::state) {
        Some(v1::UpdateState::Paused) => true,
        Some(v1::UpdateState::Updating) => old.spec.as_ref().map(tasks) == new.map(tasks),
        _ => false,
    }
}

fn routed_ports(spec: &v1::ServiceSpec) -> BTreeSet<u32> {
    spec.task_routes().iter().map(|route| route.port).collect()
}
