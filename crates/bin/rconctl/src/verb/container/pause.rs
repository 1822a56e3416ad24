//! `rconctl pause` and `rconctl unpause`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    remote::each_container,
    report::Outcome,
    verb::each::MANY,
};

/// Example: rconctl pause web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    containers: Vec<String>,
}

/// Freezes all processes.
pub async fn pause(args: Args, agent: &Agent) -> Outcome {
    each_container(agent, args.containers, MANY, async |agent, container| {
        answer(agent.containers().pause(v1::ContainerReference { container })).await.map(drop)
    })
    .await
}

/// Lets them go on.
pub async fn unpause(args: Args, agent: &Agent) -> Outcome {
    each_container(agent, args.containers, MANY, async |agent, container| {
        answer(agent.containers().unpause(v1::ContainerReference { container })).await.map(drop)
    })
    .await
}
