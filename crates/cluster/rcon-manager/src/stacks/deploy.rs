//! Plans a deploy: the differences between the desired stack and the cluster. It never takes over an object of somebody else. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{
    Message, seeds,
    services::{PRE_START_LABEL, RESTART_WITH_LABEL, STACK_LABEL},
    v1::{self, ObjectKind, ServiceChange, UpdateState, VerdictState},
};
use rcon_state::{State, image_of};
use rcon_types::{Failure, FailureKind, NodeId, registry::registry_host};

use super::{networks, plan::Plan, relative_binds::RelativeBinds, secrets};
use crate::{
    images::Pinned,
    limits::{STACK_OBJECTS, VARIABLE_BYTES},
    services::{Preview, spec::normalise},
};

/// A request whose images are pinned.
pub(super) struct Desired {
    pub options: v1::ReleaseOptions,
    pub request: v1::DeployRequest,
    /// One for each service.
    pub images: Vec<Result<Pinned, Failure>>,
    /// The node on which the client runs, if it does.
    pub client_node: Option<NodeId>,
    /// The nodes that were asked to report their volumes, and have not.
    pub silent_nodes: BTreeSet<NodeId>,
}

/// Checks the limits and the names of a request, and gives its services the stack's label.
pub(super) fn accept(request: &mut v1::DeployRequest, stack: &str) -> Result<(), Failure> {
    let invalid = |message: String| Failure::new(FailureKind::InvalidArgument, message);
    let counts = [request.services.len(), request.networks.len(), request.secrets.len(), request.logins.len()];
    if counts.into_iter().any(|count| count > STACK_OBJECTS) {
        return Err(
            invalid(format!("a stack has at most {STACK_OBJECTS} services, networks, and secrets with configs")).hint("split the stack")
        );
    }
    if (v1::StringList { values: [&request.set_variables[..], &request.unset_variables[..]].concat() }).encoded_len() > VARIABLE_BYTES {
        return Err(invalid(format!("the names of the variables exceed {VARIABLE_BYTES} bytes")).hint("split the stack"));
    }
    let binds = || request.services.iter().flat_map(|desired| &desired.relative_binds);
    if binds().count() > STACK_OBJECTS {
        return Err(invalid(format!("a stack has at most {STACK_OBJECTS} relative binds")).hint("split the stack"));
    }
    let is_digest = |text: &str| text.is_empty() || (text.len() == 64 && text.bytes().all(|digit| digit.is_ascii_hexdigit()));
    if !binds().all(|bind| is_digest(&bind.digest) && (bind.image.is_empty() || seeds::is_seed(&bind.image))) {
        return Err(invalid("a relative bind has a malformed digest or image".to_owned()));
    }
    for desired in &mut request.services {
        desired.spec.get_or_insert_default().labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
    }
    let services = request.services.iter().flat_map(|desired| &desired.spec).map(|spec| ("service", &spec.name));
    let networks = request.networks.iter().flat_map(|desired| &desired.spec).map(|spec| ("network", &spec.name));
    let secrets = request.secrets.iter().flat_map(|desired| &desired.secret).filter(|secret| secret.data.is_some());
    let secrets = secrets.map(|secret| (secret.kind().noun(), &secret.name));
    let mut seen = BTreeSet::new();
    let repeated = services.chain(networks).chain(secrets).find(|key| !seen.insert(*key));
    repeated.map_or(Ok(()), |(noun, name)| Err(invalid(format!("{noun} `{name}` is defined twice")).hint("rename one of them")))
}

