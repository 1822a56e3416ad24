//! `rconctl container` and its short forms: containers of this host.

mod attach;
mod cidfile;
mod commit;
mod cp;
mod create;
mod creation;
mod diff;
pub mod exec;
mod export;
pub mod health_flags;
pub mod inspect;
mod kill;
mod life;
pub mod log_flags;
mod logs;
mod mounts;
mod name_flags;
mod pause;
mod port;
mod port_flags;
pub mod prune;
mod ps;
mod rename;
pub mod resource_flags;
mod restart;
mod rm;
mod run;
pub mod security_flags;
pub mod spec;
mod start;
mod stats;
mod stop;
mod stream;
mod top;
mod typing;
mod update;
mod wait;

use clap::Subcommand;

use crate::{connect::Agent, report::Outcome};

/// The verbs of `rconctl container`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Container {
    /// Create a container without starting it
    #[command(disable_help_flag = true)]
    Create(create::Args),
    /// Run a command in a new container
    #[command(disable_help_flag = true)]
    Run(run::Args),
    /// Start stopped containers
    Start(start::Args),
    /// List containers
    #[command(aliases = ["ls", "list"])]
    Ps(ps::Args),
    /// Take part in the streams of a running container
    Attach(attach::Args),
    /// Run a command in a running container
    Exec(exec::Args),
    /// Print what a container has written
    Logs(logs::Args),
    /// Stop containers: their stop signal first, SIGKILL after the timeout
    Stop(stop::Args),
    /// Stop containers and start them again
    Restart(restart::Args),
    /// Freeze all processes of containers
    Pause(pause::Args),
    /// Let the processes of paused containers go on
    #[command(after_help = "Example: rconctl unpause web")]
    Unpause(pause::Args),
    /// Give a container another name
    Rename(rename::Args),
    /// Change limits of containers, also while they run
    Update(update::Args),
    /// Show what containers use, again and again
    Stats(stats::Args),
    /// Show the processes of a container
    Top(top::Args),
    /// Show where a container's ports are reached
    Port(port::Args),
    /// Send a signal to containers
    Kill(kill::Args),
    /// Remove containers
    #[command(alias = "remove")]
    Rm(rm::Args),
    /// Remove all containers that do not run
    Prune(prune::Args),
    /// Show all that is known of containers
    Inspect(inspect::Args),
    /// Make an image of a container
    Commit(commit::Args),
    /// Copy files between a container and this host, or between containers
    Cp(cp::Args),
    /// Show what a container has changed in its file system
    Diff(diff::Args),
    /// Write a container's file system as a tar archive
    Export(export::Args),
    /// Wait until containers have ended and print their exit codes
    Wait(wait::Args),
}

impl Container {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Create(args) => Box::pin(create::run(args, agent)).await,
            Self::Run(args) => Box::pin(run::run(args, agent)).await,
            Self::Start(args) => start::run(args, agent).await,
            Self::Ps(args) => ps::run(args, agent).await,
            Self::Attach(args) => attach::run(args, agent).await,
            Self::Exec(args) => exec::run(args, agent).await,
            Self::Logs(args) => logs::run(args, agent).await,
            Self::Stop(args) => stop::run(args, agent).await,
            Self::Restart(args) => restart::run(args, agent).await,
            Self::Pause(args) => pause::pause(args, agent).await,
            Self::Unpause(args) => pause::unpause(args, agent).await,
            Self::Rename(args) => rename::run(args, agent).await,
            Self::Update(args) => update::run(args, agent).await,
            Self::Stats(args) => stats::run(args, agent).await,
            Self::Top(args) => top::run(args, agent).await,
            Self::Port(args) => port::run(args, agent).await,
            Self::Kill(args) => kill::run(args, agent).await,
            Self::Rm(args) => rm::run(args, agent).await,
            Self::Prune(args) => prune::run(args, agent).await,
            Self::Inspect(args) => inspect::run(args, agent).await,
            Self::Commit(args) => commit::run(args, agent).await,
            Self::Cp(args) => cp::run(args, agent).await,
            Self::Diff(args) => diff::run(args, agent).await,
            Self::Export(args) => export::run(args, agent).await,
            Self::Wait(args) => wait::run(args, agent).await,
        }
    }
}
