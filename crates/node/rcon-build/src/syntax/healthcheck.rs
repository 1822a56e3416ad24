//! `HEALTHCHECK`.

use std::time::Duration;

use rcon_types::duration::duration_ms;

use super::{Command, Healthcheck, SyntaxError, arguments, flags::Flags, statement::Statement};

/// An image's configuration has durations as signed 64-bit nanoseconds.
const LONGEST_MS: u64 = i64::MAX as u64 / 1_000_000;

pub(super) fn parse(statement: &Statement) -> Result<Healthcheck, SyntaxError> {
    let usage = |message: &str| SyntaxError::new(message).hint("write `HEALTHCHECK [--interval=30s …] CMD COMMAND` or `HEALTHCHECK NONE`");
    let (kind, rest) = arguments::first_word(&statement.arguments);
    let test = match (kind.to_ascii_uppercase().as_str(), arguments::command(rest)?) {
        ("NONE", _) if rest.is_empty() => return Ok(Healthcheck { test: vec!["NONE".to_owned()], ..Healthcheck::default() }),
        ("CMD", Command::Exec(words)) if !words.is_empty() => [vec!["CMD".to_owned()], words].concat(),
        ("CMD", Command::Shell(line)) if !line.is_empty() => vec!["CMD-SHELL".to_owned(), line],
        ("NONE", _) => return Err(usage("HEALTHCHECK NONE takes no arguments")),
        ("CMD", _) => return Err(usage("Missing command after HEALTHCHECK CMD")),
        ("", _) => return Err(usage("HEALTHCHECK requires at least one argument")),
        (other, _) => return Err(usage(&format!("Unknown type {other:?} in HEALTHCHECK (try CMD)"))),
    };
    let flags = Flags::parse(&statement.flags, &["interval", "timeout", "start-period", "start-interval", "retries"])?;
    Ok(Healthcheck {
        test,
        interval: duration(&flags, "interval")?,
        timeout: duration(&flags, "timeout")?,
        start_period: duration(&flags, "start-period")?,
        start_interval: duration(&flags, "start-interval")?,
        retries: retries(&flags)?,
    })
}

fn duration(flags: &Flags<'_>, name: &str) -> Result<Duration, SyntaxError> {
    let Some(text) = flags.text(name)?.filter(|text| text != "0") else { return Ok(Duration::ZERO) };
    // A value that only rounds to zero must not select the default.
    let shortest_ms = u64::from(text.contains(|c| matches!(c, '1'..='9')));
    duration_ms(&text).filter(|ms| (shortest_ms..=LONGEST_MS).contains(ms)).map(Duration::from_millis).ok_or_else(|| {
        SyntaxError::new(format!("invalid duration {text:?} for --{name}"))
            .hint("write at least 1ms, such as 30s or 1m30s, without variables")
    })
}

fn retries(flags: &Flags<'_>) -> Result<u32, SyntaxError> {
    let Some(text) = flags.text("retries")? else { return Ok(0) };
    let count = text.parse::<i32>().ok().and_then(|count| u32::try_from(count).ok());
    count.ok_or_else(|| {
        SyntaxError::new(format!("invalid count {text:?} for --retries")).hint("write a number such as 3, without variables")
    })
}