pub(super) fn plan(state: &State, desired: &Desired, now_ms: u64) -> Result<Plan, Failure> {
    let Desired { options, request, .. } = desired;
    let specs = || request.services.iter().filter_map(|wanted| Some((wanted.spec.as_ref()?.name.as_str(), wanted.kept_on_failure)));
    let mut written: BTreeSet<&str> = specs().map(|(name, _)| name).collect();
    let mut absent = state.services_of_stack(&options.stack);
    absent.retain(|name, _| !written.contains(name));
    let step_owner = |name: &str| state.spec_named(name)?.labels.get(PRE_START_LABEL).map(String::as_str);
    let is_removed = |name: &str| request.prune || step_owner(name).is_some_and(|owner| specs().any(|(other, _)| other == owner));
    let orphans: Vec<String> = absent.keys().filter(|name| !is_removed(name)).map(|name| (*name).to_owned()).collect();
    let current = state.current_release(&options.stack);
    // The files of orphans were not read, but their values still run.
    let inherited = current.filter(|_| !orphans.is_empty()).and_then(|release| release.variables.as_ref());
    let variables: BTreeSet<&String> = inherited.into_iter().flat_map(|list| &list.values).chain(&request.set_variables).collect();
    let release = v1::Release {
        source: options.source.clone(),
        orphans: orphans.clone(),
        kept_on_failure: specs().filter(|(_, is_kept)| *is_kept).map(|(name, _)| name.to_owned()).collect(),
        variables: Some(v1::StringList { values: variables.into_iter().cloned().collect() }),
        ..Default::default()
    };
    let (mut plan, mut preview) = (Plan::new(&options.stack, release, now_ms), Preview::of(state));
    for (name, (_, service)) in absent {
        if is_removed(name) {
            plan.remove_service(name, service);
            written.insert(name);
        } else {
            let remedy = format!("unless a file or a profile is missing, add --prune, or run `rconctl service rm {name}`");
            plan.warnings.push(format!("service `{name}` is not in this deploy and keeps running; {remedy}"));
        }
    }
    networks::plan_encryptions(&mut plan, &mut preview, &request.networks)?;
    let before = preview.state.clone();
    networks::plan(&mut plan, &mut preview, &request.networks);
    secrets::plan(&mut plan, &mut preview, request, &written);
    let lacks_objects = !plan.refusals.is_empty();
    let binds = RelativeBinds::new(state, desired);
    for (position, (name, _)) in specs().enumerate() {
        match plan_service(&mut plan, &preview.state, desired, &binds, position) {
            Err(failure) if !lacks_objects || !is_missing_object(&failure) => plan.refuse(ObjectKind::Service, name, failure),
            _ => {}
        }
    }
    let blanked = blanked_variables(state, &plan, &request.unset_variables);
    // The failure that an automatic rollback follows is reported until the next release.
    if plan.is_unchanged()
        && current.is_some_and(|release| release.orphans == orphans && release.kind() != v1::ReleaseKind::AutomaticRollback)
    {
        plan.change.variables = plan.change.release.take().and_then(|release| release.variables);
    }
    if !lacks_objects && let Some(after) = plan.check(&before, &options.unprotect)? {
        plan.describe_services(&before, &after, options.dry_run);
    }
    for name in blanked {
        let failure =
            Failure::new(FailureKind::FailedPrecondition, format!("variable `{name}` is not set, which would blank a running value"));
        let hint = format!("set it in the environment or in `.env`; if it is meant to be empty, set `{name}=`");
        plan.refuse(ObjectKind::Variable, name, failure.hint(hint).field(name));
    }
    Ok(plan)
}

pub(super) fn require_own(stack: &str, noun: &str, name: &str, labels: &BTreeMap<String, String>) -> Result<(), Failure> {
    if labels.get(STACK_LABEL).is_some_and(|owner| owner == stack) {
        return Ok(());
    }
    let hint = if noun == "service" { "remove it, or rename this one" } else { "to use it, set `external: true`; or rename this one" };
    Err(Failure::new(FailureKind::AlreadyExists, format!("{noun} `{name}` exists, and is not part of this stack")).hint(hint))
}

/// Whether the failure may only repeat the refusal of a network or a secret.
fn is_missing_object(failure: &Failure) -> bool {
    failure.kind == FailureKind::NotFound && matches!(failure.field.as_deref(), Some("--network" | "--secret" | "--config"))
}

/// `state` has the networks and secrets of the deploy.
fn plan_service(plan: &mut Plan, state: &State, desired: &Desired, binds: &RelativeBinds<'_>, position: usize) -> Result<(), Failure> {
    let mut asked = desired.request.services[position].spec.clone().unwrap_or_default();
    let (current, name) = (state.service_named(&asked.name), asked.name.clone());
    let old = current.and_then(|current| current.spec.as_ref());
    if let Some(old) = old {
        require_own(&plan.stack, "service", &name, &old.labels)?;
        if old.mode != asked.mode {
            let failure = Failure::new(FailureKind::FailedPrecondition, format!("the mode of service `{name}` cannot be changed"));
            return Err(failure.hint(format!("remove it first: `rconctl service rm {name}`")));
        }
    }
    let image = desired.images[position].as_ref().map_err(|failure| failure.clone().field("--image"))?;
    if image.needs_build && !desired.options.dry_run {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("the image of service `{name}` has to be built"));
        return Err(failure.hint("deploy again, with --build").field("--image"));
    }
    let restarts = u64::from(follows_update(plan, state, &asked));
    let force_update = old.and_then(|old| old.task.as_ref()).map_or(0, |task| task.force_update.saturating_add(restarts));
    asked.task.get_or_insert_default().force_update = force_update;
    let notes = binds.replace(&mut asked)?;
    let spec = normalise(state, asked)?;
    let status = next_status(state, current, &spec, plan.now_ms);
    let job = status.as_ref().or(current.and_then(|current| current.status.as_ref())).and_then(|status| status.job);
    if spec.runs_once() && job.is_some_and(|job| job.finished_ms != 0) {
        plan.warnings
            .push(format!("job `{name}` has not run since a rollback restored it; `rconctl service update --force {name}` runs it"));
    }
    let detail = match (status.is_some() && old == Some(&spec), spec.runs_once()) {
        (false, _) => "",
        (true, true) => "runs again",
        (true, false) => "resumes its update",
    };
    let host = registry_host(image_of(spec.task.as_ref()).unwrap_or_default());
    let login = desired.request.logins.iter().find(|login| desired.request.stores_logins && login.host == host);
    plan.put_service(state, spec, status, login)?;
    if let Some(planned) = plan.objects.last_mut() {
        (planned.detail, planned.needs_build, planned.warnings) = (detail.to_owned(), image.needs_build, image.warnings.clone());
        planned.warnings.extend(notes.warnings);
        planned.needed_files = notes.needed_files;
    }
    Ok(())
}

