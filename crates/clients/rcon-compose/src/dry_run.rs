//! Prints the answer to a dry run: a line for each object, and below a service the fields of `service inspect` that differ.

use std::collections::{BTreeMap, BTreeSet};

use rcon_compat::service::service_spec;
use rcon_proto::v1::{self, ObjectAction};
use rcon_types::text::escape_controls;
use serde_json::Value;

/// Lists that are shown whole, since their items mean little alone.
const ORDERED: [&str; 3] = [".Args", ".Command", ".Test"];

/// What a deploy or a rollback would change, as lines. Empty if that is nothing.
#[must_use]
pub fn describe_changes(objects: &[v1::PlannedObject]) -> String {
    objects.iter().flat_map(object_lines).map(|line| escape_controls(&line).into_owned() + "\n").collect()
}

/// The word for a kind of object.
#[must_use]
pub const fn noun(kind: v1::ObjectKind) -> &'static str {
    match kind {
        v1::ObjectKind::Service => "service",
        v1::ObjectKind::Network => "network",
        v1::ObjectKind::Secret => "secret",
        v1::ObjectKind::Config => "config",
        v1::ObjectKind::Variable => "variable",
    }
}

fn object_lines(object: &v1::PlannedObject) -> Vec<String> {
    let (sign, detail) = match (object.action(), &object.current_spec, &object.spec) {
        (ObjectAction::Unchanged, ..) => return Vec::new(),
        (ObjectAction::Update, Some(current), Some(next)) => return service_lines(object, current, next),
        (ObjectAction::Update, ..) => ('~', object.detail.as_str()),
        (ObjectAction::Create, ..) => ('+', object.detail.as_str()),
        (ObjectAction::Remove, ..) => ('-', object.detail.as_str()),
        (ObjectAction::Encrypt, ..) => ('~', "encrypts it"),
        (ObjectAction::KeepPlain, ..) => ('~', "keeps it plain"),
    };
    let line = format!("{sign} {} {}", noun(object.kind()), object.name);
    vec![if detail.is_empty() { line } else { format!("{line} ({detail})") }]
}

fn service_lines(object: &v1::PlannedObject, current: &v1::ServiceSpec, next: &v1::ServiceSpec) -> Vec<String> {
    let changes_tasks = without_placement(current) != without_placement(next) || current.endpoint != next.endpoint;
    let effect: &str = if !object.detail.is_empty() {
        &format!(" ({})", object.detail)
    } else if next.mode().is_job() && next.schedule.is_empty() && (changes_tasks || !current.schedule.is_empty()) {
        " (runs again)"
    } else if changes_tasks {
        " (replaces its tasks)"
    } else {
        ""
    };
    let mut lines = vec![format!("~ service {}{effect}", object.name)];
    compare("", &document(current, &object.network_names), &document(next, &object.network_names), &mut lines);
    lines
}

/// A change of placement replaces only the tasks whose nodes no longer fit.
fn without_placement(spec: &v1::ServiceSpec) -> Option<v1::TaskSpec> {
    spec.task.clone().map(|task| v1::TaskSpec { placement: None, ..task })
}

fn document(spec: &v1::ServiceSpec, network_names: &BTreeMap<String, String>) -> Value {
    let mut spec = spec.clone();
    for attachment in spec.task.iter_mut().flat_map(|task| &mut task.container).flat_map(|container| &mut container.networks) {
        if let Some(name) = network_names.get(&attachment.network) {
            attachment.network.clone_from(name);
        }
    }
    service_spec(&spec)
}

fn compare(path: &str, old: &Value, new: &Value, lines: &mut Vec<String>) {
    let shown = path.trim_start_matches('.');
    match (old, new) {
        _ if old == new => {}
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let keys: BTreeSet<&String> = [old, new].into_iter().filter_map(Value::as_object).flat_map(serde_json::Map::keys).collect();
            keys.into_iter().for_each(|key| compare(&format!("{path}.{key}"), &old[key], &new[key], lines));
        }
        (Value::Array(before), Value::Array(after))
            if !ORDERED.iter().any(|name| path.ends_with(name)) && texts(before) != texts(after) =>
        {
            for (sign, items, others) in [('-', before, texts(after)), ('+', after, texts(before))] {
                let own = items.iter().map(Value::to_string).filter(|item| !others.contains(item));
                lines.extend(own.map(|item| format!("    {sign} {shown}: {item}")));
            }
        }
        (Value::Null, _) => lines.push(format!("    + {shown}: {new}")),
        (_, Value::Null) => lines.push(format!("    - {shown}: {old}")),
        _ => lines.push(format!("    ~ {shown}: {old} -> {new}")),
    }
}

fn texts(items: &[Value]) -> BTreeSet<String> {
    items.iter().map(Value::to_string).collect()
}
