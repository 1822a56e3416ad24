//! Docker's rules and wording for the removal of images.

use rcon_proto::v1;
use rcon_rules::text::shorten;
use serde_json::{Value, json};

use crate::container::is_up;

/// Why Docker would refuse to remove `image`, which was named as `asked` and has the containers `users`.
#[must_use]
pub fn removal_conflict(asked: &str, force: bool, image: &v1::ImageView, users: &[v1::ContainerView]) -> Option<String> {
    let id = shorten(image.id.clone(), false);
    let short = |container: &v1::ContainerView| shorten(container.id.clone(), false);
    let digits = |text: &str| text.strip_prefix("sha256:").unwrap_or(text).to_owned();
    let is_id = digits(&image.id).starts_with(&digits(asked)) && !image.references.contains(&format!("{asked}:latest"));
    if !is_id {
        let user = users.first().filter(|_| !force && image.references.len() <= 1)?;
        let usage = format!("container {} is using its referenced image {id}", short(user));
        return Some(format!("conflict: unable to remove repository reference \"{asked}\" (must force) - {usage}"));
    }
    let (remedy, reason) = match (users.iter().find(|user| is_up(user)), users.first()) {
        (Some(user), _) => ("cannot be forced", format!("image is being used by running container {}", short(user))),
        _ if force => return None,
        _ if image.references.len() > 1 => ("must be forced", "image is referenced in multiple repositories".to_owned()),
        (None, user) => ("must be forced", format!("image is being used by stopped container {}", short(user?))),
    };
    Some(format!("conflict: unable to delete {id} ({remedy}) - {reason}"))
}

/// The `REPOSITORY@DIGEST` names that go with a removal: all of a deleted image, or else those of a repository that has lost its last tag.
/// An image that stays only for its containers keeps them, since tasks find it by them.
#[must_use]
pub fn stale_digests(image: &v1::ImageView, removed: &v1::RemoveImageResponse) -> Vec<String> {
    let (gone, left): (Vec<&String>, Vec<&String>) = image.references.iter().partition(|name| removed.untagged.contains(name));
    let has = |names: &[&String], digest: &str| {
        names.iter().any(|name| name.rsplit_once(':').map(|parts| parts.0) == digest.split_once('@').map(|parts| parts.0))
    };
    let is_stale = |digest: &&String| !removed.deleted.is_empty() || (!left.is_empty() && has(&gone, digest) && !has(&left, digest));
    image.digests.iter().filter(is_stale).cloned().collect()
}

/// The records of a removal or a prune.
#[must_use]
pub fn removal_records(untagged: &[String], deleted: &[String]) -> Vec<Value> {
    let untagged = untagged.iter().map(|name| json!({ "Untagged": name }));
    untagged.chain(deleted.iter().map(|id| json!({ "Deleted": id }))).collect()
}

#[cfg(test)]
mod tests {
    use v1::ContainerState::{Exited, Running};

    use super::*;

    fn image(references: &[&str]) -> v1::ImageView {
        v1::ImageView {
            id: "sha256:abcdef".into(),
            references: references.iter().map(|&name| name.to_owned()).collect(),
            digests: vec!["web@sha256:1".into(), "db@sha256:2".into()],
            ..Default::default()
        }
    }

    #[test]
    fn conflicts_depend_on_the_name_the_containers_and_force() {
        for (asked, force, references, user, expected) in [
            ("web", false, &["web:latest"][..], None, None),
            ("web", false, &["web:latest"], Some(Exited), Some("(must force) - container c is using its referenced image abcdef")),
            ("web", true, &["web:latest"], Some(Running), None),
            ("web", false, &["web:latest", "db:1"], Some(Running), None),
            ("abc", false, &["abc:latest", "db:1"], Some(Running), None),
            ("abc", true, &["web:latest"], Some(Running), Some("(cannot be forced) - image is being used by running container c")),
            ("sha256:abc", false, &[], Some(Exited), Some("(must be forced) - image is being used by stopped container c")),
            ("abc", false, &["web:latest", "db:1"], None, Some("(must be forced) - image is referenced in multiple repositories")),
            ("abc", true, &["web:latest", "db:1"], Some(Exited), None),
        ] {
            let users = Vec::from_iter(user.map(|state| v1::ContainerView { id: "c".into(), state: state.into(), ..Default::default() }));
            let conflict = removal_conflict(asked, force, &image(references), &users);
            assert_eq!(conflict.as_deref().and_then(|text| text.find('(').map(|start| &text[start..])), expected, "{asked} {force}");
        }
    }

    #[test]
    fn digests_go_with_the_last_tag_of_their_repository() {
        let stale = |references: &[&str], deleted: &[String]| {
            stale_digests(
                &image(references),
                &v1::RemoveImageResponse { untagged: vec!["web:1".into()], deleted: deleted.into(), ..Default::default() },
            )
        };
        assert_eq!(stale(&["web:1", "db:1"], &[]), ["web@sha256:1"]);
        assert_eq!(stale(&["web:1"], &["sha256:abcdef".into()]).len(), 2);
        assert!(stale(&["web:1", "web:2"], &[]).is_empty() && stale(&["web:1"], &[]).is_empty());
    }
}
