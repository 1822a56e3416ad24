//! Compares the shapes of two JSON documents: every field of Docker's must be in ours, with the same type.

use serde_json::{Value, json};

/// The path and the excepted fields of a line `shape PATH [except FIELD…]`.
pub fn parse(line: &str) -> Option<(&str, Vec<&str>)> {
    let rest = line.strip_prefix("shape ")?;
    let (path, exceptions) = rest.split_once(" except ").unwrap_or((rest, ""));
    Some((path.trim().trim_matches(['"', '\'']), exceptions.split_whitespace().collect()))
}

/// The fields that differ. In an exception, `*` stands for any one key; the items of a list have the path of the list.
pub fn differences(ours: &Value, theirs: &Value, exceptions: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    compare(&[], Some(ours), theirs, &mut found);
    let is_excepted = |path: &[&str]| {
        let matches = |exception: &&str| {
            let keys: Vec<&str> = exception.split('.').filter(|key| !key.is_empty()).collect();
            // A key may contain dots itself, as a label does.
            let path: Vec<&str> = path.iter().flat_map(|key| key.split('.')).collect();
            keys.len() <= path.len() && keys.iter().zip(path).all(|(expected, key)| *expected == "*" || *expected == key)
        };
        exceptions.iter().any(matches)
    };
    found.into_iter().filter(|(path, _)| !is_excepted(path)).map(|(path, why)| format!("{}: {why}", path.join("."))).collect()
}

fn compare<'a>(path: &[&'a str], ours: Option<&Value>, theirs: &'a Value, found: &mut Vec<(Vec<&'a str>, String)>) {
    match (ours, theirs) {
        (Some(Value::Object(ours)), Value::Object(theirs)) => {
            for (key, value) in theirs {
                // Maps by id, such as a network's containers, have other keys on each side.
                let is_id = key.len() >= 25 && key.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
                let (key, counterpart) = if is_id { ("ID", ours.values().next()) } else { (key.as_str(), ours.get(key)) };
                compare(&[path, &[key]].concat(), counterpart, value, found);
            }
        }
        (Some(Value::Array(ours)), Value::Array(theirs)) => {
            // The order of items may differ, so Docker's first is compared with the most similar of ours.
            let Some(first) = theirs.first() else { return };
            let against = |item: Option<&Value>| {
                let mut found = Vec::new();
                compare(path, item, first, &mut found);
                found
            };
            found.extend(ours.iter().map(|item| against(Some(item))).min_by_key(Vec::len).unwrap_or_else(|| against(None)));
        }
        (Some(_), Value::Null) => {}
        (Some(Value::Null), theirs) if is_empty(theirs) => {}
        (Some(ours), theirs) if std::mem::discriminant(ours) == std::mem::discriminant(theirs) => {}
        (ours, theirs) => {
            let ours = ours.map_or_else(|| "nothing".to_owned(), Value::to_string);
            found.push((path.to_vec(), format!("rcon has {ours:.200}, Docker {:.200}", theirs.to_string())));
        }
    }
}

fn is_empty(value: &Value) -> bool {
    [json!([]), json!({}), json!(""), json!(0), json!(false)].contains(value)
}

#[test]
fn missing_fields_and_other_types_are_found_unless_excepted() {
    let theirs = json!({"A": 1, "B": [{"C": "x", "D": true}], "E": [], "F": {"G": 1}, "H": null});
    let ours = json!({"A": "1", "B": [{"C": "y"}], "E": null, "F": {}, "H": [], "More": 1});
    assert_eq!(differences(&ours, &theirs, &["F.*"]), [r#"A: rcon has "1", Docker 1"#, "B.D: rcon has nothing, Docker true"]);
}
