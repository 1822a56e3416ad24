//! Checks a scalar, and writes it as `docker stack config` does. With or without quotes it means the same, except for a file mode.

use rcon_rules::when::setting_ms;
use rcon_types::{ByteSize, duration::duration_text};

use crate::{
    Problem,
    node::{Node, Value},
};

pub type Checked = Result<Value, Problem>;

pub fn text(_: &Node, text: &str) -> Checked {
    Ok(Value::Text(text.to_owned()))
}

pub fn flag(node: &Node, text: &str) -> Checked {
    parse_flag(text).map(literal).ok_or_else(|| wrong(node, text, "a boolean", "write true or false"))
}

/// A boolean of YAML 1.1.
pub fn parse_flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}

pub fn integer(node: &Node, text: &str) -> Checked {
    text.trim().parse::<i64>().map(literal).map_err(|_| wrong(node, text, "a whole number", "write one such as 1"))
}

/// A number of devices; `all` is -1.
pub fn device_count(node: &Node, text: &str) -> Checked {
    let count = if text.eq_ignore_ascii_case("all") { Ok(-1) } else { text.trim().parse::<i64>() };
    count.map(literal).map_err(|_| wrong(node, text, "a number of devices", "write one such as 1, or all"))
}

pub fn number(node: &Node, text: &str) -> Checked {
    let number = text.trim().parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0);
    number.map(literal).ok_or_else(|| wrong(node, text, "a number of 0 or more", "write one such as 2 or 0.5"))
}

pub fn cpus(node: &Node, text: &str) -> Checked {
    number(node, text).map(|_| Value::Text(text.trim().to_owned()))
}

/// A port, or a range of ports, which is checked when the service is converted.
pub fn ports(_: &Node, text: &str) -> Checked {
    Ok(text.parse::<u32>().map_or_else(|_| Value::Text(text.to_owned()), literal))
}

pub fn duration(node: &Node, text: &str) -> Checked {
    setting_ms(text)
        .map(|ms| Value::Text(duration_text(ms)))
        .ok_or_else(|| wrong(node, text, "a duration", "give it a unit, as in 500ms, 10s, 1m30s or 2h"))
}

/// Bytes, as text; -1 stands for no limit.
pub fn size(node: &Node, text: &str) -> Checked {
    Ok(Value::Text(if text == "-1" { text.to_owned() } else { bytes(node, text)?.to_string() }))
}

pub fn size_as_number(node: &Node, text: &str) -> Checked {
    bytes(node, text).map(literal)
}

pub fn size_as_written(node: &Node, text: &str) -> Checked {
    bytes(node, text).map(|_| Value::Text(text.to_owned()))
}

/// `0440`, `0o440` and `"440"` are octal. `288` without quotes is decimal, as `stack config` prints it.
pub fn mode(node: &Node, text: &str) -> Checked {
    let radix = if is_decimal(node, text) { 10 } else { 8 };
    let mode = u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), radix).ok().filter(|mode| *mode <= 0o7777);
    mode.map(literal).ok_or_else(|| wrong(node, text, "a file mode", "write it in octal, such as 0440"))
}

pub fn is_decimal(node: &Node, text: &str) -> bool {
    matches!(node.value, Value::Literal(_)) && !text.starts_with('0')
}

fn bytes(node: &Node, text: &str) -> Result<u64, Problem> {
    text.parse::<ByteSize>().map(|size| size.0).map_err(|_| wrong(node, text, "a size", "write one such as 4096, 512m or 1.5g"))
}

fn literal(value: impl ToString) -> Value {
    Value::Literal(value.to_string())
}

fn wrong(node: &Node, text: &str, expected: &str, hint: &str) -> Problem {
    node.position.problem(format!("`{text}` is not {expected}"), hint)
}
