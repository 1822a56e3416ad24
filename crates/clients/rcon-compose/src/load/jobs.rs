//! The top-level `jobs`. Within a project a job is a service with `triggers`, so it is merged, extended and selected as one.

use crate::{
    Diagnostics,
    node::{Map, Node, Value},
};

pub fn move_to_services(document: &mut Node, diagnostics: &mut Diagnostics) {
    let Some(Value::Map(jobs)) = document.remove("jobs").map(|jobs| jobs.value) else { return };
    document.set_default("services", Value::Map(Map::new()));
    let Some(services) = document.get_mut("services").and_then(Node::map_mut) else { return };
    for (key, mut job) in jobs {
        job.set_default("triggers", Value::Map(Map::new()));
        if let Some(service) = services.insert(key, job) {
            diagnostics.errors.insert(service.position.problem("a job has the same name", "rename one of them"));
        }
    }
}

/// Moves them back, for printing.
pub fn separate(root: &mut Node) {
    let Some(services) = root.get_mut("services").and_then(Node::map_mut) else { return };
    let jobs: Map = services.extract_if(.., |_, service| service.get("triggers").is_some()).collect();
    if !jobs.is_empty() {
        root.set_default("jobs", Value::Map(jobs));
    }
}
