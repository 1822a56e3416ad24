//! The images that services need: those of their current and previous specifications, and of their unfinished tasks.
//!
//! Any node can fetch an image whose digest it knows. So a worker gets no list, and only learns which of its own images are needed.

mod copies;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{TemplateId, registry::ImageParts};
use tokio::time::timeout;

use crate::shared::Shared;

/// How long a quorum is waited for. A prune must work without one, as when the managers' disks are full.
const QUORUM: Duration = Duration::from_secs(1);

/// Asks a quorum first: this manager may not have applied the latest deploy yet.
pub(super) async fn find_needed(shared: &Shared, request: v1::FindNeededImagesRequest) -> v1::FindNeededImagesResponse {
    let confirmed = timeout(QUORUM, shared.replica.read()).await.ok().and_then(Result::ok);
    let (is_confirmed, state) = (confirmed.is_some(), confirmed.unwrap_or_else(|| shared.replica.state()));
    v1::FindNeededImagesResponse { images: needed(&images(&state), request.images), is_confirmed }
}

pub(super) fn pinned(state: &State) -> v1::ListServiceImagesResponse {
    let images = images(state).into_keys().filter(|image| ImageParts::of(image).digest.is_some());
    v1::ListServiceImagesResponse { images: images.map(str::to_owned).collect(), copies: copies::wanted(state) }
}

/// Each image with the name of a service that needs it.
fn images(state: &State) -> BTreeMap<&str, &str> {
    let specs = state.services().flat_map(|(_, service)| [&service.spec, &service.previous_spec]).flatten();
    let mut images = BTreeMap::new();
    for spec in specs.chain(state.saved_specs()) {
        for image in spec.task.iter().flat_map(v1::TaskSpec::images) {
            images.entry(image).or_insert(spec.name.as_str());
        }
    }
    // After two updates in a row, tasks of a third specification may be left. Only those are read: this may run every second.
    for template in state.templates() {
        for image in template.task.iter().flat_map(v1::TaskSpec::images) {
            if !images.contains_key(image) && has_unfinished_task(state, template) {
                images.insert(image, &template.service_name);
            }
        }
    }
    images
}

fn image_of(task: Option<&v1::TaskSpec>) -> Option<&str> {
    Some(&task?.container.as_ref()?.image)
}

fn has_unfinished_task(state: &State, template: &v1::Template) -> bool {
    let is_wanted = |task: &v1::Task| task.state() <= v1::TaskState::Running && task.desired_state() < v1::TaskState::Shutdown;
    TemplateId::from_slice(&template.id).is_ok_and(|id| state.tasks_of_template(id).any(|(_, task)| is_wanted(task)))
}

/// Matches as a node's store does: a digest under any name, else a tag, an id or the start of one.
fn needed(images: &BTreeMap<&str, &str>, held: Vec<v1::HeldImage>) -> Vec<v1::NeededImage> {
    let (mut digests, mut tags, mut ids) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
    for (&image, &service) in images {
        let parts = ImageParts::of(image);
        if let Some(digest) = parts.digest {
            digests.insert(digest, service);
            continue;
        }
        tags.insert((parts.host, parts.repository, parts.tag), service);
        let digits = image.strip_prefix("sha256:").unwrap_or(image);
        if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            ids.insert((digits, service));
        }
    }
    let mut needed = Vec::new();
    for image in &held {
        let by_digest = image.digests.iter().find_map(|digest| digests.get(digest.as_str()).copied());
        let mut names = image.references.iter().map(|name| ImageParts::of(name));
        let by_tag = names.find_map(|name| tags.get(&(name.host, name.repository, name.tag)).copied());
        let by_id = ids.iter().find(|(digits, _)| image.id.trim_start_matches("sha256:").starts_with(digits)).map(|(_, service)| *service);
        if let Some(service) = by_digest.or(by_tag).or(by_id) {
            needed.push(v1::NeededImage { id: image.id.clone(), service: service.to_owned(), is_pinned: by_digest.is_some() });
        }
    }
    needed
}

#[cfg(test)]
mod tests {
    use rcon_proto::convert::id_bytes;
    use rcon_types::Role;

    use super::*;
    use crate::fixture::{Fixture, service_spec};

    #[test]
    fn both_specifications_and_unfinished_tasks_need_their_images() {
        let mut fixture = Fixture::new();
        let node = fixture.add_node(2, Role::Worker);
        let service = fixture.add_service("web", &[], None);
        let task = fixture.assign_task(service, 1, node);
        for image in ["web:2@sha256:2", "web:3@sha256:3", "web:4"] {
            let mut spec = service_spec("web", &[], None);
            spec.task.as_mut().unwrap().container.as_mut().unwrap().image = image.to_owned();
            fixture.apply(vec![v1::op::Op::UpdateService(v1::UpdateService {
                service_id: id_bytes(service),
                spec_version: fixture.state.service(service).unwrap().spec_version,
                change: v1::ServiceChange::Update.into(),
                spec: Some(spec),
                ..Default::default()
            })]);
        }
        assert_eq!(Vec::from_iter(images(&fixture.state).into_keys()), ["nginx", "web:3@sha256:3", "web:4"]);
        assert_eq!(pinned(&fixture.state).images, ["web:3@sha256:3"]);
        fixture.report_task(task, v1::TaskState::Failed);
        assert_eq!(Vec::from_iter(images(&fixture.state).into_keys()), ["web:3@sha256:3", "web:4"]);
    }

    #[test]
    fn an_image_is_needed_by_its_digest_its_tag_or_its_id() {
        let images = BTreeMap::from([("web:1@sha256:d1", "pinned"), ("docker.io/library/db", "tagged"), ("abc123", "id")]);
        for (id, reference, digest, expected) in [
            ("sha256:01", "other:1", "sha256:d1", Some(("pinned", true))),
            ("sha256:01", "web:1", "sha256:d2", None),
            ("sha256:01", "db:latest", "sha256:d2", Some(("tagged", false))),
            ("sha256:01", "db:2", "sha256:d2", None),
            ("sha256:abc12345", "other:1", "sha256:d2", Some(("id", false))),
        ] {
            let held = v1::HeldImage { id: id.to_owned(), references: vec![reference.to_owned()], digests: vec![digest.to_owned()] };
            let found = needed(&images, vec![held]);
            assert_eq!(found.first().map(|image| (image.service.as_str(), image.is_pinned)), expected, "{reference}");
        }
    }
}
