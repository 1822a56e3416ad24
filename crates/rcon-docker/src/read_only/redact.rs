//! Removes from a document what commonly holds credentials: environment, command lines, probe output, and options of drivers. Pure.

use serde_json::{Map, Value};

/// Fields that are emptied wherever they occur.
const HIDDEN: [&str; 13] =
    ["Env", "Cmd", "Command", "Args", "Entrypoint", "Path", "Test", "Log", "Options", "DriverOpts", "LogConfig", "HttpProxy", "HttpsProxy"];

/// Maps whose keys are the user's, and which proxies and monitors need whole.
const VERBATIM: [&str; 2] = ["Labels", "Attributes"];

/// Redacts one serialised document.
pub fn document(bytes: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut document: Value = serde_json::from_slice(bytes)?;
    redact(&mut document);
    let mut line = serde_json::to_vec(&document)?;
    line.push(b'\n');
    Ok(line)
}

fn redact(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(redact),
        Value::Object(fields) => redact_fields(fields),
        _ => {}
    }
}

fn redact_fields(fields: &mut Map<String, Value>) {
    let is_event = fields.contains_key("Actor");
    for (name, value) in fields {
        match (name.as_str(), value) {
            // The action of an exec event is `exec_start: COMMAND`.
            ("Action" | "status", Value::String(action)) if is_event && action.starts_with("exec_") => {
                action.truncate(action.find(':').unwrap_or(action.len()));
            }
            // These keys are the names of networks, not fields.
            ("Networks", Value::Object(networks)) => networks.values_mut().for_each(redact),
            (name, value) if HIDDEN.contains(&name) => empty(value),
            (name, _) if VERBATIM.contains(&name) => {}
            (_, value) => redact(value),
        }
    }
}

/// Keeps the type, so that clients can still decode the document.
fn empty(value: &mut Value) {
    match value {
        Value::String(text) => text.clear(),
        Value::Array(items) => items.clear(),
        Value::Object(fields) => fields.clear(),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn redacted(mut value: Value) -> Value {
        redact(&mut value);
        value
    }

    #[test]
    fn environment_and_commands_go_at_any_depth_and_labels_stay() {
        let spec = json!({"ContainerSpec": {"Env": ["A=secret"], "Args": ["--password"], "Image": "web"}, "Labels": {"Env": "prod"}});
        let left = json!({"ContainerSpec": {"Env": [], "Args": [], "Image": "web"}, "Labels": {"Env": "prod"}});
        assert_eq!(redacted(json!([{"PreviousSpec": spec, "Command": "login secret"}])), json!([{"PreviousSpec": left, "Command": ""}]));
    }

    #[test]
    fn the_name_of_a_network_is_not_taken_for_a_field() {
        let networks = |options: Value| {
            let endpoint = json!({"IPAddress": "10.0.0.2", "DriverOpts": options});
            json!({"Networks": {"Test": endpoint, "Labels": endpoint}})
        };
        assert_eq!(redacted(networks(json!({"token": "secret"}))), networks(json!({})));
    }

    #[test]
    fn an_exec_event_loses_its_command_and_a_health_event_keeps_its_status() {
        let event = |action: &str| json!({"Action": action, "status": action, "Actor": {"Attributes": {"name": "web"}}});
        assert_eq!(redacted(event("exec_start: psql secret")), event("exec_start"));
        assert_eq!(redacted(event("health_status: healthy")), event("health_status: healthy"));
    }
}
