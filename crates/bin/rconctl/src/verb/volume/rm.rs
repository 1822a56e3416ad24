//! `rconctl volume rm`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::node::NodeFlag;
use crate::{
    connect::{Agent, answer},
    report::Outcome,
    verb::each::{MANY, each},
};

/// Example: rconctl volume rm data
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names
    #[arg(required = true)]
    volumes: Vec<String>,
    /// Ignore a volume that does not exist
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    node: NodeFlag,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    each(args.volumes, MANY, async |volume| {
        let asked = v1::RemoveVolumeRequest { volume, force: args.force, generation: None };
        match args.node.client(agent)? {
            Some(mut node) => args.node.call(node.remove(asked)).await.map(drop),
            None => answer(agent.volumes().remove(asked)).await.map(drop),
        }
    })
    .await
}
