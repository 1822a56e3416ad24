//! Stores which volumes a node has.

use std::collections::BTreeSet;

use rcon_planner::volumes::{claim_used_paths, inventory_update};
use rcon_proto::{
    binds::is_path,
    v1,
    volumes::{MAX_REPORTED_USES, MAX_REPORTED_VOLUMES},
};
use rcon_state::migrate;
use rcon_types::{Failure, FailureKind, NodeId};

use crate::{replica::Change, services::volumes::run, shared::Shared};

/// A conflict is not retried here: the other report may be the newer one, and the node knows what is true now.
pub(super) async fn report(
    shared: &Shared,
    node: NodeId,
    mut report: v1::ReportVolumesRequest,
) -> Result<v1::ReportVolumesResponse, Failure> {
    if report.volumes.len() > MAX_REPORTED_VOLUMES {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("a node reports at most {MAX_REPORTED_VOLUMES} volumes")));
    }
    if report.volumes.iter().map(|volume| volume.uses.len()).sum::<usize>() > MAX_REPORTED_USES {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("a node reports at most {MAX_REPORTED_USES} uses of volumes")));
    }
    let mut state = shared.replica.read().await?;
    let epoch = state.epoch();
    migrate::restrict_volumes(&state, &mut report);
    let names = report.volumes.iter().map(|volume| volume.name.as_str());
    let new_paths: Vec<&str> = names.filter(|name| is_path(name) && state.reported_path(name, node).is_none()).collect();
    while let Some(update) = inventory_update(&state, node, &report) {
        let is_last = update.is_last;
        shared.replica.propose(Change::new(vec![v1::op::Op::UpdateVolumeInventory(update)]), &state).await?;
        state = shared.replica.state();
        if is_last {
            break;
        }
    }
    // The claims of other nodes' tasks wait for the last first report of a path.
    let mut nodes = BTreeSet::from([node]);
    for path in new_paths.into_iter().filter(|path| state.nodes_awaited_for(path).is_empty()) {
        nodes.extend(state.reported_volumes(path).map(|(other, _)| other));
    }
    for node in nodes {
        if !claim_used_paths(&state, node).edit.claims.is_empty() {
            run(shared, false, |state| Ok(claim_used_paths(state, node))).await?;
        }
    }
    let bound_paths = state.bound_paths().into_iter().map(str::to_owned).collect();
    let identities = state.unstored_copy_ids(node).map(|(name, identity)| (name.to_owned(), identity)).collect();
    Ok(v1::ReportVolumesResponse { epoch, identities, bound_paths })
}
