//! The functions of templates: Go's own, and those that Docker adds.

use std::cmp::Ordering;

use serde_json::Value;

/// Calls a function.
pub fn call(name: &str, arguments: &[Value]) -> Result<Value, String> {
    let wrong = || format!("`{name}` does not go with {} arguments like these", arguments.len());
    Ok(match (name, arguments) {
        ("and", [_, ..]) => arguments.iter().find(|value| !is_true(value)).or(arguments.last()).cloned().unwrap_or_default(),
        ("or", [_, ..]) => arguments.iter().find(|value| is_true(value)).or(arguments.last()).cloned().unwrap_or_default(),
        ("not", [value]) => (!is_true(value)).into(),
        ("eq", [first, others @ ..]) if !others.is_empty() => {
            others.iter().any(|other| compare(first, other) == Some(Ordering::Equal)).into()
        }
        ("ne", [a, b]) => (compare(a, b) != Some(Ordering::Equal)).into(),
        ("lt", [a, b]) => compare(a, b).ok_or_else(wrong)?.is_lt().into(),
        ("le", [a, b]) => compare(a, b).ok_or_else(wrong)?.is_le().into(),
        ("gt", [a, b]) => compare(a, b).ok_or_else(wrong)?.is_gt().into(),
        ("ge", [a, b]) => compare(a, b).ok_or_else(wrong)?.is_ge().into(),
        ("len", [value]) => length(value).ok_or_else(wrong)?.into(),
        ("index", [value, keys @ ..]) => keys.iter().try_fold(value.clone(), |value, key| entry(&value, key)).ok_or_else(wrong)?,
        ("print", _) => arguments.iter().map(text).collect::<String>().into(),
        ("println", _) => (arguments.iter().map(text).collect::<Vec<_>>().join(" ") + "\n").into(),
        ("printf", [Value::String(format), values @ ..]) => printf(format, values)?.into(),
        ("json", [value]) => value.to_string().into(),
        // Swarm's form, for the templates of tasks.
        ("join", [Value::String(between), parts @ ..]) => parts.iter().map(text).collect::<Vec<_>>().join(between).into(),
        ("join", [list, Value::String(between)]) => {
            list.as_array().ok_or_else(wrong)?.iter().map(text).collect::<Vec<_>>().join(between).into()
        }
        ("split", [Value::String(whole), Value::String(between)]) => whole.split(between.as_str()).collect::<Vec<_>>().into(),
        ("lower", [value]) => text(value).to_lowercase().into(),
        ("upper", [value]) => text(value).to_uppercase().into(),
        ("title", [value]) => title(&text(value)).into(),
        ("truncate", [value, Value::Number(most)]) => {
            let most = most.as_u64().and_then(|most| usize::try_from(most).ok()).ok_or_else(wrong)?;
            text(value).chars().take(most).collect::<String>().into()
        }
        ("pad", [value, Value::Number(before), Value::Number(after)]) => {
            let spaces = |count: &serde_json::Number| count.as_u64().filter(|count| *count < 1_000).map(|count| " ".repeat(count as usize));
            match text(value) {
                empty if empty.is_empty() => empty.into(),
                value => (spaces(before).ok_or_else(wrong)? + &value + &spaces(after).ok_or_else(wrong)?).into(),
            }
        }
        _ if KNOWN.contains(&name) => return Err(wrong()),
        _ => return Err(format!("there is no function `{name}`; there are: {}", KNOWN.join(", "))),
    })
}

/// For messages.
const KNOWN: [&str; 22] = [
    "and", "eq", "ge", "gt", "index", "join", "json", "le", "len", "lower", "lt", "ne", "not", "or", "pad", "print", "printf", "println",
    "split", "title", "truncate", "upper",
];

/// Whether `if` takes a value for something: not nothing, 0, false, or empty.
pub fn is_true(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(_) | Value::Array(_) | Value::Object(_) => length(value) != Some(0),
    }
}

/// A value as Go prints it: `[a b]`, `map[a:1 b:2]`. What is absent prints as nothing.
pub fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(list) => format!("[{}]", list.iter().map(text).collect::<Vec<_>>().join(" ")),
        Value::Object(map) => {
            format!("map[{}]", map.iter().map(|(key, value)| format!("{key}:{}", text(value))).collect::<Vec<_>>().join(" "))
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

fn length(value: &Value) -> Option<usize> {
    match value {
        Value::Null => Some(0),
        Value::String(text) => Some(text.len()),
        Value::Array(list) => Some(list.len()),
        Value::Object(map) => Some(map.len()),
        Value::Bool(_) | Value::Number(_) => None,
    }
}

/// What a list or an object has there; nothing where an object has no such entry.
fn entry(value: &Value, key: &Value) -> Option<Value> {
    match (value, key) {
        (Value::Array(list), Value::Number(index)) => list.get(usize::try_from(index.as_u64()?).ok()?).cloned(),
        (Value::Object(map), Value::String(key)) => Some(map.get(key).cloned().unwrap_or_default()),
        (Value::Null, Value::String(_)) => Some(Value::Null),
        _ => None,
    }
}

fn compare(a: &Value, b: &Value) -> Option<Ordering> {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => a.as_f64()?.partial_cmp(&b.as_f64()?),
        (Value::String(a), Value::String(b)) => Some(a.cmp(b)),
        _ => (a == b).then_some(Ordering::Equal),
    }
}

fn title(text: &str) -> String {
    let mut begins = true;
    let letter = |character: char| {
        let upper = std::mem::replace(&mut begins, !character.is_alphanumeric()) && character.is_lowercase();
        if upper { character.to_uppercase().collect::<String>() } else { character.into() }
    };
    text.chars().map(letter).collect()
}

/// `%s`, `%v`, `%d`, `%q` and `%%`, with a width where one is given: `%-10s`.
fn printf(format: &str, values: &[Value]) -> Result<String, String> {
    let mut out = String::new();
    let mut values = values.iter();
    let mut rest = format;
    while let Some((before, after)) = rest.split_once('%') {
        out.push_str(before);
        let end = after.find(|character: char| !character.is_ascii_digit() && character != '-').ok_or("a `%` ends the format of printf")?;
        let (width, verb) = (&after[..end], after[end..].chars().next().unwrap_or_default());
        rest = &after[end + verb.len_utf8()..];
        if verb == '%' {
            out.push('%');
            continue;
        }
        let value = values.next().ok_or("printf has more verbs than values")?;
        let shown = match verb {
            's' | 'v' | 'd' => text(value),
            'q' => Value::String(text(value)).to_string(),
            _ => return Err(format!("printf has no `%{verb}` here; it has %s, %v, %d, %q and %%")),
        };
        let columns: usize = width.trim_start_matches('-').parse().unwrap_or(0).min(1_000);
        match width.starts_with('-') {
            true => out.push_str(&format!("{shown:<columns$}")),
            false => out.push_str(&format!("{shown:>columns$}")),
        }
    }
    Ok(out + rest)
}

/// Docker's method of rows: one label out of `key=value,…`, empty where it is not there. What has a comma in its value goes on after it.
pub fn label(labels: &Value, key: &str) -> String {
    let mut parts =
        labels.as_str().unwrap_or_default().split(',').skip_while(|part| part.split_once('=').is_none_or(|(known, _)| known != key));
    let Some((_, value)) = parts.next().and_then(|part| part.split_once('=')) else { return String::new() };
    parts.take_while(|part| !part.contains('=')).fold(value.to_owned(), |value, more| value + "," + more)
}
