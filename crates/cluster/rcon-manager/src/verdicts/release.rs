//! The verdict of a stack's current release, which follows from those of its services. Pure.

use std::collections::BTreeSet;

use rcon_compat::service::progress::failed_verdict;
use rcon_proto::v1::{self, ReleaseKind, ServiceChange, VerdictState};
use rcon_state::State;
use rcon_types::ServiceId;

use super::{
    convergence::rolled_back,
    judge::is_due_to_nodes,
    observed::{name, verdict_state},
};

/// The most further failures that a verdict names. Its other notes are left to the rollback.
const FURTHER_FAILURES: usize = 5;

/// A new verdict.
#[derive(Debug, PartialEq)]
pub(super) enum Decision {
    Serving,
    Failed(Box<Failed>),
}

#[derive(Debug, PartialEq)]
pub(super) struct Failed {
    pub verdict: v1::Verdict,
    /// The service that has failed.
    pub service: ServiceId,
    /// The release is a deploy that has never served, and its change of that service is to blame.
    pub rolls_back: bool,
}

/// The services that count for the current release.
pub(super) fn members<'a>(state: &'a State, stack: &v1::Stack) -> Vec<(ServiceId, &'a v1::Service)> {
    let orphans: BTreeSet<&str> = stack.releases.iter().take(1).flat_map(|release| &release.orphans).map(String::as_str).collect();
    state.services_of_stack(&stack.name).into_iter().filter(|(name, _)| !orphans.contains(name)).map(|(_, member)| member).collect()
}

/// The services that the current release has changed. It also answers for the releases that it has superseded.
pub(super) fn changed(stack: &v1::Stack) -> BTreeSet<&str> {
    let is_unjudged = |earlier: &&v1::Release| !earlier.has_served && verdict_state(earlier.verdict.as_ref()) == VerdictState::Superseded;
    let releases = stack.releases.iter().take(1).chain(stack.releases.iter().skip(1).take_while(is_unjudged));
    releases.flat_map(|own| own.created.iter().chain(&own.updated)).map(String::as_str).collect()
}

/// The verdict of a change that the planner has rolled back, once that is over: it has failed, although the service serves.
pub(super) fn of_rolled_back(service: &v1::Service, stored: VerdictState) -> Option<v1::Verdict> {
    match stored {
        VerdictState::Serving => Some(failed_verdict(rolled_back(service, name(service)))),
        VerdictState::Failed => service.verdict.clone(),
        VerdictState::Progressing | VerdictState::Superseded => None,
    }
}

/// `None` while the stored verdict holds. The services in `serving` get that verdict in the same write.
pub(super) fn judge(state: &State, stack: &v1::Stack, serving: &BTreeSet<ServiceId>) -> Option<Decision> {
    let release = stack.releases.first()?;
    let stored = Some(verdict_state(release.verdict.as_ref())).filter(|stored| *stored != VerdictState::Serving)?;
    let changed = changed(stack);
    let (mut failures, mut is_progressing) = (Vec::new(), false);
    for (id, service) in members(state, stack) {
        let own = if serving.contains(&id) { VerdictState::Serving } else { verdict_state(service.verdict.as_ref()) };
        let is_changed = changed.contains(name(service));
        // A later deploy of the restored specification accepts the rollback. A stack that format 7 has deployed has no ticket.
        let is_since_deploy = service.spec_version > stack.ticket && service.updated_ms >= release.time_ms;
        let is_rolled_back = service.change() == ServiceChange::AutomaticRollback && is_since_deploy && (is_changed || stack.ticket > 0);
        is_progressing |= own == VerdictState::Progressing;
        let verdict =
            if is_rolled_back { of_rolled_back(service, own) } else { service.verdict.clone().filter(|_| own == VerdictState::Failed) };
        failures.extend(verdict.map(|verdict| (is_changed && !is_due_to_nodes(state, service, &verdict), id, verdict)));
    }
    // The earliest failure is the cause of the others.
    failures.sort_by_key(|(is_blamed, _, verdict)| (!*is_blamed, verdict.time_ms));
    let mut failures = failures.into_iter();
    let Some((is_blamed, service, mut verdict)) = failures.next() else { return (!is_progressing).then_some(Decision::Serving) };
    let rolls_back = is_blamed && release.kind() == ReleaseKind::Deploy && !release.has_served;
    // Only a rollback is urgent. Otherwise the other services may still fail, and one of them may be a changed one.
    if stored == VerdictState::Failed || (is_progressing && !(rolls_back && rcon_state::last_served(stack).is_some())) {
        return None;
    }
    verdict.notes = failures.take(FURTHER_FAILURES).map(|(.., further)| further.reason).collect();
    Some(Decision::Failed(Box::new(Failed { verdict, service, rolls_back })))
}
