//! `rconctl service rollback`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::{Unprotect, client, wait::WaitFlags};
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
    #[command(flatten)]
    unprotect: Unprotect,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    roll_back(agent, args.service, args.unprotect.unprotect, &args.wait).await
}

/// Swaps a service's current and previous specification.
pub async fn roll_back(agent: &Agent, service: String, unprotect: Vec<String>, wait: &WaitFlags) -> Outcome {
    let request = v1::ServiceChangeRequest { service: service.clone(), unprotect, ..Default::default() };
    let changed = client::call(agent.services().rollback(request)).await?;
    warnings(&changed.warnings);
    line(service)?;
    wait.until_converged(agent, vec![changed]).await
}
