//! `rconctl build` and `rconctl builder`: image builds on a node, from files of this machine.

mod buildx;
pub mod client;
pub mod command;
pub mod context;
mod directory;
mod fingerprint;
pub mod inputs;
pub mod logins;
mod private;
mod prune;
mod secret;
mod ssh;
mod upload;
mod used;

use clap::Subcommand;

use crate::{connect::Agent, remote::OnNode, report::Outcome};

/// The verbs of `rconctl builder`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Builder {
    /// Build an image from a Dockerfile
    Build(Box<OnNode<command::Args>>),
    /// Remove the build cache
    Prune(OnNode<prune::Args>),
}

impl Builder {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Build(args) => Box::pin(args.run(agent, command::run)).await,
            Self::Prune(args) => args.run(agent, prune::run).await,
        }
    }
}
