//! The volumes `STACK_dir.SLUG[-DIGEST]`, which stand for the relative directories that a stack's services write to. Pure.
//!
//! This module names them for a deploy; [`rcon_planner::directories`] says which of them have data.

use std::collections::BTreeSet;

use rcon_planner::directories::{DIGITS, mounted, without_digest};
use rcon_proto::v1;
use rcon_state::State;
use rcon_types::NodeId;
use sha2::{Digest, Sha256};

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

/// The stack's volumes of this kind that nodes have or had.
pub(super) fn known<'a>(state: &'a State, stack: &str) -> BTreeSet<&'a str> {
    let reported = state.nodes().filter_map(|(node, _)| state.volume_inventory(node)).flat_map(|inventory| inventory.volumes());
    let names = reported.map(|volume| volume.name.as_str()).chain(state.all_volume_copies().map(|(_, copy)| copy.name.as_str()));
    let prefix = format!("{stack}_dir.");
    names.filter(|name| name.starts_with(&prefix)).collect()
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

/// The same for a rollback, which may replace any of them.
pub(super) fn nodes_with_unchanged(state: &State, stack: &str) -> BTreeSet<NodeId> {
    let reported = known(state, stack).into_iter().flat_map(|name| state.reported_volumes(name));
    reported.filter(|(_, volume)| volume.equals_seed || !volume.has_files()).map(|(node, _)| node).collect()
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
