//! The image in an update of a service. Docker's clients get digests only from registries, and send the bare tag if that fails.

use std::time::Duration;

use axum::http::HeaderMap;
use rcon_compat::{image::kept, swarm::ServiceSpec};
use rcon_proto::v1;
use rcon_types::registry::ImageParts;
use tokio::time::timeout;

use crate::{Api, images::credentials, limits::TAG_LOOKUP};

pub struct ImageUpdate<'a> {
    pub api: &'a Api,
    pub headers: &'a HeaderMap,
    pub current: &'a v1::ServiceSpec,
}

impl ImageUpdate<'_> {
    /// Gives `sent` a digest if it would unpin the service while no registry has the tag: each node would then run its own copy, however
    /// old. Returns warnings if it did so.
    pub async fn keep_pinned(&self, sent: &mut ServiceSpec) -> Option<Vec<String>> {
        let (image, current) = (sent.image_mut()?, image_of(self.current)?);
        let (new, old) = (ImageParts::of(image), ImageParts::of(current));
        if new.digest.is_some() || old.digest.is_none() || !new.has_tag_of(&old) {
            return None;
        }
        let found = self.resolve(image, TAG_LOOKUP).await.unwrap_or_else(|| v1::ResolveImageResponse {
            registry_error: Some(format!("the lookup of `{image}` timed out")),
            ..Default::default()
        });
        let is_from_registry = found.registry_error.is_none() && !found.is_local_build;
        if found.kept_reason.is_none() && (is_from_registry || found.lookup() == v1::TagLookup::Denied) {
            return None;
        }
        let mut warnings = Vec::from_iter(found.unused_build);
        if ImageParts::of(&found.reference).digest.is_none_or(|digest| Some(digest) == old.digest) {
            warnings.extend(found.kept_reason.or(found.registry_error).map(|reason| kept::not_replaced(&self.current.name, &reason)));
            current.clone_into(image);
            return Some(warnings);
        }
        warnings.push(format!("service {} is pinned to the cluster's copy `{}`", self.current.name, found.reference));
        if found.is_local_build {
            let copied = self.api.operations.images.replicate(v1::PinnedImage { image: found.reference.clone() }).await;
            let warning = copied.map_or_else(|failure| format!("the image was not copied to the managers: {failure}"), |done| done.warning);
            warnings.extend(Some(warning).filter(|warning| !warning.is_empty()));
        }
        *image = found.reference;
        Some(warnings)
    }

    /// The warning for an update with an unchanged image, if it is forced, or this node has a build from after the last update.
    pub async fn kept_warning(&self, spec: &v1::ServiceSpec, updated_ms: u64) -> Option<String> {
        let current = image_of(self.current).filter(|current| Some(*current) == image_of(spec))?;
        let tag = kept::tag_of(current)?;
        if spec.task.as_ref()?.force_update == self.current.task.as_ref()?.force_update {
            let local = crate::images::find(self.api, tag).await.ok()?.image?;
            if local.created_ms <= updated_ms {
                return None;
            }
        }
        kept::not_asked(current, self.resolve(tag, kept::LOOKUP).await.as_ref())
    }

    async fn resolve(&self, tag: &str, limit: Duration) -> Option<v1::ResolveImageResponse> {
        let current = image_of(self.current)?.to_owned();
        let request = v1::ResolveImageRequest { image: tag.to_owned(), credentials: credentials(self.headers), current };
        timeout(limit, Box::pin(self.api.operations.images.resolve(request))).await.ok()?.ok()
    }
}

fn image_of(spec: &v1::ServiceSpec) -> Option<&str> {
    Some(&spec.task.as_ref()?.container.as_ref()?.image)
}
