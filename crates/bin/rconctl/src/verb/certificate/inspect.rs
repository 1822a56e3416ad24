//! `rconctl certificate inspect`

use clap::Args as ClapArgs;
use rcon_compat::certificate::object;

use crate::{
    connect::Agent,
    output::{InspectFormat, inspect_each},
    report::Outcome,
};

/// Examples: rconctl certificate inspect shop.example.org; rconctl certificate inspect --format '{{.Chain}}' wildcard
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names
    #[arg(required = true, value_name = "NAME")]
    certificates: Vec<String>,
    #[command(flatten)]
    format: InspectFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    inspect_each(&args.format, args.certificates, async |name| Ok(object(&super::view(agent, name).await?))).await
}
