//! `deploy`, and the older keys `scale`, `restart` and `platform`.

use std::collections::BTreeSet;

use rcon_proto::{
    routes::{self, MAX_SERVICE_ROUTES},
    v1::{self, FailureAction, RestartCondition, ServiceMode, UpdateOrder},
};
use rcon_rules::service::words;

use super::field::Field;
use crate::node::Node;

/// A service whose completion is awaited is a job, unless it has a mode: otherwise it would be restarted when it completes.
pub fn apply(service: Field<'_>, is_awaited: bool, spec: &mut v1::ServiceSpec) {
    let deploy = service.get("deploy");
    let extensions = deploy.get("x-rcon");
    let modes = [ServiceMode::Replicated, ServiceMode::Global, ServiceMode::ReplicatedJob, ServiceMode::GlobalJob];
    let default_mode = if is_awaited { ServiceMode::ReplicatedJob } else { ServiceMode::Replicated };
    let mode = deploy.get("mode").choice(&modes, words::mode).unwrap_or(default_mode);
    spec.set_mode(mode);
    let replicas = deploy.get("replicas").or(service.get("scale"));
    if mode.is_global() && replicas.is_present() {
        replicas.error("a global service has one task on each node", "remove the number of replicas, or the mode");
    }
    spec.replicas = replicas.count();
    spec.max_concurrent = extensions.get("max_concurrent").count();
    spec.schedule = extensions.get("schedule").string();
    spec.reschedule_after_ms = extensions.get("reschedule_after").milliseconds();
    if spec.runs_once() {
        spec.job_deadline_ms = extensions.get("update_deadline").milliseconds();
    }
    add_routes(deploy, spec);
    if mode.is_job() {
        deploy.get("update_config").ignore("an update runs a job again as a whole");
        deploy.get("rollback_config").ignore("a rollback runs a job again as a whole");
    } else {
        let actions = [FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback];
        spec.update = Some(update_config(deploy.get("update_config"), extensions.get("update_deadline"), &actions));
        spec.rollback = Some(update_config(deploy.get("rollback_config"), extensions.get("rollback_deadline"), &actions[..2]));
        spec.request_automatic_orders(["update_config", "rollback_config"].map(|key| deploy.get(key).get("order").is_present()));
    }
    let task = spec.task.get_or_insert_default();
    let stop_drain_ms = extensions.get("stop_drain").milliseconds();
    (task.stop_drain_ms, task.drains_requests) = (stop_drain_ms.unwrap_or(0), stop_drain_ms.is_none());
    task.restart = Some(restart_policy(deploy.get("restart_policy"), service.get("restart")));
    task.reservations = Some(reservations(deploy.get("resources").get("reservations"), service.get("gpus")));
    task.placement = Some(placement(deploy.get("placement"), service.get("platform"), mode));
}

/// Sets the restart condition of a service that has neither `restart` nor a `restart_policy`.
pub fn default_restart(service: Field<'_>, condition: RestartCondition, spec: &mut v1::ServiceSpec) {
    if service.peek("restart").is_none() && service.get("deploy").peek("restart_policy").is_none() {
        spec.task.get_or_insert_default().restart.get_or_insert_default().set_condition(condition);
    }
}

/// The keys of the services that may exit with 0. Without `restart`, Compose restarts nothing and Swarm everything, so the files decide:
/// `restart` and `volumes_from` are keys of Compose, and `deploy` is Swarm's.
pub fn may_finish(services: &Node) -> BTreeSet<&str> {
    let is_for_compose = services.entries().any(|(_, service)| service.get("restart").or_else(|| service.get("volumes_from")).is_some());
    services.entries().filter(|(_, service)| is_for_compose && service.get("deploy").is_none()).map(|(key, _)| key.as_str()).collect()
}

/// Whether the files name a `failure_action` that rules out a rollback. The specification cannot tell that from its default.
pub fn is_kept_on_failure(service: Field<'_>, spec: &v1::ServiceSpec) -> bool {
    let action = service.peek("deploy").and_then(|deploy| deploy.get("update_config")?.get("failure_action")?.text());
    !spec.mode().is_job() && matches!(action, Some("pause" | "continue"))
}

