//! The `triggers` of a job.

use std::collections::BTreeSet;

use rcon_proto::v1::{self, RestartCondition};

use super::field::Field;
use crate::{load::references, node::Node};

/// The options of a schedule, each with the values that describe rcon's schedules, and what those do.
const OPTIONS: [(&str, &[&str], &str); 3] = [
    ("timezone", &["UTC", "Etc/UTC"], "schedules are in UTC"),
    ("concurrency", &["queue"], "a run that is due waits for the previous one"),
    ("missed_fires", &["one"], "one missed run is made up"),
];

pub fn is_job(service: Field<'_>) -> bool {
    service.get("triggers").is_present()
}

pub fn is_scheduled(service: &Node) -> bool {
    service.get("triggers").is_some_and(|triggers| !triggers.items_of("schedule").is_empty())
}

/// All services but the manual jobs that none of the others needs.
pub fn started(services: &Node) -> BTreeSet<&str> {
    let automatic = services.entries().filter(|(_, service)| service.get("triggers").is_none() || is_scheduled(service));
    let (mut pending, mut started): (Vec<&str>, _) = (automatic.map(|(key, _)| key.as_str()).collect(), BTreeSet::new());
    while let Some(key) = pending.pop() {
        if started.insert(key) {
            pending.extend(services.get(key).into_iter().flat_map(references::dependencies).map(|(other, _)| other));
        }
    }
    started
}

/// A job that is not started has no replicas, and runs when it is scaled.
pub fn apply(service: Field<'_>, is_started: bool, spec: &mut v1::ServiceSpec) {
    if !is_job(service) {
        return;
    }
    // A job without a schedule is manual whatever this says, and one with a schedule cannot be run by hand.
    service.get("triggers").get("manual");
    for schedule in service.get("triggers").get("schedule").items() {
        if !spec.schedule.is_empty() {
            schedule.error("a job has one schedule", "combine the cron expressions, or add a job that `extends` this one");
        }
        schedule.require("cron").unwrap_or_default().clone_into(&mut spec.schedule);
        for (key, values, reason) in OPTIONS {
            if schedule.get(key).text().is_some_and(|text| !values.contains(&text)) {
                schedule.get(key).error(reason, format!("write {}, or remove the key", values[0]));
            }
        }
    }
    if !is_started {
        spec.replicas = Some(0);
    }
    // Compose does not retry a job.
    if service.peek("restart").is_none() && service.get("deploy").peek("restart_policy").is_none() {
        spec.task.get_or_insert_default().restart.get_or_insert_default().set_condition(RestartCondition::None);
    }
}
