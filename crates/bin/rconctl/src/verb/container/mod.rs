//! `rconctl container` and its short forms: containers of this host or, on a manager, of any node.

mod attach;
mod cidfile;
mod commit;
pub mod cp;
mod create;
mod creation;
mod diff;
pub mod exec;
mod export;
mod fixed_limit_flags;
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

use crate::{
    connect::Agent,
    remote::OnNode,
    report::{Outcome, Report},
};

/// The verbs of `rconctl container`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Container {
    /// Create a container without starting it
    #[command(disable_help_flag = true)]
    Create(OnNode<create::Args>),
    /// Run a command in a new container
    #[command(disable_help_flag = true)]
    Run(OnNode<run::Args>),
    /// Start stopped containers
    Start(OnNode<start::Args>),
    /// List containers
    #[command(aliases = ["ls", "list"])]
    Ps(OnNode<ps::Args>),
    /// Attach to a container's standard input, output and error
    Attach(OnNode<attach::Args>),
    /// Run a command in a running container
    Exec(OnNode<exec::Args>),
    /// Print the logs of a container
    Logs(OnNode<logs::Args>),
    /// Stop containers: send the stop signal, then SIGKILL after the timeout
    Stop(OnNode<stop::Args>),
    /// Restart containers
    Restart(OnNode<restart::Args>),
    /// Pause all processes of containers
    Pause(OnNode<pause::Args>),
    /// Resume paused containers
    #[command(after_help = "Example: rconctl unpause web")]
    Unpause(OnNode<pause::Args>),
    /// Rename a container
    Rename(OnNode<rename::Args>),
    /// Change the resource limits or restart policy of containers
    Update(OnNode<update::Args>),
    /// Stream the resource usage of containers
    Stats(OnNode<stats::Args>),
    /// Show the processes of a container
    Top(OnNode<top::Args>),
    /// List the published ports of a container
    Port(OnNode<port::Args>),
    /// Send a signal to containers
    Kill(OnNode<kill::Args>),
    /// Remove containers
    #[command(alias = "remove")]
    Rm(OnNode<rm::Args>),
    /// Remove all stopped containers
    Prune(OnNode<prune::Args>),
    /// Show details of containers or other objects
    Inspect(OnNode<inspect::Args>),
    /// Create an image from a container
    Commit(OnNode<commit::Args>),
    /// Copy files between a container and this host, or between containers
    Cp(OnNode<cp::Args>),
    /// List the changed files of a container
    Diff(OnNode<diff::Args>),
    /// Export a container's file system as a tar archive
    Export(OnNode<export::Args>),
    /// Wait for containers to stop and print their exit codes
    Wait(OnNode<wait::Args>),
}

impl Container {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Create(args) => args.run(agent, create::run).await,
            Self::Run(args) => args.run(agent, run::run).await.map_err(Report::of_run),
            Self::Start(args) => args.run(agent, start::run).await,
            Self::Ps(args) => args.run(agent, ps::run).await,
            Self::Attach(args) => args.run_one(agent, |args| &mut args.container, attach::run).await.map_err(Report::of_run),
            Self::Exec(args) => args.run_one(agent, |args| &mut args.container, exec::run).await.map_err(Report::of_run),
            Self::Logs(args) => args.run_one(agent, |args| &mut args.container, logs::run).await,
            Self::Stop(args) => args.run(agent, stop::run).await,
            Self::Restart(args) => args.run(agent, restart::run).await,
            Self::Pause(args) => args.run(agent, pause::pause).await,
            Self::Unpause(args) => args.run(agent, pause::unpause).await,
            Self::Rename(args) => args.run_one(agent, |args| &mut args.container, rename::run).await,
            Self::Update(args) => args.run(agent, update::run).await,
            Self::Stats(args) => args.run(agent, stats::run).await,
            Self::Top(args) => args.run_one(agent, |args| &mut args.container, top::run).await,
            Self::Port(args) => args.run_one(agent, |args| &mut args.container, port::run).await,
            Self::Kill(args) => args.run(agent, kill::run).await,
            Self::Rm(args) => args.run(agent, rm::run).await,
            Self::Prune(args) => args.run(agent, prune::run).await,
            Self::Inspect(args) => args.run(agent, inspect::run).await,
            Self::Commit(args) => args.run_one(agent, |args| &mut args.container, commit::run).await,
            Self::Cp(args) => args.run(agent, cp::run).await,
            Self::Diff(args) => args.run_one(agent, |args| &mut args.container, diff::run).await,
            Self::Export(args) => args.run_one(agent, |args| &mut args.container, export::run).await,
            Self::Wait(args) => args.run(agent, wait::run).await,
        }
    }
}
