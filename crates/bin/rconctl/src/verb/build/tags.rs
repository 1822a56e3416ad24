//! Warnings after a build on another node, whose tags may name other images than the manager's.

use std::collections::BTreeSet;

use rcon_proto::v1;

use crate::connect::{Agent, answer};

/// A service's tag is looked up on the manager first, where it may be an earlier image.
pub async fn hidden_results(manager: &Agent, done: &v1::BuildDone) -> Vec<String> {
    let mut hidden = Vec::new();
    for tag in &done.references {
        if find(manager, tag, "").await.is_some_and(|image| image.id != done.id) {
            let pinned = format!("{tag}@{}", done.digest);
            hidden.push(format!("`{tag}` is another image on this manager, and a service would get that one; give services `{pinned}`"));
        }
    }
    hidden
}

/// A node keeps a base image that it has fetched, also after the manager has rebuilt it.
pub async fn differing_bases(manager: &Agent, builder: &Agent, bases: &BTreeSet<String>, platform: &str) -> Vec<String> {
    let mut differing = Vec::new();
    for base in bases.iter().filter(|_| builder.is_forwarded()) {
        if let Some(ours) = find(manager, base, platform).await
            && find(builder, base, platform).await.is_some_and(|used| used.id != ours.id)
        {
            let pinned = format!("{base}@{}", ours.digest);
            differing.push(format!("the build used its node's `{base}`, which differs from this manager's; for that one, name `{pinned}`"));
        }
    }
    differing
}

struct Found {
    id: String,
    digest: String,
}

async fn find(agent: &Agent, name: &str, platform: &str) -> Option<Found> {
    let detail = answer(agent.images().inspect(v1::ImageReference { image: name.to_owned(), platform: platform.to_owned() })).await.ok()?;
    Some(Found { id: detail.image?.id, digest: detail.manifest })
}
