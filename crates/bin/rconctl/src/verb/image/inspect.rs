//! `rconctl image inspect`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use serde_json::Value;

use crate::{
    connect::{Agent, answer},
    output::{InspectFormat, inspect_each},
    report::{Outcome, Report},
};

/// Example: rconctl image inspect --format '{{json .Config.Env}}' busybox
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    images: Vec<String>,
    /// Fail unless the image is for this platform, e.g. linux/arm64
    #[arg(long)]
    platform: Option<String>,
    #[command(flatten)]
    format: InspectFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    inspect_each(&args.format, args.images, async |image: String| {
        super::platform::require(agent, &image, args.platform.as_slice()).await?;
        object(image, agent).await
    })
    .await
}

/// All of an image.
pub async fn object(image: String, agent: &Agent) -> Result<Value, Report> {
    let detail = answer(agent.images().inspect(v1::ImageReference { image, ..Default::default() })).await?;
    Ok(rcon_compat::image::object(detail)?)
}
