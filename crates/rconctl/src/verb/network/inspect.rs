//! `rconctl network inspect`

use clap::Args as ClapArgs;
use serde_json::Value;

use crate::{
    connect::Agent,
    listing,
    output::{InspectFormat, inspect_each},
    report::{Outcome, Report},
};

/// Example: rconctl network inspect backend
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    networks: Vec<String>,
    #[command(flatten)]
    format: InspectFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    inspect_each(&args.format, args.networks, async |network| object(network, agent).await).await
}

/// What the cluster knows of a network, where this host is a manager, and under `Host` what the host has.
pub async fn object(network: String, agent: &Agent) -> Result<Value, Report> {
    Ok(rcon_compat::network::object(&listing::network(agent, network).await?))
}
