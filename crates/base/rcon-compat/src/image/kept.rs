//! The warnings for an update that leaves a service on its image, although the image's tag may mean another one.

use std::time::Duration;

use rcon_proto::v1;
use rcon_types::registry::ImageParts;

/// How long a tag is looked up only for a warning. A restart must not wait for a registry that is down.
pub const LOOKUP: Duration = Duration::from_secs(3);

/// An image's name without its digest. None if it was named by a digest alone.
#[must_use]
pub fn tag_of(image: &str) -> Option<&str> {
    let Some((name, _)) = image.split_once('@') else { return Some(image) };
    name.rsplit('/').next().is_some_and(|last| last.contains(':')).then_some(name)
}

/// The warning for an update that asked for a tag, and did not get it.
#[must_use]
pub fn not_replaced(service: &str, reason: &str) -> String {
    format!("{reason}; service {service} keeps the image that it has, until you push or build the tag again, or name a digest")
}

/// The warning for an update that did not ask for another image than `current`. `found` is what its tag resolves to, if that is known.
#[must_use]
pub fn not_asked(current: &str, found: Option<&v1::ResolveImageResponse>) -> Option<String> {
    let tag = tag_of(current)?;
    let Some(digest) = ImageParts::of(current).digest else {
        // Each task asks the registry, but none asks other nodes for a tag that its node has.
        let build =
            &found.filter(|found| found.is_local_build && ImageParts::of(&found.reference).has_tag_of(&ImageParts::of(tag)))?.reference;
        let remedy = format!("`service update --image {build}` runs that build everywhere");
        return Some(format!("the service is not pinned to a digest, so tasks and nodes that have an old image `{tag}` keep it; {remedy}"));
    };
    let found_digest = found.and_then(|found| ImageParts::of(&found.reference).digest);
    let cause = match found {
        _ if found_digest.is_some_and(|found| found != digest) => "is another image now",
        Some(v1::ResolveImageResponse { unused_build: Some(build), .. }) => {
            return Some(format!("the service keeps its old image: {build}"));
        }
        Some(found) if found.lookup() == v1::TagLookup::Settled && found.kept_reason.is_none() => return None,
        _ => "may be another image now",
    };
    Some(format!(
        "the service keeps its old image, which is pinned to a digest; `{tag}` {cause}, and `service update --image {tag}` deploys that"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forced_update_is_silent_only_if_its_tasks_get_what_the_tag_means() {
        let found = |reference: &str| v1::ResolveImageResponse { reference: reference.to_owned(), ..Default::default() };
        let (old, new) = ("web:1@sha256:a", "web:1@sha256:b");
        for (current, found, expected) in [
            (old, Some(found(old)), ""),
            (old, Some(found(new)), "is another image now"),
            (old, None, "may be another image"),
            (old, Some(v1::ResolveImageResponse { lookup: v1::TagLookup::Failed.into(), ..found(old) }), "may be another image"),
            (old, Some(v1::ResolveImageResponse { unused_build: Some("elsewhere".into()), ..found(old) }), "elsewhere"),
            ("r.lan:5000/web@sha256:a", None, ""),
            ("web:1", Some(found(new)), ""),
            ("web:1", Some(v1::ResolveImageResponse { is_local_build: true, ..found(new) }), new),
        ] {
            let warning = not_asked(current, found.as_ref()).unwrap_or_default();
            assert!(warning.contains(expected) && warning.is_empty() == expected.is_empty(), "{current}, {found:?}: {warning}");
        }
    }
}
