//! Resolving a tag for a service that is already pinned to a digest of it. Pure.

use rcon_image::{ImageName, Reference, UpdateCheck};
use rcon_proto::v1;

/// The service's image, if it is a digest of the tag that is asked for.
pub(super) fn pinned_to(asked: &ImageName, current: &str) -> Option<ImageName> {
    let current: ImageName = current.parse().ok()?;
    (asked.digest.is_none() && current.digest.is_some() && asked.reference == current.reference).then_some(current)
}

/// The answer for a service that has `current`, when `found` is the one for a new service.
pub(super) fn checked(found: v1::ResolveImageResponse, check: &UpdateCheck, tag: &Reference, current: String) -> v1::ResolveImageResponse {
    let newer =
        check.newer_build.map(|digest| format!("another node has a newer build of `{tag}`; to deploy it, name the image `{tag}@{digest}`"));
    let replaced = || format!("the registry's `{tag}` replaces a build that was never pushed; to return to it, name the image `{current}`");
    let unused_build = newer.or_else(|| check.replaces_build.then(replaced));
    if !check.keeps_current {
        return v1::ResolveImageResponse { unused_build, ..found };
    }
    let copy = if found.registry_error.is_none() && !found.is_local_build {
        format!("the registry's `{}` is older than the service's build, which was never pushed", found.reference)
    } else if found.reference.contains('@') {
        format!("the cluster's copy `{}` may be older than the service's image", found.reference)
    } else {
        format!("no node has the tag `{tag}`")
    };
    let cause = found.registry_error.as_ref().map(|error| format!("{error}; ")).unwrap_or_default();
    v1::ResolveImageResponse {
        reference: current,
        lookup: found.lookup,
        registry_error: found.registry_error,
        kept_reason: Some(format!("{cause}{copy}")),
        unused_build,
        ..Default::default()
    }
}
