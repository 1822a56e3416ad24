//! `rconctl network denied`

use std::collections::BTreeMap;

use clap::Args as ClapArgs;
use rcon_compat::denial::{
    self, Count, Flow,
    script::{Deployed, Services, script},
};
use rcon_compose::STACK_LABEL;
use rcon_proto::{
    policy,
    v1::{self, denial_gap::Cause},
};
use rcon_rpc::{batches::collect, v1::denials_client::DenialsClient};
use rcon_rules::text::time_text;
use rcon_types::{Failure, FailureKind};

use crate::{
    clock,
    connect::Agent,
    listing,
    output::{Column, ListFormat, list, print, rows_text, warnings},
    report::{Outcome, Report},
    verb::service::client,
};

const COLUMNS: [Column; 7] = [
    Column("SOURCE", "Source"),
    Column("DESTINATION", "Destination"),
    Column("PORT", "Port"),
    Column("PACKETS", "Packets"),
    Column("LIST", "List"),
    Column("MODE", "Mode"),
    Column("LAST SEEN", "LastSeen"),
];

/// Example: rconctl network denied --suggest db
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Only connections to or from this service or standalone container
    #[arg(value_name = "SERVICE|CONTAINER")]
    subject: Option<String>,
    /// Print the commands that would allow these connections (on a manager)
    #[arg(long, conflicts_with = "format")]
    suggest: bool,
    /// Forget these denials after printing them
    #[arg(long)]
    reset: bool,
    /// Output format: `table`, `json` (one object per line), or a Go template such as '{{.Source}} {{.Port}}'
    #[arg(long)]
    format: Option<String>,
}

/// Runs the verb. If a node does not answer, it prints what the others have, and fails.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    // What can fail comes first, as a reset cannot be undone.
    let format = ListFormat { format: args.format, ..ListFormat::default() };
    rows_text(&format, &COLUMNS, &[])?;
    let services = if args.suggest { Some(Box::pin(services(agent)).await?) } else { None };
    let request = v1::DenialsRequest { subject: args.subject.unwrap_or_default(), reset: args.reset };
    let listed = collect(DenialsClient::new(agent.channel()).list(request)).await?;
    let flows = denial::merge(&listed.denials);
    let printed = match services {
        Some(services) => print(&suggestions(&flows, &services, listed.since_ms))?,
        None => {
            let now_ms = clock::now_ms();
            list(&format, &COLUMNS, &flows.iter().map(|(flow, count)| denial::row(flow, *count, now_ms)).collect::<Vec<_>>())?
        }
    };
    let (silent, others): (Vec<_>, Vec<_>) = listed.gaps.into_iter().partition(|gap| gap.cause() == Cause::NoAnswer);
    warnings(&others.into_iter().map(|gap| gap.message).collect::<Vec<_>>());
    if silent.is_empty() {
        return Ok(printed);
    }
    let message = if args.reset { "not all nodes were reset, and the list is incomplete" } else { "the list is incomplete" };
    let mut failure = Failure::new(FailureKind::Unavailable, message);
    failure.causes = silent.into_iter().map(|gap| gap.message).collect();
    Err(failure.hint("run this on a manager, and see `rconctl node ls`").into())
}

fn suggestions(flows: &BTreeMap<Flow, Count>, services: &Services, since_ms: u64) -> String {
    let script = script(flows.keys(), services);
    let body = if script.is_empty() { "# The lists allow every connection that was counted.\n" } else { script.as_str() };
    format!("# From the denials since {}. Review each entry before you run it.\n{body}", time_text(since_ms / 1000 * 1000))
}

async fn services(agent: &Agent) -> Result<Services, Report> {
    let (views, networks) = (client::list(agent, Vec::new()).await?, listing::cluster_networks(agent).await?);
    let denying = networks.into_iter().filter_map(|network| network.spec).filter(policy::denies_by_default);
    let denying: Vec<String> = denying.map(|spec| spec.name).collect();
    let deployed = |view: &v1::ServiceView| {
        let spec = client::spec(view);
        let attachments = spec.task.iter().filter_map(|task| task.container.as_ref()).flat_map(|container| &container.networks);
        let names = attachments.filter_map(|attachment| view.network_names.get(&attachment.network).cloned());
        let (closed, open_networks): (Vec<String>, Vec<String>) = names.partition(|name| denying.contains(name));
        let service = Deployed {
            policy: spec.policy.as_ref().map(policy::read).unwrap_or_default(),
            stack: spec.labels.get(STACK_LABEL).cloned().unwrap_or_default(),
            is_on_denying_network: !closed.is_empty(),
            open_networks,
        };
        (spec.name, service)
    };
    Ok(views.iter().map(deployed).collect())
}
