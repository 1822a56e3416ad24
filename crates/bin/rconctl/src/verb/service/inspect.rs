//! `rconctl service inspect`, and services and tasks in `rconctl inspect`.

use clap::Args as ClapArgs;
use rcon_compat::service;
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::{
    FailureKind,
    id::{NetworkKind, ServiceKind},
};
use serde_json::Value;

use super::{client, target};
use crate::{
    clock,
    connect::Agent,
    listing,
    output::{InspectFormat, inspect_each},
    report::{Outcome, Report},
    verb::each::each_said,
};

/// Example: rconctl service inspect --pretty web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    services: Vec<String>,
    #[command(flatten)]
    format: InspectFormat,
    /// Print a human-readable summary
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.pretty || args.format.format.as_deref() == Some("pretty") {
        let pretty = async |name: String| Ok(format!("\n{}", service::pretty(&client::inspect(agent, &name).await?, clock::now_ms())));
        return each_said(args.services, 1, pretty).await;
    }
    inspect_each(&args.format, args.services, async |name| object(name, agent).await).await
}

/// The document of a service.
pub async fn object(name: String, agent: &Agent) -> Result<Value, Report> {
    let view = client::inspect(agent, &name).await?;
    let has_addresses = view.service.as_ref().is_some_and(|service| !service.addresses.is_empty());
    let networks = if has_addresses { listing::cluster_networks(agent).await? } else { Vec::new() };
    Ok(service::service_object(&view, &networks))
}

/// The document of a task, by its id or its name. The name of a slot means its newest task.
pub async fn task_object(reference: String, agent: &Agent) -> Result<Value, Report> {
    let view = Box::pin(target::one_task(agent, &reference)).await?;
    let service_id = view.task.as_ref().map(|task| id_text::<ServiceKind>(&task.service_id)).unwrap_or_default();
    let service = match client::inspect(agent, &service_id).await {
        // A task outlives its service while it stops.
        Err(report) if report.kind() == FailureKind::NotFound => v1::Service::default(),
        found => found?.service.unwrap_or_default(),
    };
    let mut networks = Vec::new();
    for address in &service.addresses {
        networks.push(listing::cluster_network(agent, id_text::<NetworkKind>(&address.network_id)).await?);
    }
    let spec = service.spec.and_then(|spec| spec.task).filter(|_| view.current);
    Ok(service::task_object(&view, spec.as_ref(), &networks))
}
