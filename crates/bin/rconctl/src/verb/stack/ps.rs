//! `rconctl stack ps`

use clap::Args as ClapArgs;

use super::{existing_services, stack_name};
use crate::{
    connect::Agent,
    output::ListFormat,
    report::Outcome,
    verb::service::{client, ps},
};

/// Example: rconctl stack ps --filter desired-state=running shop
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the stack
    #[arg(value_parser = stack_name)]
    stack: String,
    /// Filter KEY=VALUE (repeatable): id, name, node, desired-state
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Show the ids of services and nodes instead of their names
    #[arg(long)]
    no_resolve: bool,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let services = existing_services(agent, &args.stack).await?.iter().map(client::id).collect();
    ps::run(ps::Args { services, filter: args.filter, no_resolve: args.no_resolve, format: args.format }, agent).await
}
