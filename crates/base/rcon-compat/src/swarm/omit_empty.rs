//! Go's `omitempty`, which clients rely on when they compare a specification with what they sent.

use serde::Serialize;
use serde_json::Value;

/// Fields that Docker shows even where they are zero or false: pointers, and those without `omitempty`.
const SHOWN_WHEN_ZERO: [&str; 12] = [
    "Delay",
    "ForceUpdate",
    "Hard",
    "Init",
    "MaxAttempts",
    "MaxConcurrent",
    "Parallelism",
    "Replicas",
    "Soft",
    "StopGracePeriod",
    "TotalCompletions",
    "Window",
];

/// Maps with the user's keys. They go when they are empty, and are not looked into.
const MAPS: [&str; 4] = ["DriverOpts", "Labels", "Options", "Sysctls"];

/// A value as JSON, without its empty fields. Empty objects stay, as behind Go's pointers.
pub(super) fn to_json(value: &impl Serialize) -> Value {
    let mut json = serde_json::to_value(value).unwrap_or_default();
    prune(&mut json);
    json
}

fn prune(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(prune),
        Value::Object(fields) => fields.retain(|name, value| match value {
            Value::Null => false,
            Value::Bool(is_set) => *is_set || SHOWN_WHEN_ZERO.contains(&name.as_str()),
            Value::Number(number) => number.as_u64() != Some(0) || SHOWN_WHEN_ZERO.contains(&name.as_str()),
            Value::String(text) => !text.is_empty(),
            Value::Array(items) if items.is_empty() => false,
            Value::Object(map) if MAPS.contains(&name.as_str()) => !map.is_empty(),
            Value::Array(_) | Value::Object(_) => {
                prune(value);
                true
            }
        }),
        _ => {}
    }
}
