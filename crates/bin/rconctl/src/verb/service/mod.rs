//! `rconctl service`: applications that the cluster keeps running.

pub mod client;
mod create;
mod exec;
pub mod image;
pub mod inspect;
pub mod logs;
pub mod ls;
pub mod ps;
mod rebalance;
mod rm;
mod rollback;
mod scale;
mod spec;
pub mod state;
pub mod target;
mod unprotect;
mod update;
pub mod wait;

use clap::Subcommand;

pub use self::unprotect::{Unprotect, named_protection};
use crate::{connect::Agent, report::Outcome};

/// The verbs of `rconctl service`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Service {
    /// Create a service
    Create(Box<create::Args>),
    /// List services
    #[command(alias = "list")]
    Ls(ls::Args),
    /// List the tasks of services
    Ps(ps::Args),
    /// Show the specification and status of services
    Inspect(inspect::Args),
    /// Print the logs of a service or task
    Logs(logs::Args),
    /// Run a command in a running task
    Exec(exec::Args),
    /// Set the number of replicas of services
    Scale(scale::Args),
    /// Update a service, and replace its tasks where necessary
    Update(Box<update::Args>),
    /// Restore the previous specification of a service
    Rollback(rollback::Args),
    /// Move tasks of a service from the most to the least loaded nodes
    Rebalance(rebalance::Args),
    /// Remove services
    #[command(alias = "remove")]
    Rm(rm::Args),
}

impl Service {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Create(args) => Box::pin(create::run(*args, agent)).await,
            Self::Ls(args) => ls::run(args, agent).await,
            Self::Ps(args) => ps::run(args, agent).await,
            Self::Inspect(args) => Box::pin(inspect::run(args, agent)).await,
            Self::Logs(args) => Box::pin(logs::run(args, agent)).await,
            Self::Exec(args) => Box::pin(exec::run(args, agent)).await,
            Self::Scale(args) => Box::pin(scale::run(args, agent)).await,
            Self::Update(args) => Box::pin(update::run(*args, agent)).await,
            Self::Rollback(args) => Box::pin(rollback::run(args, agent)).await,
            Self::Rebalance(args) => Box::pin(rebalance::run(args, agent)).await,
            Self::Rm(args) => rm::run(args, agent).await,
        }
    }
}
