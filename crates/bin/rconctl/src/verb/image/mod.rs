//! `rconctl image` and its short forms: images of this host.

mod history;
mod import;
pub mod inspect;
mod load;
mod ls;
mod platform;
pub mod progress;
mod prune;
mod pull;
mod push;
mod rm;
mod save;
mod tag;
pub mod upload;

use clap::Subcommand;

pub use progress::To;
pub use pull::{Wanted, pull_image};

use crate::{connect::Agent, remote::ForNode, report::Outcome, verb::build::command as build};

/// The verbs of `rconctl image`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Image {
    /// Build an image from a Dockerfile
    Build(Box<ForNode<build::Args>>),
    /// Show the history of an image
    History(history::Args),
    /// Create an image from a root file system in a tar archive
    Import(import::Args),
    /// Show details of images
    Inspect(inspect::Args),
    /// Load images from an archive
    Load(load::Args),
    /// List images
    #[command(alias = "list")]
    Ls(ForNode<ls::Args>),
    /// Remove unused images
    Prune(ForNode<prune::Args>),
    /// Download an image from a registry
    Pull(pull::Args),
    /// Upload an image to a registry
    Push(push::Args),
    /// Remove images
    #[command(alias = "remove")]
    Rm(rm::Args),
    /// Save images to an archive
    Save(save::Args),
    /// Create a tag that refers to an image
    Tag(tag::Args),
}

/// The verbs that need no `image` before them.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Short {
    /// Build an image from a Dockerfile
    Build(Box<ForNode<build::Args>>),
    /// Show the history of an image
    History(history::Args),
    /// List images
    Images(ForNode<ls::Args>),
    /// Create an image from a root file system in a tar archive
    Import(import::Args),
    /// Load images from an archive
    Load(load::Args),
    /// Download an image from a registry
    Pull(pull::Args),
    /// Upload an image to a registry
    Push(push::Args),
    /// Remove images
    Rmi(rm::Args),
    /// Save images to an archive
    Save(save::Args),
    /// Create a tag that refers to an image
    Tag(tag::Args),
}

impl Image {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Build(args) => Box::pin(args.run(agent, build::run)).await,
            Self::History(args) => history::run(args, agent).await,
            Self::Import(args) => import::run(args, agent).await,
            Self::Inspect(args) => inspect::run(args, agent).await,
            Self::Load(args) => load::run(args, agent).await,
            Self::Ls(args) => args.run(agent, ls::run).await,
            Self::Prune(args) => args.run(agent, prune::run).await,
            Self::Pull(args) => pull::run(args, agent).await,
            Self::Push(args) => push::run(args, agent).await,
            Self::Rm(args) => rm::run(args, agent).await,
            Self::Save(args) => save::run(args, agent).await,
            Self::Tag(args) => tag::run(args, agent).await,
        }
    }
}

impl Short {
    /// The verb in full.
    pub fn whole(self) -> Image {
        match self {
            Self::Build(args) => Image::Build(args),
            Self::History(args) => Image::History(args),
            Self::Images(args) => Image::Ls(args),
            Self::Import(args) => Image::Import(args),
            Self::Load(args) => Image::Load(args),
            Self::Pull(args) => Image::Pull(args),
            Self::Push(args) => Image::Push(args),
            Self::Rmi(args) => Image::Rm(args),
            Self::Save(args) => Image::Save(args),
            Self::Tag(args) => Image::Tag(args),
        }
    }
}
