//! Carries out the plan of a deploy. What does not depend on each other is sent at the same time, so the managers log it together.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use rcon_compose::{Encryption, IMAGE_LABEL, Plan, SecretStep, ServiceStep};
use rcon_proto::v1;
use rcon_types::registry::registry_host;

use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::Report,
    verb::{each::MANY, secret, service::client},
};

/// The logins to store, by registry.
pub type Logins = BTreeMap<String, v1::RegistryLogin>;

/// Returns the services that there is a reason to wait for.
pub async fn run(agent: &Agent, plan: &Plan, logins: &Logins) -> Result<Vec<v1::ServiceView>, Report> {
    for (name, step) in &plan.encryptions {
        Box::pin(encrypt_network(agent, name, *step)).await?;
    }
    concurrently(plan.removals.iter().map(|name| remove_service(agent, name))).await?;
    let (fixed, allocated) = plan.networks.split_at(plan.networks.partition_point(|network| !network.subnets.is_empty()));
    concurrently(fixed.iter().map(|network| create_network(agent, network))).await?;
    tokio::try_join!(
        concurrently(allocated.iter().map(|network| create_network(agent, network))),
        concurrently(plan.secrets.iter().map(|step| put_secret(agent, step))),
    )?;
    concurrently(plan.port_releases.iter().map(|spec| release_ports(agent, spec))).await?;
    let mut unsettled = Vec::new();
    for group in plan.service_groups() {
        unsettled.extend(concurrently(group.iter().map(|step| put_service(agent, step, logins))).await?.into_iter().flatten());
    }
    Ok(unsettled)
}

/// Runs steps at the same time, and stops at the first failure.
pub async fn concurrently<T>(steps: impl Iterator<Item = impl Future<Output = Result<T, Report>>>) -> Result<Vec<T>, Report> {
    stream::iter(steps).buffered(MANY).try_collect().await
}

/// Removes a service; its tasks stop in the background.
pub async fn remove_service(agent: &Agent, name: &str) -> Result<(), Report> {
    line(format!("Removing service {name}"))?;
    client::remove(agent, name.to_owned()).await
}

async fn release_ports(agent: &Agent, spec: &v1::ServiceSpec) -> Result<(), Report> {
    line(format!("Updating service {}, whose ports pass to another service", spec.name))?;
    let request = v1::UpdateServiceRequest { service: spec.name.clone(), spec: Some(spec.clone()), ..Default::default() };
    client::call(agent.services().update(request)).await.map(drop)
}

async fn create_network(agent: &Agent, spec: &v1::NetworkSpec) -> Result<(), Report> {
    line(format!("Creating network {}", spec.name))?;
    let created =
        answer(agent.control().create_network(v1::CreateNetworkRequest { spec: Some(spec.clone()), ..Default::default() })).await?;
    warnings(&created.warnings);
    Ok(())
}

async fn encrypt_network(agent: &Agent, name: &str, step: Encryption) -> Result<(), Report> {
    let keep_plain = step == Encryption::Declined;
    line(if keep_plain { format!("Keeping network {name} plain") } else { format!("Encrypting network {name}") })?;
    let request = v1::EncryptNetworkRequest { network: name.to_owned(), keep_plain };
    let Err(failure) = answer(agent.doctor().encrypt_network(request)).await?.require_confirmed() else { return Ok(()) };
    let hint = failure.hint.clone().unwrap_or_default();
    if step == Encryption::Requested {
        return Err(failure
            .hint(format!("{hint}. To deploy meanwhile, omit `encrypted` from the file, which leaves the network as it is"))
            .into());
    }
    warnings(&[format!("{}\n  hint: {hint}", failure.message)]);
    Ok(())
}

async fn put_secret(agent: &Agent, step: &SecretStep) -> Result<(), Report> {
    let verb = if step.effect.created { "Creating" } else { "Updating" };
    line(format!("{verb} {} {}", step.request.kind().noun(), step.request.name))?;
    for service in secret::client::put(agent, step.request.clone()).await?.updated_services {
        line(format!("Updating service {service}, which uses {}", step.request.name))?;
    }
    Ok(())
}

/// Returns the service, unless it is unchanged and has converged.
async fn put_service(agent: &Agent, step: &ServiceStep, logins: &Logins) -> Result<Option<v1::ServiceView>, Report> {
    let (name, spec) = (&step.spec.name, Some(step.spec.clone()));
    let login = step.spec.labels.get(IMAGE_LABEL).and_then(|image| logins.get(registry_host(image))).cloned();
    let Some(current) = &step.validated.current else {
        line(format!("Creating service {name}"))?;
        return client::call(agent.services().create(v1::CreateServiceRequest { spec, login })).await.map(Some);
    };
    let (id, is_changed) = (client::id(current), step.validated.changed);
    line(if is_changed { format!("Updating service {name} (id: {id})") } else { format!("Service {name} is up to date") })?;
    // The managers then stop showing the failure.
    let was_rolled_back = current.service.as_ref().is_some_and(|service| service.change() == v1::ServiceChange::AutomaticRollback);
    let view = if is_changed || was_rolled_back || login.is_some() {
        let keep_previous_spec = step.follows_port_release;
        let request = v1::UpdateServiceRequest { service: id, spec_version: 0, spec, login, skip_unchanged: true, keep_previous_spec };
        client::call(agent.services().update(request)).await?
    } else {
        current.clone()
    };
    let job = view.service.as_ref().and_then(|service| service.status.as_ref()?.job);
    if step.spec.schedule.is_empty() && job.is_some_and(|job| job.finished_ms != 0) {
        warnings(&[format!("job `{name}` has not run since a rollback restored it; `rconctl service update --force {name}` runs it")]);
    } else if step.spec.mode().is_job() && step.spec.schedule.is_empty() && !is_changed && view.exhausted_slots > 0 {
        warnings(&[format!(
            "job `{name}` failed earlier, and is unchanged, so it does not run again; `rconctl service update --force {name}` runs it"
        )]);
    }
    let update = view.service.as_ref().and_then(|service| service.status.as_ref()?.update.as_ref());
    let is_monitored = update.is_some_and(|update| update.state() == v1::UpdateState::Updating);
    Ok((is_changed || is_monitored || !view.converged).then_some(view))
}
