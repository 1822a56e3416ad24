//! Reduces a document to what `shown.txt` lists, and an event stream to the listed events. Pure.

use std::{collections::BTreeMap, sync::LazyLock};

use serde_json::Value;

/// The type of an event in `shown.txt`.
pub const EVENT: &str = "Event";

/// The actions of the events that are shown, by their type. Their attributes are labels, names, ids and states.
const EVENTS: [(&str, &str); 8] = [
    (
        "container",
        "create start restart stop kill die oom destroy pause unpause rename update prune attach detach resize top export archive-path \
         extract-to-dir health_status exec_create exec_start exec_detach exec_die",
    ),
    ("image", "pull push import load save tag untag delete prune"),
    ("volume", "create mount unmount destroy prune"),
    ("network", "create connect disconnect update remove destroy prune"),
    ("service", "create update remove"),
    ("node", "create update remove"),
    ("secret", "create update remove"),
    ("config", "create update remove"),
];

/// The actions that keep what follows their colon. That of an exec event is a command line.
const WHOLE_ACTIONS: [&str; 3] = ["health_status: starting", "health_status: healthy", "health_status: unhealthy"];

/// The listed fields of a type, each with its own type if it is an object.
type Fields = BTreeMap<&'static str, Option<&'static str>>;

static TYPES: LazyLock<BTreeMap<&str, Fields>> = LazyLock::new(|| {
    let (mut types, mut current) = (BTreeMap::<&str, Fields>::new(), "");
    for line in include_str!("shown.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if line.starts_with(' ') {
            let fields =
                line.split_whitespace().map(|field| field.split_once(':').map_or((field, None), |(name, kind)| (name, Some(kind))));
            types.entry(current).or_default().extend(fields);
        } else {
            current = line;
        }
    }
    types
});

/// Redacts one serialised document of a type in `shown.txt`, or a list of them. Nothing is left of an event that is not shown.
pub fn document(bytes: &[u8], kind: &str) -> serde_json::Result<Vec<u8>> {
    let mut document: Value = serde_json::from_slice(bytes)?;
    if kind == EVENT && redact_action(&mut document).is_none() {
        return Ok(Vec::new());
    }
    redact(&mut document, Some(kind));
    let mut line = serde_json::to_vec(&document)?;
    line.push(b'\n');
    Ok(line)
}

/// `None` for an event that is not listed.
fn redact_action(event: &mut Value) -> Option<()> {
    let (_, actions) = EVENTS.iter().find(|(kind, _)| event["Type"] == *kind)?;
    let whole = event["Action"].as_str()?;
    let listed = actions.split_whitespace().find(|action| whole.split(':').next() == Some(*action))?;
    let shown = WHOLE_ACTIONS.into_iter().find(|action| *action == whole).unwrap_or(listed);
    for field in ["Action", "status"] {
        if let Some(action) = event.get_mut(field) {
            *action = shown.into();
        }
    }
    Some(())
}

/// Redacts the value of a listed field: an object of type `kind`, or text if there is no type.
fn redact(value: &mut Value, kind: Option<&str>) {
    match (value, kind) {
        (Value::Array(items), _) => items.iter_mut().for_each(|item| redact(item, kind)),
        (Value::Object(fields), Some(kind)) => {
            for (name, value) in fields {
                match TYPES.get(kind).and_then(|listed| listed.get(name.as_str()).or_else(|| listed.get("*"))) {
                    Some(kind) => redact(value, *kind),
                    None => empty(value),
                }
            }
        }
        (Value::String(_), None) => {}
        (value, _) => empty(value),
    }
}

/// Keeps the type, so that clients can still decode the document.
fn empty(value: &mut Value) {
    match value {
        Value::String(text) => text.clear(),
        Value::Array(items) => items.clear(),
        Value::Object(fields) => fields.clear(),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn redacted(value: &Value, kind: &str) -> Value {
        serde_json::from_slice(&document(value.to_string().as_bytes(), kind).unwrap()).unwrap_or_default()
    }

    #[test]
    fn every_type_that_is_named_is_defined() {
        let of_routes = super::super::READABLE.iter().map(|(_, kind)| *kind);
        for kind in TYPES.values().flat_map(Fields::values).flatten().copied().chain(of_routes) {
            assert!(TYPES.contains_key(kind), "{kind}");
        }
    }

    #[test]
    fn only_listed_text_is_shown_and_labels_stay() {
        let task = |text: &str, list: Value, object: Value| {
            let container = json!({"Env": list, "Image": "web", "Labels": {"Env": "prod"}, "NewText": text, "NewObject": object});
            json!([{"Slot": 1, "Name": object, "Status": {"State": "failed", "Err": text}, "Spec": {"ContainerSpec": container}}])
        };
        let whole = task("secret", json!(["A=secret"]), json!({"Name": "secret"}));
        assert_eq!(redacted(&whole, "Task"), task("", json!([]), json!({})));
    }

    #[test]
    fn the_name_of_a_network_is_not_taken_for_a_field() {
        let networks = |options: Value| {
            let endpoint = json!({"IPAddress": "10.0.0.2", "DriverOpts": options});
            json!({"NetworkSettings": {"Networks": {"Test": endpoint, "Labels": endpoint}}})
        };
        assert_eq!(redacted(&networks(json!({"token": "secret"})), "Container"), networks(json!({})));
    }

    #[test]
    fn an_exec_event_loses_its_command_a_health_event_keeps_its_status_and_an_unknown_event_is_dropped() {
        let event =
            |action: &str| json!({"Type": "container", "Action": action, "status": action, "Actor": {"Attributes": {"name": "web"}}});
        assert_eq!(redacted(&event("exec_start: psql secret"), EVENT), event("exec_start"));
        assert_eq!(redacted(&event("health_status: healthy"), EVENT), event("health_status: healthy"));
        assert_eq!(redacted(&event("something_new: secret"), EVENT), Value::Null);
    }
}
