//! Prints trees in block style, quoting whatever a reader of YAML 1.1 or 1.2 could take for something other than text.

use rcon_types::text::escape_controls;

use crate::node::{Node, Value};

pub fn write(node: &Node) -> String {
    let mut text = String::new();
    value(&mut text, node, 0, false);
    text
}

/// A mapping with the keys in `order` first.
pub fn write_in_order(node: &Node, order: &[&str]) -> String {
    let mut sorted: Vec<_> = node.entries().collect();
    sorted.sort_by_key(|(key, _)| order.iter().position(|known| known == key).unwrap_or(order.len()));
    let mut text = String::new();
    for (key, node) in sorted {
        entry(&mut text, key, node, 0);
    }
    text
}

fn entry(out: &mut String, key: &str, node: &Node, indent: usize) {
    out.push_str(&scalar(key));
    out.push(':');
    let is_block = node.entries().next().is_some() || !node.items().is_empty();
    out.push(if is_block { '\n' } else { ' ' });
    value(out, node, indent + 2, is_block);
}

/// `starts_line` is false where the first line continues one that is already indented.
fn value(out: &mut String, node: &Node, indent: usize, starts_line: bool) {
    let margin = |out: &mut String, index: usize| out.extend(std::iter::repeat_n(' ', if starts_line || index > 0 { indent } else { 0 }));
    match &node.value {
        Value::Null => out.push_str("null\n"),
        Value::Literal(text) => out.extend([text.as_str(), "\n"]),
        Value::Text(text) => out.extend([scalar(text).as_str(), "\n"]),
        Value::List(items) if items.is_empty() => out.push_str("[]\n"),
        Value::Map(map) if map.is_empty() => out.push_str("{}\n"),
        Value::List(items) => {
            for (index, item) in items.iter().enumerate() {
                margin(out, index);
                out.push_str("- ");
                value(out, item, indent + 2, false);
            }
        }
        Value::Map(map) => {
            for (index, (key, node)) in map.iter().enumerate() {
                margin(out, index);
                entry(out, key, node, indent);
            }
        }
    }
}

fn scalar(text: &str) -> String {
    let is_keyword = ["null", "true", "false", "yes", "no", "on", "off", "y", "n"].iter().any(|word| text.eq_ignore_ascii_case(word));
    let starts_plainly = text.trim_start_matches('-').starts_with(|c: char| c.is_ascii_alphabetic() || c == '/');
    let is_duration = text.starts_with(|c: char| c.is_ascii_digit()) && text.ends_with('s');
    let is_simple = text.chars().all(|c| c.is_ascii_graphic() || c == ' ') && !text.ends_with([' ', ':']);
    if (starts_plainly || is_duration) && is_simple && !is_keyword && !text.contains(": ") && !text.contains(" #") {
        return text.to_owned();
    }
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".to_owned(),
        '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => format!("\\u{:04x}", u32::from(c)),
        // What could steer a terminal.
        _ if escape_controls(c.encode_utf8(&mut [0; 4])).starts_with('\\') => format!("\\U{:08x}", u32::from(c)),
        _ => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
