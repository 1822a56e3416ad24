//! Refuses names that select data by accident: a renamed service beside its predecessor, and two stacks whose names give one volume name.
//!
//! Only a source that is new to a service is examined, so a clash that exists blocks no update.

use std::collections::BTreeSet;

use rcon_proto::{
    binds::{is_path, tracked_path},
    services::STACK_LABEL,
    v1,
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, registry::ImageParts};

use super::node_name;

/// With the value `true` on a service: it is meant to write to the volumes of a service that it resembles.
const SHARES_VOLUMES_LABEL: &str = "rcon.shares-volumes";

/// What [`program`] returns.
type Program<'a> = (&'a str, Option<&'a str>, [&'a [String]; 2]);

/// A mount of a volume or a directory whose name is the same for every service.
struct Source<'a> {
    name: String,
    mount: &'a v1::Mount,
    /// The stack whose name is the prefix of the volume's. None for an external volume.
    stack: Option<&'a str>,
}

/// Checks a command that stores `spec` in the state `before`.
///
/// `after` lacks the services that the command removes. `deployed` has those that it deploys, if it is known to deploy a whole stack.
///
/// # Errors
/// When the service would get data that is not meant for it.
pub fn check_names(before: &State, after: &State, spec: &v1::ServiceSpec, deployed: Option<&BTreeSet<String>>) -> Result<(), Failure> {
    check_abandoned_data(before, after, spec)?;
    let known: BTreeSet<String> = before.spec_named(&spec.name).into_iter().flat_map(sources).map(|old| old.name).collect();
    let is_deployed = |name: &str| name == spec.name || deployed.is_some_and(|names| names.contains(name));
    for own in sources(spec).filter(|own| !known.contains(&own.name)) {
        check_hidden_data(before, spec, &own)?;
        // Only a directory has a copy. Any number of services may bind a socket or a file.
        if is_path(&own.name) && before.volume_copies(&own.name.replace("{{.Task.Slot}}", "1")).next().is_none() {
            continue;
        }
        let others = after.services().filter(|(_, service)| !service.is_retiring).filter_map(|(_, service)| service.spec.as_ref());
        let others: Vec<(&v1::ServiceSpec, Source<'_>)> = others
            .filter(|other| !is_deployed(&other.name))
            .flat_map(|other| sources(other).filter(|theirs| theirs.name == own.name).map(move |theirs| (other, theirs)))
            .collect();
        if let Some(stack) = own.stack.filter(|stack| !is_shared_already(before, stack, &own.name, &is_deployed)) {
            let running = others.iter().filter_map(|(_, theirs)| theirs.stack);
            let mut stacks = running.chain(removed_stacks(before, &own.name, stack, deployed.is_some()));
            stacks.find(|their| *their != stack).map_or(Ok(()), |their| Err(stack_clash(&own.name, stack, their)))?;
        }
        let is_predecessor = |(other, theirs): &&(&v1::ServiceSpec, Source<'_>)| {
            let is_left_out = deployed.is_some() && stack(spec).is_some() && stack(other) == stack(spec);
            let is_twin = own.mount.target == theirs.mount.target && program(spec) == program(other);
            !own.mount.read_only && !theirs.mount.read_only && may_meet(spec, other) && (is_left_out || is_twin)
        };
        let shares = spec.labels.get(SHARES_VOLUMES_LABEL).is_some_and(|value| value == "true");
        others.iter().find(is_predecessor).filter(|_| !shares).map_or(Ok(()), |(other, _)| Err(second_writer(&own.name, spec, other)))?;
    }
    Ok(())
}

/// Refuses a new service that takes the place of one with its program and with data in an anonymous volume, which belongs to that name.
fn check_abandoned_data(before: &State, after: &State, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let Some(stack) = stack(spec).filter(|_| before.spec_named(&spec.name).is_none()) else { return Ok(()) };
    let removed = before.services_of_stack(stack).into_values().filter_map(|(_, service)| service.spec.as_ref());
    let removed = removed.filter(|old| after.service_named(&old.name).is_none_or(|left| left.is_retiring) && program(old) == program(spec));
    let mut claims = removed.flat_map(|old| before.claims_of_service(&old.name));
    let is_mounted = |target: &str| spec.task.iter().any(|task| task.has_other_mount_at(target));
    let Some(claim) = claims.find(|claim| !claim.target.is_empty() && !is_mounted(&claim.target)) else { return Ok(()) };
    let (name, old, target) = (&spec.name, &claim.service, claim.target.escape_debug());
    let message = format!("service `{name}` would start without the data that `{old}` has at `{target}` in an anonymous volume");
    let hint = format!("first deploy `{old}` with a named volume at that path; or to start empty, run `rconctl service rm {old}`");
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
}

/// Refuses a new, empty volume at the path where a slot of the service has data in an anonymous one.
fn check_hidden_data(state: &State, spec: &v1::ServiceSpec, own: &Source<'_>) -> Result<(), Failure> {
    let is_new = !is_path(&own.name) && !own.name.contains("{{") && state.reported_volumes(&own.name).next().is_none();
    let is_mounted =
        state.spec_named(&spec.name).and_then(|old| old.task.as_ref()).is_some_and(|old| !old.has_other_mount_at(&own.mount.target));
    let mut claims = state.claims_of_service(&spec.name).filter(|claim| is_new && is_mounted && claim.target == own.mount.target);
    let Some((kept, node)) = claims.find_map(|claim| Some((&claim.name, claim.node()?))) else { return Ok(()) };
    let (service, name, target, node) =
        (&spec.name, own.name.escape_debug(), own.mount.target.escape_debug(), node_name(state, kept, node));
    let message =
        format!("service `{service}` has data at `{target}` in an anonymous volume, which the new, empty volume `{name}` would hide");
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(format!(
        "run `rconctl service scale {service}=0`, and on node {node} `rconctl volume clone {kept} {name}`; or to start empty, \
         `rconctl volume create {name}`"
    )))
}

