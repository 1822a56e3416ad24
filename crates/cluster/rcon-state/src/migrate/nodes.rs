//! Which nodes hold up the migration, which are behind it, and which are too old to be served.

use rcon_proto::{
    format::{CURRENT, PREVIOUS},
    v1,
};
use rcon_types::{Failure, FailureKind};

use super::rules::format_of;
use crate::State;

/// The host names of the managers of an earlier format than this build's: also those that are down, or about to join or leave Raft.
#[must_use]
pub fn managers_left(state: &State) -> Vec<String> {
    let managers = state.nodes().map(|(_, node)| node).filter(|node| node.manager.is_some() || node.role() == v1::Role::Manager);
    managers.filter(|node| format_of(node) < CURRENT).map(|node| hostname(node).to_owned()).collect()
}

/// Whether the state may have fields that a node ignores.
#[must_use]
pub fn is_outdated(state: &State, node: &v1::Node) -> bool {
    format_of(node) < state.feature_level()
}

/// Checks a node that opens a session.
///
/// # Errors
/// When it is older than the previous format.
pub fn check_session(description: &v1::NodeDescription) -> Result<(), Failure> {
    require(description, PREVIOUS)
}

/// Checks a node that joins or is promoted.
///
/// # Errors
/// When it would get no session, or be outdated.
pub fn check_join(state: &State, description: &v1::NodeDescription) -> Result<(), Failure> {
    require(description, state.feature_level().max(PREVIOUS))
}

fn require(description: &v1::NodeDescription, needed: u32) -> Result<(), Failure> {
    let v1::NodeDescription { hostname, feature_level, .. } = description;
    if *feature_level >= needed {
        return Ok(());
    }
    let message = format!("rcond on node `{hostname}` is too old: it has feature level {feature_level}, and the cluster needs {needed}");
    let hint =
        format!("upgrade rcon on {hostname}: run `rconctl swarm provision` with the cluster's hosts, or install the new package there");
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
}

pub(super) fn hostname(node: &v1::Node) -> &str {
    node.description.as_ref().map_or("", |description| &description.hostname)
}
