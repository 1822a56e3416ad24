//! Plans the return of a stack to an earlier release, on request or after a failed deploy. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, ObjectAction, ObjectKind, ReleaseKind, ServiceChange};
use rcon_state::{RollbackStep, State, image_of, last_served};
use rcon_types::{Failure, FailureKind};

use super::{
    deploy::require_own,
    plan::{Plan, object},
    secrets::object_kind,
    staying::{self, repeats_one_off},
};
use crate::services::spec::check_runnable;

/// `to` is the number of a release, or 0 for the last earlier one that has served.
pub(super) fn plan(state: &State, options: &v1::ReleaseOptions, to: u64, now_ms: u64) -> Result<Plan, Failure> {
    let (stack, target) = target(state, &options.stack, to)?;
    let mut plan = begin(stack, target, ReleaseKind::Rollback, options.source.clone(), now_ms);
    let is_current = stack.releases.first().is_some_and(|current| current.number == target.number);
    let steps = if is_current { Vec::new() } else { state.release_steps(&stack.name, target) };
    let mut unchanged = state.services_of_stack(&stack.name);
    for step in steps {
        let name = step.name;
        unchanged.remove(name);
        let risk = repeats_one_off(state, &step)
            .then(|| format!("the rollback runs the one-off service `{name}` again, with its earlier specification"));
        let added = match risk {
            Some(risk) if !options.force => Err(Failure::new(FailureKind::FailedPrecondition, risk)
                .hint("add --force to accept that, or use `rconctl service rollback SERVICE` for single services")),
            risk => {
                plan.warnings.extend(risk);
                add(&mut plan, state, step)
            }
        };
        if let Err(failure) = added {
            plan.refuse(ObjectKind::Service, name, failure);
        }
    }
    for spec in unchanged.into_values().filter_map(|(_, service)| service.spec.clone()) {
        plan.put_service(state, spec, None, None)?;
    }
    if plan.is_unchanged() {
        plan.change.release = None;
    }
    describe_secrets(&mut plan, state);
    if let Some(after) = plan.check(state, &options.unprotect)? {
        plan.describe_services(state, &after, options.dry_run);
    }
    Ok(plan)
}

/// The automatic rollback of the current release, if it changes anything, and the notes for the verdict of that release.
pub(super) fn after_failure(state: &State, stack: &v1::Stack, now_ms: u64) -> (Option<Plan>, Vec<String>) {
    let failed = stack.releases.first().filter(|current| current.kind() == ReleaseKind::Deploy && !current.has_served);
    let Some((failed, target)) = failed.zip(last_served(stack)) else { return (None, Vec::new()) };
    let (mut plan, mut notes) = (begin(stack, target, ReleaseKind::AutomaticRollback, None, now_ms), Vec::new());
    let specs = target.services.iter().filter_map(|saved| saved.spec.as_ref());
    let owners: BTreeMap<_, _> = specs.flat_map(|spec| spec.routes.iter().map(move |route| (route.key(), spec.name.as_str()))).collect();
    let mut steps = state.automatic_steps(&stack.name, target);
    let orphans: BTreeSet<&str> = failed.orphans.iter().map(String::as_str).collect();
    let staying = staying::reasons(state, failed, target, &steps);
    steps.retain(|step| !orphans.contains(step.name));
    for mut step in steps {
        let name = step.name;
        if let Some(reason) = staying.get(name) {
            notes.push(format!("service `{name}` was not rolled back: {reason}"));
            continue;
        }
        if let Some((restored, current)) = step.target.as_mut().zip(step.current.and_then(|current| current.spec.as_ref())) {
            // A route that the failed release has moved returns to the service that had it.
            let mut own = current.clone();
            own.routes.retain(|route| owners.get(&route.key()).is_none_or(|owner| *owner == name));
            notes.extend(rcon_planner::protection::keep(restored, &own));
            notes.extend(rcon_planner::protection::keep_networks(state, restored, current));
        }
        if let Err(failure) = add(&mut plan, state, step) {
            plan.refuse(ObjectKind::Service, name, failure);
        }
    }
    let checked = plan.check(state, &[]);
    let refusals = plan.refusals.iter().filter_map(|refused| Some((&refused.name, &refused.failure.as_ref()?.message)));
    notes.extend(refusals.map(|(name, message)| format!("service `{name}` was not rolled back: {message}")));
    match checked {
        Ok(Some(_)) => return (plan.changes_services().then_some(plan), notes),
        Ok(None) => notes.insert(0, format!("the stack could not return to release {}", target.number)),
        Err(failure) => notes.insert(0, format!("the stack could not return to release {}: {}", target.number, failure.message)),
    }
    (None, notes)
}

