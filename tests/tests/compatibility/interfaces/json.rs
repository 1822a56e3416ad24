//! The fields of everything that is printed as JSON, with their types.

use rcon_tests::{Cluster, eventually};
use serde_json::{Deserializer, Value, json};

use super::{
    facts::Facts,
    sample_cluster::{CLIENT_CONFIG, METRICS_ADDRESS},
};

/// Arguments of `rconctl` on the manager. `--format json` is added.
const ON_MANAGER: &[&str] = &[
    "config inspect settings",
    "config ls",
    "container inspect --size rich",
    "container inspect plain",
    "context inspect prod",
    "context ls",
    "doctor",
    "events --since 1h --until 0s --filter type=config",
    "events --since 1h --until 0s --filter type=container",
    "events --since 1h --until 0s --filter type=image",
    "events --since 1h --until 0s --filter type=network",
    "events --since 1h --until 0s --filter type=node",
    "events --since 1h --until 0s --filter type=secret",
    "events --since 1h --until 0s --filter type=service",
    "events --since 1h --until 0s --filter type=volume",
    "image history rich:1",
    "image inspect rich:1",
    "image ls",
    "info",
    "inspect app.1",
    "inspect pending.1",
    "network doctor rich peer",
    "network inspect host",
    "network inspect local",
    "network inspect overlay",
    "network ls",
    "network top --no-stream",
    "node inspect h1",
    "node inspect h2",
    "node ls",
    "node ps h1",
    "ps --all --size",
    "ps --cluster",
    "secret inspect password",
    "secret ls",
    "service inspect app",
    "service inspect job",
    "service inspect nightly",
    "service inspect shop_agent",
    "service ls",
    "service ps app",
    "stack ls",
    "stack ps shop",
    "stack services shop",
    "stats --no-stream",
    "system df",
    "version",
    "volume inspect data",
    "volume ls",
];

/// The same on the worker, which knows less.
const ON_WORKER: &[&str] = &["info", "network inspect overlay"];

/// Fields whose presence or type depends on the machine or the moment.
const UNSTABLE: &[&str] = &["doctor .Fix", "info .Warnings[]", "info (worker) .Warnings[]"];

/// Runs the commands in the sample cluster.
pub fn observe(cluster: &Cluster) -> Facts {
    let mut facts = observe_commands(cluster, &[("h1", "", ON_MANAGER), ("h2", " (worker)", ON_WORKER)]);
    for path in ["/healthz", "/livez", "/readyz"] {
        let url = format!("http://{METRICS_ADDRESS}{path}");
        let body = eventually(path, || Ok(cluster.lab.run("h1", &["busybox", "wget", "-qO-", &url])?.success()?));
        describe_output(&format!("GET {path}"), &body, &mut facts);
    }
    facts
}

/// Runs lists of commands. Each has its host, and a suffix for its subjects.
pub fn observe_commands(cluster: &Cluster, lists: &[(&str, &str, &[&str])]) -> Facts {
    let mut facts = Facts::default();
    for &(host, suffix, commands) in lists {
        for command in commands {
            let arguments: Vec<&str> =
                ["env", CLIENT_CONFIG, "rconctl"].into_iter().chain(command.split(' ')).chain(["--format", "json"]).collect();
            // The exit code of a doctor is its verdict on the machine. A command that fails otherwise shows as missing fields.
            let finished = cluster.lab.run(host, &arguments).unwrap();
            eprint!("{}", finished.stderr);
            describe_output(&format!("{command}{suffix}"), &finished.stdout, &mut facts);
        }
    }
    UNSTABLE.iter().for_each(|field| facts.remove_subjects(field));
    facts
}

/// `output` is one JSON document, or one a line.
pub fn describe_output(source: &str, output: &str, facts: &mut Facts) {
    for document in Deserializer::from_str(output).into_iter::<Value>() {
        describe(source, "", &document.unwrap_or_else(|error| panic!("`{source}` prints no JSON: {error}")), facts);
    }
}

/// Paths are written as in jq; `*` stands for a key that is an id.
fn describe(source: &str, path: &str, value: &Value, facts: &mut Facts) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "float",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(elements) => {
            elements.iter().for_each(|element| describe(source, &format!("{path}[]"), element, facts));
            "array"
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                let is_id = matches!(key.len(), 25 | 64) && key.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase());
                describe(source, &format!("{path}.{}", if is_id { "*" } else { key }), field, facts);
            }
            "object"
        }
    };
    facts.add(format!("{source} {}", if path.is_empty() { "." } else { path }), kind);
}

#[test]
fn a_json_field_that_disappears_or_changes_its_type_is_detected() {
    let facts = |document: Value| {
        let mut facts = Facts::default();
        describe_output("ps", &document.to_string(), &mut facts);
        facts
    };
    let broken = |document| facts(json!({"Mounts": [{"Size": 1}]})).broken_by(&facts(document)).join("\n");
    assert_eq!(broken(json!({"Mounts": [{"Size": 2, "Added": true}]})), "");
    assert_eq!(broken(json!({"Mounts": [{"size": 1}]})), "ps .Mounts[].Size: was `integer`, is gone");
    assert_eq!(broken(json!({"Mounts": [{"Size": "1"}]})), "ps .Mounts[].Size: was `integer`, is `string`");
    assert_eq!(broken(json!({"Mounts": [{"Size": 1.0}]})), "ps .Mounts[].Size: was `integer`, is `float`");
    assert!(broken(json!({"Mounts": null})).starts_with("ps .Mounts: was `array`, is `null`"));
    assert!(broken(json!([{"Mounts": [{"Size": 1}]}])).starts_with("ps .: was `object`, is `array`"));
}
