//! The list of a stack's releases, and the releases that changes of single services make.

use std::sync::Arc;

use rcon_proto::v1::{self, ObjectAction, ReleaseKind, VerdictState};

use super::{Transition, image_of, verdict::is_progressing};
use crate::{
    ObjectKey, last_served,
    limits::{KEPT_RELEASES, KEPT_REMOVALS, RELEASE_JOIN_MS},
    migrate::Rule,
    stacks::versions,
};

impl Transition {
    /// Precedes a user's change of one service: its creation, its removal, or a new specification. Scaling alone makes no release.
    pub(super) fn record_change(&mut self, old: Option<&v1::Service>, new: Option<&v1::ServiceSpec>) {
        if !self.state.follows(Rule::Releases) || old.is_some_and(|old| old.is_retiring) {
            return;
        }
        let old = old.and_then(|old| old.spec.as_ref());
        let Some(name) = new.or(old).map(|spec| spec.name.as_str()) else { return };
        let unscaled = |spec: &v1::ServiceSpec| v1::ServiceSpec { replicas: None, docker_spec: String::new(), ..spec.clone() };
        let (from, to) = (old.and_then(v1::ServiceSpec::stack), new.and_then(v1::ServiceSpec::stack));
        if from != to {
            self.join_release(from, name, ObjectAction::Remove);
            self.join_release(to, name, ObjectAction::Create);
        } else if to.is_some() && old.map(unscaled) != new.map(unscaled) {
            self.join_release(to, name, ObjectAction::Update);
        }
    }

    /// Makes `release` the current one, before any of its changes. The one that it replaces keeps the services as they are.
    pub(super) fn open_release(&mut self, name: &str, mut release: v1::Release, replaced_verdict: Option<v1::Verdict>) {
        let (services, progressing) = (self.capture_services(name, |_| false), self.verdict(VerdictState::Progressing));
        let superseded = self.verdict(VerdictState::Superseded);
        (release.time_ms, release.updated_ms) = (self.time_ms, self.time_ms);
        let number = self.state.last_release_number(name) + 1;
        let stack = self.edit_stack(name);
        if let Some(replaced) = stack.releases.first_mut() {
            replaced.services = services;
            if replaced_verdict.is_some() {
                replaced.verdict = replaced_verdict;
            } else if is_progressing(replaced.verdict.as_ref()) {
                replaced.verdict = Some(v1::Verdict { reason: format!("release {number} has replaced it"), ..superseded });
            }
            if release.kind() != ReleaseKind::Deploy && release.variables.is_none() {
                release.variables.clone_from(&replaced.variables);
            }
        }
        stack.releases.insert(0, v1::Release { number, verdict: Some(progressing), has_served: false, services: Vec::new(), ..release });
        for dropped in trim_releases(stack) {
            self.release_secrets_of(&dropped.services);
        }
    }

    /// [`Self::write_stack`], which also marks all its services as changed.
    pub(crate) fn edit_stack(&mut self, name: &str) -> &mut v1::Stack {
        // Marking them again would make a transaction that changes all of its services quadratic.
        if self.state.stack(name).is_none_or(|stack| stack.version != self.index) {
            self.dirty.keys.extend(self.state.members(name).map(|(id, _)| ObjectKey::Service(id)));
        }
        self.write_stack(name)
    }

    /// A stack, with a new version. It is created if it does not exist.
    fn write_stack(&mut self, name: &str) -> &mut v1::Stack {
        let stack = Arc::make_mut(self.state.workloads.stacks.entry(name.to_owned()).or_default());
        (stack.name, stack.version) = (name.to_owned(), self.index);
        stack
    }

    /// Its number stays, so that no client takes the verdict of a later release for that of its own.
    pub(super) fn forget_stack(&mut self, name: &str) {
        let release = self.state.last_release_number(name);
        let Some(stack) = self.state.workloads.stacks.remove(name) else { return };
        stack.releases.iter().for_each(|release| self.release_secrets_of(&release.services));
        let removed = &mut self.state.workloads.removed_stacks;
        removed.insert(name.to_owned(), v1::RemovedStack { name: name.to_owned(), release, ticket: self.index });
        if removed.len() > KEPT_REMOVALS {
            let oldest = removed.values().min_by_key(|stack| stack.ticket).map(|stack| stack.name.clone()).unwrap_or_default();
            removed.remove(&oldest);
        }
    }

