//! The documents that describe images.

use rcon_proto::v1;
use rcon_rules::text::{map_json_or_null, time_text};
use rcon_types::Failure;
use serde_json::{Map, Value, json};

use crate::image::{Shown, object};

/// The counts of a list entry that are expensive to get. Docker prints -1 for one that was not computed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The bytes of the layers that other images have too.
    pub shared_bytes: Option<u64>,
    /// The containers that were created from the image.
    pub containers: Option<u32>,
}

/// What a registry has under a name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Distribution {
    /// The media type of the manifest or index.
    pub media_type: String,
    /// Its digest.
    pub digest: String,
    /// Its length.
    pub size_bytes: u64,
    /// `OS/ARCHITECTURE[/VARIANT]` of each image.
    pub platforms: Vec<String>,
}

/// An entry of `GET /images/json`, with the names that pass the filter.
#[must_use]
pub fn summary(image: &v1::ImageView, shown: &Shown, usage: Usage, minor: u32) -> Value {
    let is_shown = |digest: &&str| digest.split_once('@').is_some_and(|(repository, _)| shown.reference(&format!("{repository}:")));
    let mut tags: Vec<&str> = image.references.iter().map(String::as_str).filter(|name| shown.reference(name)).collect();
    let mut digests: Vec<&str> = image.digests.iter().map(String::as_str).filter(is_shown).collect();
    digests.sort_unstable();
    if minor < 43 && tags.is_empty() && digests.is_empty() {
        (tags, digests) = (vec!["<none>:<none>"], vec!["<none>@<none>"]);
    }
    let mut summary = json!({
        "Id": image.id,
        "ParentId": "",
        "RepoTags": tags,
        "RepoDigests": digests,
        "Created": image.created_ms / 1000,
        "Size": image.size_bytes,
        "SharedSize": usage.shared_bytes.map_or(json!(-1), Value::from),
        "Containers": usage.containers.map_or(json!(-1), Value::from),
        "Labels": map_json_or_null(&image.labels),
    });
    if minor < 44 {
        summary["VirtualSize"] = image.size_bytes.into();
    }
    summary
}

/// The document of `GET /images/{name}/json`.
///
/// # Errors
/// When the image's configuration is not JSON.
pub fn inspect(mut detail: v1::ImageDetail, storage_driver: &str, minor: u32) -> Result<Value, Failure> {
    let stored: Value = serde_json::from_slice(&detail.configuration).unwrap_or_default();
    let text = |key: &str| stored[key].as_str().filter(|text| !text.is_empty());
    detail.image.get_or_insert_default().digests.sort();
    let mut document = object(detail)?;
    document["Config"] = config(&stored["config"], minor);
    document["Parent"] = text("parent").unwrap_or_default().into();
    document["DockerVersion"] = text("docker_version").unwrap_or_default().into();
    document["GraphDriver"] = json!({"Name": storage_driver, "Data": {}});
    document["Metadata"] = json!({"LastTagTime": time_text(0)});
    for (field, key) in [("Comment", "comment"), ("Created", "created"), ("OsVersion", "os.version")] {
        if let Some(value) = text(key) {
            document[field] = value.into();
        }
    }
    if minor < 45 {
        document["Container"] = text("container").unwrap_or_default().into();
    }
    // Docker dropped it with 1.45, but Compose 1.29 negotiates the newest version and cannot recreate a container without it.
    document["ContainerConfig"] = config(&stored["container_config"], minor);
    let omitted = [
        ("Descriptor", true),
        ("Variant", document["Variant"] == ""),
        ("VirtualSize", minor >= 44),
        ("Created", minor >= 44 && text("created").is_none()),
    ];
    if let Some(fields) = document.as_object_mut() {
        fields.retain(|field, _| !omitted.contains(&(field.as_str(), true)));
    }
    Ok(document)
}

