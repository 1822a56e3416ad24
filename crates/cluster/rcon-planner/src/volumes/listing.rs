//! The recorded copies as users see them, and the names of their nodes.

use rcon_proto::{
    binds::is_path,
    v1,
    volumes::{NODE_REMOVED, OBSOLETE, UNFINISHED_MOVE},
};
use rcon_state::{CopyState, State};
use rcon_types::NodeId;

use super::{binds::is_local_directory, commands::copy_on, tasks::is_down};

/// The most nodes that a message names.
const NAMED_NODES: usize = 5;

/// The copies of a volume that may exist, or with an empty `name` those of all volumes, by name and node.
///
/// They have `name`, `node`, `node_id`, `slots` and `condition` filled in.
#[must_use]
pub fn recorded_copies(state: &State, name: &str) -> Vec<v1::VolumeView> {
    let is_shown = |(node, copy): &(NodeId, &v1::VolumeCopy)| {
        let is_data = !is_path(&copy.name) || state.reported_volume(&copy.name, *node).is_none_or(is_local_directory);
        is_data && (copy.is_current() || (state.node(*node).is_some() && state.is_copy_closed(copy)))
    };
    let view = |(node, copy): (NodeId, &v1::VolumeCopy)| v1::VolumeView {
        name: copy.name.clone(),
        driver: if copy.external { String::new() } else { "local".to_owned() },
        created_ms: copy.created_ms,
        node: hostname(state, node).unwrap_or(&copy.hostname).to_owned(),
        node_id: copy.node_id.clone(),
        slots: slots(state, &copy.name, node),
        condition: condition(state, node, copy),
        ..v1::VolumeView::default()
    };
    let all = name.is_empty().then(|| state.all_volume_copies()).into_iter().flatten();
    all.chain(state.volume_copies(name)).filter(is_shown).map(view).collect()
}

/// The slots of removed services are shown until another service uses the copy.
fn slots(state: &State, name: &str, node: NodeId) -> Vec<String> {
    let (present, removed): (Vec<_>, Vec<_>) =
        state.claims_on(name, Some(node)).partition(|claim| state.service_by_name(&claim.service).is_some());
    if present.is_empty() { removed } else { present }.into_iter().map(v1::VolumeClaim::slot_name).collect()
}

pub(crate) fn condition(state: &State, node: NodeId, copy: &v1::VolumeCopy) -> String {
    match CopyState::of(copy) {
        CopyState::Obsolete => OBSOLETE.to_owned(),
        CopyState::Incoming => UNFINISHED_MOVE.to_owned(),
        CopyState::Leaving { to } => format!("moving to {}", node_name(state, &copy.name, to)),
        _ if state.node(node).is_none() => NODE_REMOVED.to_owned(),
        _ if is_down(state, node) => "node down".to_owned(),
        _ if !copy.external && state.is_copy_missing(copy) => "missing".to_owned(),
        _ => String::new(),
    }
}

/// What names a node in a command about a volume: its host name where that is unambiguous, or else its id.
#[must_use]
pub fn node_name(state: &State, volume: &str, node: NodeId) -> String {
    let name = hostname(state, node).or_else(|| state.volume_copy(volume, node).map(|copy| copy.hostname.as_str())).unwrap_or_default();
    let is_unique = match state.node_by_reference(name) {
        Ok((found, _)) => found == node,
        Err(_) => state.node(node).is_none(),
    };
    // `--from` also matches the copies of removed nodes.
    let is_unique_copy = match state.volume_copy(volume, node) {
        Some(copy) => !copy.is_current() || copy_on(state, volume, name).is_ok(),
        None if is_down(state, node) && state.reported_volume(volume, node).is_some() => matches!(copy_on(state, volume, name), Ok(None)),
        None => true,
    };
    let is_plain = !name.is_empty() && name.chars().all(|character| character.is_ascii_alphanumeric() || "-._".contains(character));
    if is_unique && is_unique_copy && is_plain { name.to_owned() } else { node.to_string() }
}

/// `node h1`, or `nodes h1, h2`.
pub(super) fn node_list<'a>(state: &State, volume: &str, nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let nodes: Vec<NodeId> = nodes.into_iter().copied().collect();
    let mut names: Vec<String> = nodes.iter().take(NAMED_NODES).map(|node| node_name(state, volume, *node)).collect();
    names.sort();
    match nodes.len() {
        1 => format!("node {}", names.join("")),
        ..=NAMED_NODES => format!("nodes {}", names.join(", ")),
        count => format!("nodes {} and {} more", names.join(", "), count - NAMED_NODES),
    }
}

pub(crate) fn hostname(state: &State, node: NodeId) -> Option<&str> {
    Some(&state.node(node)?.description.as_ref()?.hostname)
}

/// How to get a node's copy back from the backup repository, if the cluster has one.
#[must_use]
pub fn restore_advice(state: &State, name: &str, node: NodeId) -> Option<String> {
    state.cluster()?.repository.as_ref()?;
    let removal =
        if is_down(state, node) { format!("`rconctl node rm --force {}` and ", node_name(state, name, node)) } else { String::new() };
    Some(format!("restore its backup with {removal}`rconctl volume restore {name}`"))
}
