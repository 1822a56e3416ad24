//! `rconctl stop`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::spec::patience;
use crate::{
    connect::{Agent, answer},
    remote::each_container,
    report::Outcome,
    verb::each::MANY,
};

/// Example: rconctl stop -t 2 web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    containers: Vec<String>,
    /// Seconds until SIGKILL, or -1 for never; the container's own timeout, or 10, if not given
    #[arg(short, long = "timeout", alias = "time", value_name = "SECONDS", allow_negative_numbers = true)]
    timeout: Option<i32>,
    /// Signal to send instead of the container's stop signal
    #[arg(short, long, default_value = "")]
    signal: String,
}

/// Runs the verb. No deadline of its own: the container's timeout decides.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    each_container(agent, args.containers, MANY, async |agent, container| {
        let asked = v1::StopContainerRequest { container, timeout_s: args.timeout.map(patience), signal: args.signal.clone() };
        answer(agent.containers().stop(asked)).await.map(drop)
    })
    .await
}
