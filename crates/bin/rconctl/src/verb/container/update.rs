//! `rconctl update`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::{life::restart_policy, resource_flags::ResourceFlags};
use crate::{
    connect::{Agent, answer},
    output::warnings,
    remote::each_container,
    report::{Outcome, invalid},
};

/// Example: rconctl update --memory 1g --cpus 2 web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Restart policy: no, on-failure[:TIMES], always, or unless-stopped
    #[arg(long, value_name = "POLICY")]
    restart: Option<String>,
    /// Names or ids
    #[arg(required = true)]
    containers: Vec<String>,
    #[command(flatten)]
    resources: ResourceFlags,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let resources = args.resources.into_wire();
    let restart = args.restart.as_deref().map(restart_policy).transpose()?;
    if resources == v1::ResourceLimits::default() && restart.is_none() {
        return Err(invalid("there is nothing to change: give one of the flags, e.g. --memory 1g"));
    }
    each_container(agent, args.containers, 1, async |agent, container| {
        let asked = v1::UpdateContainerRequest { container, resources: Some(resources.clone()), restart };
        warnings(&answer(agent.containers().update(asked)).await?.warnings);
        Ok(())
    })
    .await
}
