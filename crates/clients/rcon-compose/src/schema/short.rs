//! Expands the short syntax of a key into the long one.

use rcon_compat::{container::command_line, service::ports};
use rcon_rules::text::ip_text;
use rcon_types::mount::Propagation;

use super::scalars::Checked;
use crate::{
    Problem,
    limits::MAX_PORTS,
    node::{Node, Value},
};

pub fn include(node: &Node, text: &str) -> Checked {
    Ok(Value::Map(node.derive_map(&[("path", text)])))
}

pub fn extends(node: &Node, text: &str) -> Checked {
    Ok(Value::Map(node.derive_map(&[("service", text)])))
}

pub fn build(node: &Node, text: &str) -> Checked {
    Ok(Value::Map(node.derive_map(&[("context", text)])))
}

pub fn source(node: &Node, text: &str) -> Checked {
    Ok(Value::Map(node.derive_map(&[("source", text)])))
}

pub fn schedule(node: &Node, text: &str) -> Checked {
    Ok(Value::Map(node.derive_map(&[("cron", text)])))
}

pub fn gpus(node: &Node, text: &str) -> Checked {
    Ok(Value::List(vec![node.derive(Value::Map(node.derive_map(&[("count", text)])))]))
}

pub fn health_test(node: &Node, text: &str) -> Checked {
    Ok(Value::List(vec![node.derive_text("CMD-SHELL"), node.derive_text(text)]))
}

pub fn words(node: &Node, text: &str) -> Checked {
    let words = command_line::split(text).ok_or_else(|| {
        node.position.problem("a quote is not closed, or a backslash ends the command", "close it, or write the command as a list")
    })?;
    Ok(Value::List(words.into_iter().map(|word| node.derive_text(word)).collect()))
}

/// One entry for each port of `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`.
pub fn port_entries(node: &Node, text: &str) -> Result<Vec<Node>, Problem> {
    let hint = "write [[ADDRESS:]PUBLISHED:]TARGET[/udp], such as 8080:80";
    let parsed = ports::parse(&text.to_ascii_lowercase()).map_err(|failure| node.position.problem(failure.message, hint))?;
    if parsed.len() > MAX_PORTS {
        return Err(node.position.problem(format!("a service has at most {MAX_PORTS} ports"), "use the network `host` for more"));
    }
    let entries = parsed.iter().map(|port| {
        let published = if port.published == 0 { String::new() } else { port.published.to_string() };
        node.derive(Value::Map(node.derive_map(&[
            ("mode", rcon_rules::service::words::publish_mode(port.mode())),
            ("host_ip", &ip_text(&port.address)),
            ("target", &port.target.to_string()),
            ("published", &published),
            ("protocol", &port.protocol),
        ])))
    });
    Ok(entries.collect())
}

/// A route in either form of `--route`.
pub fn route(node: &Node, text: &str) -> Checked {
    let route = rcon_proto::routes::parse(text)
        .map_err(|failure| node.position.problem(failure.message, failure.hint.unwrap_or_else(|| "correct the route".to_owned())))?;
    let port = if route.is_redirect() { String::new() } else { route.port.to_string() };
    let switch = |is_on| if is_on { "true" } else { "" };
    let mut map = node.derive_map(&[
        ("host", &route.host),
        ("path", &route.path),
        ("port", &port),
        ("protocol", route.protocol().name()),
        ("tls", route.tls().name()),
        ("redirect", &route.redirect),
        ("sticky", switch(route.sticky)),
        ("strip", switch(route.strip)),
        ("auth", &route.auth),
    ]);
    if !route.allow.is_empty() {
        map.insert("allow".to_owned(), node.derive(Value::List(route.allow.into_iter().map(|subnet| node.derive_text(subnet)).collect())));
    }
    Ok(Value::Map(map))
}

/// `[SOURCE:]TARGET[:OPTIONS]`
pub fn volume(node: &Node, text: &str) -> Checked {
    let hint = "write [SOURCE:]TARGET[:OPTIONS], such as data:/var/lib/data or ./site:/srv:ro";
    let (source, target, options) = match split_volume(text)[..] {
        [target] if !target.is_empty() => ("", target, ""),
        [source, target] if !source.is_empty() && !target.is_empty() => (source, target, ""),
        [source, target, options] if !source.is_empty() && !target.is_empty() => (source, target, options),
        _ => return Err(node.position.problem(format!("`{text}` has an empty part, or too many parts"), hint)),
    };
    let is_bind = source.starts_with(['.', '/', '~']) || source.contains('\\');
    let mut mount = node.derive_map(&[("type", if is_bind { "bind" } else { "volume" }), ("source", source), ("target", target)]);
    let nested = |key: &str, text: &str| node.derive(Value::Map(node.derive_map(&[(key, text)])));
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option {
            "ro" => mount.extend(node.derive_map(&[("read_only", "true")])),
            "rw" => drop(mount.remove("read_only")),
            "nocopy" => drop(mount.insert("volume".to_owned(), nested("nocopy", "true"))),
            "z" | "Z" | "cached" | "delegated" | "consistent" => {}
            _ if Propagation::parse(option).is_some() => drop(mount.insert("bind".to_owned(), nested("propagation", option))),
            _ => {
                return Err(node
                    .position
                    .problem(format!("unknown option `{option}`"), "use ro, rw, nocopy, or a propagation such as rshared"));
            }
        }
    }
    Ok(Value::Map(mount))
}

/// Splits at colons, except that of a Windows drive such as `C:\`.
fn split_volume(text: &str) -> Vec<&str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for (colon, _) in text.match_indices(':') {
        if colon != start + 1 || !text[colon + 1..].starts_with('\\') {
            parts.push(&text[start..colon]);
            start = colon + 1;
        }
    }
    parts.push(&text[start..]);
    parts
}