fn target<'a>(state: &'a State, name: &str, to: u64) -> Result<(&'a v1::Stack, &'a v1::Release), Failure> {
    let stack = state.stack(name);
    if stack.is_none() && state.services_of_stack(name).is_empty() {
        return Err(
            Failure::new(FailureKind::NotFound, format!("nothing found in stack: {name}")).hint("`rconctl stack ls` lists the stacks")
        );
    }
    let numbered = |stack: &'a v1::Stack| {
        let (position, release) = stack.releases.iter().enumerate().find(|(_, release)| release.number == to)?;
        (position == 0 || !release.services.is_empty()).then_some(release)
    };
    stack.zip(stack.and_then(|stack| if to == 0 { default_target(stack) } else { numbered(stack) })).ok_or_else(|| {
        let message = match to {
            0 => format!("stack `{name}` has no previous release that has served"),
            _ => format!("stack `{name}` has no release {to} with saved services"),
        };
        Failure::new(FailureKind::FailedPrecondition, message).hint(format!("`rconctl stack history {name}` lists the releases for --to"))
    })
}

/// A rollback that overlaps another, as in a retried CI job, must not return to the release that the first is leaving.
fn default_target(stack: &v1::Stack) -> Option<&v1::Release> {
    let current = stack.releases.first()?;
    let is_progressing = current.verdict.as_ref().is_none_or(|verdict| verdict.state() == v1::VerdictState::Progressing);
    if current.kind() != ReleaseKind::Rollback || !is_progressing || current.has_served {
        return last_served(stack);
    }
    stack.releases.iter().find(|release| release.number == current.restored && !release.services.is_empty()).or(Some(current))
}

fn begin(stack: &v1::Stack, target: &v1::Release, kind: ReleaseKind, source: Option<v1::ReleaseSource>, now_ms: u64) -> Plan {
    // Services of both releases may run afterwards.
    let known = stack.releases.first().and_then(|current| current.variables.as_ref()).zip(target.variables.as_ref());
    let variables = known.map(|(current, target)| current.values.iter().chain(&target.values).cloned().collect::<BTreeSet<String>>());
    let release = v1::Release {
        kind: kind.into(),
        source,
        restored: target.number,
        orphans: target.orphans.clone(),
        variables: variables.map(|names| v1::StringList { values: names.into_iter().collect() }),
        ..Default::default()
    };
    Plan { restored: target.number, ..Plan::new(&stack.name, release, now_ms) }
}

fn add(plan: &mut Plan, state: &State, step: RollbackStep<'_>) -> Result<(), Failure> {
    let (name, current) = (step.name, state.service_named(step.name));
    let Some(mut spec) = step.target else {
        step.current.into_iter().for_each(|current| plan.remove_service(name, current));
        return Ok(());
    };
    if let Some(old) = state.spec_named(name) {
        require_own(&plan.stack, "service", name, &old.labels)?;
    }
    rcon_planner::directories::keep_changed(state, &mut spec);
    check_runnable(state, &spec)?;
    let change = if current.is_some() { ServiceChange::Rollback } else { ServiceChange::Create };
    let mut status = rcon_planner::status_after(current, &spec, change, plan.now_ms);
    // An earlier migration must not run on a later schema unasked.
    let skips_run = spec.runs_once() && current.and_then(|current| current.status.as_ref()?.job) != status.job;
    if skips_run {
        plan.warnings.push(format!("job `{name}` is restored, but does not run; `rconctl service update --force {name}` runs it"));
        let completed =
            current.filter(|old| old.spec.as_ref().is_some_and(v1::ServiceSpec::runs_once) && rcon_planner::view(state, old).converged);
        let skipped = status.job.map(|job| v1::JobStatus { finished_ms: plan.now_ms, ..job });
        status.job = completed.and_then(|old| old.status.as_ref()?.job).or(skipped);
    }
    // A login that the service has is newer than the saved one.
    let image = image_of(spec.task.as_ref()).unwrap_or_default();
    let has_login = state.service_by_name(name).is_some_and(|id| state.service_login(id, image).is_some());
    plan.put_service(state, spec, Some(status), step.login.filter(|_| !has_login))?;
    if skips_run && let Some(planned) = plan.objects.last_mut() {
        "does not run".clone_into(&mut planned.detail);
    }
    Ok(())
}

/// Adds the secrets and configs of which the services get other versions.
fn describe_secrets(plan: &mut Plan, state: &State) {
    let mut changes = BTreeSet::new();
    for spec in plan.change.services.iter().flat_map(|write| &write.spec) {
        let running = state.spec_named(&spec.name).map_or(&[][..], v1::ServiceSpec::secrets);
        for used in spec.secrets() {
            let old = running.iter().find(|old| old.secret_id == used.secret_id && old.data_version != used.data_version);
            changes.extend(old.map(|old| (object_kind(used.kind()), used.name.clone(), old.data_version, used.data_version)));
        }
    }
    for (kind, name, old, new) in changes {
        plan.objects.push(v1::PlannedObject { detail: format!("version {old} to {new}"), ..object(kind, &name, ObjectAction::Update) });
    }
}
