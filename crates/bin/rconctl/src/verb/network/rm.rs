//! `rconctl network rm`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::Agent,
    older_daemon,
    report::{Outcome, Report},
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
        let removed = remove(agent, &network).await.map(|()| network);
        unless_missing(removed, args.force)
    })
    .await
}

async fn remove(agent: &Agent, network: &str) -> Result<(), Report> {
    let request = v1::NetworkReference { network: network.to_owned() };
    let removed = agent.networks().remove(request).await.map(drop);
    older_daemon::or(removed, older_daemon::remove_network(agent, network)).await
}
