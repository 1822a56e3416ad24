//! Refuses requests for features that some managers do not support yet.

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{Failure, FailureKind};

/// Refuses while the cluster's feature level is below the one it needs to `ability`, and names the managers that hold it back.
pub fn require_level(state: &State, level: u32, ability: &str) -> Result<(), Failure> {
    if state.feature_level() >= level {
        return Ok(());
    }
    let managers = state.nodes().filter(|(_, node)| node.role() == v1::Role::Manager || node.manager.is_some());
    let older = managers.filter_map(|(_, node)| node.description.as_ref()).filter(|described| described.feature_level < level);
    let older: Vec<&str> = older.map(|described| described.hostname.as_str()).collect();
    let hint = if older.is_empty() { "try again in a moment".to_owned() } else { format!("upgrade rcond on {}", older.join(", ")) };
    let message = format!("the cluster cannot {ability} yet: it is at feature level {}, and that needs {level}", state.feature_level());
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
}
