//! `rconctl swarm`: creating, joining and leaving a cluster.

mod alerts;
pub mod automatic_backups;
mod backup;
mod ca;
mod fixed_settings;
pub mod floating;
mod init;
mod join;
mod join_token;
mod leave;
pub mod provision;
mod recover;
mod repository_file;
mod restore;
mod rotate_keys;
mod unlock;
mod unlock_key;
mod update;

use clap::Subcommand;
use rcon_rules::when;

use crate::{daemon::Daemon, report::Outcome};

/// The verbs of `rconctl swarm`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Swarm {
    /// Install rcon on hosts over ssh and make them a cluster, or upgrade them
    Provision(provision::Args),
    /// Create a cluster with this host as its first manager
    Init(init::Args),
    /// Join this host to a cluster
    Join(join::Args),
    /// Leave the cluster
    Leave(leave::Args),
    /// Show, rotate or create join tokens
    JoinToken(join_token::Args),
    /// Update the cluster's settings
    Update(Box<update::Args>),
    /// Show or rotate the root CA
    Ca(ca::Args),
    /// Unlock this manager after a restart
    Unlock(unlock::Args),
    /// Show or rotate the unlock key
    UnlockKey(unlock_key::Args),
    /// Back up the cluster's state to a file, or manage its automatic backups
    Backup(backup::Args),
    /// Restore a cluster from a backup, with this host as its only manager
    Restore(restore::Args),
    /// Recover from a lost quorum, with this node as the only manager
    Recover(recover::Args),
    /// Rotate the WireGuard keys of all nodes without interrupting traffic
    RotateKeys(rotate_keys::Args),
}

impl Swarm {
    /// Runs the verb.
    pub async fn run(self, daemon: &Daemon) -> Outcome {
        match self {
            Self::Provision(args) => Box::pin(provision::run(args, &daemon.flags)).await,
            Self::Init(args) => init::run(args, daemon.agent()?).await,
            Self::Join(args) => join::run(args, daemon.agent()?).await,
            Self::Leave(args) => leave::run(args, daemon.agent()?).await,
            Self::JoinToken(args) => join_token::run(args, daemon.agent()?).await,
            Self::Ca(args) => ca::run(args, daemon.agent()?).await,
            Self::Update(args) => Box::pin(update::run(*args, daemon.agent()?)).await,
            Self::Unlock(args) => unlock::run(args, daemon.agent()?).await,
            Self::UnlockKey(args) => unlock_key::run(args, daemon.agent()?).await,
            Self::Backup(args) => Box::pin(backup::run(args, daemon.agent()?)).await,
            Self::Restore(args) => Box::pin(restore::run(args, daemon.agent()?)).await,
            Self::Recover(args) => recover::run(args, daemon.agent()?).await,
            Self::RotateKeys(args) => rotate_keys::run(args, daemon.agent()?).await,
        }
    }
}

/// The life of certificates in seconds, as Docker writes it (`2160h0m0s`), or as a number of hours.
fn certificate_life(text: &str) -> Result<u64, String> {
    let life_s = text.parse::<u64>().ok().and_then(|hours| hours.checked_mul(3600));
    let life_s = life_s.or_else(|| when::duration_ms(text).map(|ms| ms / 1000));
    life_s.filter(|life_s| (3600..=87_600 * 3600).contains(life_s)).ok_or_else(|| "from 1h to 87600h".to_owned())
}