/// Whether a service of the stack uses the volume, or has used it.
fn is_shared_already(state: &State, own: &str, volume: &str, is_deployed: &impl Fn(&str) -> bool) -> bool {
    let mut specs = state.services().filter_map(|(_, service)| service.spec.as_ref());
    claimants(state, volume).any(is_deployed)
        || specs.any(|spec| stack(spec) == Some(own) && sources(spec).any(|source| source.name == volume && source.stack.is_some()))
}

fn claimants<'a>(state: &'a State, volume: &'a str) -> impl Iterator<Item = &'a str> {
    state.volume_copies(volume).flat_map(move |(node, _)| state.claims_on(volume, Some(node))).map(|claim| claim.service.as_str())
}

/// The stacks of the removed services that have used a volume.
///
/// A service whose name begins like that of the stack `own` may be one that the command has yet to create, unless that `is_whole`.
fn removed_stacks<'a>(state: &'a State, volume: &'a str, own: &'a str, is_whole: bool) -> impl Iterator<Item = &'a str> {
    let is_foreign = move |service: &&str| is_whole || !service.strip_prefix(own).is_some_and(|rest| rest.starts_with('_'));
    let removed = claimants(state, volume).filter(move |service| state.service_by_name(service).is_none());
    removed.filter(is_foreign).filter_map(move |service| common_stack(volume, service))
}

fn stack_clash(volume: &str, own: &str, their: &str) -> Failure {
    let (volume, own, their) = (volume.escape_debug(), own.escape_debug(), their.escape_debug());
    let message = format!("stacks `{own}` and `{their}` both name a volume `{volume}`, so they would share its data");
    Failure::new(FailureKind::FailedPrecondition, message).hint("give the volume another `name:`, or set `external: true` to share it")
}

fn second_writer(volume: &str, spec: &v1::ServiceSpec, other: &v1::ServiceSpec) -> Failure {
    let (volume, name, other) = (volume.escape_debug(), &spec.name, &other.name);
    let prune = if stack(spec).is_some() { ", or deploy with --prune" } else { "" };
    let message = format!("services `{name}` and `{other}` would both write to volume `{volume}`, which can corrupt a database");
    Failure::new(FailureKind::FailedPrecondition, message).hint(format!(
        "if `{name}` replaces `{other}`, run `rconctl service rm {other}`{prune}; if they share it, give `{name}` the service label \
         `{SHARES_VOLUMES_LABEL}=true`"
    ))
}

fn sources(spec: &v1::ServiceSpec) -> impl Iterator<Item = Source<'_>> {
    let volumes = spec.task.iter().flat_map(v1::TaskSpec::named_volumes).map(move |(mount, volume)| {
        let stack = stack(spec).filter(|stack| volume.labels.contains_key(STACK_LABEL) && volume.name.starts_with(&format!("{stack}_")));
        Source { name: volume.name.clone(), mount, stack }
    });
    let binds = spec.task.iter().flat_map(v1::TaskSpec::binds);
    let paths = binds.filter_map(|(mount, bind)| Some(Source { name: tracked_path(&bind.source)?, mount, stack: None }));
    let is_own = |name: &str| name.contains("{{") && [".Service.", ".Task.ID", ".Task.Name"].iter().any(|field| name.contains(field));
    volumes.chain(paths).filter(move |source| !is_own(&source.name))
}

fn stack(spec: &v1::ServiceSpec) -> Option<&str> {
    spec.labels.get(STACK_LABEL).map(String::as_str)
}

/// The stack of a removed service, of which only the name is left: the longest prefix that it shares with its volume.
fn common_stack<'a>(volume: &'a str, service: &str) -> Option<&'a str> {
    volume.rmatch_indices('_').find(|(at, _)| service.starts_with(&volume[..=*at])).map(|(at, _)| &volume[..at])
}

/// The repository of the image, the entrypoint, and the command with the environment. An application and its worker differ in these.
fn program(spec: &v1::ServiceSpec) -> Option<Program<'_>> {
    let container = spec.task.as_ref()?.container.as_ref()?;
    Some((ImageParts::of(&container.image).repository, container.entrypoint.as_deref(), [&container.command[..], &container.env[..]]))
}

/// Whether both keep tasks running, and no constraints put them on different nodes.
fn may_meet(spec: &v1::ServiceSpec, other: &v1::ServiceSpec) -> bool {
    let runs = |spec: &v1::ServiceSpec| !spec.mode().is_job() && spec.replicas != Some(0);
    let is_apart = equalities(spec).any(|(key, own)| equalities(other).any(|their| their.0 == key && !their.1.eq_ignore_ascii_case(own)));
    runs(spec) && runs(other) && !is_apart
}

fn equalities(spec: &v1::ServiceSpec) -> impl Iterator<Item = (&str, &str)> {
    let constraints = spec.task.iter().flat_map(|task| &task.placement).flat_map(|placement| &placement.constraints);
    constraints.filter_map(|constraint| constraint.split_once("==")).map(|(key, value)| (key.trim(), value.trim()))
}
