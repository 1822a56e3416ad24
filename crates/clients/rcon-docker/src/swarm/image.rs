//! The image in an update of a service. Docker's clients get digests only from registries, and send the bare tag if that fails.

use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use rcon_compat::{
    image::{kept, volumes},
    swarm::ServiceSpec,
};
use rcon_proto::v1;
use rcon_types::registry::ImageParts;
use tokio::time::timeout;

use crate::{
    Api,
    images::{credentials, lookups::Lookup},
    limits::{TAG_LOOKUP, UNPIN_LOOKUP},
};

/// The lookup from which the client has got the image in `sent`.
pub fn take_lookup(api: &Api, sent: &ServiceSpec) -> Option<Lookup> {
    api.lookups.take(sent.image()?, Instant::now())
}

/// Warns when the `VOLUME` of a service's image would hold data outside its named volumes.
pub async fn volume_warnings(api: &Api, headers: &HeaderMap, spec: &v1::ServiceSpec) -> Vec<String> {
    let Some(image) = volumes::image_to_check(spec) else { return Vec::new() };
    let request = v1::DeclaredVolumesRequest { image: image.to_owned(), credentials: credentials(headers), offline: false };
    volumes::warnings(spec, &api.operations.images.declared_volumes(request).await.unwrap_or_default())
}

/// Limits a service to the architectures of its image. Clients learn them only from registries, and an update without a lookup repeats
/// those of the `current` image.
pub async fn limit_platforms(api: &Api, headers: &HeaderMap, spec: &mut v1::ServiceSpec, current: Option<&v1::ServiceSpec>) {
    let platforms = |spec: &v1::ServiceSpec| Some(spec.task.as_ref()?.placement.as_ref()?.platforms.clone()).filter(|all| !all.is_empty());
    let Some(image) = image_of(spec).map(str::to_owned) else { return };
    let is_stale = |current: &v1::ServiceSpec| image_of(current) != Some(image.as_str()) && platforms(current) == platforms(spec);
    if current.is_some_and(|current| current.task == spec.task) || (platforms(spec).is_some() && !current.is_some_and(is_stale)) {
        return;
    }
    let Ok(mut control) = api.cluster.control() else { return };
    let Ok(cluster) = control.get_cluster(v1::GetClusterRequest { stale: true }).await else { return };
    let architectures = cluster.into_inner().architectures;
    if architectures.is_empty() {
        return;
    }
    // Without an answer an unchanged image keeps its platforms, so that it does not matter which manager is asked.
    let kept = current.filter(|current| image_of(current) == Some(image.as_str())).and_then(platforms);
    let request = v1::FindPlatformsRequest { image, credentials: credentials(headers), architectures };
    let found = api.operations.images.find_platforms(request).await.ok().filter(|found| !found.is_empty());
    if let Some(platforms) = found.or(kept) {
        spec.task.get_or_insert_default().placement.get_or_insert_default().platforms = platforms;
    }
}

pub struct ImageUpdate<'a> {
    pub api: &'a Api,
    pub headers: &'a HeaderMap,
    pub current: &'a v1::ServiceSpec,
}

