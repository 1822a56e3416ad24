//! The `triggers` of a job.

use std::collections::BTreeSet;

use rcon_proto::{
    services::{CONCURRENCY_LABEL, TIME_ZONE_PREFIX},
    v1::{self, RestartCondition},
};

use super::{deploy, field::Field};
use crate::{load::references, node::Node};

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
        if let Some(zone) = schedule.get("timezone").text().filter(|zone| !["", "UTC", "Etc/UTC"].contains(zone)) {
            spec.schedule = format!("{TIME_ZONE_PREFIX}{zone} {}", spec.schedule);
        }
        let concurrency = schedule.get("concurrency").choice(&["forbid", "queue"], |word| word).unwrap_or("forbid");
        spec.labels.insert(CONCURRENCY_LABEL.to_owned(), concurrency.to_owned());
        if schedule.get("missed_fires").text().is_some_and(|text| text != "one") {
            schedule.get("missed_fires").error("one missed run is made up", "write one, or remove the key");
        }
    }
    if !is_started {
        spec.replicas = Some(0);
    }
    // Compose does not retry a job.
    deploy::default_restart(service, RestartCondition::None, spec);
}
