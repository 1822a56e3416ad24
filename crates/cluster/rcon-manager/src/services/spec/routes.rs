//! Checks and normalises the routes of a specification. Conflicts with other services are checked in `apply`.

use rcon_proto::{
    routes::{self, MAX_SERVICE_ROUTES},
    v1,
};
use rcon_state::State;
use rcon_types::Failure;

use super::check;

const FLAG: &str = "--route";

pub(super) fn normalise(state: &State, spec: &mut v1::ServiceSpec) -> Result<(), Failure> {
    routes::take_label(spec)?;
    if spec.routes.is_empty() {
        return Ok(());
    }
    check(spec.routes.len() <= MAX_SERVICE_ROUTES, FLAG, format!("a service has at most {MAX_SERVICE_ROUTES} routes"))?;
    check(!spec.mode().is_job(), FLAG, "a job cannot have routes")?;
    let mut networks = spec.task.iter().flat_map(|task| &task.container).flat_map(|container| &container.networks);
    let is_reachable = networks.all(|attachment| !["host", "none"].contains(&attachment.network.as_str()));
    check(is_reachable, FLAG, "the proxy does not reach tasks on network `host` or `none`")?;
    for route in &mut spec.routes {
        *route = routes::normalise(route.clone()).map_err(|failure| failure.in_field(FLAG))?;
    }
    spec.routes.sort_by(|a, b| a.key().cmp(&b.key()));
    crate::services::routes::options::check(state, spec)
}
