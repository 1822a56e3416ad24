//! Warnings after a build on another node, whose tags may name other images than the manager's.

use rcon_proto::v1;

use crate::connect::{Agent, answer};

/// A service's tag is looked up on the manager first, where it may be an earlier image.
pub async fn hidden_results(manager: &Agent, done: &v1::BuildDone) -> Vec<String> {
    let mut hidden = Vec::new();
    for tag in &done.references {
        let found = answer(manager.images().inspect(v1::ImageReference { image: tag.clone(), platform: String::new() })).await;
        if found.ok().and_then(|detail| detail.image).is_some_and(|image| image.id != done.id) {
            let pinned = format!("{tag}@{}", done.digest);
            hidden.push(format!("`{tag}` is another image on this manager, and a service would get that one; give services `{pinned}`"));
        }
    }
    hidden
}
