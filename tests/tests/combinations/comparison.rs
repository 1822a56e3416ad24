//! Compares a cluster with the model once: its services and tasks, and what each name and port answers.

use std::{collections::BTreeMap, net::Ipv4Addr, path::PathBuf};

use anyhow::{Context, ensure};
use rcon_tests::{Rconctl, Task};

use super::{
    client::{Target, resolve},
    model::{Model, Name, PORTS, STACKS, Service, VARIANTS, alias, hostname, service_name},
};

/// Where requests come from, and where they enter the cluster.
pub struct Clients {
    /// The network namespace outside the cluster.
    pub outside: PathBuf,
    /// That of a container on each network.
    pub containers: BTreeMap<Name, PathBuf>,
    pub hosts: BTreeMap<String, Ipv4Addr>,
}

impl Clients {
    pub fn published(&self, host: &str, port: u16) -> Target {
        Target { from: self.outside.clone(), address: (self.hosts[host], port).into() }
    }
}

/// The serving tasks of each stack.
pub type Tasks = BTreeMap<Name, Vec<Task>>;

pub fn compare(model: &Model, manager: Rconctl<'_>, clients: &Clients) -> anyhow::Result<Tasks> {
    let listed = manager.line("service ls --format {{.Name}}")?;
    let names: Vec<String> = model.services.keys().map(|stack| service_name(stack)).collect();
    ensure!(listed.lines().eq(&names), "the services are {listed:?}");
    let mut tasks = Tasks::new();
    for (stack, service) in &model.services {
        tasks.insert(stack, compare_tasks(model, stack, service, manager).with_context(|| service_name(stack))?);
    }
    for stack in STACKS {
        for network in clients.containers.keys() {
            compare_names(stack, model.services.get(stack), network, clients).with_context(|| format!("on network {network}"))?;
        }
    }
    compare_ports(model, clients)?;
    Ok(tasks)
}

fn compare_tasks(model: &Model, stack: Name, service: &Service, manager: Rconctl<'_>) -> anyhow::Result<Vec<Task>> {
    let object = manager.object(&["service", "inspect", &service_name(stack)])?;
    let (state, label) = (object["UpdateStatus"]["State"].as_str().unwrap_or("none"), &object["Spec"]["Labels"]["revision"]);
    let states: &[&str] = if service.paused_from.is_some() { &["paused"] } else { &["none", "completed", "rollback_completed"] };
    ensure!(states.contains(&state), "the update is {state}");
    let expected_label = service.spec.label.to_string();
    ensure!(*label == expected_label, "the label is {label}");
    let running: Vec<Task> = manager.tasks(&service_name(stack))?.into_iter().filter(|task| task.state == "Running").collect();
    ensure!(running.len() == service.serving_count(), "{} tasks run, not {}", running.len(), service.serving_count());
    ensure!(running.iter().all(|task| task.desired == "Running" && model.drained != Some(task.node.as_str())), "a task has not stopped");
    Ok(running)
}

fn compare_names(stack: Name, service: Option<&Service>, network: Name, clients: &Clients) -> anyhow::Result<()> {
    let name = service_name(stack);
    let variants = VARIANTS.into_iter().flat_map(|variant| [alias(stack, variant), hostname(stack, variant)]);
    let mut counts: BTreeMap<String, usize> = variants.chain([format!("tasks.{name}"), name.clone()]).map(|name| (name, 0)).collect();
    // While an update is paused, the names of its failing tasks may exist too.
    if service.is_some_and(|service| service.paused_from.is_some()) {
        counts.clear();
    }
    let service = service.filter(|service| service.serving_count() > 0 && service.serving().task.networks.contains(network));
    if let Some(service) = service {
        let (task, tasks) = (&service.serving().task, service.serving_count());
        let balanced = if task.dnsrr { tasks } else { 1 };
        counts.extend([(format!("tasks.{name}"), tasks), (hostname(stack, task.hostname), tasks)]);
        counts.extend([(name, balanced), (alias(stack, task.alias), balanced)]);
    }
    for (name, count) in counts {
        let targets = resolve(&clients.containers[network], &name)?;
        ensure!(targets.len() == count, "{name} must have {count} addresses: {targets:?}");
        for (target, service) in targets.iter().zip(service.into_iter().cycle()) {
            expect_page(target, service).with_context(|| name.clone())?;
        }
    }
    Ok(())
}

fn compare_ports(model: &Model, clients: &Clients) -> anyhow::Result<()> {
    for port in PORTS {
        let service = model.services.values().find(|service| service.spec.task.port == Some(port) && service.serving_count() > 0);
        for target in clients.hosts.keys().map(|host| clients.published(host, port)) {
            match service {
                Some(service) => expect_page(&target, service)?,
                None => ensure!(target.get().is_err(), "{} answers", target.address),
            }
        }
    }
    Ok(())
}

fn expect_page(target: &Target, service: &Service) -> anyhow::Result<()> {
    let (page, expected) = (target.get().with_context(|| target.address.to_string())?, service.serving().task.page());
    ensure!(page == expected, "{} answers `{page}`, not `{expected}`", target.address);
    Ok(())
}
