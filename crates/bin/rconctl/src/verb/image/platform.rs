//! The flag `--platform` of the verbs that work on stored images.
//!
//! A host stores one platform of an image, so the flag selects nothing: it fails for an image of another platform.

use rcon_compat::text::printable;
use rcon_oci::platform::has_architecture;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use crate::{
    connect::{Agent, answer},
    report::Report,
};

/// Fails unless the image is for one of the platforms. Without platforms, any will do.
pub async fn require(agent: &Agent, image: &str, platforms: &[String]) -> Result<(), Report> {
    let mut outcome = Ok(());
    for platform in platforms {
        outcome =
            answer(agent.images().inspect(v1::ImageReference { image: image.to_owned(), platform: platform.clone() })).await.map(drop);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// The same, but a 64-bit platform does not stand for a 32-bit image that it can run. A removal must not take more than was named.
pub async fn require_exactly(agent: &Agent, image: &str, platforms: &[String]) -> Result<(), Report> {
    if platforms.is_empty() {
        return Ok(());
    }
    require(agent, image, platforms).await?;
    let detail = answer(agent.images().inspect(v1::ImageReference { image: image.to_owned(), platform: String::new() })).await?;
    let v1::ImageView { os, architecture, variant, .. } = detail.image.unwrap_or_default();
    let exact: Vec<String> =
        platforms.iter().filter(|platform| platform.is_empty() || has_architecture(platform, &architecture)).cloned().collect();
    if exact.is_empty() {
        let stored = format!("{os}/{architecture}/{variant}");
        let message = format!("image `{image}` is not for {} but for {}", platforms.join(", "), stored.trim_end_matches('/'));
        return Err(Failure::new(FailureKind::NotFound, printable(&message)).hint("to remove it, leave out --platform").into());
    }
    require(agent, image, &exact).await
}
