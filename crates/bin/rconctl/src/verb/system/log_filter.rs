//! `rconctl system log-filter`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    report::{ExitCode, Outcome},
};

/// Example: rconctl system log-filter rcon_networking=debug,info
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// error, warn, info, debug or trace, also for one module as MODULE=LEVEL; the default if none is given
    #[arg(default_value = "")]
    filter: String,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    answer(agent.system().set_log_filter(v1::SetLogFilterRequest { filter: args.filter })).await?;
    Ok(ExitCode::SUCCESS)
}
