//! Volumes in the Docker Engine API. A parameter `minor` is the N of the API version 1.N.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_rules::text::{map_json, map_json_or_null, time_text};
use rcon_types::{Failure, FailureKind};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};

/// The label by which Docker marks anonymous volumes since version 1.42.
const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";

/// The body of `POST /volumes/create`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CreateRequest {
    name: String,
    driver: String,
    driver_opts: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
    cluster_volume_spec: Option<IgnoredAny>,
}

impl CreateRequest {
    /// The request in rcon's terms.
    ///
    /// # Errors
    /// When it is for a cluster volume.
    pub fn into_wire(self, minor: u32) -> Result<v1::CreateVolumeRequest, Failure> {
        if minor >= 42 && self.cluster_volume_spec.is_some() {
            let failure = Failure::new(FailureKind::Unimplemented, "ClusterVolumeSpec is not supported: rcon has no CSI volumes");
            return Err(failure.hint("use a volume plugin, or the local driver with an NFS mount"));
        }
        Ok(v1::CreateVolumeRequest { name: self.name, driver: self.driver, options: self.driver_opts, labels: self.labels, created_ms: 0 })
    }
}

/// The document of a volume.
#[must_use]
pub fn document(volume: &v1::VolumeView, minor: u32) -> Value {
    let mut labels = volume.labels.clone();
    labels.extend((volume.anonymous && minor >= 42).then(|| (ANONYMOUS_LABEL.to_owned(), String::new())));
    let mut document = json!({
        "Name": volume.name,
        "Driver": volume.driver,
        "Mountpoint": volume.mountpoint,
        // In whole seconds: some clients cannot parse a fraction here.
        "CreatedAt": time_text(volume.created_ms / 1000 * 1000),
        "Labels": map_json_or_null(&labels),
        "Options": map_json_or_null(&volume.options),
        "Scope": "local",
    });
    if !volume.status.is_empty() {
        document["Status"] = map_json(&volume.status);
    }
    document
}

/// The same with `UsageData`, for `GET /system/df`.
#[must_use]
pub fn usage(usage: &v1::VolumeUsage, minor: u32) -> Value {
    let volume = usage.volume.clone().unwrap_or_default();
    let mut document = document(&volume, minor);
    let size = if volume.driver == "local" { json!(usage.size_bytes) } else { json!(-1) };
    document["UsageData"] = json!({"RefCount": volume.users.len(), "Size": size});
    document
}

#[cfg(test)]
mod tests {
    use rcon_types::go_json;

    use super::*;

    #[test]
    fn a_cluster_volume_is_refused_and_a_null_specification_is_none() {
        let convert = |body: Value| go_json::from_value::<CreateRequest>(body).unwrap().into_wire(50);
        assert_eq!(convert(json!({"Name": "v", "ClusterVolumeSpec": {}})).unwrap_err().kind, FailureKind::Unimplemented);
        assert_eq!(convert(json!({"name": "v", "Labels": null, "ClusterVolumeSpec": null})).unwrap().name, "v");
    }

    #[test]
    fn anonymous_volumes_are_labelled_since_1_42() {
        let volume = v1::VolumeView { anonymous: true, created_ms: 1500, ..Default::default() };
        assert_eq!((&document(&volume, 41)["Labels"], &document(&volume, 42)["Labels"]), (&Value::Null, &json!({ ANONYMOUS_LABEL: "" })));
        assert_eq!(document(&volume, 50)["CreatedAt"], "1970-01-01T00:00:01Z");
    }
}