impl ImageUpdate<'_> {
    /// Corrects the result of the client's lookup if it could move the service to an older image: a bare tag, of which each node would run
    /// its own copy, or a registry's digest that is older than the service's build. Returns warnings if it has decided on the image.
    pub async fn keep_pinned(&self, sent: &mut ServiceSpec, lookup: Option<Lookup>) -> Option<Vec<String>> {
        let (image, current) = (sent.image()?, image_of(self.current)?);
        let (new, old) = (ImageParts::of(image), ImageParts::of(current));
        if new.digest == old.digest || old.digest.is_none() || !new.has_tag_of(&old) {
            return None;
        }
        let Some(lookup) = lookup else {
            let is_ambiguous = new.digest.is_none() && omits_lookups(self.headers.get("user-agent")?.to_str().ok()?);
            return if is_ambiguous { self.check_unpinning(sent).await } else { None };
        };
        if new.digest.is_some() {
            let mut found = self.resolve(&lookup.image, TAG_LOOKUP).await.filter(|found| found.registry_error.is_none())?;
            if found.kept_reason.is_none() && !found.is_local_build {
                return Some(Vec::from_iter(found.unused_build));
            }
            let hidden = || format!("`{}` is a build of this cluster, and not Docker Hub's image of that name", lookup.image);
            found.kept_reason.get_or_insert_with(hidden);
            return Some(self.use_cluster_image(sent, found).await);
        }
        let found = self.resolve(image, TAG_LOOKUP).await.unwrap_or_else(|| v1::ResolveImageResponse {
            registry_error: Some(format!("the lookup of `{image}` timed out")),
            ..Default::default()
        });
        let is_from_registry = found.registry_error.is_none() && !found.is_local_build;
        // The service's stored login may have the access that this client lacks.
        let needs_login = lookup.is_denied && !found.reference.contains('@');
        if found.kept_reason.is_none() && (is_from_registry || needs_login) {
            return None;
        }
        Some(self.use_cluster_image(sent, found).await)
    }

    /// The user may have asked for the bare tag, so it stands unless the tag is gone or may mean an older image. Returns warnings.
    async fn check_unpinning(&self, sent: &mut ServiceSpec) -> Option<Vec<String>> {
        let tag = sent.image()?.to_owned();
        Some(match self.resolve(&tag, UNPIN_LOOKUP).await {
            Some(found) if found.kept_reason.is_some() => self.use_cluster_image(sent, found).await,
            Some(found) if found.lookup() == v1::TagLookup::Settled => Vec::from_iter(kept::not_asked(&tag, Some(&found))),
            _ => {
                vec![format!("the service is no longer pinned to a digest; a node that cannot pull `{tag}` runs its own copy, however old")]
            }
        })
    }

    /// Gives `sent` the copy that was found, or else the service's image. Returns warnings.
    async fn use_cluster_image(&self, sent: &mut ServiceSpec, found: v1::ResolveImageResponse) -> Vec<String> {
        let current = image_of(self.current).unwrap_or_default();
        let mut warnings = Vec::from_iter(found.unused_build);
        if ImageParts::of(&found.reference).digest.is_none_or(|digest| Some(digest) == ImageParts::of(current).digest) {
            warnings.extend(found.kept_reason.or(found.registry_error).map(|reason| kept::not_replaced(&self.current.name, &reason)));
            sent.replace_image(current, self.current);
            return warnings;
        }
        warnings.push(format!("service {} is pinned to the cluster's copy `{}`", self.current.name, found.reference));
        if found.is_local_build {
            let copied = self.api.operations.images.replicate(v1::PinnedImage { image: found.reference.clone() }).await;
            let warning = copied.map_or_else(|failure| format!("the image was not copied to the managers: {failure}"), |done| done.warning);
            warnings.extend(Some(warning).filter(|warning| !warning.is_empty()));
        }
        sent.replace_image(&found.reference, self.current);
        sent.set_platforms(&found.platforms);
        warnings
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

/// `service update --image` of Docker's CLI 29.5 looks no tag up, so its request is the same with and without `--no-resolve-image`.
fn omits_lookups(user_agent: &str) -> bool {
    let major = user_agent.strip_prefix("Docker-Client/").and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    major.is_some_and(|major| major >= 29)
}

fn image_of(spec: &v1::ServiceSpec) -> Option<&str> {
    Some(&spec.task.as_ref()?.container.as_ref()?.image)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cli_from_version_29_on_omits_lookups() {
        let agents = ["Docker-Client/29.5.2 (linux)", "Docker-Client/28.2.2 (linux)", "docker-sdk-python/7.1.0"];
        assert_eq!(agents.map(omits_lookups), [true, false, false]);
    }
}
