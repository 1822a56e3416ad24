//! Refuses volumes that would not be what a specification asks for, and says where they delay or change a rollout.

use std::collections::BTreeSet;

use rcon_proto::{
    v1::{self, UpdateOrder},
    volumes::settings_hash,
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};

use super::{has_recorded_volumes, listing::node_list, mounts, sole_writer, uses_recorded_volumes};
use crate::scheduler::check_node;

/// The slots whose volumes are compared with those that exist.
const EXAMINED_SLOTS: u64 = 100;

/// The warnings for a command that stores `spec` in place of `before`.
#[must_use]
pub fn warnings(state: &State, before: Option<&v1::ServiceSpec>, spec: &v1::ServiceSpec) -> Vec<String> {
    let starts_first = [spec.update, spec.rollback].iter().flatten().any(|config| config.order() == UpdateOrder::StartFirst);
    let mut warnings = BTreeSet::from_iter(super::standby::warnings(state, before, spec));
    let all_mounts = spec.task.iter().flat_map(|task| &task.container).flat_map(|container| &container.mounts);
    warnings.extend(all_mounts.filter_map(|mount| rcon_proto::mounts::from_wire(mount.clone()).ok()?.propagation_warning()));
    for (mount, volume) in spec.task.iter().flat_map(v1::TaskSpec::named_volumes) {
        let names = names(state, spec, volume);
        let existing: Vec<(NodeId, &v1::NodeVolume)> = names.iter().flat_map(|name| state.reported_volumes(name)).collect();
        let is_local = if existing.is_empty() { !volume.is_shared() } else { existing.iter().any(|(_, there)| !there.is_external()) };
        let is_exclusive = is_local || (sole_writer::has_one_replica(spec) && !sole_writer::is_in_memory(volume));
        if starts_first && is_exclusive && !mount.read_only && !names.is_empty() {
            let (writes, remedy) = if is_local {
                ("writes to the local", "mount the volume read-only")
            } else {
                ("has one replica, which writes to the shared", "if several may write to it, run two replicas")
            };
            warnings.insert(format!(
                "service `{}` {writes} volume `{}`, so it is updated stop-first, not start-first; {remedy} to start first",
                spec.name,
                volume.name.escape_debug()
            ));
        }
        if existing.is_empty() && spec.required_volumes.contains(&volume.name) && !volume.name.contains("{{") {
            warnings.insert(format!(
                "no node has the external volume `{}`, so service `{}` waits for it; `rconctl volume ls --cluster` lists the volumes",
                volume.name.escape_debug(),
                spec.name
            ));
        }
        warnings.extend(empty_replacement(state, before, spec, mount, volume));
    }
    let template = v1::Template { task: spec.task.clone(), ..template_of(spec) };
    let has_work =
        |(_, node): (NodeId, &v1::Node)| check_node(state, &template, node).is_ok() && has_recorded_volumes(state, &template, node);
    if spec.mode() == v1::ServiceMode::GlobalJob && uses_recorded_volumes(state, &template) && !state.nodes().any(has_work) {
        warnings.insert(format!(
            "job `{}` runs nowhere, because no node that it may use has its volumes; `rconctl volume ls --cluster` shows where they are",
            spec.name
        ));
    }
    warnings.into_iter().collect()
}

/// Refuses a new or changed mount whose volume exists with another driver or other options: those apply only to a new volume.
///
/// # Errors
/// When there is such a mount.
pub fn check_settings(state: &State, before: Option<&v1::ServiceSpec>, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let hash = |volume: &v1::VolumeMount| settings_hash(&volume.driver, &volume.options);
    for (_, volume) in named_volumes(Some(spec)) {
        let earlier: Vec<u64> = named_volumes(before).filter(|(_, old)| old.name == volume.name).map(|(_, old)| hash(old)).collect();
        if earlier.contains(&hash(volume)) {
            continue;
        }
        // A mount that only names a volume or its plugin agrees with any options, and placeholders differ from task to task.
        let is_comparable = !volume.options.is_empty() && !volume.options.values().any(|value| value.contains("{{"));
        let only_names = volume.options.is_empty() && (volume.is_external() || spec.required_volumes.contains(&volume.name));
        let is_compared = is_comparable || !(earlier.is_empty() || only_names);
        let differs =
            |there: &v1::NodeVolume| if is_compared { there.settings != hash(volume) } else { volume.is_shared() && !there.is_external() };
        for name in names(state, spec, volume) {
            let nodes: Vec<NodeId> = state.reported_volumes(&name).filter(|(_, there)| differs(there)).map(|(node, _)| node).collect();
            if !nodes.is_empty() {
                let nodes = node_list(state, &name, &nodes);
                let message = format!("volume `{name}` exists on {nodes} with another driver or other options, which cannot be changed");
                let hint = format!(
                    "use another volume name, or stop its services and delete it with `rconctl volume rm --force --node NODE {name}`"
                );
                return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
            }
        }
    }
    Ok(())
}

/// The warning for a mount that changes from a volume that exists to one that does not.
fn empty_replacement(
    state: &State,
    before: Option<&v1::ServiceSpec>,
    spec: &v1::ServiceSpec,
    mount: &v1::Mount,
    new: &v1::VolumeMount,
) -> Option<String> {
    let (_, old) = named_volumes(before).find(|(old, _)| old.target == mount.target)?;
    let exists = |name: &str| state.volume_copies(name).next().is_some() || state.reported_volumes(name).next().is_some();
    let is_new = named_volumes(before).all(|(_, old)| old.name != new.name);
    let may_have_data =
        spec.task.as_ref()?.seed(&mount.target).is_some() || new.is_external() || new.name.contains("{{") || exists(&new.name);
    (is_new && exists(&old.name) && !may_have_data).then(|| {
        format!(
            "service `{}` gets the new, empty volume `{}` in place of `{}`, which keeps any data; to use that again, change the name back",
            spec.name,
            new.name.escape_debug(),
            old.name.escape_debug()
        )
    })
}

/// The names that a mount's volume has in the first slots, or if they depend on the node, in the first slot on each.
fn names(state: &State, spec: &v1::ServiceSpec, volume: &v1::VolumeMount) -> BTreeSet<String> {
    let (template, slots) = (template_of(spec), 1..=spec.replicas.unwrap_or(1).clamp(1, EXAMINED_SLOTS));
    let nodes = state.nodes().filter(|_| volume.name.contains(".Node")).map(|(node, _)| (1, Some(node)));
    let places = slots.map(|slot| (slot, None)).chain(nodes);
    places.filter_map(|(slot, node)| mounts::expand(state, &template, &volume.name, slot, node)).map(|(name, _)| name).collect()
}

fn named_volumes(spec: Option<&v1::ServiceSpec>) -> impl Iterator<Item = (&v1::Mount, &v1::VolumeMount)> {
    spec.into_iter().flat_map(|spec| &spec.task).flat_map(v1::TaskSpec::named_volumes)
}

fn template_of(spec: &v1::ServiceSpec) -> v1::Template {
    v1::Template { service_name: spec.name.clone(), service_labels: spec.labels.clone(), ..v1::Template::default() }
}
