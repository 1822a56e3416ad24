//! What a release printed about the objects it stored (`data/NAME.json`), compared with what the current build prints.

use std::{fs, path::Path};

use anyhow::ensure;
use rcon_tests::{Cluster, eventually};
use serde_json::{Value, json};

use super::data_dir;
use crate::compatibility::releases::fixtures;

/// Runs each recorded command on its host, and panics unless the output contains the recorded one.
pub fn assert_as_recorded(cluster: &Cluster, file: &Path) {
    assert_as_recorded_except(cluster, file, |_| false);
}

/// The same, without the records of data that an upgrade removes on purpose.
pub fn assert_as_recorded_except(cluster: &Cluster, file: &Path, is_removed: fn(&Value) -> bool) {
    let mut records: Vec<Value> = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    records.retain(|record| !is_removed(record));
    assert!(!records.is_empty(), "{} is empty", file.display());
    for record in records {
        let [host, command] = ["host", "command"].map(|key| record[key].as_str().unwrap());
        // Containers with a restart policy may still be starting.
        eventually(&format!("`{command}` on {host} prints what {} has", file.display()), || {
            let output = run(cluster, host, command)?;
            let found = match record.get("json") {
                Some(recorded) => differences("", recorded, &serde_json::from_str(&output)?),
                None => differences("", &record["lines"], &output.lines().collect()),
            };
            ensure!(found.is_empty(), "\n  {}", found.join("\n  "));
            Ok(())
        });
    }
}

/// Runs a shell command with `list-tree` on the PATH. The host's data directory is `<data-dir>` in the output.
pub fn run(cluster: &Cluster, host: &str, command: &str) -> anyhow::Result<String> {
    let script = format!("PATH=$0:$PATH; {command}");
    let output = cluster.lab.run(host, &["bash", "-o", "pipefail", "-c", &script, fixtures().to_str().unwrap()])?.success()?;
    Ok(output.replace(data_dir(cluster, host).to_str().unwrap(), "<data-dir>"))
}

/// One message for each value of `recorded` that `current` lacks. Objects may have gained fields; arrays keep length and order.
fn differences(path: &str, recorded: &Value, current: &Value) -> Vec<String> {
    match (recorded, current) {
        (Value::Object(recorded), Value::Object(current)) => {
            let compare = |(key, value): (&String, &Value)| match current.get(key) {
                Some(now) => differences(&format!("{path}.{key}"), value, now),
                None => vec![format!("{path}.{key}: was {value}, is gone")],
            };
            recorded.iter().flat_map(compare).collect()
        }
        (Value::Array(recorded), Value::Array(current)) if recorded.len() == current.len() => {
            let pairs = recorded.iter().zip(current).enumerate();
            pairs.flat_map(|(index, (value, now))| differences(&format!("{path}[{index}]"), value, now)).collect()
        }
        _ if recorded == current => Vec::new(),
        _ => vec![format!("{path}: was {recorded}, is {current}")],
    }
}

#[test]
fn a_stored_value_that_is_lost_or_changed_is_detected_and_a_new_field_is_not() {
    let found = |current| differences("", &json!({"Env": ["A=1"], "User": null}), &current).join("\n");
    assert_eq!(found(json!({"Env": ["A=1"], "User": null, "Added": 1})), "");
    assert_eq!(found(json!({"Env": ["A=2"], "User": null})), r#".Env[0]: was "A=1", is "A=2""#);
    assert_eq!(found(json!({"Env": [], "User": null})), r#".Env: was ["A=1"], is []"#);
    assert_eq!(found(json!({"Env": ["A=1"]})), ".User: was null, is gone");
}
