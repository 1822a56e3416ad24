//! `rconctl swarm rotate-keys`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::Outcome,
};

/// Example: rconctl swarm rotate-keys
#[derive(Debug, ClapArgs)]
pub struct Args {}

/// Runs the verb. Nodes do so by themselves as well, every 30 days.
pub async fn run(Args {}: Args, agent: &Agent) -> Outcome {
    let rotated = answer(agent.control().rotate_keys(v1::RotateKeysRequest {})).await?;
    if !rotated.later.is_empty() {
        warnings(&[format!("these nodes are down, and rotate their keys when they are back: {}", rotated.later.join(", "))]);
    }
    line(format!("{} nodes are rotating their WireGuard keys", rotated.nodes))
}
