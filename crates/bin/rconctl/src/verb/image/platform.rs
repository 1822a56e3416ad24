//! The flag `--platform` of the verbs that work on stored images.
//!
//! A host stores one platform of an image, so the flag selects nothing: it fails for an image of another platform.

use rcon_oci::platform::PlatformName;
use rcon_proto::v1;
use rcon_rules::text::printable;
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

/// The same, but a platform does not stand for the other images that it can run. A removal must not take more than was named.
pub async fn require_exactly(agent: &Agent, image: &str, platforms: &[String]) -> Result<(), Report> {
    if platforms.is_empty() {
        return Ok(());
    }
    let detail = answer(agent.images().inspect(v1::ImageReference { image: image.to_owned(), platform: String::new() })).await?;
    let v1::ImageView { os, architecture, variant, .. } = detail.image.unwrap_or_default();
    let stored = PlatformName::new(&os, &architecture, &variant);
    let names_it = |text: &String| text.is_empty() || PlatformName::parse(text, &architecture).as_ref() == Some(&stored);
    if platforms.iter().any(names_it) {
        return Ok(());
    }
    if platforms.iter().any(|text| PlatformName::parse(text, &architecture).is_none()) {
        // The daemon explains the syntax.
        require(agent, image, platforms).await?;
    }
    let message = format!("image `{image}` is not for {} but for {stored}", platforms.join(", "));
    Err(Failure::new(FailureKind::FailedPrecondition, printable(&message)).hint("to remove it, leave out --platform").into())
}
