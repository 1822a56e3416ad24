//! What a specification means for planning: its update settings with their defaults, what its tasks cannot share, and which tasks run it.

use std::collections::BTreeSet;

pub(crate) use rcon_proto::services::{host_ports, ports_conflict};
use rcon_proto::{
    services::{DEFAULT_MONITOR_MS, DEFAULT_UPDATE_DEADLINE_MS},
    v1::{self, UpdateState},
};
use rcon_state::State;
use rcon_types::TemplateId;

use crate::{constraint, platform};

/// The update or rollback settings that are in force.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rollout {
    /// `u64::MAX` for all slots at once.
    pub parallelism: u64,
    pub delay_ms: u64,
    pub monitor_ms: u64,
    /// `None` if the user has named none, so that it depends on the tasks.
    pub order: Option<v1::UpdateOrder>,
    /// Whether a drained task stays while its replacement has no node. Only a user who has named start-first asks for that.
    pub keeps_drained_tasks: bool,
    pub failure_action: v1::FailureAction,
    pub max_failure_ppm: u32,
    pub deadline_ms: Option<u64>,
}

impl Rollout {
    pub fn of(service: &v1::Service) -> Self {
        let rolls_back = matches!(update_state(service), UpdateState::RollbackStarted | UpdateState::RollbackPaused);
        let config = service.spec.as_ref().and_then(|spec| if rolls_back { spec.rollback } else { spec.update }).unwrap_or_default();
        let named = |config: v1::UpdateConfig| (!config.automatic_order).then(|| config.order());
        // Tasks that must not overlap in an update must not in a rollback either.
        let of_updates = service.spec.as_ref().and_then(|spec| named(spec.update?));
        let order = named(config).or(of_updates.filter(|order| *order == v1::UpdateOrder::StopFirst));
        Self {
            parallelism: Some(config.parallelism.unwrap_or(1)).filter(|slots| *slots > 0).unwrap_or(u64::MAX),
            delay_ms: config.delay_ms,
            monitor_ms: config.monitor_ms.unwrap_or(DEFAULT_MONITOR_MS),
            order,
            keeps_drained_tasks: order == Some(v1::UpdateOrder::StartFirst),
            failure_action: config.failure_action(),
            max_failure_ppm: config.max_failure_ppm,
            deadline_ms: Some(config.deadline_ms.unwrap_or(DEFAULT_UPDATE_DEADLINE_MS)).filter(|deadline| *deadline > 0),
        }
    }
}

/// Whether a task runs the service's current specification. A difference in placement alone does not count if its node satisfies it.
#[must_use]
pub fn is_current(state: &State, service: &v1::Service, task: &v1::Task) -> bool {
    if task.template_id == service.template_id {
        return true;
    }
    let node = task.node().filter(|_| task.assigned_ms != 0).and_then(|id| state.node(id));
    let (Some(node), Some(spec), Some(template)) = (node, &service.spec, state.template_of(task)) else { return false };
    spec.has_same_work(template.task.as_ref(), template.endpoint.as_ref())
        && has_networks_for_routes(state, service, template)
        && constraint::satisfied(spec.task.as_ref(), node)
        && supports_platform(spec.task.as_ref(), node)
}

/// Whether the proxy reaches the tasks of a template. The first route of a service without a gateway gives it the ingress network.
fn has_networks_for_routes(state: &State, service: &v1::Service, template: &v1::Template) -> bool {
    let current = || state.template(TemplateId::from_slice(&service.template_id).ok()?);
    service.spec.iter().all(|spec| spec.routes.is_empty()) || current().is_none_or(|current| current.network_ids == template.network_ids)
}

pub(crate) fn update_state(service: &v1::Service) -> UpdateState {
    service.status.as_ref().and_then(|status| status.update.as_ref()).map_or(UpdateState::Unspecified, v1::UpdateStatus::state)
}

pub(crate) fn supports_platform(task: Option<&v1::TaskSpec>, node: &v1::Node) -> bool {
    let architecture = node.description.as_ref().map_or("", |description| &description.architecture);
    task.and_then(|task| task.placement.as_ref()).is_none_or(|placement| platform::supports(&placement.platforms, architecture))
}

/// Warns if a new image takes a service off the nodes of an architecture.
#[must_use]
pub fn platform_warning(state: &State, before: Option<&v1::ServiceSpec>, spec: &v1::ServiceSpec) -> Option<String> {
    let (old, new) = (before?.task.as_ref(), spec.task.as_ref());
    let platforms = &new?.placement.as_ref()?.platforms;
    let is_dropped = |node: &&v1::Node| !supports_platform(new, node) && supports_platform(old, node) && constraint::satisfied(new, node);
    let dropped: BTreeSet<&str> = state.nodes().map(|(_, node)| node).filter(is_dropped).filter_map(platform::architecture).collect();
    (!dropped.is_empty()).then(|| {
        let (dropped, platforms) = (Vec::from_iter(dropped).join(" and "), platforms.join(", "));
        format!(
            "service `{}` no longer runs on {dropped} nodes, because its image is only for {}, or its `platform` says so",
            spec.name,
            platforms.escape_debug()
        )
    })
}
