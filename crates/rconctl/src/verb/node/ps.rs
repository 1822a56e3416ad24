//! `rconctl node ps`

use clap::Args as ClapArgs;
use rcon_compat::text::{ip_text, shorten};
use rcon_proto::v1;
use serde_json::{Value, json};

use crate::{
    connect::{Agent, answer},
    listing,
    output::{Column, ListFormat, list},
    report::Outcome,
};

/// Example: rconctl node ps h2
///
/// Containers that are on no network of the cluster are known to their host alone: see `rconctl ps` there.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Ids or host names; this node if none is given
    #[arg(default_value = "self")]
    nodes: Vec<String>,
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
    let mut rows: Vec<Value> = Vec::new();
    for network in listing::cluster_networks(agent).await? {
        let name = network.spec.map(|spec| spec.name).unwrap_or_default();
        // One that was removed meanwhile has nobody on it.
        let Ok(view) = listing::cluster_network(agent, name.clone()).await else { continue };
        for endpoint in view.endpoints {
            let Some(node) = wanted.iter().find(|node| node.id == endpoint.node_id) else { continue };
            let address = if endpoint.ipv4.is_empty() { &endpoint.ipv6 } else { &endpoint.ipv4 };
            rows.push(json!({
                "ID": shorten(endpoint.container_id, args.format.no_trunc || args.format.quiet),
                "Name": endpoint.name,
                "Node": node.description.as_ref().map(|described| described.hostname.clone()),
                "Network": name,
                "Address": ip_text(address),
            }));
        }
    }
    rows.sort_by_key(|row| (row["Node"].to_string(), row["Name"].to_string()));
    let columns = [("ID", "ID"), ("NAME", "Name"), ("NODE", "Node"), ("NETWORK", "Network"), ("ADDRESS", "Address")];
    list(&args.format, &columns.map(|(heading, key)| Column(heading, key)), &rows)
}
