//! Making a container, and fetching its image where that is asked for or needed.

use clap::{Args, ValueEnum};
use rcon_proto::v1;
use rcon_types::FailureKind;

use crate::{
    connect::{Agent, answer},
    report::Report,
    verb::image::{To, Wanted, pull_image},
};

/// When the image is pulled first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Policy {
    /// Always pull the image
    Always,
    /// Pull the image if this host does not have it
    #[default]
    Missing,
    /// Never pull the image
    Never,
}

/// The flags of `run` and `create` for their image.
#[derive(Debug, Args)]
pub struct PullFlags {
    /// When to pull the image
    #[arg(long, value_enum, default_value_t)]
    pull: Policy,
    /// Suppress the pull output
    #[arg(short, long, alias = "quiet-pull")]
    quiet: bool,
}

impl PullFlags {
    /// Makes a container, with its image pulled as the flags say.
    pub async fn create(&self, agent: &Agent, asked: v1::CreateContainerRequest) -> Result<v1::CreateContainerResponse, Report> {
        let to = if self.quiet { To::Nobody } else { To::Stderr };
        let mut containers = agent.containers();
        let wanted = Wanted { image: &asked.image, platform: &asked.platform, cluster_first: true };
        if self.pull == Policy::Always {
            pull_image(agent, Wanted { cluster_first: false, ..wanted }, to).await?;
        }
        let refusal = match Box::pin(answer(containers.create(asked.clone()))).await {
            Err(refusal) if refusal.kind() == FailureKind::NotFound && self.pull == Policy::Missing => refusal,
            other => return other,
        };
        // Asked only now: with the image there, a container costs one request.
        if is_there(agent, &asked).await? {
            return Err(refusal);
        }
        if to == To::Stderr {
            eprintln!("Unable to find image '{}' locally", asked.image);
        }
        pull_image(agent, wanted, to).await?;
        Box::pin(answer(containers.create(asked.clone()))).await
    }
}

/// Whether it was the image that is missing, or one for that machine.
async fn is_there(agent: &Agent, asked: &v1::CreateContainerRequest) -> Result<bool, Report> {
    let wanted = v1::ImageReference { image: asked.image.clone(), platform: asked.platform.clone() };
    match answer(agent.images().inspect(wanted)).await {
        Err(report) if report.kind() == FailureKind::NotFound => Ok(false),
        other => other.map(|_| true),
    }
}
