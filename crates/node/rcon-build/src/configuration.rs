//! The configuration of a built image: Buildah's, with the request's labels and without the traces of its working containers.

use std::collections::BTreeMap;

use rcon_types::{Failure, FailureKind};
use serde_json::{Value, json};

use crate::cache_key;

/// The `ONBUILD` instructions in the configuration of a base image.
#[must_use]
pub fn triggers(configuration: &[u8]) -> Vec<String> {
    let document: Value = serde_json::from_slice(configuration).unwrap_or_default();
    document["config"]["OnBuild"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_ascii_uppercase).collect()
}

/// Completes a configuration. The same input gives the same bytes, and so the same image id.
///
/// Labels are set here, because some releases of Buildah expand variables in the values of `--label`. `platform` is
/// [`crate::Plan::scratch_platform`].
///
/// # Errors
/// When it is not a JSON object.
pub fn complete(configuration: &[u8], labels: &BTreeMap<String, String>, platform: Option<&str>) -> Result<Vec<u8>, Failure> {
    let mut fields: serde_json::Map<String, Value> = serde_json::from_slice(configuration)
        .map_err(|error| Failure::from_error(FailureKind::Internal, &error).during("Buildah wrote a malformed image configuration"))?;
    fields.retain(|key, _| !["parent", "container", "container_config"].contains(&key.as_str()));
    if let Some(platform) = platform {
        fields.remove("variant");
        fields.extend(["os", "architecture", "variant"].map(str::to_owned).into_iter().zip(platform.split('/').map(Value::from)));
    }
    // Buildah leaves the list out if no step has added a file.
    if let Some(rootfs) = fields.get_mut("rootfs").and_then(Value::as_object_mut).filter(|rootfs| !rootfs.contains_key("diff_ids")) {
        rootfs.insert("diff_ids".to_owned(), json!([]));
    }
    let mut config = fields.get("config").and_then(Value::as_object).cloned().unwrap_or_default();
    config.remove("Hostname");
    if let Some(Value::Object(ports)) = config.get_mut("ExposedPorts") {
        *ports = ports.keys().flat_map(|ports| single_ports(ports)).map(|port| (port, json!({}))).collect();
    }
    let mut history = fields.get("history").and_then(Value::as_array).cloned().unwrap_or_default();
    for step in history.iter_mut().filter_map(Value::as_object_mut) {
        if let Some(Value::String(instruction)) = step.get_mut("created_by") {
            *instruction = cache_key::remove(instruction);
        }
        step.retain(|key, value| key != "comment" || !value.as_str().is_some_and(|comment| comment.starts_with("FROM ")));
    }
    if !labels.is_empty() {
        let mut all = config.get("Labels").and_then(Value::as_object).cloned().unwrap_or_default();
        all.extend(labels.iter().map(|(name, value)| (name.clone(), value.as_str().into())));
        config.insert("Labels".to_owned(), all.into());
        let instruction = labels.iter().fold("LABEL".to_owned(), |text, (name, value)| format!("{text} {name}={value}"));
        history.push(json!({"created": fields.get("created"), "created_by": instruction, "empty_layer": true}));
    }
    fields.extend([("config".to_owned(), Value::from(config)), ("history".to_owned(), Value::from(history))]);
    let mut document = Value::Object(fields);
    document.sort_all_objects();
    Ok(document.to_string().into_bytes())
}

/// Buildah keeps a range such as `7000-7002/tcp` as one key, which Docker's format does not allow.
fn single_ports(key: &str) -> Vec<String> {
    let expanded = || -> Option<Vec<String>> {
        let (range, protocol) = key.split_once('/')?;
        let (first, last) = range.split_once('-')?;
        Some((first.parse::<u16>().ok()?..=last.parse::<u16>().ok()?).map(|port| format!("{port}/{protocol}")).collect())
    };
    expanded().filter(|ports| !ports.is_empty()).unwrap_or_else(|| vec![key.to_owned()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_exposed_ports_becomes_single_ports() {
        let written = json!({"config": {"ExposedPorts": {"7000-7001/udp": {}, "80/tcp": {}}}});
        let completed: Value = serde_json::from_slice(&complete(written.to_string().as_bytes(), &BTreeMap::new(), None).unwrap()).unwrap();
        assert_eq!(completed["config"]["ExposedPorts"], json!({"7000/udp": {}, "7001/udp": {}, "80/tcp": {}}));
    }

    #[test]
    fn labels_are_literal_and_only_buildahs_own_fields_go() {
        let instruction = format!("ENV {}B=$A", cache_key::variable(&cache_key::hash(["a"])));
        let written = json!({
            "created": "then", "parent": "sha256:1", "container": "2",
            "config": {"Hostname": "3", "Healthcheck": {"Test": ["NONE"]}, "Labels": {"a": "1", "b": "1"}},
            "history": [{"comment": "Imported"}, {"created_by": instruction, "comment": "FROM c2a1"}],
        });
        let completed = complete(written.to_string().as_bytes(), &[("b".to_owned(), "$apr1$x".to_owned())].into(), None).unwrap();
        let expected = json!({
            "created": "then",
            "config": {"Healthcheck": {"Test": ["NONE"]}, "Labels": {"a": "1", "b": "$apr1$x"}},
            "history": [{"comment": "Imported"}, {"created_by": "ENV B=$A"}, {"created": "then", "created_by": "LABEL b=$apr1$x", "empty_layer": true}],
        });
        assert_eq!(serde_json::from_slice::<Value>(&completed).unwrap(), expected);
        assert_eq!(complete(&completed, &BTreeMap::new(), None).unwrap(), completed);
    }

    #[test]
    fn an_empty_image_gets_its_platform_and_a_list_of_layers() {
        let written = br#"{"architecture": "arm", "variant": "v7", "rootfs": {"type": "layers"}}"#;
        let completed: Value = serde_json::from_slice(&complete(written, &BTreeMap::new(), Some("linux/amd64")).unwrap()).unwrap();
        assert!(completed["architecture"] == "amd64" && completed["variant"].is_null(), "{completed}");
        assert_eq!(completed["rootfs"]["diff_ids"], json!([]));
    }
}
