//! `rconctl volume`: volumes of this host and, on a manager, of the cluster.

mod adopt;
pub mod backup;
mod clone;
mod create;
mod csi;
mod export;
mod forget;
mod import;
pub mod inspect;
mod ls;
mod node;
mod promote;
mod promote_node;
mod prune;
mod relocate;
mod replicate;
pub mod restore;
mod rm;
mod snapshot;
pub mod standby;

use clap::Subcommand;
pub use relocate::STALL;

use crate::{connect::Agent, report::Outcome};

/// The verbs of `rconctl volume`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Volume {
    /// Create a volume
    Create(Box<create::Args>),
    /// List volumes
    #[command(alias = "list")]
    Ls(ls::Args),
    /// Show details of volumes
    Inspect(inspect::Args),
    /// Remove volumes and their files
    #[command(alias = "remove")]
    Rm(rm::Args),
    /// Export a volume's files as a tar archive
    Export(export::Args),
    /// Create a volume from a tar archive
    Import(import::Args),
    /// Copy a volume into a new one
    Clone(clone::Args),
    /// Move a volume to another node of the cluster
    Move(relocate::Args),
    /// Keep a standby copy of a volume on another node, or stop doing so
    Replicate(replicate::Args),
    /// Run the services of a volume, or of all volumes of a node, on the standby
    Promote(promote::Args),
    /// Create, list or remove the snapshots of a volume with a size
    #[command(subcommand, after_help = "Example: rconctl volume snapshot ls data")]
    Snapshot(snapshot::Snapshot),
    /// Put a snapshot in the place of a volume's files
    Rollback(snapshot::Rollback),
    /// Create, list or check the backups in the repository
    Backup(backup::Args),
    /// Restore a volume from the repository
    Restore(restore::Args),
    /// Make a node's copy of a volume the one that services use
    Adopt(adopt::Args),
    /// Let the services that use a volume start on a new, empty one
    Forget(forget::Args),
    /// Remove anonymous volumes that no container uses
    Prune(prune::Args),
    /// Not supported: it changes cluster volumes (CSI)
    #[command(hide = true)]
    Update(csi::UpdateArgs),
}

impl Volume {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Create(args) => create::run(*args, agent).await,
            Self::Ls(args) => ls::run(args, agent).await,
            Self::Inspect(args) => inspect::run(args, agent).await,
            Self::Rm(args) => rm::run(args, agent).await,
            Self::Export(args) => export::run(args, agent).await,
            Self::Import(args) => import::run(args, agent).await,
            Self::Clone(args) => clone::run(args, agent).await,
            Self::Move(args) => relocate::run(args, agent).await,
            Self::Replicate(args) => Box::pin(replicate::run(args, agent)).await,
            Self::Promote(args) => Box::pin(promote::run(args, agent)).await,
            Self::Snapshot(verb) => Box::pin(snapshot::run(verb, agent)).await,
            Self::Rollback(args) => Box::pin(snapshot::roll_back(args, agent)).await,
            Self::Backup(args) => Box::pin(backup::run(args, agent)).await,
            Self::Restore(args) => Box::pin(restore::run(args, agent)).await,
            Self::Adopt(args) => adopt::run(args, agent).await,
            Self::Forget(args) => forget::run(args, agent).await,
            Self::Prune(args) => prune::run(args, agent).await,
            Self::Update(args) => csi::update(&args),
        }
    }
}
