//! `rconctl network inspect`

use clap::Args as ClapArgs;
use serde_json::Value;

use crate::{
    connect::Agent,
    listing,
    output::{InspectFormat, inspect_each},
    report::{Outcome, Report},
    verb::service::client,
};

/// Example: rconctl network inspect backend
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    networks: Vec<String>,
    /// Also list the services of an overlay, with their VIPs and tasks
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    format: InspectFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let verbose = args.verbose;
    let document = async |network: String| if verbose { with_services(network, agent).await } else { object(network, agent).await };
    inspect_each(&args.format, args.networks, document).await
}

async fn with_services(network: String, agent: &Agent) -> Result<Value, Report> {
    let details = listing::network(agent, network).await?;
    let mut object = rcon_compat::network::object(&details);
    if let Some(view) = &details.cluster {
        object["Services"] = rcon_compat::network::services(view, &client::list(agent, Vec::new()).await?);
    }
    Ok(object)
}

/// What the cluster knows of a network, where this host is a manager, and under `Host` what the host has.
pub async fn object(network: String, agent: &Agent) -> Result<Value, Report> {
    Ok(rcon_compat::network::object(&listing::network(agent, network).await?))
}
