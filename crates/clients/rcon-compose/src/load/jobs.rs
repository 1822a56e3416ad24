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

/// Refuses to merge a job of one document with a service of another.
pub fn refuse_clashes(earlier: &Node, later: &Node, diagnostics: &mut Diagnostics) {
    for (key, entry) in later.get("services").into_iter().flat_map(Node::entries).filter(|(_, entry)| entry.is_map()) {
        let other = earlier.get("services").and_then(|services| services.get(key)).filter(|other| other.is_map());
        if other.is_some_and(|other| other.get("triggers").is_some() != entry.get("triggers").is_some()) {
            diagnostics
                .errors
                .insert(entry.position.problem("a job and a service have this name in different files", "rename one of them"));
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
