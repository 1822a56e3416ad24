//! `rconctl volume clone`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    archive::meanwhile,
    connect::{Agent, answer},
    output::{line, warnings},
    reference::parse_pairs,
    report::Outcome,
};

/// Example: rconctl volume clone data data-before-upgrade
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the volume that is copied
    source: String,
    /// Name of the copy, which is new or empty
    target: String,
    /// Set a label: KEY=VALUE (repeatable)
    #[arg(long)]
    label: Vec<String>,
    /// Pause the containers that use the source during the copy, which fails if a file changes
    #[arg(long)]
    pause: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let target = v1::CreateVolumeRequest { name: args.target, labels: parse_pairs(&args.label), ..Default::default() };
    let asked = v1::CopyVolumeRequest { source: args.source, target: Some(target), pause: args.pause };
    let copy = meanwhile("copying", answer(agent.volumes().copy(asked))).await?;
    warnings(&copy.warnings);
    line(copy.name)
}
