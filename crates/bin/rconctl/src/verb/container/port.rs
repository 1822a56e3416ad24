//! `rconctl port`

use clap::Args as ClapArgs;
use rcon_compat::container::ports;
use rcon_proto::v1;
use rcon_types::{ContainerPort, Failure, FailureKind, PortError};

use crate::{
    connect::{Agent, answer},
    output::print,
    report::{Outcome, invalid},
};

/// Example: rconctl port web 80
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    pub(super) container: String,
    /// Only this port of the container: PORT[/PROTOCOL]
    port: Option<String>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let container = answer(agent.containers().inspect(v1::ContainerReference { container: args.container.clone() })).await?;
    let reached = ports::reached(&container);
    let Some(text) = args.port else {
        let lines = reached.iter().flat_map(|(port, places)| places.iter().map(move |place| format!("{port} -> {place}\n")));
        return print(&lines.collect::<String>());
    };
    let port: ContainerPort = text.parse().map_err(|error: PortError| invalid(error.to_string()))?;
    let places = reached.get(&port).filter(|places| !places.is_empty());
    let places = places.ok_or_else(|| {
        Failure::new(FailureKind::NotFound, format!("no public port '{port}' published for {}", args.container))
            .hint(format!("`rconctl port {}` lists the published ports", args.container))
    })?;
    print(&places.iter().map(|place| format!("{place}\n")).collect::<String>())
}