/// Those of the label `rcon.routes`, with which a file works for `docker stack deploy` too, and those of `x-rcon`.
fn add_routes(deploy: Field<'_>, spec: &mut v1::ServiceSpec) {
    if let Err(failure) = routes::take_label(spec) {
        deploy.get("labels").refuse(failure, "correct the label");
    }
    let listed = deploy.get("x-rcon").get("routes");
    if spec.routes.len() + listed.items().count() > MAX_SERVICE_ROUTES {
        return listed.error(format!("a service has at most {MAX_SERVICE_ROUTES} routes"), "spread them over several services");
    }
    for item in listed.items() {
        let fields = ["host", "path", "port", "protocol", "tls", "redirect", "sticky", "strip", "auth"]
            .map(|key| Some((key, item.get(key).text()?)));
        let allow = item.get("allow");
        if allow.is_present() && allow.items().next().is_none() {
            allow.error("the list is empty", "name the clients' subnets, or remove `allow` to serve all clients");
        }
        let subnets = allow.items().map(|subnet| ("allow", subnet.text().unwrap_or_default()));
        match routes::from_fields(fields.into_iter().flatten().chain(subnets)) {
            Ok(route) if spec.routes.iter().any(|earlier| earlier.key() == route.key()) => {
                item.error(format!("{} is given twice", route.location()), "a host and path have one route: remove one of them");
            }
            Ok(route) => spec.routes.push(route),
            Err(failure) => item.refuse(failure, "correct the route"),
        }
    }
}

fn update_config(config: Field<'_>, deadline: Field<'_>, actions: &[FailureAction]) -> v1::UpdateConfig {
    let ratio = |text: &str| text.parse::<f64>().ok().filter(|ratio| *ratio <= 1.0).map(|ratio| (ratio * 1e6).round() as u32);
    v1::UpdateConfig {
        parallelism: config.get("parallelism").count(),
        delay_ms: config.get("delay").milliseconds().unwrap_or(0),
        monitor_ms: config.get("monitor").milliseconds(),
        order: config
            .get("order")
            .choice(&[UpdateOrder::StopFirst, UpdateOrder::StartFirst], words::update_order)
            .unwrap_or_default()
            .into(),
        failure_action: config.get("failure_action").choice(actions, words::failure_action).unwrap_or_default().into(),
        max_failure_ppm: config.get("max_failure_ratio").parse("a number from 0 to 1", ratio).unwrap_or(0),
        deadline_ms: deadline.milliseconds(),
        automatic_order: false,
    }
}

fn restart_policy(policy: Field<'_>, restart: Field<'_>) -> v1::TaskRestartPolicy {
    let (condition, max_attempts) = if policy.is_present() {
        restart.ignore("`deploy.restart_policy` is set");
        let conditions = [RestartCondition::Any, RestartCondition::OnFailure, RestartCondition::None];
        let condition = policy.get("condition").choice(&conditions, words::restart_condition).unwrap_or_default();
        (condition, policy.get("max_attempts").count().unwrap_or(0))
    } else {
        let parsed = restart.parse("one of no, always, unless-stopped, on-failure, on-failure:ATTEMPTS", |text| match text {
            "no" | "false" => Some((RestartCondition::None, 0)),
            "" | "always" | "unless-stopped" => Some((RestartCondition::Any, 0)),
            "on-failure" => Some((RestartCondition::OnFailure, 0)),
            _ => Some((RestartCondition::OnFailure, text.strip_prefix("on-failure:")?.parse().ok()?)),
        });
        parsed.unwrap_or_default()
    };
    v1::TaskRestartPolicy {
        condition: condition.into(),
        delay_ms: policy.get("delay").milliseconds(),
        max_attempts,
        window_ms: policy.get("window").milliseconds().unwrap_or(0),
    }
}

fn reservations(reservations: Field<'_>, gpus: Field<'_>) -> v1::Resources {
    let generic = |item: Field<'_>| {
        let resource = item.get("discrete_resource_spec");
        resource.require("value")?;
        Some((resource.require("kind")?.to_owned(), resource.get("value").count::<u64>()?))
    };
    v1::Resources {
        nano_cpus: reservations.get("cpus").nano_cpus().unwrap_or(0),
        memory_bytes: reservations.get("memory").bytes().unwrap_or(0),
        generic: reservations.get("generic_resources").items().filter_map(generic).collect(),
        devices: super::devices::reserved(gpus, reservations.get("devices")),
    }
}

fn placement(placement: Field<'_>, platform: Field<'_>, mode: ServiceMode) -> v1::Placement {
    let per_node = placement.get("max_replicas_per_node");
    if mode.is_global() {
        per_node.ignore("a global service has one task on each node");
    }
    let platform_name = |text: &str| match text.split('/').count() {
        1 => Some(format!("linux/{text}")),
        2 | 3 => Some(text.to_owned()),
        _ => None,
    };
    let platforms = match platform.text() {
        Some("" | "linux") => None,
        _ => platform.parse("OS/ARCHITECTURE, such as linux/amd64", platform_name),
    };
    v1::Placement {
        constraints: placement.get("constraints").strings(),
        spread: placement.get("preferences").items().filter_map(|item| item.require("spread").map(str::to_owned)).collect(),
        max_replicas_per_node: per_node.count().filter(|_| !mode.is_global()).unwrap_or(0),
        platforms: platforms.into_iter().collect(),
    }
}