/// Whether the plan replaces the tasks of a dependency with `restart: true`. Dependencies are planned first.
fn follows_update(plan: &Plan, state: &State, spec: &v1::ServiceSpec) -> bool {
    // Forcing a scheduled job would end its run.
    let Some(names) = spec.labels.get(RESTART_WITH_LABEL).filter(|_| spec.schedule.is_empty()) else { return false };
    let mut written = plan.change.services.iter().flat_map(|write| &write.spec);
    written.any(|new| {
        names.split(',').any(|name| name == new.name)
            && state.spec_named(&new.name).is_some_and(|old| !new.has_same_work(old.task.as_ref(), old.endpoint.as_ref()))
    })
}

/// None for a service that is left alone. A failed job runs again and a paused update resumes, also with an unchanged specification.
fn next_status(state: &State, current: Option<&v1::Service>, spec: &v1::ServiceSpec, now_ms: u64) -> Option<v1::ServiceStatus> {
    let Some(current) = current else { return Some(rcon_planner::status_after(None, spec, ServiceChange::Create, now_ms)) };
    let (old, new) =
        (current.status.clone().unwrap_or_default(), rcon_planner::status_after(Some(current), spec, ServiceChange::Update, now_ms));
    let is_same = current.spec.as_ref() == Some(spec) && !current.is_retiring;
    let is_stuck = if spec.runs_once() {
        let view = rcon_planner::view(state, current);
        let has_failed =
            view.exhausted_slots > 0 || current.verdict.as_ref().is_some_and(|verdict| verdict.state() == VerdictState::Failed);
        new.job == old.job && has_failed && !view.converged
    } else {
        is_same && old.update.is_some_and(|update| matches!(update.state(), UpdateState::Paused | UpdateState::RollbackPaused))
    };
    if is_stuck { Some(rcon_planner::status_for_rerun(current, now_ms)) } else { (!is_same).then_some(new) }
}

/// The unset variables that had a value, or that may have had one.
fn blanked_variables<'a>(state: &State, plan: &Plan, unset: &'a [String]) -> BTreeSet<&'a str> {
    let recorded = state.current_release(&plan.stack).and_then(|release| release.variables.as_ref());
    let specs = plan.change.services.iter().flat_map(|write| &write.spec);
    let mut changes = specs.filter_map(|spec| Some((state.spec_named(&spec.name)?, spec))).filter(|(old, new)| old != new);
    // A value may also have come from the file itself, or from `service update`.
    let is_any_suspect = !unset.is_empty() && changes.any(|(old, new)| recorded.is_none() || blanks_environment(old, new));
    let had_value: BTreeSet<&String> = recorded.into_iter().flat_map(|list| &list.values).collect();
    unset.iter().filter(|name| is_any_suspect || had_value.contains(name)).map(String::as_str).collect()
}

fn blanks_environment(old: &v1::ServiceSpec, new: &v1::ServiceSpec) -> bool {
    fn environment(spec: &v1::ServiceSpec) -> BTreeMap<&str, &str> {
        let entries = spec.task.iter().flat_map(|task| &task.container).flat_map(|container| &container.env);
        entries.filter_map(|entry| entry.split_once('=')).collect()
    }
    let old = environment(old);
    environment(new).into_iter().any(|(name, value)| value.is_empty() && old.get(name).is_some_and(|old| !old.is_empty()))
}
