//! The migration to releases: which specifications count as having served, and the releases of the stacks that exist.

use std::{collections::BTreeSet, mem::take};

use rcon_proto::v1::{self, ReleaseKind, ServiceChange, TaskState, VerdictState};
use rcon_types::ServiceId;

use crate::{
    apply::{Transition, trim_releases},
    stacks::stack_of,
};

impl Transition {
    /// A specification has served unless something shows that it has not. The leader then judges each service.
    pub(super) fn mark_served_services(&mut self) {
        for (id, old) in self.state.workloads.services.clone() {
            let has_served = !self.keeps_rollback_target(&old, old.spec.as_ref()) && !self.has_only_failed(id, &old);
            let previous_has_served = old.previous_spec.is_some() && old.change() != ServiceChange::Rollback;
            let service =
                v1::Service { has_served, previous_has_served, had_server_errors: true, routes_unconfirmed_ms: 0, ..(*old).clone() };
            self.write_status(id, service, old.status.clone());
        }
    }

    /// Makes a stack of each saved one, and of each label of services.
    pub(super) fn migrate_stacks(&mut self) {
        let saved = take(&mut self.state.workloads.saved_stacks);
        let labels = self.state.services().filter_map(|(_, service)| stack_of(service)).map(str::to_owned);
        let names: BTreeSet<String> = labels.chain(saved.keys().cloned()).collect();
        for name in &names {
            let mut releases = self.releases_of(name, saved.get(name).map(|saved| &**saved));
            for (number, release) in (1..).zip(releases.iter_mut().rev()) {
                release.number = number;
            }
            let stack = self.edit_stack(name);
            stack.releases = releases;
            // The only one with services stays.
            trim_releases(stack);
        }
    }

    /// The newest first, without numbers.
    fn releases_of(&self, name: &str, saved: Option<&v1::SavedStack>) -> Vec<v1::Release> {
        let of_time = |time_ms: u64, kind: ReleaseKind| v1::Release {
            time_ms,
            updated_ms: time_ms,
            kind: kind.into(),
            verdict: Some(self.verdict(VerdictState::Superseded)),
            ..Default::default()
        };
        let of_entry = |entry: &v1::StackHistoryEntry| {
            let kind = if entry.rollback { ReleaseKind::Rollback } else { ReleaseKind::Deploy };
            v1::Release { updated: entry.changed.clone(), removed: entry.removed.clone(), ..of_time(entry.time_ms, kind) }
        };
        let members = self.state.services_of_stack(name);
        let mut releases: Vec<v1::Release> = saved.into_iter().flat_map(|saved| &saved.history).map(of_entry).collect();
        if releases.is_empty() {
            let changed_ms = members.values().map(|(_, service)| service.updated_ms).max();
            releases.push(of_time(changed_ms.unwrap_or(self.time_ms), ReleaseKind::Update));
        }
        let current = &mut releases[0];
        current.verdict = Some(self.verdict(VerdictState::Progressing));
        current.has_served = members.values().all(|(_, service)| service.has_served);
        if !current.has_served {
            // A deploy that has never served would be rolled back automatically, and the upgrade must change no service.
            current.set_kind(ReleaseKind::Update);
            current.updated.sort();
            current.removed.sort();
        }
        if let Some(saved) = saved.filter(|saved| !saved.services.is_empty()) {
            // The services are those of the last entry before they were saved, if the history has it.
            let position = (1..releases.len()).find(|position| releases[*position].time_ms < saved.saved_ms).unwrap_or(releases.len());
            if position == releases.len() {
                releases.push(of_time(saved.saved_ms, ReleaseKind::Update));
            }
            let served = &mut releases[position];
            (served.services, served.has_served, served.verdict) =
                (saved.services.clone(), true, Some(self.verdict(VerdictState::Serving)));
        }
        releases
    }

    /// Whether a task of the service's current template has failed, and none runs or has completed.
    fn has_only_failed(&self, id: ServiceId, service: &v1::Service) -> bool {
        let has_task = |states: [TaskState; 2]| {
            self.state.tasks_of_service(id).any(|(_, task)| task.template_id == service.template_id && states.contains(&task.state()))
        };
        has_task([TaskState::Failed, TaskState::Rejected]) && !has_task([TaskState::Running, TaskState::Complete])
    }
}
