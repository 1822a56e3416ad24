//! The job that runs after each move of the floating address.
//!
//! Each of its tasks records the variables that it gets. The orchestrator stops one with other variables than the current ones, and
//! counts only a completion with those. So the last run is for the last holder, whatever leaders or moves came in between.

use std::net::IpAddr;

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{NodeId, ServiceId};

use super::{addresses, holder, hostname, of, own_address};

/// Why the service `name` cannot be the job. An empty name stands for no job.
#[must_use]
pub fn job_obstacle(state: &State, name: &str) -> Option<String> {
    match state.spec_named(name) {
        _ if name.is_empty() => None,
        None => Some(format!("there is no service `{}`", name.escape_debug())),
        Some(spec) if spec.mode() == v1::ServiceMode::ReplicatedJob && spec.runs_once() && spec.replicas.unwrap_or(1) == 1 => None,
        Some(_) => Some(format!("service `{name}` is not a replicated job with one replica and no schedule")),
    }
}

pub(crate) fn job_id(state: &State) -> Option<ServiceId> {
    state.service_by_name(&of(state)?.job)
}

/// The variables for new tasks of a service, as `NAME=VALUE`. Empty unless it is the job, and there is a holder.
pub(crate) fn job_environment(state: &State, service: &str) -> Vec<String> {
    let floating = of(state).filter(|floating| floating.job == service && job_obstacle(state, service).is_none());
    let Some((floating, (_, node))) = floating.and_then(|floating| Some((floating, holder(state)?))) else { return Vec::new() };
    let text = |address: Option<IpAddr>| address.map(|address| address.to_string()).unwrap_or_default();
    vec![
        format!("RCON_FLOATING_ADDRESS={}", text(addresses(floating).find(IpAddr::is_ipv4))),
        format!("RCON_FLOATING_ADDRESS6={}", text(addresses(floating).find(IpAddr::is_ipv6))),
        format!("RCON_HOLDER={}", hostname(node)),
        format!("RCON_HOLDER_ADDRESS={}", text(own_address(floating, node).map(|address| address.ip()))),
    ]
}

/// The node that a service's tasks go to last: for the job the former holder, which is still ready for some seconds after its loss.
pub(crate) fn avoided_node(state: &State, service: &str) -> Option<NodeId> {
    NodeId::from_slice(&of(state).filter(|floating| floating.job == service)?.former_holder_id).ok()
}