/// An image's defaults for containers, with the fields that Docker prints even if they are empty.
fn config(stored: &Value, minor: u32) -> Value {
    let mut fields: Map<String, Value> = stored.as_object().cloned().unwrap_or_default();
    let lists = ["Cmd", "Entrypoint", "Env", "Labels", "OnBuild", "Volumes"].map(|field| (field, Value::Null));
    let texts = ["User", "WorkingDir"].map(|field| (field, json!("")));
    let legacy_texts = ["Hostname", "Domainname", "Image"].map(|field| (field, json!("")));
    let legacy_flags = ["AttachStdin", "AttachStdout", "AttachStderr", "Tty", "OpenStdin", "StdinOnce"].map(|field| (field, json!(false)));
    let legacy = legacy_texts.into_iter().chain(legacy_flags).filter(|_| minor < 50);
    fields.retain(|_, value| !value.is_null() && *value != json!({}));
    for (field, empty) in lists.into_iter().chain(texts).chain(legacy) {
        fields.entry(field).or_insert(empty);
    }
    fields.into()
}

/// The document of `GET /images/{name}/history`: newest first. Only the newest step is an image of its own.
#[must_use]
pub fn history(detail: &v1::ImageDetail) -> Value {
    let step = |(position, step): (usize, &v1::ImageStep)| {
        let image = detail.image.as_ref().filter(|_| position == 0);
        json!({
            "Id": image.map_or("<missing>", |image| image.id.as_str()),
            "Tags": image.map(|image| &image.references).filter(|tags| !tags.is_empty()),
            "Created": step.created_ms / 1000,
            "CreatedBy": step.created_by,
            "Size": step.size_bytes,
            "Comment": step.comment,
        })
    };
    detail.history.iter().rev().enumerate().map(step).collect()
}

/// The document of `GET /distribution/{name}/json`.
#[must_use]
pub fn distribution(found: &Distribution) -> Value {
    let platform = |text: &String| {
        let fields = ["os", "architecture", "variant"].into_iter().zip(text.split('/'));
        Value::Object(fields.map(|(field, value)| (field.to_owned(), value.into())).collect())
    };
    json!({
        "Descriptor": {"mediaType": found.media_type, "digest": found.digest, "size": found.size_bytes},
        "Platforms": found.platforms.iter().map(platform).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_entry_has_the_names_that_were_asked_for_and_placeholders_in_old_versions() {
        let image = v1::ImageView {
            references: vec!["db:1".into(), "web:1".into()],
            digests: vec!["db@sha256:a".into(), "web@sha256:b".into()],
            ..Default::default()
        };
        let web = summary(&image, &Shown::parse(&["reference=web".into()], 0).unwrap(), Usage::default(), 50);
        assert_eq!((&web["RepoTags"], &web["RepoDigests"], &web["SharedSize"]), (&json!(["web:1"]), &json!(["web@sha256:b"]), &json!(-1)));
        let dangling = |minor| summary(&v1::ImageView::default(), &Shown::parse(&[], 0).unwrap(), Usage::default(), minor);
        assert_eq!((&dangling(42)["RepoTags"], &dangling(43)["RepoTags"]), (&json!(["<none>:<none>"]), &json!([])));
        assert!(dangling(43).get("VirtualSize").is_some() && dangling(44).get("VirtualSize").is_none());
    }

    #[test]
    fn deprecated_fields_of_the_inspect_document_follow_the_version() {
        let detail = v1::ImageDetail { configuration: r#"{"config": {"Cmd": ["sh"], "Volumes": {}}}"#.into(), ..Default::default() };
        for (pointer, last) in [("/VirtualSize", 43), ("/Created", 43), ("/Container", 44), ("/Config/Hostname", 49)] {
            let has = |minor| inspect(detail.clone(), "overlay2", minor).unwrap().pointer(pointer).is_some();
            assert!(has(last) && !has(last + 1), "{pointer}");
        }
        let config = inspect(detail, "overlay2", 50).unwrap()["Config"].take();
        assert_eq!((&config["Cmd"], config.get("Volumes"), &config["User"]), (&json!(["sh"]), Some(&Value::Null), &json!("")));
    }
}
