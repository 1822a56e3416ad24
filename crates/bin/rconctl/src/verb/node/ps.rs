//! `rconctl node ps`

use std::collections::BTreeMap;

use clap::Args as ClapArgs;
use rcon_compat::service::task_row;
use rcon_proto::{Bytes, v1};
use rcon_rules::{
    filters::Filters,
    service::TaskFilter,
    text::{id_text, ip_text, shorten},
};
use rcon_types::id::NodeKind;
use serde_json::{Value, json};

use crate::{
    clock,
    connect::{Agent, answer},
    listing,
    output::{Column, ListFormat, list},
    report::{Outcome, Report},
    verb::service::{client, ps::indent_history},
};

/// The table has more than the first five only if there is a task.
const COLUMNS: [Column; 10] = [
    Column("ID", "ID"),
    Column("NAME", "Name"),
    Column("NODE", "Node"),
    Column("NETWORK", "Network"),
    Column("ADDRESS", "Address"),
    Column("IMAGE", "Image"),
    Column("DESIRED STATE", "DesiredState"),
    Column("CURRENT STATE", "CurrentState"),
    Column("ERROR", "Error"),
    Column("PORTS", "Ports"),
];

/// Example: rconctl node ps h2
///
/// Containers on no cluster network are known only to their host: see `rconctl ps` there.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Ids or hostnames; this node if none is given
    #[arg(default_value = "self")]
    nodes: Vec<String>,
    /// Filter KEY=VALUE (repeatable): id, name, service, label, desired-state; with a filter, only tasks are listed
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Show the ids of tasks' services and nodes instead of their names
    #[arg(long)]
    no_resolve: bool,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let mut control = agent.control();
    let mut wanted = Vec::new();
    for node in args.nodes {
        wanted.extend(answer(control.inspect_node(v1::NodeReference { node })).await?.node);
    }
    let no_trunc = args.format.no_trunc || args.format.quiet;
    let mut rows: Vec<Value> = Vec::new();
    let mut task_endpoints: BTreeMap<Bytes, (Vec<String>, Vec<String>)> = BTreeMap::new();
    for network in listing::cluster_networks(agent).await? {
        let name = network.spec.map(|spec| spec.name).unwrap_or_default();
        // One that was removed meanwhile has nobody on it.
        let Ok(view) = listing::cluster_network(agent, name.clone()).await else { continue };
        for endpoint in view.endpoints {
            let Some(node) = wanted.iter().find(|node| node.id == endpoint.node_id) else { continue };
            let address = ip_text(if endpoint.ipv4.is_empty() { &endpoint.ipv6 } else { &endpoint.ipv4 });
            if !endpoint.task_id.is_empty() {
                let (networks, addresses) = task_endpoints.entry(endpoint.task_id).or_default();
                networks.push(name.clone());
                addresses.push(address);
            } else if args.filter.is_empty() {
                rows.push(json!({
                    "ID": shorten(endpoint.container_id, no_trunc),
                    "Name": endpoint.name,
                    "Node": node.description.as_ref().map(|described| described.hostname.clone()),
                    "Network": name,
                    "Address": address,
                    "Image": "", "DesiredState": "", "CurrentState": "", "Error": "", "Hint": "", "Ports": "",
                }));
            }
        }
    }
    rows.sort_by_key(|row| (row["Node"].to_string(), row["Name"].to_string()));
    let (containers, now_ms) = (rows.len(), clock::now_ms());
    for view in tasks(agent, &wanted, args.filter).await? {
        let mut row = task_row(&view, no_trunc, args.no_resolve, now_ms);
        let (networks, addresses) = view.task.and_then(|task| task_endpoints.remove(&task.id)).unwrap_or_default();
        row["Network"] = networks.join(",").into();
        row["Address"] = addresses.join(",").into();
        rows.push(row);
    }
    indent_history(&mut rows[containers..], &args.format);
    let is_narrow = rows.len() == containers && matches!(args.format.format.as_deref(), None | Some("table"));
    list(&args.format, if is_narrow { &COLUMNS[..5] } else { &COLUMNS }, &rows)
}

/// The tasks of the nodes that pass the filters. As in Docker, `label` selects by the labels of their services.
async fn tasks(agent: &Agent, nodes: &[v1::Node], filters: Vec<String>) -> Result<Vec<v1::TaskView>, Report> {
    Filters::parse(&filters, &["desired-state", "id", "label", "name", "service"])?;
    let (labels, filters): (Vec<_>, Vec<_>) = filters.into_iter().partition(|filter| filter.starts_with("label="));
    TaskFilter::parse(&filters)?;
    let nodes = nodes.iter().map(|node| id_text::<NodeKind>(&node.id)).collect();
    let mut tasks = client::tasks(agent, v1::ListTasksRequest { nodes, filters, ..Default::default() }).await?;
    if !labels.is_empty() {
        let services = client::list(agent, labels).await?;
        tasks.retain(|task| services.iter().any(|service| client::name(service) == task.service_name));
    }
    Ok(tasks)
}
