//! `rconctl secret` and `rconctl config`, which have the same verbs.

pub mod client;
mod create;
mod data;
pub mod inspect;
mod ls;
mod rm;
mod update;

use clap::Subcommand;
use rcon_proto::v1::SecretKind;

use crate::{connect::Agent, report::Outcome};

/// The verbs of `rconctl secret` and `rconctl config`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Secret {
    /// Create one from a file or standard input
    Create(create::Args),
    /// List secrets or configs
    #[command(alias = "list")]
    Ls(ls::Args),
    /// Show details of secrets or configs; only a config's data is shown
    Inspect(inspect::Args),
    /// Store new data or labels, and update the services that use the data
    Update(update::Args),
    /// Remove secrets or configs that no service uses
    #[command(alias = "remove")]
    Rm(rm::Args),
}

impl Secret {
    /// Runs the verb for secrets or for configs.
    pub async fn run(self, kind: SecretKind, agent: &Agent) -> Outcome {
        match self {
            Self::Create(args) => Box::pin(create::run(args, kind, agent)).await,
            Self::Ls(args) => Box::pin(ls::run(args, kind, agent)).await,
            Self::Inspect(args) => Box::pin(inspect::run(args, kind, agent)).await,
            Self::Update(args) => Box::pin(update::run(args, kind, agent)).await,
            Self::Rm(args) => Box::pin(rm::run(args, kind, agent)).await,
        }
    }
}
