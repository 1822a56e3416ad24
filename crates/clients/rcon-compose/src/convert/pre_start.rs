//! `pre_start`: each step becomes a job, which waits for the steps before it and for which its service waits.

use rcon_proto::{
    policy,
    services::PRE_START_LABEL,
    v1::{self, mount},
};
use rcon_types::policy::{Source, SourceRule};

use super::{Services, links, sidecars};
use crate::{
    Diagnostics, Position,
    limits::Budget,
    merge::merge,
    node::{Map, Node, Value},
};

/// The keys of a service that its steps do not inherit. The old task may still hold its ports and reserved GPUs.
const OWN_KEYS: &str = "build command container_name hostname mac_address ports healthcheck labels scale restart gpus post_start pre_stop";

/// The names in the cluster of a step's job and of its service.
pub struct Step {
    job: String,
    service: String,
    /// Of its `per_replica: true`.
    per_replica: Option<Position>,
}

/// Replaces the steps of all services by jobs.
pub fn add_jobs(services: &mut Node, stack: &str, diagnostics: &mut Diagnostics) -> Vec<Step> {
    let (mut jobs, mut steps, mut budget) = (Vec::new(), Vec::new(), Budget::default());
    for (key, service) in services.entries_mut() {
        let Some(Value::List(items)) = service.remove("pre_start").map(|steps| steps.value) else { continue };
        for (index, mut step) in items.into_iter().enumerate() {
            if diagnostics.check(budget.spend(service.size(), &step.position)).is_none() {
                return Vec::new();
            }
            let per_replica = step.remove("per_replica").filter(|each| each.text() == Some("true")).map(|each| each.position);
            let (name, owner) = (format!("{key}-pre_start-{}", index + 1), format!("{stack}_{key}"));
            let entry = step.derive(Value::Map(step.derive_map(&[("condition", "service_completed_successfully")])));
            jobs.push((name.clone(), job(service, step, &owner)));
            steps.push(Step { job: format!("{stack}_{name}"), service: owner, per_replica });
            links::depend(service, name, entry);
        }
    }
    let Some(services) = services.map_mut() else { return steps };
    for (name, job) in jobs {
        if let Some(other) = services.insert(name, job) {
            diagnostics.errors.insert(other.position.problem("a step of `pre_start` has this name", "rename the service"));
        }
    }
    steps
}

/// Refuses the steps that a job cannot stand for, and gives the others their service's place in the network policy.
pub fn complete(services: &mut Services, steps: &[Step], diagnostics: &mut Diagnostics) {
    for step in steps {
        let Some(service) = services.get_mut(&step.service) else { continue };
        let is_private = |mount: &v1::Mount| !sidecars::is_shared(mount) && !matches!(mount.source, Some(mount::Source::Tmpfs(_)));
        let private = service.container().mounts.iter().find(|mount| is_private(mount)).map(|mount| mount.target.clone());
        let (spec, policy) = (&service.spec, service.spec.policy.clone());
        let starts_apart = spec.mode().is_global() || !spec.schedule.is_empty() || (spec.mode().is_job() && spec.replicas == Some(0));
        if let Some(position) = step.per_replica.as_ref().filter(|_| spec.replicas() > 1) {
            let message = "a step runs once for its service, which has several replicas";
            diagnostics.errors.insert(position.problem(message, "move the command to `entrypoint`"));
        }
        let Some(job) = services.get_mut(&step.job) else { continue };
        if starts_apart {
            let message = "a step runs once at a deploy, not on each node or before each run of a job";
            diagnostics.errors.insert(job.position.problem(message, "move the command to `entrypoint`"));
        } else if let Some(target) = private {
            let message = format!("a step cannot share the volume that each task has at {target}");
            diagnostics.errors.insert(job.position.problem(message, "mount a named volume without a placeholder there"));
        }
        job.spec.policy = policy;
        job.spec.labels.insert(PRE_START_LABEL.to_owned(), step.service.clone());
    }
    for service in services.values_mut() {
        let Some(mut lists) = service.spec.policy.as_ref().map(policy::read) else { continue };
        let Some(rules) = &mut lists.allow_from else { continue };
        for rule in rules.clone() {
            let allowed = steps.iter().filter(|step| matches!(&rule.source, Source::Service(name) if *name == step.service));
            rules.extend(allowed.map(|step| SourceRule { source: Source::Service(step.job.clone()), ..rule.clone() }));
        }
        service.spec.policy = policy::write(&lists);
    }
}

/// The step merged over its service, which is called `name` in the cluster.
fn job(service: &Node, step: Node, name: &str) -> Node {
    let mut job = step.derive(service.value.clone());
    OWN_KEYS.split(' ').for_each(|key| drop(job.remove(key)));
    if step.get("image").is_some() {
        job.remove("entrypoint");
        job.remove("pull_policy");
    } else if service.get("build").is_some() {
        job.remove("pull_policy");
        job.set_default("image", Value::Text(name.to_lowercase()));
    }
    // Aliases and fixed addresses are the service's.
    job.get_mut("networks").into_iter().flat_map(Node::children_mut).for_each(|attachment| attachment.value = Value::Null);
    if let Some(deploy) = job.get_mut("deploy").and_then(Node::map_mut) {
        deploy.retain(|key, _| key == "placement" || key == "resources");
        deploy.get_mut("resources").into_iter().for_each(|resources| drop(resources.remove("reservations")));
    }
    job.set_default("triggers", Value::Map(Map::new()));
    merge(&mut job, step, &["services", name]);
    job
}
