//! The flag `--platform` of the verbs that work on stored images.
//!
//! A host stores one platform of an image, so the flag selects nothing: it fails for an image of another platform.

use rcon_proto::v1;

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
