//! `rconctl rm`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_types::FailureKind;

use crate::{
    connect::{Agent, answer},
    listing, namesake,
    remote::{locate, with_whereabouts},
    report::{Outcome, invalid},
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
    /// Not supported
    #[arg(short, long, hide = true)]
    link: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.link {
        return Err(invalid("--link is not supported: a container keeps its links; create it again without them, or use a network"));
    }
    let remove = async |agent: &Agent, container: String| {
        answer(agent.containers().remove(v1::RemoveContainerRequest { container, force: args.force, volumes: args.volumes })).await
    };
    each_said(args.containers, MANY, async |reference: String| {
        let (agent, name) = locate(agent, &reference)?;
        match remove(&agent, name.clone()).await {
            // Scripts clean up with `rm -f` all the time; the other nodes are not searched for that.
            Err(report) if !args.force => Err(with_whereabouts(report, &agent, &name).await),
            Err(mut report) if report.kind() == FailureKind::NotFound => {
                if agent.is_forwarded() {
                    // Fails if it is the node that does not exist: the container may then be running on the one that was meant.
                    listing::containers(&agent, v1::StreamContainersRequest { limit: Some(1), ..Default::default() }).await?;
                }
                if let Some(hint) = Box::pin(namesake::of_container_briefly(&agent, &name)).await {
                    report = report.with_hint(hint);
                }
                unless_missing(Err(report), args.force)
            }
            removed => removed.map(|_| reference),
        }
    })
    .await
}
