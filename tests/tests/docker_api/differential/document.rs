//! The part of an inspect document that says what a container was created with.

use std::{collections::BTreeMap, sync::LazyLock};

use regex::Regex;
use serde_json::{Value, json};

use super::recorder::Request;

/// The fields of an endpoint that a client sets.
const ENDPOINT_FIELDS: [&str; 5] = ["IPAMConfig", "Links", "Aliases", "DriverOpts", "GwPriority"];

/// The request with which Watchtower and similar tools create a container again.
pub fn recreation(inspected: &Value) -> Request {
    let mut body = inspected["Config"].clone();
    body["HostConfig"] = inspected["HostConfig"].clone();
    body["NetworkingConfig"] = json!({ "EndpointsConfig": inspected["NetworkSettings"]["Networks"] });
    Request { query: format!("?name={}", inspected["Name"].as_str().unwrap()), body }
}

/// The paths at which two documents differ, with both values.
pub fn differences(left: &Value, right: &Value) -> BTreeMap<String, (String, String)> {
    let (left, right) = (settings(left), settings(right));
    let value = |settings: &BTreeMap<String, String>, path: &str| settings.get(path).cloned().unwrap_or_else(|| "nothing".to_owned());
    let paths = left.keys().chain(right.keys()).filter(|path| left.get(*path) != right.get(*path));
    paths.map(|path| (path.clone(), (value(&left, path), value(&right, path)))).collect()
}

/// Values by path, without empty ones and with ids, the hosts' names and the container's name masked.
fn settings(inspected: &Value) -> BTreeMap<String, String> {
    static ID: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\b([0-9a-f]{64}|[0-9a-f]{12}|h[12])\b").unwrap());
    let mut values = BTreeMap::new();
    for section in ["Path", "Args", "Config", "HostConfig"] {
        flatten(section.to_owned(), &inspected[section], &mut values);
    }
    for mount in inspected["Mounts"].as_array().into_iter().flatten() {
        let mut mount = mount.clone();
        if mount["Type"] == "volume" {
            mount["Source"] = Value::Null;
        }
        flatten(format!("Mounts.{}", mount["Destination"].as_str().unwrap()), &mount, &mut values);
    }
    for (network, endpoint) in inspected["NetworkSettings"]["Networks"].as_object().into_iter().flatten() {
        values.insert(format!("Networks.{network}"), "an endpoint".to_owned());
        ENDPOINT_FIELDS.iter().for_each(|field| flatten(format!("Networks.{network}.{field}"), &endpoint[field], &mut values));
    }
    let name = format!("{}/", inspected["Name"].as_str().unwrap());
    values.into_iter().map(|(path, value)| (path, ID.replace_all(&value, "ID").replace(&name, "/NAME/"))).collect()
}

fn flatten(path: String, value: &Value, values: &mut BTreeMap<String, String>) {
    let is_set_of_keys = path == "Config.Volumes" || path == "Config.ExposedPorts";
    match value {
        Value::Object(fields) if !is_set_of_keys => {
            fields.iter().for_each(|(name, field)| flatten(format!("{path}.{name}"), field, values));
        }
        _ if [Value::Null, json!([]), json!({}), json!(""), json!(0), json!(false)].contains(value) => {}
        _ => drop(values.insert(path, value.to_string())),
    }
}
