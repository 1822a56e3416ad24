//! Warns of names that select a volume by accident: a renamed service or volume, or two stacks whose names give one volume name.

use std::collections::BTreeSet;

use rcon_proto::{services::STACK_LABEL, v1};
use rcon_state::State;
use rcon_types::registry::ImageParts;

/// Most warnings for one service.
const WARNINGS: usize = 8;

/// The warnings for a command that stores `spec` in place of `before`.
///
/// `state` lacks the services that the command removes. `deployed` has those that it deploys, if it is known to deploy a whole stack.
#[must_use]
pub fn name_clashes(
    state: &State,
    before: Option<&v1::ServiceSpec>,
    spec: &v1::ServiceSpec,
    deployed: Option<&BTreeSet<String>>,
) -> Vec<String> {
    let mut warnings = BTreeSet::new();
    for (mount, volume) in volumes(spec) {
        let is_new = !before.into_iter().flat_map(volumes).any(|(_, old)| old.name == volume.name);
        let replaced = before.into_iter().flat_map(volumes).find(|(old, _)| is_new && old.target == mount.target);
        warnings.extend(replaced.and_then(|(_, old)| empty_replacement(state, spec, &old.name, volume)));
        let others = state.services().filter_map(|(_, service)| service.spec.as_ref());
        for other in others.filter(|other| other.name != spec.name && !deployed.is_some_and(|names| names.contains(&other.name))) {
            let is_left_out = deployed.is_some() && stack(spec).is_some() && stack(other) == stack(spec);
            for (their_mount, theirs) in volumes(other).filter(|(_, theirs)| theirs.name == volume.name) {
                let is_twin = is_new && mount.target == their_mount.target && program(spec) == program(other);
                match (naming_stack(spec, volume), naming_stack(other, theirs)) {
                    (Some(own), Some(their)) if own != their => _ = warnings.insert(stack_clash(&volume.name, own, their)),
                    _ if mount.read_only || their_mount.read_only || !may_meet(spec, other) => {}
                    _ if is_left_out || is_twin => _ = warnings.insert(second_writer(&volume.name, spec, other)),
                    _ => {}
                }
            }
        }
        if let Some(own) = naming_stack(spec, volume).filter(|_| is_new) {
            let is_own = |service: &str| service == spec.name || deployed.is_some_and(|names| names.contains(service));
            let claims = state.volume_copies(&volume.name).flat_map(|(node, _)| state.claims_on(&volume.name, Some(node)));
            let removed = claims.filter(|claim| !is_own(&claim.service) && state.service_by_name(&claim.service).is_none());
            let stacks = removed.filter_map(|claim| common_stack(&volume.name, &claim.service)).filter(|their| *their != own);
            warnings.extend(stacks.map(|their| stack_clash(&volume.name, own, their)));
        }
    }
    warnings.into_iter().take(WARNINGS).collect()
}

/// The warning for a mount that changes from a volume that exists to one that does not.
fn empty_replacement(state: &State, spec: &v1::ServiceSpec, old: &str, new: &v1::VolumeMount) -> Option<String> {
    let exists = |name: &str| state.volume_copies(name).next().is_some() || state.reported_volumes(name).next().is_some();
    let may_have_data = new.is_external() || new.name.contains("{{") || exists(&new.name);
    (exists(old) && !may_have_data).then(|| {
        format!(
            "service `{}` gets the new, empty volume `{}` in place of `{}`, which keeps any data; to use that again, change the name back",
            spec.name,
            new.name.escape_debug(),
            old.escape_debug()
        )
    })
}

fn stack_clash(volume: &str, own: &str, their: &str) -> String {
    let (volume, own, their) = (volume.escape_debug(), own.escape_debug(), their.escape_debug());
    format!(
        "stacks `{own}` and `{their}` both name a volume `{volume}`, so they share its data; rename it in one of them, or set \
         `external: true` if that is intended"
    )
}

fn second_writer(volume: &str, spec: &v1::ServiceSpec, other: &v1::ServiceSpec) -> String {
    let (volume, name, other) = (volume.escape_debug(), &spec.name, &other.name);
    let prune = if stack(spec).is_some() { ", or deploy with --prune" } else { "" };
    format!(
        "services `{name}` and `{other}` both write to volume `{volume}`, which can corrupt a database; if `{name}` replaces `{other}`, \
         run `rconctl service rm {other}`{prune}"
    )
}

/// The mounts whose volume names are the same for every service.
fn volumes(spec: &v1::ServiceSpec) -> impl Iterator<Item = (&v1::Mount, &v1::VolumeMount)> {
    let is_own = |name: &str| name.contains("{{") && [".Service.", ".Task.ID", ".Task.Name"].iter().any(|field| name.contains(field));
    spec.task.iter().flat_map(v1::TaskSpec::named_volumes).filter(move |(_, volume)| !is_own(&volume.name))
}

fn stack(spec: &v1::ServiceSpec) -> Option<&str> {
    spec.labels.get(STACK_LABEL).map(String::as_str)
}

/// The stack whose name is the prefix of the volume's. An external volume has no label.
fn naming_stack<'a>(spec: &'a v1::ServiceSpec, volume: &v1::VolumeMount) -> Option<&'a str> {
    stack(spec).filter(|stack| volume.labels.contains_key(STACK_LABEL) && volume.name.starts_with(&format!("{stack}_")))
}

/// The stack of a removed service, of which only the name is left: the longest prefix that it shares with its volume.
fn common_stack<'a>(volume: &'a str, service: &str) -> Option<&'a str> {
    volume.rmatch_indices('_').find(|(at, _)| service.starts_with(&volume[..=*at])).map(|(at, _)| &volume[..at])
}

/// The repository of the image, the entrypoint and the command. An application and its worker differ in these.
fn program(spec: &v1::ServiceSpec) -> Option<(&str, Option<&str>, &[String])> {
    let container = spec.task.as_ref()?.container.as_ref()?;
    Some((ImageParts::of(&container.image).repository, container.entrypoint.as_deref(), container.command.as_slice()))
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
