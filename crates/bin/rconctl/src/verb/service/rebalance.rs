//! `rconctl service rebalance`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::{client, wait::WaitFlags};
use crate::{connect::Agent, output::line, report::Outcome};

/// Example: rconctl service rebalance web
///
/// It moves as few tasks as possible, and follows the service's update settings.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    service: String,
    #[command(flatten)]
    wait: WaitFlags,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let changed = client::call(agent.services().rebalance(v1::ServiceReference { service: args.service.clone() })).await?;
    line(args.service)?;
    args.wait.until_converged(agent, vec![changed]).await
}
