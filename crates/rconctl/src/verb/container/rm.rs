//! `rconctl rm`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    remote::{locate, with_whereabouts},
    report::Outcome,
    verb::each::{MANY, each_said, unless_missing},
};

/// Example: rconctl rm -f web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    containers: Vec<String>,
    /// Kill a running container first, and ignore one that does not exist
    #[arg(short, long)]
    force: bool,
    /// Also remove its anonymous volumes
    #[arg(short, long)]
    volumes: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let remove = async |agent: &Agent, container: String| {
        answer(agent.containers().remove(v1::RemoveContainerRequest { container, force: args.force, volumes: args.volumes })).await
    };
    each_said(args.containers, MANY, async |reference: String| {
        let (agent, name) = locate(agent, &reference).await?;
        match remove(&agent, name.clone()).await {
            // Scripts clean up with `rm -f` all the time; the other nodes are not searched for that.
            Err(report) if !args.force => Err(with_whereabouts(report, &agent, &name).await),
            removed => unless_missing(removed.map(|_| reference), args.force),
        }
    })
    .await
}
