//! Tells a node which of its volumes services would use again.

use std::collections::BTreeSet;

use rcon_planner::volumes::{only_copies, recorded_copies, services_needing};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind, NodeId};

use crate::shared::Shared;

/// The most volumes in one request.
const MAX_NAMES: usize = 1_024;
/// The most services that the answer names for a volume.
const NAMED_SERVICES: usize = 5;

/// Needs a quorum: the node deletes data on this answer.
pub(super) async fn find(
    shared: &Shared,
    node: NodeId,
    request: v1::FindNeededVolumesRequest,
) -> Result<v1::FindNeededVolumesResponse, Failure> {
    let v1::FindNeededVolumesRequest { names, locate, global_services } = request;
    if names.len() > MAX_NAMES {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("a node asks about at most {MAX_NAMES} volumes at a time")));
    }
    let state = shared.replica.read().await?;
    let only: BTreeSet<String> = only_copies(&state, node).into_iter().map(|copy| copy.name).collect();
    let needed = |name: String| {
        let mut services = services_needing(&state, &name, node);
        let kept_for = global_services.get(&name).filter(|service| state.service_by_name(service).is_some() && !services.contains(service));
        services.extend(kept_for.cloned());
        services.truncate(NAMED_SERVICES);
        (!services.is_empty()).then(|| v1::NeededVolume { is_only_copy: only.contains(&name), name, services })
    };
    let copies = if locate.is_empty() { Vec::new() } else { recorded_copies(&state, &locate) };
    Ok(v1::FindNeededVolumesResponse { volumes: names.into_iter().filter_map(needed).collect(), copies })
}
