//! `rconctl volume move`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    archive::meanwhile,
    connect::{Agent, answer},
    output::line,
    report::Outcome,
};

/// Example: rconctl volume move data h2
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of a volume that no container uses
    volume: String,
    /// Hostname or id of the destination node
    node: String,
    /// Hostname or id of the source node, if several have a volume of that name
    #[arg(long, default_value = "", value_name = "NODE")]
    from: String,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let asked = v1::MoveVolumeRequest { volume: args.volume, to: args.node, from: args.from };
    line(meanwhile("moving", answer(agent.volumes().relocate(asked))).await?.name)
}
