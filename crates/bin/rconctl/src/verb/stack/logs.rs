//! `rconctl stack logs`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use super::{existing_services, stack_name};
use crate::{
    connect::Agent,
    report::Outcome,
    verb::service::{client, logs::LogFlags},
};

/// Example: rconctl stack logs -f --tail 10 shop web app
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the stack
    #[arg(value_parser = stack_name)]
    stack: String,
    /// Only these services, named as in the file or as in the cluster
    services: Vec<String>,
    #[command(flatten)]
    flags: LogFlags,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let all = existing_services(agent, &args.stack).await?;
    let mut services: Vec<String> = if args.services.is_empty() { all.iter().map(client::id).collect() } else { Vec::new() };
    for name in &args.services {
        let named = |wanted: &str| all.iter().find(|view| client::name(view) == wanted);
        let view = named(&format!("{}_{name}", args.stack)).or_else(|| named(name)).ok_or_else(|| {
            let failure = Failure::new(FailureKind::NotFound, format!("stack `{}` has no service `{name}`", args.stack));
            failure.hint(format!("`rconctl stack services {}` lists them", args.stack))
        })?;
        services.push(client::id(view));
    }
    let selection = v1::ListTasksRequest { services, ..Default::default() };
    let tasks = client::tasks(agent, selection.clone()).await?;
    Box::pin(args.flags.print(agent, selection, &tasks)).await
}
