//! The rules that compare the states before and after a change, for single services and releases alike. Pure.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use rcon_planner::volumes;
use rcon_proto::{listening::MAX_LISTED_PORTS, v1};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, ServiceId};

use super::{cluster_ports, policy_warnings, routes};

/// Refuses a change that ends a protection which is not named, or takes a serving route down. `changed` has the names of the created,
/// updated and removed services, and the error names one of them.
pub(crate) fn check(before: &State, after: &State, changed: &[&str], unprotect: &[String]) -> Result<(), (String, Failure)> {
    rcon_planner::sidecars::check(before, after, changed)?;
    rcon_planner::protection::check(before, after, changed, unprotect)?;
    let mut targets: BTreeMap<(&str, &str), (ServiceId, u32)> = BTreeMap::new();
    for (id, old) in changed.iter().filter_map(|name| find(before, name)) {
        targets.extend(old.routes.iter().map(|route| (route.key(), (id, route.port))));
    }
    for &name in changed {
        let Some(((id, old), (_, new))) = find(before, name).zip(find(after, name)) else { continue };
        // New tasks may listen on other ports.
        if !new.has_same_work(old.task.as_ref(), old.endpoint.as_ref()) {
            continue;
        }
        for route in new.routes.iter().filter(|route| !route.is_redirect()) {
            let Some(&(owner, port)) = targets.get(&route.key()).filter(|target| **target != (id, route.port)) else { continue };
            if before
                .tasks_of_service(owner)
                .any(|(_, task)| task.is_serving() && task.listening().is_some_and(|seen| seen.ports.contains(&port)))
            {
                require_listener(before, id, name, route).map_err(|failure| (name.to_owned(), failure))?;
            }
        }
    }
    Ok(())
}

/// Refuses a specification whose mounts would give it other volumes than it means. Rollbacks are not checked.
///
/// `after` lacks the services that the change removes. `deployed` has the names of all services of a deploy.
pub(crate) fn check_volumes(
    before: &State,
    after: &State,
    spec: &v1::ServiceSpec,
    deployed: Option<&BTreeSet<String>>,
) -> Result<(), Failure> {
    volumes::check_names(before, after, spec, deployed)?;
    volumes::check_settings(before, before.spec_named(&spec.name), spec)
}

/// [`check_volumes`] for the `changed` services of a deploy. The error names one of them.
pub(crate) fn check_deploy(before: &State, after: &State, changed: &[&str], deployed: &BTreeSet<String>) -> Result<(), (String, Failure)> {
    let mut specs = changed.iter().filter(|name| deployed.contains(**name)).filter_map(|name| after.spec_named(name));
    specs.try_for_each(|spec| check_volumes(before, after, spec, Some(deployed)).map_err(|failure| (spec.name.clone(), failure)))
}

/// The warnings for a service that a change has stored. `deployed` has the names of all services of a deploy.
pub(crate) fn warnings(before: &State, after: &State, name: &str, deployed: Option<&BTreeSet<String>>) -> Vec<String> {
    let old = find(before, name).map(|(_, old)| old);
    after.service_by_name(name).map(|id| warnings_since(after, old, id, deployed)).unwrap_or_default()
}

/// As [`warnings`], for a service whose specification was `old`.
pub(super) fn warnings_since(
    state: &State,
    old: Option<&v1::ServiceSpec>,
    id: ServiceId,
    deployed: Option<&BTreeSet<String>>,
) -> Vec<String> {
    let Some(spec) = state.service(id).and_then(|service| service.spec.as_ref()) else { return Vec::new() };
    let mut warnings = volumes::warnings(state, old, spec);
    warnings.extend(cluster_ports::warnings(state, spec));
    warnings.extend(rcon_planner::platform_warning(state, old, spec));
    warnings.extend(routes::warnings(state, id));
    warnings.extend(if deployed.is_some() {
        policy_warnings::of_service(state, id)
    } else {
        policy_warnings::after_change(state, old, id)
    });
    warnings
}

/// Refuses the route if all serving tasks of the service's current specification have reported that they do not listen on its port.
fn require_listener(state: &State, id: ServiceId, name: &str, route: &v1::Route) -> Result<(), Failure> {
    let Some(service) = state.service(id) else { return Ok(()) };
    let tasks = state.tasks_of_service(id).filter(|(_, task)| task.is_serving() && rcon_planner::is_current(state, service, task));
    // A full list stands for further ports too.
    let is_closed = |seen: &&v1::ListeningPorts| seen.ports.len() < MAX_LISTED_PORTS && !seen.ports.contains(&route.port);
    let reports: Option<Vec<&v1::ListeningPorts>> = tasks.map(|(_, task)| task.listening().filter(is_closed)).collect();
    let Some(seen) = reports.as_ref().and_then(|reports| reports.first()) else { return Ok(()) };
    let (location, port) = (route.location(), route.port);
    let message = format!("{location} would stop serving: service `{name}` does not listen on port {port}; {}", seen.describe());
    let hint = "correct the route's port, or change the tasks together with it; a port that was just opened is known within 30 s";
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).field("--route"))
}

fn find<'a>(state: &'a State, name: &str) -> Option<(ServiceId, &'a v1::ServiceSpec)> {
    let id = state.service_by_name(name)?;
    Some((id, state.service(id)?.spec.as_ref()?))
}
