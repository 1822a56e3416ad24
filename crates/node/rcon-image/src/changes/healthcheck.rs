//! `HEALTHCHECK [OPTION…] CMD COMMAND` and `HEALTHCHECK NONE`.

use rcon_types::duration::duration_ms;

use crate::health::ImageHealth;

/// The check that the arguments describe; `None` for `NONE`.
pub(super) fn parse(mut text: &str) -> Result<Option<ImageHealth>, &'static str> {
    if text.eq_ignore_ascii_case("NONE") {
        return Ok(None);
    }
    let mut health = ImageHealth::default();
    loop {
        let (word, rest) = text.split_once(char::is_whitespace).ok_or("expected NONE, or CMD and a command")?;
        text = rest.trim_start();
        if word.eq_ignore_ascii_case("CMD") {
            health.command = super::command(text)?;
            return if health.command.is_empty() { Err("the command is empty") } else { Ok(Some(health)) };
        }
        let (option, value) = word.split_once('=').unwrap_or((word, ""));
        let time = || duration_ms(value).ok_or("expected a duration such as 30s or 1m30s");
        match option {
            "--interval" => health.interval_ms = time()?,
            "--timeout" => health.timeout_ms = time()?,
            "--start-period" => health.start_period_ms = time()?,
            "--start-interval" => health.start_interval_ms = time()?,
            "--retries" => health.retries = value.parse().map_err(|_| "--retries takes a number")?,
            _ => return Err("its options are --interval=, --timeout=, --start-period=, --start-interval= and --retries="),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_come_before_the_command() {
        let health = parse(r#"--interval=1m30s --retries=2 CMD ["probe", "--timeout=1"]"#).unwrap().unwrap();
        assert_eq!((health.interval_ms, health.timeout_ms, health.retries), (90_000, 0, 2));
        assert_eq!(health.command, ["probe", "--timeout=1"]);
        assert_eq!(parse("none"), Ok(None));
        for text in ["CMD", "CMD []", "true", "--interval=5 CMD true", "--colour=red CMD true"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