    /// The services of a stack with their logins. One that `has_failed` has its previous specification.
    pub(crate) fn capture_services(&self, stack: &str, has_failed: impl Fn(&v1::Service) -> bool) -> Vec<v1::SavedService> {
        let services = self.state.services_of_stack(stack).into_values().map(|(id, service)| {
            let spec = if has_failed(service) { service.previous_spec.clone() } else { service.spec.clone() };
            let login = spec.as_ref().and_then(|spec| self.state.workloads.logins.own(id, image_of(spec.task.as_ref())?)).cloned();
            v1::SavedService::new(spec, login)
        });
        services.collect()
    }

    /// Follows the removal of saved services.
    pub(crate) fn release_secrets_of(&mut self, services: &[v1::SavedService]) {
        self.released_secrets.extend(services.iter().flat_map(versions).map(|(id, _)| id));
    }

    fn join_release(&mut self, stack: Option<&str>, service: &str, action: ObjectAction) {
        let Some(stack) = stack.filter(|stack| self.releasing.as_deref() != Some(*stack)) else { return };
        if action == ObjectAction::Remove && self.state.members(stack).filter(|(_, member)| !member.is_retiring).nth(1).is_none() {
            return self.forget_stack(stack);
        }
        let current = self.state.current_release(stack);
        if !current.is_some_and(|current| is_open(current, self.time_ms)) {
            let orphans = current.map(|current| current.orphans.clone()).unwrap_or_default();
            self.open_release(stack, v1::Release { kind: ReleaseKind::Update.into(), orphans, ..Default::default() }, None);
        }
        let (time_ms, verdict) = (self.time_ms, self.verdict(VerdictState::Progressing));
        // Only the changed service is marked, since a client may write a thousand one by one.
        let Some(release) = self.write_stack(stack).releases.first_mut() else { return };
        (release.updated_ms, release.verdict, release.has_served) = (time_ms, Some(verdict), false);
        release.orphans.retain(|orphan| orphan != service);
        list_change(release, service, action);
    }
}

/// Removes the oldest releases beyond the limit, and returns them. The last one that has served stays.
pub(crate) fn trim_releases(stack: &mut v1::Stack) -> Vec<v1::Release> {
    let target = last_served(stack).map(|release| release.number);
    let mut dropped = Vec::new();
    while stack.releases.len() > KEPT_RELEASES {
        let keeps_oldest = stack.releases.last().map(|oldest| oldest.number) == target;
        let position = stack.releases.len() - 1 - usize::from(keeps_oldest);
        dropped.push(stack.releases.remove(position));
    }
    dropped
}

/// Whether the change of a service joins a release. One that is only judged again has to stay a rollback target.
fn is_open(release: &v1::Release, now_ms: u64) -> bool {
    let is_unfinished = is_progressing(release.verdict.as_ref()) && !release.has_served;
    release.kind() == ReleaseKind::Update && (is_unfinished || now_ms < release.updated_ms.saturating_add(RELEASE_JOIN_MS))
}

/// Keeps the three lists sorted, and relative to the release before.
fn list_change(release: &mut v1::Release, service: &str, action: ObjectAction) {
    let [was_created, was_updated, was_removed] = [&mut release.created, &mut release.updated, &mut release.removed]
        .map(|names| names.binary_search_by(|name| name.as_str().cmp(service)).map(|position| names.remove(position)).is_ok());
    let existed = was_updated || was_removed || (!was_created && action != ObjectAction::Create);
    let names = match (existed, action != ObjectAction::Remove) {
        (false, true) => &mut release.created,
        (true, true) => &mut release.updated,
        (true, false) => &mut release.removed,
        (false, false) => return,
    };
    let position = names.partition_point(|name| name.as_str() < service);
    names.insert(position, service.to_owned());
}
