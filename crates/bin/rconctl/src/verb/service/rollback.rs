//! `rconctl service rollback`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::{client, wait::WaitFlags};
use crate::{
    connect::Agent,
    output::{line, warnings},
    report::Outcome,
};

/// Example: rconctl service rollback web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    service: String,
    #[command(flatten)]
    wait: WaitFlags,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    roll_back(agent, args.service, &args.wait).await
}

/// Swaps a service's current and previous specification.
pub async fn roll_back(agent: &Agent, service: String, wait: &WaitFlags) -> Outcome {
    let changed = client::call(agent.services().rollback(v1::ServiceReference { service: service.clone() })).await?;
    warnings(&changed.warnings);
    line(service)?;
    wait.until_converged(agent, vec![changed]).await
}
