//! Carries protection over a change that cannot be refused, or whose client cannot name it.

use std::collections::BTreeMap;

use rcon_proto::{routes::MAX_SERVICE_ROUTES, v1};
use rcon_state::State;
use rcon_types::{NetworkId, list::abridged};

use super::{
    exposure::{Table, exposures},
    network_primary,
    service::{denying, is_enforced, left_networks, lifted_lists},
};
use crate::sidecars::network_owner;

/// The most routes that a note names. It is stored with a status or a verdict.
const NAMED_IN_NOTE: usize = 5;

/// Gives a specification that an automatic rollback restores the allow lists and protected routes of the `current` one, where it lacks
/// them. Returns a note for each kind that it has kept. See also [`keep_networks`].
pub fn keep(restored: &mut v1::ServiceSpec, current: &v1::ServiceSpec) -> Vec<String> {
    // Lists and routes need a network of its own. Without protected routes, `keep_networks` decides about that.
    if network_primary(restored).is_some() {
        if !current.routes.iter().any(v1::Route::is_protected) {
            return Vec::new();
        }
        copy_networks(restored, current);
    }
    let kept = [keep_lists(restored, current), keep_routes(restored, current)];
    let notes: Vec<String> = kept.into_iter().flatten().map(|what| format!("service `{}` keeps {what}", current.name)).collect();
    if !notes.is_empty() {
        restored.docker_spec.clear();
    }
    notes
}

/// The same for internal and encrypted networks, and those with `policy=deny`. Returns a note if it has kept them.
pub fn keep_networks(state: &State, restored: &mut v1::ServiceSpec, current: &v1::ServiceSpec) -> Option<String> {
    if network_primary(restored).or(network_primary(current)).is_some() {
        return keep_of_primary(state, restored, current);
    }
    left_networks(&current.name, (state, current), (state, &*restored))?;
    if denying(state, current).next().is_some() {
        restored.policy = restored.policy.take().filter(is_enforced);
    }
    if left_networks(&current.name, (state, current), (state, &*restored)).is_some() {
        copy_networks(restored, current);
    }
    restored.docker_spec.clear();
    Some(format!("service `{}` keeps the protection of its networks", current.name))
}

/// The other services of a stack whose open routes would get the protected paths of `removed`, each with routes that keep them closed.
#[must_use]
pub fn heirs(state: &State, removed: &v1::ServiceSpec) -> Vec<v1::ServiceSpec> {
    if removed.stack().is_none() || !removed.routes.iter().any(v1::Route::is_protected) {
        return Vec::new();
    }
    let (before, mut heirs) = (Table::of(state), BTreeMap::new());
    for exposure in exposures(&before, &before.without(&removed.name), |_| false) {
        let spec = state.spec_named(exposure.open.service);
        let Some((spec, route)) = spec.filter(|spec| spec.stack() == removed.stack()).zip(exposure.closing_route()) else { continue };
        let heir = heirs.entry(&spec.name).or_insert_with(|| v1::ServiceSpec { docker_spec: String::new(), ..spec.clone() });
        put(&mut heir.routes, route);
    }
    heirs.into_values().filter(|heir| heir.routes.len() <= MAX_SERVICE_ROUTES).collect()
}

/// For a service that enters or leaves the network of a primary, whose lists and networks count as its own.
fn keep_of_primary(state: &State, restored: &mut v1::ServiceSpec, current: &v1::ServiceSpec) -> Option<String> {
    let (name, old, new) = (&current.name, network_owner(state, current), network_owner(state, restored));
    lifted_lists(name, old, new).or_else(|| left_networks(name, (state, old), (state, new)))?;
    if network_primary(restored).is_some() {
        copy_networks(restored, current);
        restored.policy.clone_from(&current.policy);
    } else {
        // Aliases and fixed addresses are the primary's.
        let mut model = old.clone();
        for attachment in &mut model.task.as_mut()?.container.as_mut()?.networks {
            *attachment = v1::NetworkAttachment { network: attachment.network.clone(), ..Default::default() };
        }
        keep_lists(restored, &model);
        keep_networks(state, restored, &model);
    }
    restored.docker_spec.clear();
    Some(format!("service `{name}` keeps the protection of its networks"))
}

fn keep_lists(restored: &mut v1::ServiceSpec, current: &v1::ServiceSpec) -> Option<String> {
    lifted_lists(&current.name, current, restored)?;
    let (old, kept) = (restored.policy.take().filter(is_enforced).unwrap_or_default(), current.policy.clone().unwrap_or_default());
    let (allow_from, allow_to) = (old.allow_from.or(kept.allow_from), old.allow_to.or(kept.allow_to));
    restored.policy = Some(v1::NetworkPolicy { allow_from, allow_to, mode: kept.mode });
    // Lists are enforced only on overlays.
    if !restored.networks().iter().any(|attachment| attachment.network.parse::<NetworkId>().is_ok()) {
        copy_networks(restored, current);
    }
    Some("its allow lists".to_owned())
}

fn keep_routes(restored: &mut v1::ServiceSpec, current: &v1::ServiceSpec) -> Option<String> {
    let (before, old) = (Table::of_service(current), restored.routes.clone());
    let mut is_closed = true;
    // Each round adds a route or a restriction.
    while is_closed && restored.routes.len() <= MAX_SERVICE_ROUTES {
        let Some(closing) = exposures(&before, &Table::of_service(restored), |_| true).first().map(|found| found.closing_route()) else {
            break;
        };
        match closing {
            Some(route) => put(&mut restored.routes, route),
            None => is_closed = false,
        }
    }
    // Without its route, a path may fall to an open route of another service.
    for route in current.routes.iter().filter(|route| route.is_protected()) {
        if !restored.routes.iter().any(|own| own.key() == route.key()) {
            put(&mut restored.routes, route.clone());
        }
    }
    if !is_closed || restored.routes.len() > MAX_SERVICE_ROUTES {
        restored.routes.clone_from(&current.routes);
        return Some("its routes, because the earlier ones would open a protected path".to_owned());
    }
    let kept: Vec<String> = restored.routes.iter().filter(|route| !old.contains(route)).map(v1::Route::location).collect();
    (!kept.is_empty()).then(|| format!("the protection of {}", abridged(&kept, NAMED_IN_NOTE)))
}

/// Adds a route, or replaces the one with its host and path.
fn put(routes: &mut Vec<v1::Route>, route: v1::Route) {
    routes.retain(|other| other.key() != route.key());
    routes.push(route);
    routes.sort_by(|a, b| a.key().cmp(&b.key()));
}

fn copy_networks(restored: &mut v1::ServiceSpec, current: &v1::ServiceSpec) {
    restored.task.get_or_insert_default().container.get_or_insert_default().networks = current.networks().to_vec();
}
