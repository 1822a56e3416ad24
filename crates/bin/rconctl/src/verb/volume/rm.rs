//! `rconctl volume rm`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::node::NodeFlag;
use crate::{
    connect::{Agent, answer},
    output::warnings,
    report::Outcome,
    verb::each::{MANY, each},
};

/// Example: rconctl volume rm data
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names, or paths that services bind; the files at a path are kept
    #[arg(required = true)]
    volumes: Vec<String>,
    /// Ignore a volume that does not exist, and remove one that a service would use
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    node: NodeFlag,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    each(args.volumes, MANY, async |volume| {
        let asked = v1::RemoveVolumeRequest { volume, force: args.force, ..Default::default() };
        let removal = match args.node.client(agent)? {
            Some(mut client) => Box::pin(answer(client.remove(asked))).await?,
            None => answer(agent.volumes().remove(asked)).await?,
        };
        if !removal.warning.is_empty() {
            warnings(&[format!("{}; the volume was removed", removal.warning)]);
        }
        Ok(())
    })
    .await
}
