//! Tells the managers how to pin the image of a service. Docker's clients get digests only from registries, and send the bare tag if
//! that fails.

use std::time::Instant;

use axum::http::HeaderMap;
use rcon_compat::swarm::ServiceSpec;
use rcon_proto::v1::{self, ImageResolution};
use rcon_types::{FailureKind, registry::ImageParts};
use tokio::time::timeout;

use crate::{
    Api,
    http::{ApiError, ApiResult, error_message},
    images::{credentials, lookups::Lookup},
    limits::UNPIN_LOOKUP,
};

/// The lookup from which the client has got the image in `sent`.
pub fn take_lookup(api: &Api, sent: &ServiceSpec) -> Option<Lookup> {
    api.lookups.take(sent.image()?, Instant::now())
}

/// Removes from `spec` what the managers have to find out, and returns how. `current` is the specification that it replaces.
pub fn source(spec: &mut v1::ServiceSpec, current: Option<&v1::ServiceSpec>, lookup: Option<Lookup>) -> v1::ImageSource {
    let resolution = match &lookup {
        Some(lookup) if lookup.is_inconclusive() => ImageResolution::Always,
        _ if current.and_then(image_of) == image_of(spec) => ImageResolution::Never,
        _ => ImageResolution::Verbatim,
    };
    let task = spec.task.get_or_insert_default();
    let old_platforms = current.and_then(|current| current.task.as_ref()?.placement.as_ref()).map(|placement| &placement.platforms);
    let image = &mut task.container.get_or_insert_default().image;
    if lookup.as_ref().is_some_and(|lookup| lookup.is_inconclusive() && lookup.digest.is_some()) {
        image.truncate(image.find('@').unwrap_or(image.len()));
    }
    if let Some(placement) = &mut task.placement {
        // A client that has not asked the registry repeats the platforms of the old image.
        let is_stale = resolution == ImageResolution::Verbatim && lookup.is_none() && Some(&placement.platforms) == old_platforms;
        if is_stale || resolution == ImageResolution::Always {
            placement.platforms.clear();
        } else if resolution == ImageResolution::Never && placement.platforms.is_empty() {
            // Clients are not shown those that the managers have found for an unpinned image.
            placement.platforms = old_platforms.cloned().unwrap_or_default();
        }
    }
    v1::ImageSource { resolution: resolution.into(), ..Default::default() }
}

/// `service update --image` of Docker's CLI 29.5 looks no tag up, so its request is the same with and without `--no-resolve-image`.
/// The bare tag therefore stands, unless it would move the service to an older image.
pub async fn check_unpinning(api: &Api, headers: &HeaderMap, spec: &v1::ServiceSpec, current: &v1::ServiceSpec) -> ApiResult<()> {
    let (image, current) = (image_of(spec).unwrap_or_default(), image_of(current).unwrap_or_default());
    let (new, old) = (ImageParts::of(image), ImageParts::of(current));
    let is_ambiguous = headers.get("user-agent").and_then(|agent| agent.to_str().ok()).is_some_and(omits_lookups);
    if !is_ambiguous || new.digest.is_some() || old.digest.is_none() || !new.has_tag_of(&old) {
        return Ok(());
    }
    let (image, current) = (image.to_owned(), current.to_owned());
    let request = v1::ResolveImageRequest { image, credentials: credentials(headers), current, ..Default::default() };
    match timeout(UNPIN_LOOKUP, Box::pin(api.operations.images.resolve(request))).await {
        Ok(Err(failure)) if failure.kind == FailureKind::FailedPrecondition => Err(ApiError::bad_request(error_message(&failure))),
        _ => Ok(()),
    }
}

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

    #[test]
    fn the_managers_look_up_only_what_the_client_has_tried_to() {
        let spec = |image: &str| {
            let container = Some(v1::CreateContainerRequest { image: image.to_owned(), ..Default::default() });
            let placement = Some(v1::Placement { platforms: vec!["linux/amd64".to_owned()], ..Default::default() });
            v1::ServiceSpec { task: Some(v1::TaskSpec { container, placement, ..Default::default() }), ..Default::default() }
        };
        let lookup = |image: &str, digest: Option<&str>| {
            Some(Lookup { image: image.into(), digest: digest.map(Into::into), answered: Instant::now() })
        };
        for (sent, lookup, resolution, image, platforms) in [
            ("web:1@sha256:a", None, ImageResolution::Never, "web:1@sha256:a", 1),
            ("web:1@sha256:b", None, ImageResolution::Verbatim, "web:1@sha256:b", 0),
            ("web:1", None, ImageResolution::Verbatim, "web:1", 0),
            ("web:1", lookup("web:1", None), ImageResolution::Always, "web:1", 0),
            ("web:1@sha256:b", lookup("web:1", Some("sha256:b")), ImageResolution::Always, "web:1", 0),
            ("team/web:1@sha256:b", lookup("team/web:1", Some("sha256:b")), ImageResolution::Verbatim, "team/web:1@sha256:b", 1),
        ] {
            let mut sent = spec(sent);
            assert_eq!(source(&mut sent, Some(&spec("web:1@sha256:a")), lookup).resolution(), resolution);
            assert_eq!(image_of(&sent), Some(image));
            assert_eq!(sent.task.unwrap().placement.unwrap().platforms.len(), platforms, "{image}");
        }
    }
}
