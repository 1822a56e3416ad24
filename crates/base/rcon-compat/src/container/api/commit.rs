//! The `Config` in the body of a commit, as Dockerfile instructions.

use rcon_types::Failure;
use serde_json::{Value, json};

use super::{config::Config, read};
use crate::invalid;

/// The instructions that set what the body sets.
///
/// # Errors
/// When it is malformed, or a value has a line break, which an instruction cannot hold.
pub fn commit_changes(body: Value) -> Result<Vec<String>, Failure> {
    let config: Config = read(body)?;
    let mut changes = Vec::new();
    changes.extend(config.entrypoint.iter().map(|words| format!("ENTRYPOINT {}", json!(words))));
    changes.extend((!config.cmd.is_empty()).then(|| format!("CMD {}", json!(config.cmd))));
    let lists: [(&str, Vec<String>); 7] = [
        ("ENV", config.env.iter().filter(|variable| variable.contains('=')).cloned().collect()),
        ("LABEL", config.labels.iter().map(|(key, value)| format!("{key}={value}")).collect()),
        ("EXPOSE", config.exposed_ports.into_keys().collect()),
        ("VOLUME", config.volumes.into_keys().collect()),
        ("WORKDIR", vec![config.working_dir]),
        ("USER", vec![config.user]),
        ("STOPSIGNAL", vec![config.stop_signal]),
    ];
    for (keyword, values) in lists {
        if values.iter().any(|value| value.contains(['\n', '\r'])) {
            return Err(invalid(format!("a value for {keyword} has a line break, which a commit cannot set")));
        }
        let words: Vec<String> = values.iter().filter(|value| !value.is_empty()).map(|value| quoted(value)).collect();
        changes.extend((!words.is_empty()).then(|| format!("{keyword} {}", words.join(" "))));
    }
    let check = config.healthcheck.unwrap_or_default().with_shell(&config.shell)?;
    if check.disabled {
        changes.push("HEALTHCHECK NONE".to_owned());
    } else if !check.command.is_empty() {
        let times = [
            ("interval", check.interval_ms),
            ("timeout", check.timeout_ms),
            ("start-period", check.start_period_ms),
            ("start-interval", check.start_interval_ms),
        ];
        let flags = times.iter().filter_map(|(flag, ms)| ms.map(|ms| format!("--{flag}={ms}ms ")));
        let flags: String = flags.chain(check.retries.map(|retries| format!("--retries={retries} "))).collect();
        changes.push(format!("HEALTHCHECK {flags}CMD {}", json!(check.command)));
    }
    Ok(changes)
}

/// One word in which nothing is expanded.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r#"'"'"'"#))
}
