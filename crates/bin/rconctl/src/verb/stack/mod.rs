//! `rconctl stack`: the services, networks, secrets and configs of Compose files, and their releases.

mod builders;
mod builds;
mod config;
mod deploy;
mod files;
mod history;
mod logs;
mod ls;
mod ps;
mod relative_binds;
mod release;
mod rm;
mod rollback;
mod services;
mod source;
mod tree;

use clap::Subcommand;
use rcon_compose::STACK_LABEL;
use rcon_proto::v1;
use rcon_types::{ContainerName, Failure, FailureKind};

use super::service::client;
use crate::{
    connect::Agent,
    habits, namesake,
    report::{Outcome, Report},
};

/// The verbs of `rconctl stack`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Stack {
    /// Create or update a stack from Compose files
    #[command(alias = "up")]
    Deploy(deploy::Args),
    /// Return the services of a stack to an earlier release
    Rollback(rollback::Args),
    /// List the releases of a stack
    History(history::Args),
    /// List stacks
    #[command(alias = "list")]
    Ls(ls::Args),
    /// List the tasks of a stack
    Ps(ps::Args),
    /// List the services of a stack
    Services(services::Args),
    /// Print the logs of a stack's services
    Logs(logs::Args),
    /// Remove stacks, but not their volumes
    #[command(aliases = ["remove", "down"])]
    Rm(rm::Args),
    /// Print Compose files, merged and interpolated
    Config(config::Args),
}

impl Stack {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Deploy(args) => Box::pin(deploy::run(args, agent)).await,
            Self::Rollback(args) => Box::pin(rollback::run(args, agent)).await,
            Self::History(args) => Box::pin(history::run(args, agent)).await,
            Self::Ls(args) => Box::pin(ls::run(args, agent)).await,
            Self::Ps(args) => Box::pin(ps::run(args, agent)).await,
            Self::Services(args) => Box::pin(services::run(args, agent)).await,
            Self::Logs(args) => Box::pin(logs::run(args, agent)).await,
            Self::Rm(args) => Box::pin(rm::run(args, agent)).await,
            Self::Config(args) => config::run(&args),
        }
    }
}

/// The name of a stack starts the names of its services, so it has their form.
fn stack_name(text: &str) -> Result<String, &'static str> {
    if text.ends_with(".yaml") || text.ends_with(".yml") {
        return Err("name the Compose file with -c, and then the stack, as in `rconctl stack deploy -c FILE STACK`");
    }
    if text.parse::<ContainerName>().is_err() || text.contains('.') {
        return Err("a stack's name has letters, digits, `-` and `_`, and starts with a letter or digit");
    }
    Ok(text.to_owned())
}

/// The filter for the objects of a stack.
fn label_filter(stack: &str) -> String {
    format!("label={STACK_LABEL}={stack}")
}

/// The services of a stack, of which there must be some.
async fn existing_services(agent: &Agent, stack: &str) -> Result<Vec<v1::ServiceView>, Report> {
    let services = client::list(agent, vec![label_filter(stack)]).await?;
    if services.is_empty() {
        let failure = Failure::new(FailureKind::NotFound, format!("nothing found in stack: {stack}"));
        return Err(with_namesake(agent, stack, failure.hint("`rconctl stack ls` lists the stacks").into()).await);
    }
    Ok(services)
}

/// Gives the error for a stack that does not exist another hint, if a service has its name.
async fn with_namesake(agent: &Agent, stack: &str, report: Report) -> Report {
    if report.kind() != FailureKind::NotFound {
        return report;
    }
    let verb = habits::typed_verb();
    match Box::pin(namesake::of_stack(agent, stack, verb.trim_start_matches("stack "))).await {
        Some(hint) => report.with_hint(hint),
        None => report,
    }
}
