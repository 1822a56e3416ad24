//! The volumes `STACK_dir.SLUG[-DIGEST]`, which stand for the relative directories that a stack's services write to. Pure.
//!
//! All volumes of one directory have the same *base name*, which is the name without the digest of the files that filled it.

use std::collections::BTreeSet;

use rcon_proto::v1::{self, mount::Source};
use rcon_state::State;
use rcon_types::NodeId;
use sha2::{Digest, Sha256};

/// The digits of a digest in a name.
const DIGITS: usize = 8;
/// The most bytes of a path in a name.
const SLUG_BYTES: usize = 48;

/// Different paths have different base names.
pub(super) fn base_name(stack: &str, path: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
    let slug: String = path.chars().map(|letter| if is_plain(letter) { letter } else { '.' }).take(SLUG_BYTES).collect();
    if !path.is_empty() && slug.replace('.', "/") == path && without_digest(path) == path {
        return format!("{stack}_dir.{slug}");
    }
    let hash: String = Sha256::digest(path).iter().take(DIGITS / 2).map(|byte| format!("{byte:02x}")).collect();
    format!("{stack}_dir.{}..{hash}", slug.trim_matches('.'))
}

/// The volume that the client's files fill.
pub(super) fn name(stack: &str, bind: &v1::RelativeBind) -> String {
    let base = base_name(stack, &bind.path);
    bind.digest.get(..DIGITS).filter(|_| bind.has_files).map_or_else(|| base.clone(), |digits| format!("{base}-{digits}"))
}

/// The volume with this base name that the stack's services mount now, and its seed.
pub(super) fn mounted<'a>(state: &'a State, stack: &str, base: &str) -> Option<(&'a str, Option<&'a v1::VolumeSeed>)> {
    let tasks = state.services_of_stack(stack).into_values().filter_map(|(_, service)| service.spec.as_ref()?.task.as_ref());
    let mounts = tasks.flat_map(|task| task.named_volumes().map(move |(mount, volume)| (task, mount, volume)));
    let (task, mount, volume) =
        mounts.filter(|(_, _, volume)| without_digest(&volume.name) == base).min_by_key(|(_, mount, _)| mount.read_only)?;
    Some((volume.name.as_str(), task.seed(&mount.target)))
}

/// The stack's volumes of this kind that nodes have or had.
pub(super) fn known<'a>(state: &'a State, stack: &str) -> BTreeSet<&'a str> {
    let reported = state.nodes().filter_map(|(node, _)| state.volume_inventory(node)).flat_map(|inventory| inventory.volumes());
    let names = reported.map(|volume| volume.name.as_str()).chain(state.all_volume_copies().map(|(_, copy)| copy.name.as_str()));
    let prefix = format!("{stack}_dir.");
    names.filter(|name| name.starts_with(&prefix)).collect()
}

/// A node on which a volume or a bound directory has, or may have, files that no seed has put there. `silent` nodes have not confirmed
/// their last report.
pub(super) fn changed_on(state: &State, name: &str, silent: &BTreeSet<NodeId>) -> Option<NodeId> {
    let is_given_up = |node: NodeId| state.volume_copy(name, node).is_some_and(|copy| !copy.is_current());
    let mut reported = state.reported_volumes(name).filter(|(node, _)| !is_given_up(*node));
    let changed = reported.find(|(_, volume)| volume.is_external() || (volume.has_files() && !volume.equals_seed));
    let is_heard = |node: NodeId| !silent.contains(&node) && state.node(node).is_some_and(|node| node.state() == v1::NodeState::Ready);
    let unknown = || state.volume_copies(name).find(|(node, copy)| copy.is_current() && copy.used && !is_heard(*node));
    changed.map(|(node, _)| node).or_else(|| unknown().map(|(node, _)| node))
}

/// The nodes whose reports decide whether a deploy may replace a volume.
pub(super) fn nodes_to_ask(state: &State, stack: &str, request: &v1::DeployRequest) -> BTreeSet<NodeId> {
    let binds = request.services.iter().flat_map(|service| &service.relative_binds);
    let names: BTreeSet<String> = binds.filter(|bind| !bind.is_file).map(|bind| name(stack, bind)).collect();
    let known = if names.is_empty() { BTreeSet::new() } else { known(state, stack) };
    // The directory of a removed service is forgotten if it is reported as gone before the service is back.
    let specs = request.services.iter().filter_map(|service| service.spec.as_ref());
    let paths = specs.filter(|spec| state.service_by_name(&spec.name).is_none()).flat_map(v1::ServiceSpec::bound_paths);
    let mut nodes: BTreeSet<NodeId> = paths.flat_map(|(path, _)| state.volume_copies(&path)).map(|(node, _)| node).collect();
    for wanted in &names {
        let base = without_digest(wanted);
        let others = known.iter().filter(|other| without_digest(other) == base && **other != wanted.as_str());
        if mounted(state, stack, base).is_none_or(|(current, _)| current != wanted.as_str()) {
            nodes.extend(others.flat_map(|other| state.reported_volumes(other)).map(|(node, _)| node));
        }
    }
    nodes
}

/// Keeps a rollback from swapping a directory's data for the files of an earlier release.
pub(super) fn keep_changed(state: &State, stack: &str, task: &mut v1::TaskSpec) {
    let prefix = format!("{stack}_dir.");
    for mount in task.container.iter_mut().flat_map(|container| &mut container.mounts) {
        let Some(Source::Volume(volume)) = &mut mount.source else { continue };
        let current = volume.name.starts_with(&prefix).then(|| mounted(state, stack, without_digest(&volume.name))).flatten();
        let is_kept = |name: &str| name != volume.name && changed_on(state, name, &BTreeSet::new()).is_some();
        let Some((name, seed)) = current.filter(|(name, _)| is_kept(name)) else { continue };
        name.clone_into(&mut volume.name);
        task.seeds.retain(|seed| seed.target != mount.target);
        task.seeds.extend(seed.map(|seed| v1::VolumeSeed { target: mount.target.clone(), ..seed.clone() }));
    }
    task.seeds.sort_by(|a, b| a.target.cmp(&b.target));
}

/// The base name of a volume.
pub(super) fn without_digest(name: &str) -> &str {
    let is_digest = |digits: &str| digits.len() == DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    name.rsplit_once('-').filter(|(_, digits)| is_digest(digits)).map_or(name, |(base, _)| base)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_has_a_valid_base_name_of_its_own() {
        let long = "a".repeat(300);
        let paths = ["", "..", "data", "../data", ".data", "data-20240101", "a/b", "a.b", "a-b", "a b", "\u{e4}", &long, &long[1..]];
        let names: BTreeSet<String> = paths.iter().map(|path| base_name("shop", path)).collect();
        assert_eq!(names.len(), paths.len());
        assert!(names.contains("shop_dir.data") && names.contains("shop_dir.a.b"));
        for name in &names {
            assert!(name.parse::<rcon_types::VolumeName>().is_ok() && without_digest(name) == name.as_str(), "{name}");
        }
    }
}
