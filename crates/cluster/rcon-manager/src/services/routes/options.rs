//! What the options of routes need of the cluster: valid secrets, and mesh ports for sticky tasks. Pure.

use rcon_proto::v1::{self, RouteState};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, ServiceId, htpasswd::Htpasswd};

use super::Problem;
use crate::limits::MESH_BACKENDS;

/// Refuses options that would not work.
pub(crate) fn check(state: &State, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let mut routes = spec.routes.iter().filter(|route| route.has_options());
    routes.try_for_each(|route| check_users(state, route)).map_err(|failure| failure.in_field("--route"))
}

/// Refuses data that the secret in a route's `auth` cannot have.
pub(crate) fn check_password_file(route: &v1::Route, data: &v1::SecretData) -> Result<(), Failure> {
    let checked = if data.template_driver.is_empty() {
        Htpasswd::parse(&data.data).map(drop)
    } else {
        Err(Failure::new(FailureKind::InvalidArgument, "it is a template").hint("store the file without a template driver"))
    };
    checked.map_err(|mut failure| {
        failure.message = format!("secret `{}` is the `auth` of {}: {}", route.auth, route.location(), failure.message);
        failure
    })
}

/// Why the options of a stored route do not work everywhere.
pub(super) fn problem(state: &State, id: ServiceId, route: &v1::Route) -> Option<(RouteState, Problem)> {
    if !route.has_options() {
        return None;
    }
    if let Err(failure) = check_users(state, route) {
        return Some((RouteState::Failing, (failure.message.clone(), failure.hint.clone().unwrap_or_default())));
    }
    Some((RouteState::Degraded, sticky_problem(state, id, route)?))
}

/// `apply` refuses a secret that does not exist.
fn check_users(state: &State, route: &v1::Route) -> Result<(), Failure> {
    let secret = state.secret_by_name(v1::SecretKind::Secret, &route.auth);
    secret.and_then(|(id, secret)| state.secret_data(id, secret.data_version)).map_or(Ok(()), |data| check_password_file(route, data))
}

fn sticky_problem(state: &State, id: ServiceId, route: &v1::Route) -> Option<Problem> {
    let ports = &state.service(id)?.mesh_routes.iter().find(|wire| route.sticky && wire.route.as_ref() == Some(route))?.task_ports;
    let nodes: Vec<_> = state.nodes_of_service(id).filter(|(_, counts)| counts.serving > 0).collect();
    let serving: usize = nodes.iter().map(|(_, counts)| counts.serving as usize).sum();
    let (why, hint) = if nodes.len() > MESH_BACKENDS {
        (format!("a proxy uses the tasks of only {MESH_BACKENDS} nodes"), "place the tasks on fewer nodes with --constraint")
    } else if ports.iter().filter(|port| port.serving).count() < serving {
        ("the routing mesh has no ports left for its tasks".to_owned(), "use fewer sticky routes, or fewer tasks")
    } else {
        return None;
    };
    Some((format!("clients may not stay on their task: {why}"), hint.to_owned()))
}
