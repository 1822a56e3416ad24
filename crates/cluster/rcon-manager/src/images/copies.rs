//! Copies the images that no registry has, before services are written with them.

use std::collections::BTreeSet;

use rcon_proto::{seeds::is_seed, v1};
use rcon_rpc::{Channel, status_to_failure, v1::images_client::ImagesClient};
use rcon_rules::text::printable;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, registry::ImageParts};
use tokio::time::timeout;

use super::concurrently;
use crate::{limits::LOADED_IMAGE_SEARCH, shared::Shared};

/// Copies those new images of `specs` that no registry has to the managers. It fails if one of them is gone that a deploy has built,
/// or whose digest is in `local`.
///
/// Too few copies are a warning: the service can run from those that exist, and the managers keep trying.
pub(crate) async fn secure(
    shared: &Shared,
    before: &State,
    specs: &[&v1::ServiceSpec],
    local: &BTreeSet<String>,
) -> Result<Vec<String>, Failure> {
    let Ok(channel) = shared.daemon() else { return Ok(Vec::new()) };
    let copied =
        concurrently(new_images(before, specs, local), |(image, is_local)| copy(ImagesClient::new(channel.clone()), image, is_local)).await;
    copied.into_values().filter_map(Result::transpose).collect()
}

/// The pinned images that their services do not have yet, each with whether it is known that only nodes have it.
fn new_images(before: &State, specs: &[&v1::ServiceSpec], local: &BTreeSet<String>) -> BTreeSet<(String, bool)> {
    let is_local = |image: &str| ImageParts::of(image).digest.is_some_and(|digest| local.contains(digest));
    let mut images = BTreeSet::new();
    for spec in specs {
        let current = before.spec_named(&spec.name).and_then(|current| current.task.as_ref());
        let is_new = |image: &&str| image.contains('@') && !current.into_iter().flat_map(v1::TaskSpec::images).any(|old| old == *image);
        let new = spec.task.iter().flat_map(v1::TaskSpec::images).filter(is_new);
        images.extend(new.map(|image| (image.to_owned(), spec.has_built_image || is_seed(image) || is_local(image))));
    }
    images
}

/// Returns a warning.
async fn copy(mut client: ImagesClient<Channel>, image: String, is_local: bool) -> Result<Option<String>, Failure> {
    if !is_local {
        let request = v1::ResolveImageRequest { image: image.clone(), search: v1::ImageSearch::Nodes.into(), ..Default::default() };
        let found = timeout(LOADED_IMAGE_SEARCH, Box::pin(client.resolve(request))).await;
        if !matches!(found, Ok(Ok(found)) if found.get_ref().is_local_build) {
            return Ok(None);
        }
    }
    let warning = match Box::pin(client.replicate(v1::PinnedImage { image: image.clone() })).await {
        Ok(replicated) => replicated.into_inner().warning,
        Err(status) => format!("image {image} was not copied to the managers: {}", status_to_failure(status).message),
    };
    if warning.is_empty() {
        return Ok(None);
    }
    match Box::pin(client.keep_copy(v1::PinnedImage { image: image.clone() })).await.map_err(status_to_failure) {
        Err(failure) if failure.kind == FailureKind::NotFound => {
            let message = format!("no node has image `{}` any more; nothing was changed", printable(&image));
            let hint = "a prune has removed it, or its node is down; build or load it again, and repeat the command";
            Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
        }
        // After any other failure, another node may still have it.
        _ => Ok(Some(printable(&warning))),
    }
}
