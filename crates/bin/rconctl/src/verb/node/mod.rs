//! `rconctl node`: the hosts of the cluster.

mod drain;
pub mod inspect;
mod ls;
mod ps;
mod rm;
mod role;
mod transfer_leader;
mod update;

use clap::Subcommand;

use crate::{connect::Agent, report::Outcome};

/// The verbs of `rconctl node`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Node {
    /// List nodes
    Ls(ls::Args),
    /// Show details of nodes
    Inspect(inspect::Args),
    /// List the tasks of nodes, and their containers on cluster networks
    Ps(ps::Args),
    /// Update the labels, availability, role or address of a node
    Update(update::Args),
    /// Promote nodes to managers
    Promote(role::Args),
    /// Demote managers to workers
    #[command(after_help = "Example: rconctl node demote h2")]
    Demote(role::Args),
    /// Transfer the Raft leadership to another manager
    TransferLeader(transfer_leader::Args),
    /// Remove nodes from the cluster
    Rm(rm::Args),
}

impl Node {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Ls(args) => ls::run(args, agent).await,
            Self::Inspect(args) => inspect::run(args, agent).await,
            Self::Ps(args) => ps::run(args, agent).await,
            Self::Update(args) => update::run(args, agent).await,
            Self::Promote(args) => role::run(args, rcon_types::Role::Manager, agent).await,
            Self::Demote(args) => role::run(args, rcon_types::Role::Worker, agent).await,
            Self::TransferLeader(args) => transfer_leader::run(args, agent).await,
            Self::Rm(args) => rm::run(args, agent).await,
        }
    }
}
