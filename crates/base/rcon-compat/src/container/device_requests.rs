//! Requests for CDI devices as Docker writes them: `--gpus`, `--device` with a CDI name, and `DeviceRequests`.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1;
use rcon_types::{
    Failure, csv,
    device::{DeviceRequest, split_name},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::invalid;

/// An entry of `HostConfig.DeviceRequests`. Lists are options, as inspect tells `null` from `[]`.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct ApiRequest {
    driver: String,
    count: i64,
    #[serde(rename = "DeviceIDs")]
    device_ids: Option<Vec<String>>,
    capabilities: Option<Vec<Vec<String>>>,
    options: Option<BTreeMap<String, String>>,
}

impl ApiRequest {
    pub(crate) fn to_wire(&self) -> v1::DeviceRequest {
        let request = DeviceRequest {
            driver: self.driver.clone(),
            count: self.count,
            device_ids: self.device_ids.clone().unwrap_or_default(),
            capabilities: self.capabilities.clone().unwrap_or_default(),
            options: self.options.clone().unwrap_or_default(),
        };
        request.into()
    }

    pub(crate) fn has_options(&self) -> bool {
        self.options.as_ref().is_some_and(|options| !options.is_empty())
    }
}

/// `DeviceRequests` as inspect shows them; `null` for none.
#[must_use]
pub fn objects(requests: &[v1::DeviceRequest]) -> Value {
    let object = |request: &v1::DeviceRequest| {
        let DeviceRequest { driver, count, device_ids, capabilities, options } = request.clone().into();
        json!(ApiRequest {
            driver,
            count,
            // Docker's client sends an empty map with `--gpus`, and none with `--device`.
            options: Some(options).filter(|options| !options.is_empty() || !capabilities.is_empty()),
            device_ids: Some(device_ids).filter(|ids| !ids.is_empty()),
            capabilities: Some(capabilities).filter(|capabilities| !capabilities.is_empty()),
        })
    };
    if requests.is_empty() { Value::Null } else { requests.iter().map(object).collect() }
}

/// Separates the values of `--device` into one request for those that are CDI names, and the others.
#[must_use]
pub fn split_devices(values: &[String]) -> (Option<v1::DeviceRequest>, Vec<String>) {
    let (names, others): (Vec<String>, Vec<String>) = values.iter().cloned().partition(|value| split_name(value).is_some());
    ((!names.is_empty()).then(|| DeviceRequest::of_names(names).into()), others)
}

/// Parses `--gpus`: `all`, a count, or comma-separated `count`, `device`, `driver`, `capabilities` and `options`.
///
/// # Errors
/// When a key is unknown or repeated, or the values contradict each other.
pub fn gpus(text: &str) -> Result<v1::DeviceRequest, Failure> {
    let refuse = |reason: &str| {
        invalid(format!("--gpus: `{}`: {reason}", text.escape_debug()))
            .hint("write all, a count, or device=0; a list needs quotes that the shell leaves in place, as in '\"device=0,1\"'")
    };
    let list = |value: &str| value.split(',').map(str::to_owned).collect::<Vec<_>>();
    let (mut request, mut capabilities, mut seen) = (DeviceRequest::default(), Vec::new(), BTreeSet::new());
    for field in csv::fields(text).ok_or_else(|| refuse("its quotes are not around whole fields"))? {
        let (key, value) = field.split_once('=').unwrap_or(("count", &field));
        if !seen.insert(key.to_owned()) {
            return Err(refuse(&format!("it has more than one {}", key.escape_debug())));
        }
        match key {
            "driver" => value.clone_into(&mut request.driver),
            "count" if value == "all" => request.count = -1,
            "count" => request.count = value.parse().map_err(|_| refuse("the count must be a number or `all`"))?,
            "device" => request.device_ids = list(value),
            "capabilities" => capabilities = list(value),
            "options" => {
                let pairs = csv::fields(value).ok_or_else(|| refuse("the quotes of its options are not around whole fields"))?;
                let pairs = pairs.iter().map(|pair| pair.split_once('=').unwrap_or((pair, "")));
                request.options = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            }
            _ => return Err(refuse("the keys are count, device, driver, capabilities and options")),
        }
    }
    if !seen.contains("count") && request.device_ids.is_empty() {
        request.count = 1;
    }
    capabilities.push("gpu".to_owned());
    request.capabilities = vec![capabilities];
    request.check().map_err(|reason| refuse(&reason))?;
    Ok(request.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gpus_are_written_as_in_docker() {
        for (text, field, expected) in [
            ("all", "Count", json!(-1)),
            ("2", "Count", json!(2)),
            ("driver=nvidia", "Count", json!(1)),
            ("count=all,driver=amd", "Driver", json!("amd")),
            ("device=GPU-a", "Count", json!(0)),
            (r#""device=0,1""#, "DeviceIDs", json!(["0", "1"])),
            (r#"all,"capabilities=compute,utility""#, "Capabilities", json!([["compute", "utility", "gpu"]])),
            (r#""options=a=1,""b=2,3""",1"#, "Options", json!({"a": "1", "b": "2,3"})),
        ] {
            assert_eq!(objects(&[gpus(text).unwrap()])[0][field], expected, "{text}");
        }
        for text in ["", "some", "1,2", "device=0,1", "colour=red", r#""device=0"#, r#"device="0""#, r#""all"x"#] {
            assert!(gpus(text).is_err(), "{text}");
        }
    }

    #[test]
    fn cdi_names_among_devices_become_one_request() {
        let (request, others) = split_devices(&["a.com/gpu=0:1", "/dev/a=b", "a.com/gpu=1"].map(String::from));
        let expected =
            json!({"Driver": "cdi", "Count": 0, "DeviceIDs": ["a.com/gpu=0:1", "a.com/gpu=1"], "Capabilities": null, "Options": null});
        assert_eq!((objects(request.as_slice()), others), (json!([expected]), vec!["/dev/a=b".to_owned()]));
    }
}
