//! The JSON lines that report a pull, a push or a load.

use rcon_proto::v1::{self, TransferStep, transfer_update::Update};
use rcon_rules::text::shorten;
use rcon_types::ByteSize;
use serde_json::{Value, json};

use super::Name;

/// A line with a sentence.
#[must_use]
pub fn status_line(status: &str) -> Value {
    json!({ "status": status })
}

/// The last line of a stream that has failed.
#[must_use]
pub fn error_line(message: &str) -> Value {
    json!({"errorDetail": {"message": message}, "error": message})
}

/// The lines for the images of a load: one for each name, or one with the id.
#[must_use]
pub fn loaded_lines(loaded: &v1::LoadResponse) -> Vec<Value> {
    let texts = loaded.images.iter().flat_map(|image| {
        let unnamed = image.references.is_empty().then(|| format!("Loaded image ID: {}\n", image.id));
        image.references.iter().map(|name| format!("Loaded image: {name}\n")).chain(unnamed)
    });
    texts.map(|text| json!({ "stream": text })).collect()
}

/// Converts the updates of the pulls of one request.
#[derive(Debug, Default)]
pub struct PullProgress {
    /// Lines for layers that were here already. As in Docker, they are sent only if another layer is transferred.
    existing: Vec<Value>,
    is_transferring: bool,
    has_new_image: bool,
}

impl PullProgress {
    /// The lines for one update of the pull of `name`.
    pub fn lines(&mut self, name: &Name, update: v1::TransferUpdate) -> Vec<Value> {
        match update.update {
            Some(Update::Note(note)) if note.starts_with("WARNING: ") => vec![status_line(&note)],
            Some(Update::Note(_)) => {
                let id = name.tag.clone().unwrap_or_else(|| name.to_string());
                vec![json!({"status": format!("Pulling from {}", name.path), "id": id})]
            }
            Some(Update::Part(part)) => {
                self.is_transferring |= part.step() != TransferStep::Exists;
                self.existing.extend(part_lines(&part, "Pulling fs layer"));
                if self.is_transferring { std::mem::take(&mut self.existing) } else { Vec::new() }
            }
            Some(Update::Done(done)) => {
                *self = Self { has_new_image: self.has_new_image || done.is_new, ..Self::default() };
                vec![status_line(&format!("Digest: {}", done.digest))]
            }
            None => Vec::new(),
        }
    }

    /// The last line, for the name in the request.
    #[must_use]
    pub fn conclusion(&self, name: &Name) -> Value {
        let outcome = if self.has_new_image { "Downloaded newer image" } else { "Image is up to date" };
        status_line(&format!("Status: {outcome} for {name}"))
    }
}

/// The lines for one update of the push of `name`. The line that names the repository is the caller's: it is sent once for all tags.
#[must_use]
pub fn push_lines(name: &Name, update: v1::TransferUpdate) -> Vec<Value> {
    match update.update {
        Some(Update::Part(part)) => part_lines(&part, "Preparing"),
        Some(Update::Done(done)) => {
            let tag = name.tag.as_deref().unwrap_or_default();
            vec![
                status_line(&format!("{tag}: digest: {} size: {}", done.digest, done.manifest_bytes)),
                json!({"progressDetail": {}, "aux": {"Tag": tag, "Digest": done.digest, "Size": done.manifest_bytes}}),
            ]
        }
        Some(Update::Note(_)) | None => Vec::new(),
    }
}

fn part_lines(part: &v1::TransferPart, waiting: &str) -> Vec<Value> {
    let id = shorten(part.digest.clone(), false);
    let step = |status: &str| json!({"status": status, "progressDetail": {}, "id": id});
    let count = |status: &str| {
        let text = format!("{}/{}", ByteSize(part.done_bytes).decimal(), ByteSize(part.total_bytes).decimal());
        json!({"status": status, "progressDetail": {"current": part.done_bytes, "total": part.total_bytes}, "progress": text, "id": id})
    };
    match part.step() {
        TransferStep::Unspecified => Vec::new(),
        TransferStep::Waiting => vec![step(waiting)],
        TransferStep::Fetching | TransferStep::FetchingFromNode => vec![count("Downloading")],
        TransferStep::Unpacking => vec![step("Download complete"), count("Extracting")],
        TransferStep::Complete => vec![step("Pull complete")],
        TransferStep::Exists => vec![step("Already exists")],
        TransferStep::Pushing => vec![count("Pushing")],
        TransferStep::Pushed => vec![step("Pushed")],
        TransferStep::ExistsThere => vec![step("Layer already exists")],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pull(steps: &[TransferStep], is_new: bool) -> String {
        let name = Name { repository: "web".into(), path: "library/web".into(), tag: Some("1".into()), ..Default::default() };
        let parts = steps.iter().map(|step| Update::Part(v1::TransferPart { step: (*step).into(), ..Default::default() }));
        let done = Update::Done(v1::TransferDone { digest: "d".into(), is_new, ..Default::default() });
        let updates = [Update::Note(String::new())].into_iter().chain(parts).chain([done]);
        let mut progress = PullProgress::default();
        let mut lines: Vec<Value> = updates.flat_map(|update| progress.lines(&name, v1::TransferUpdate { update: Some(update) })).collect();
        lines.push(progress.conclusion(&name));
        lines.iter().map(|line| line["status"].as_str().unwrap()).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn existing_layers_are_named_only_beside_new_ones() {
        assert_eq!(pull(&[TransferStep::Exists], false), "Pulling from library/web, Digest: d, Status: Image is up to date for web:1");
        assert_eq!(
            pull(&[TransferStep::Exists, TransferStep::Waiting, TransferStep::Complete], true),
            "Pulling from library/web, Already exists, Pulling fs layer, Pull complete, Digest: d, Status: Downloaded newer image for web:1"
        );
    }
}
