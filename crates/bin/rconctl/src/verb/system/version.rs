//! `rconctl version`

use clap::Args as ClapArgs;
use rcon_compat::info::version_object;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    output::{InspectFormat, inspect, line},
    report::Outcome,
};

/// Example: rconctl version --format '{{.Server.Version}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    #[command(flatten)]
    format: InspectFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let client = rcon_version::VERSION;
    let server = answer(agent.system().info(v1::InfoRequest {})).await;
    if args.format.given().is_some() {
        return inspect(&args.format, vec![version_object(client, server.as_ref().ok())]);
    }
    line(format_args!("Client: rconctl {client}"))?;
    line(format_args!("Server: rcond {}", server?.version))
}
