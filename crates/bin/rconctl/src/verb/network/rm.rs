//! `rconctl network rm`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    report::Outcome,
    verb::each::{each_said, unless_missing},
};

/// Example: rconctl network rm backend
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    networks: Vec<String>,
    /// Ignore a network that does not exist
    #[arg(short, long)]
    force: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    each_said(args.networks, 1, async |network: String| {
        let request = v1::NetworkReference { network: network.clone() };
        let removed = answer(agent.networks().remove(request)).await.map(|_| network);
        unless_missing(removed, args.force)
    })
    .await
}
