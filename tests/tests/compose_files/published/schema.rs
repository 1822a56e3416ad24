//! rcon's keys against the JSON schema of the Compose Specification, which the Compose program embeds.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use rcon_lab::Binaries;
use rcon_tests::{Client, machine_can};
use regex::bytes::Regex;
use serde_json::{Deserializer, Value, json};

/// A step of a path that stands for an item of a list.
const ITEM: &str = "[]";
/// A step of a path that stands for a name of the user's choice.
const NAME: &str = "a";
/// The errors for a key that is not known, or is below a value that rcon takes only in another form.
const ERRORS: [&str; 4] = ["unknown key", "expected a mapping", "expected a list", "expected a single value"];

#[test]
#[ignore = "runs `stack config` for each of some hundred keys; `./dev test --only compose` runs it"]
fn every_key_in_the_schema_of_the_compose_program_is_known() {
    let Some(compose) = machine_can().then(|| Client::CurrentCompose.find_or_skip()).flatten() else { return };
    let schema = embedded_schema(&compose);
    let keys: BTreeSet<Vec<&str>> = keys_below(&schema, &schema).into_iter().collect();
    assert!(keys.contains(&vec!["services", NAME, "volumes", ITEM, "bind", "propagation"]), "the schema has another layout: {keys:?}");
    assert!(error_for(&["services", NAME, "volumes", ITEM, "bind", "no_such_key"]).is_some());

    let errors = Vec::from_iter(keys.iter().filter_map(|key| error_for(key)));
    assert!(errors.is_empty(), "add these to rcon-compose/src/schema/keys.rs:\n{}", errors.join("\n"));
}

fn embedded_schema(program: &Path) -> Value {
    let bytes = fs::read(program).unwrap();
    let title = Regex::new(r#""title": *"Compose Specification""#).unwrap().find(&bytes).expect("the program embeds the schema");
    // Only scalars precede the title.
    let start = bytes[..title.start()].iter().rposition(|byte| *byte == b'{').unwrap();
    Deserializer::from_slice(&bytes[start..]).into_iter::<Value>().next().unwrap().unwrap()
}

/// The path of each key that `part` of the schema allows, at any depth. Extensions are left out.
fn keys_below<'a>(schema: &'a Value, part: &'a Value) -> Vec<Vec<&'a str>> {
    let below = |step: &'a str, part: &'a Value| keys_below(schema, part).into_iter().map(move |path| [vec![step], path].concat());
    let entries = |keyword: &str| part.get(keyword).and_then(Value::as_object).into_iter().flatten();
    let mut keys = Vec::new();
    if let Some(reference) = part["$ref"].as_str() {
        keys.extend(keys_below(schema, schema.pointer(reference.trim_start_matches('#')).unwrap()));
    }
    for alternative in ["oneOf", "anyOf", "allOf"].into_iter().filter_map(|keyword| part[keyword].as_array()).flatten() {
        keys.extend(keys_below(schema, alternative));
    }
    for (key, value) in entries("properties") {
        keys.push(vec![key.as_str()]);
        keys.extend(below(key.as_str(), value));
    }
    for (_, value) in entries("patternProperties").filter(|(pattern, _)| !pattern.starts_with("^x-")) {
        keys.extend(below(NAME, value));
    }
    for (keyword, step) in [("additionalProperties", NAME), ("items", ITEM)] {
        keys.extend(part.get(keyword).into_iter().flat_map(|value| below(step, value)));
    }
    keys
}

/// What `stack config` has against a file that has only this key, without a value.
fn error_for(key: &[&str]) -> Option<String> {
    let document = key.iter().rev().fold(Value::Null, |value, &step| if step == ITEM { json!([value]) } else { json!({ step: value }) });
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("compose.yaml"), document.to_string()).unwrap();
    let mut command = Command::new(Binaries::find().unwrap().program("rconctl"));
    let output = command.args(["stack", "config", "-c", "compose.yaml"]).current_dir(directory.path()).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(matches!(output.status.code(), Some(0 | 1)), "{document}: {}: {stderr}", output.status);
    stderr.lines().find(|line| ERRORS.iter().any(|error| line.contains(error))).map(str::to_owned)
}
