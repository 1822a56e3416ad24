//! Changes of the settings, and what clients may see of them. No error quotes a URL.

use std::time::Duration;

use rcon_proto::{
    alerts::MAX_URL_BYTES,
    v1::{self, AlertFormat},
};
use rcon_types::{Failure, FailureKind};
use reqwest::Url;

use crate::limits;

/// The settings after a request. A new receiver is sent the problems that are still open.
///
/// # Errors
/// When a value is invalid.
pub fn update(old: &v1::Alerting, asked: &v1::UpdateAlertsRequest) -> Result<v1::Alerting, Failure> {
    let mut new = old.clone();
    if let Some(url) = asked.alert_url.as_ref().filter(|url| **url != old.alert_url) {
        new.set_format(if url.is_empty() { AlertFormat::Json } else { format_of(&parse("alert", url)?) });
        (new.alert_url, new.alert_error, new.reported) = (url.clone(), String::new(), Vec::new());
        new.timers.clear();
    }
    if let Some(url) = asked.heartbeat_url.as_ref().filter(|url| **url != old.heartbeat_url) {
        if !url.is_empty() {
            parse("heartbeat", url)?;
        }
        (new.heartbeat_url, new.heartbeat_error) = (url.clone(), String::new());
    }
    if let Some(format) = asked.format {
        require_url(&new)?;
        new.set_format(AlertFormat::try_from(format).map_err(|_| Failure::new(FailureKind::InvalidArgument, "unknown alert format"))?);
    }
    if let Some(delay_ms) = asked.delay_ms {
        if !limits::DELAY_MS.contains(&delay_ms) {
            return Err(Failure::new(FailureKind::InvalidArgument, "the delay of alerts must be from 1s to 24h"));
        }
        new.delay_ms = delay_ms;
    }
    Ok(new)
}

/// Checks that alerts are on.
///
/// # Errors
/// When there is no alert URL.
pub fn require_url(settings: &v1::Alerting) -> Result<(), Failure> {
    if settings.alert_url.is_empty() {
        let failure = Failure::new(FailureKind::FailedPrecondition, "the cluster has no alert URL");
        return Err(failure.hint("set one with `rconctl swarm update --alert-url URL`"));
    }
    Ok(())
}

/// The settings without the URLs.
#[must_use]
pub fn status(settings: &v1::Alerting) -> v1::AlertStatus {
    v1::AlertStatus {
        has_alert_url: !settings.alert_url.is_empty(),
        has_heartbeat_url: !settings.heartbeat_url.is_empty(),
        format: settings.format,
        delay_ms: if settings.delay_ms == 0 { limits::DEFAULT_DELAY_MS } else { settings.delay_ms },
        alert_error: settings.alert_error.clone(),
        heartbeat_error: settings.heartbeat_error.clone(),
    }
}

/// How long a problem must last, or be gone, before that is reported.
#[must_use]
pub fn delay(settings: &v1::Alerting) -> Duration {
    Duration::from_millis(status(settings).delay_ms)
}

fn parse(purpose: &str, text: &str) -> Result<Url, Failure> {
    let reason = match Url::parse(text) {
        _ if text.len() > MAX_URL_BYTES => format!("it is longer than {MAX_URL_BYTES} bytes"),
        // The parser would join two lines.
        _ if text.contains(|c: char| c.is_whitespace() || c.is_control()) => "it has a space or a control character".to_owned(),
        Ok(url) if matches!(url.scheme(), "http" | "https") => return Ok(url),
        Err(error) if text.contains("://") => error.to_string(),
        _ => "it does not begin with https:// or http://".to_owned(),
    };
    let failure = Failure::new(FailureKind::InvalidArgument, format!("the {purpose} URL is invalid: {reason}"));
    Err(failure.hint("give the whole URL, or @FILE to read it from a file"))
}

fn format_of(url: &Url) -> AlertFormat {
    let host = url.host_str().unwrap_or_default();
    let is_in = |domain: &str| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if is_in("slack.com") {
        AlertFormat::Slack
    } else if is_in("discord.com") || is_in("discordapp.com") {
        AlertFormat::Discord
    } else if host.starts_with("ntfy.") {
        AlertFormat::Ntfy
    } else {
        AlertFormat::Json
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_url(old: &v1::Alerting, url: &str) -> Result<v1::Alerting, Failure> {
        update(old, &v1::UpdateAlertsRequest { alert_url: Some(url.to_owned()), ..Default::default() })
    }

    #[test]
    fn the_host_of_a_new_alert_url_selects_the_format_and_the_same_url_changes_nothing() {
        let mut old = v1::Alerting { alert_url: "http://a.test".to_owned(), reported: vec![Default::default()], ..Default::default() };
        old.set_format(AlertFormat::Ntfy);
        assert_eq!(with_url(&old, "http://a.test").unwrap(), old);
        for (host, format) in [
            ("hooks.slack.com", AlertFormat::Slack),
            ("Discord.com", AlertFormat::Discord),
            ("ntfy.example.org", AlertFormat::Ntfy),
            ("slack.com@b.test", AlertFormat::Json),
        ] {
            let new = with_url(&old, &format!("https://{host}/x")).unwrap();
            assert_eq!((new.format(), new.reported.len()), (format, 0), "{host}");
        }
    }

    #[test]
    fn an_invalid_alert_url_is_refused_and_not_quoted() {
        let long = format!("http://a.test/{}", "hunter2".repeat(300));
        for url in ["hunter2", "hunter2:x", "file:///hunter2", "http://a.test:hunter2", "http://a.test/\nhunter2", &long] {
            let failure = with_url(&v1::Alerting::default(), url).unwrap_err();
            assert!(!format!("{failure:?}").contains("hunter2"), "{failure:?}");
        }
    }
}
