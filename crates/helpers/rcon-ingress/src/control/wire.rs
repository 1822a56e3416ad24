//! Reads the routes of a predecessor of release 0.3.0, which exports the backends of a route with options in a field of their own.

use serde::{Deserialize, Deserializer};

use super::{Backend, Route};

#[derive(Deserialize)]
struct WireRoute {
    #[serde(flatten)]
    route: Route,
    #[serde(default)]
    backends_with_options: Vec<Backend>,
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Route>, D::Error> {
    let join = |mut wire: WireRoute| {
        wire.route.backends.append(&mut wire.backends_with_options);
        wire.route
    };
    Ok(Vec::<WireRoute>::deserialize(deserializer)?.into_iter().map(join).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::control::{RouteOptions, Tables};

    #[test]
    fn the_backends_of_a_route_with_options_are_read_from_either_field() {
        let backend = Backend { address: ([127, 0, 0, 1], 80).into(), weight: 1, generation: u64::MAX, draining: false, task: 0 };
        let options = RouteOptions { auth: Some("staff".to_owned()), ..RouteOptions::default() };
        let tables = Tables { routes: vec![Route { options, backends: vec![backend], ..Route::default() }], ..Tables::default() };
        let exported = json!({ "routes": [{ "options": { "auth": "staff" }, "backends": [], "backends_with_options": [backend] }] });
        for text in [serde_json::to_string(&tables).unwrap(), exported.to_string()] {
            assert_eq!(serde_json::from_str::<Tables>(&text).unwrap(), tables);
        }
    }
}
