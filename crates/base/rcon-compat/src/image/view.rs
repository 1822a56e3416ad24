//! An image as it is printed.

use rcon_proto::v1;
use rcon_rules::text::{age_text, shorten, time_text};
use rcon_types::{ByteSize, Failure, FailureKind};
use serde_json::{Value, json};

use super::filter::Shown;

/// The rows of an image in `image ls`: one for each name that is shown, or one if it has no name.
pub fn rows(image: &v1::ImageView, shown: &Shown, no_trunc: bool, now_ms: u64) -> Vec<Value> {
    if image.references.is_empty() {
        let repository = image.digests.first().and_then(|digest| digest.split_once('@')).map_or("<none>", |(repository, _)| repository);
        return vec![row(image, (repository, "<none>"), no_trunc, now_ms)];
    }
    let named = image.references.iter().filter(|reference| shown.reference(reference));
    named.filter_map(|reference| Some(row(image, reference.rsplit_once(':')?, no_trunc, now_ms))).collect()
}

fn row(image: &v1::ImageView, (repository, tag): (&str, &str), no_trunc: bool, now_ms: u64) -> Value {
    let digest = image.digests.iter().filter_map(|digest| digest.split_once('@')).find(|(known, _)| *known == repository);
    json!({
        "ID": shorten(image.id.clone(), no_trunc),
        "Repository": repository,
        "Tag": tag,
        "Digest": digest.map_or("<none>", |(_, digest)| digest),
        "CreatedAt": time_text(image.created_ms),
        "CreatedSince": age_text(image.created_ms, now_ms),
        "Size": ByteSize(image.size_bytes).decimal(),
        "VirtualSize": ByteSize(image.size_bytes).decimal(),
        "Containers": "N/A",
        "SharedSize": "N/A",
        "UniqueSize": "N/A",
        "Bytes": image.size_bytes,
    })
}

/// An image with Docker's field names; its `Config` is the image's own, with all that others have put in.
///
/// # Errors
/// When the configuration is not JSON.
pub fn object(detail: v1::ImageDetail) -> Result<Value, Failure> {
    let configuration: Value = serde_json::from_slice(&detail.configuration)
        .map_err(|error| Failure::new(FailureKind::Internal, error.to_string()).during("the image's configuration is malformed"))?;
    let text = |key: &str| configuration.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
    let image = detail.image.unwrap_or_default();
    Ok(json!({
        "Id": image.id,
        "RepoTags": image.references,
        "RepoDigests": image.digests,
        "Created": time_text(image.created_ms),
        "Author": text("author"),
        "Comment": detail.history.last().map(|step| step.comment.as_str()).unwrap_or_default(),
        "Os": image.os,
        "Architecture": image.architecture,
        "Variant": image.variant,
        "Size": image.size_bytes,
        "VirtualSize": image.size_bytes,
        "Config": configuration.get("config").cloned().unwrap_or_else(|| json!({})),
        "RootFS": {"Type": "layers", "Layers": detail.layers},
        "Descriptor": {"digest": detail.manifest},
    }))
}
