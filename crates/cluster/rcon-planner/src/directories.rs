//! Keeps the data of a stack's relative directories when their volumes `STACK_dir.SLUG[-DIGEST]` replace each other.
//!
//! All volumes of one directory have the same *base name*, which is the name without the digest of the files that filled it.

use std::collections::BTreeSet;

use rcon_proto::v1::{self, TaskState, mount::Source};
use rcon_state::{Slot, State};
use rcon_types::{NodeId, ServiceId, mount::DIRECTORY_LABEL};

/// The digits of a digest in a name.
pub const DIGITS: usize = 8;

/// The base name of a volume.
#[must_use]
pub fn without_digest(name: &str) -> &str {
    let is_digest = |digits: &str| digits.len() == DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    name.rsplit_once('-').filter(|(_, digits)| is_digest(digits)).map_or(name, |(base, _)| base)
}

/// The volume with this base name that the stack's services mount now, and its seed.
#[must_use]
pub fn mounted<'a>(state: &'a State, stack: &str, base: &str) -> Option<(&'a str, Option<&'a v1::VolumeSeed>)> {
    let tasks = state.services_of_stack(stack).into_values().filter_map(|(_, service)| service.spec.as_ref()?.task.as_ref());
    let mounts = tasks.flat_map(|task| task.named_volumes().map(move |(mount, volume)| (task, mount, volume)));
    let (task, mount, volume) =
        mounts.filter(|(_, _, volume)| without_digest(&volume.name) == base).min_by_key(|(_, mount, _)| mount.read_only)?;
    Some((volume.name.as_str(), task.seed(&mount.target)))
}

/// A node on which a volume or a bound directory has, or may have, files that no seed has put there. `silent` nodes have not confirmed
/// their last report.
#[must_use]
pub fn changed_on(state: &State, name: &str, silent: &BTreeSet<NodeId>) -> Option<NodeId> {
    let is_given_up = |node: NodeId| state.volume_copy(name, node).is_some_and(|copy| !copy.is_current());
    let mut reported = state.reported_volumes(name).filter(|(node, _)| !is_given_up(*node));
    let changed = reported.find(|(_, volume)| volume.is_external() || (volume.has_files() && !volume.equals_seed));
    let is_heard = |node: NodeId| !silent.contains(&node) && state.node(node).is_some_and(|node| node.state() == v1::NodeState::Ready);
    let unknown = || state.volume_copies(name).find(|(node, copy)| copy.is_current() && copy.used && !is_heard(*node));
    changed.map(|(node, _)| node).or_else(|| unknown().map(|(node, _)| node))
}

/// Keeps a rollback to `spec` from swapping a directory's data for the files of an earlier release. Returns the volumes that stay.
pub fn keep_changed<'a>(state: &'a State, spec: &mut v1::ServiceSpec) -> BTreeSet<&'a str> {
    let (stack, mut kept) = (spec.stack().unwrap_or_default().to_owned(), BTreeSet::new());
    let Some(task) = &mut spec.task else { return kept };
    for mount in task.container.iter_mut().flat_map(|container| &mut container.mounts) {
        let Some(Source::Volume(volume)) = &mut mount.source else { continue };
        let current = volume.labels.get(DIRECTORY_LABEL).and_then(|_| mounted(state, &stack, without_digest(&volume.name)));
        let is_kept = |name: &str| name != volume.name && changed_on(state, name, &BTreeSet::new()).is_some();
        let Some((name, seed)) = current.filter(|(name, _)| is_kept(name)) else { continue };
        name.clone_into(&mut volume.name);
        task.seeds.retain(|seed| seed.target != mount.target);
        task.seeds.extend(seed.map(|seed| v1::VolumeSeed { target: mount.target.clone(), ..seed.clone() }));
        kept.insert(name);
    }
    task.seeds.sort_by(|a, b| a.target.cmp(&b.target));
    kept
}

/// Whether a task of the template gets another volume for a directory than `old` has.
pub(crate) fn is_swapped(state: &State, old: &v1::Task, template: &v1::Template) -> bool {
    swapped(state, old, template).next().is_some()
}

/// A volume that the template replaces although the slot has changed it, and its node.
///
/// A deploy replaces only an unchanged volume, but the old task may write as late as at its stop signal. Its node reports that before the
/// task's last status.
pub(crate) fn left_behind<'a>(state: &'a State, template: &'a v1::Template, slot: Slot) -> Option<(&'a str, NodeId)> {
    last_tasks(state, template, slot).find_map(|old| changed_by(state, old, template))
}

/// Whether a prepared task must not start, because its predecessor has ended with such a volume.
pub(crate) fn lacks_late_writes(state: &State, task: &v1::Task) -> bool {
    let is_prepared = task.assigned_ms != 0 && task.desired_state() == TaskState::Ready;
    state.template_of(task).filter(|_| is_prepared).is_some_and(|template| {
        last_tasks(state, template, Slot::of(task)).any(|old| old.state().is_finished() && changed_by(state, old, template).is_some())
    })
}

/// The slot's tasks from the newest back to the last that has run. None unless the template has a directory's volume.
fn last_tasks<'a>(state: &'a State, template: &v1::Template, slot: Slot) -> impl Iterator<Item = &'a v1::Task> {
    let service = names(template).next().and_then(|_| ServiceId::from_slice(&template.service_id).ok());
    let tasks = service.into_iter().flat_map(move |service| state.tasks_of_slot(service, slot).rev());
    tasks.scan(false, |has_run, (_, task)| (!std::mem::replace(has_run, task.running_ms != 0)).then_some(task))
}

fn changed_by<'a>(state: &'a State, old: &'a v1::Task, template: &'a v1::Template) -> Option<(&'a str, NodeId)> {
    let node = old.node()?;
    let is_changed = |name: &&str| {
        state.volume_copy(name, node).is_none_or(v1::VolumeCopy::is_current)
            && state.reported_volume(name, node).is_some_and(|volume| volume.has_files() && !volume.equals_seed)
    };
    Some((swapped(state, old, template).find(is_changed)?, node))
}

fn swapped<'a>(state: &'a State, old: &'a v1::Task, template: &'a v1::Template) -> impl Iterator<Item = &'a str> {
    let had = state.template_of(old).into_iter().flat_map(names);
    had.filter(move |had| names(template).any(|new| new != *had && without_digest(new) == without_digest(had)))
}

fn names(template: &v1::Template) -> impl Iterator<Item = &str> {
    let volumes = template.task.iter().flat_map(v1::TaskSpec::named_volumes);
    volumes.filter(|(_, volume)| volume.labels.contains_key(DIRECTORY_LABEL)).map(|(_, volume)| volume.name.as_str())
}
