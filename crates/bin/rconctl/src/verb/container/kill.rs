//! `rconctl kill`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    remote::each_container,
    report::Outcome,
    verb::each::MANY,
};

/// Example: rconctl kill --signal HUP web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    containers: Vec<String>,
    /// Signal to send: a name (with or without SIG) or a number
    #[arg(short, long, default_value = "KILL")]
    signal: String,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    each_container(agent, args.containers, MANY, async |agent, container| {
        answer(agent.containers().kill(v1::KillContainerRequest { container, signal: args.signal.clone() })).await.map(drop)
    })
    .await
}
