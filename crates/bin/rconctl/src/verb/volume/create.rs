//! `rconctl volume create`

use clap::Args as ClapArgs;
use rcon_proto::{
    replication::{SIZE_LABEL, STANDBY_LABEL},
    v1,
};

use super::node::NodeFlag;
use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    reference::parse_pairs,
    report::Outcome,
};

/// Example: rconctl volume create --label tier=db data
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name; a random one if none is given
    #[arg(default_value = "")]
    name: String,
    /// Name of the volume, as in older Docker scripts
    #[arg(long = "name", value_name = "NAME", hide = true, conflicts_with = "name")]
    named: Option<String>,
    /// Volume driver; local if none is given
    #[arg(short, long, default_value = "")]
    driver: String,
    /// Driver option KEY=VALUE (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE")]
    opt: Vec<String>,
    /// Set a label: KEY=VALUE (repeatable)
    #[arg(long)]
    label: Vec<String>,
    #[command(flatten)]
    csi: super::csi::Flags,
    #[command(flatten)]
    node: NodeFlag,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    args.csi.refuse()?;
    let asked = v1::CreateVolumeRequest {
        name: args.named.unwrap_or(args.name),
        driver: args.driver,
        options: parse_pairs(&args.opt),
        labels: parse_pairs(&args.label),
        created_ms: 0,
    };
    if let Some(label) = [STANDBY_LABEL, SIZE_LABEL].into_iter().find(|label| asked.labels.contains_key(*label)) {
        warnings(&[format!("{label} has no effect here; set it on a service's mount, or use `rconctl volume replicate`")]);
    }
    let created = match args.node.client(agent)? {
        Some(mut node) => Box::pin(answer(node.create(asked))).await?,
        None => answer(agent.volumes().create(asked)).await?,
    };
    warnings(&created.warnings);
    line(created.name)
}
