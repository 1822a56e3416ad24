//! A message in each format. Problems quote names and the output of health checks, which must not become markup, mentions or headers.

#[cfg(test)]
mod tests;

use rcon_health::problems::{Problem, Severity};
use rcon_proto::v1::{AlertFormat, ReportedProblem};
use rcon_types::text::escape_controls;
use serde_json::{Value, json};

use crate::limits::{LISTED, TEXT_BYTES, TITLE_BYTES};

/// Slack's limit for a text object is this many characters.
const SLACK_BYTES: usize = 3000;
/// Discord's limit for `content` is 2,000 characters, including the code fence.
const DISCORD_BYTES: usize = 1990;
/// Discord's message flag that turns link previews off.
const SUPPRESS_EMBEDS: u32 = 1 << 2;
/// Discord may block a `User-Agent` of another form.
const DISCORD_USER_AGENT: &str = concat!("DiscordBot (rcon, ", env!("CARGO_PKG_VERSION"), ")");
/// ntfy turns more than 4,096 bytes into an attachment.
const NTFY_BYTES: usize = 4000;

/// What has changed since the last message. The default, with no change, is a test message.
#[derive(Debug, Default)]
pub struct Notification {
    /// New problems with their ids, the worst first.
    pub(crate) firing: Vec<(u64, Problem)>,
    /// The problems that follow from a lost node in `firing`.
    pub(crate) effects: Vec<(u64, Problem)>,
    pub(crate) resolved: Vec<ReportedProblem>,
    /// How many reported problems are unresolved after this message.
    pub(crate) open: usize,
}

/// Who sends a message.
#[derive(Debug, Default)]
pub struct Source {
    /// The cluster's id.
    pub cluster: String,
    /// The leader's host name.
    pub manager: String,
    /// The time, as in RFC 3339.
    pub time: String,
}

/// The parts of a POST request.
pub(crate) struct Payload {
    pub headers: Vec<(&'static str, &'static str)>,
    pub query: Vec<(&'static str, String)>,
    pub body: String,
}

impl Notification {
    /// The message of `--alert-test`, while so many reported problems are open.
    #[must_use]
    pub fn test(open: usize) -> Self {
        Self { open, ..Self::default() }
    }

    /// A summary in one line.
    #[must_use]
    pub fn title(&self) -> String {
        let (first, count) = match (self.firing.first(), self.resolved.first()) {
            (Some((_, problem)), _) => (one_line(&problem.title, TITLE_BYTES), self.firing.len()),
            (None, Some(entry)) => (resolved_line(entry), self.resolved.len()),
            (None, None) => return "Test alert".to_owned(),
        };
        if count > 1 { format!("{first}, and {} more", count - 1) } else { first }
    }

    pub(crate) fn payload(&self, format: AlertFormat, source: &Source) -> Payload {
        let json = |body: Value| Payload { headers: vec![("content-type", "application/json")], query: Vec::new(), body: body.to_string() };
        match format {
            AlertFormat::Json => json(self.json(source)),
            AlertFormat::Slack => {
                let escape = |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                let text = json!({ "type": "plain_text", "text": self.text(source, SLACK_BYTES, escape), "emoji": false });
                json(json!({ "text": escape(&self.title()), "mrkdwn": false, "blocks": [{ "type": "section", "text": text }] }))
            }
            AlertFormat::Discord => {
                // Nothing is markup in a code block, and only backticks end it.
                let content = format!("```\n{}\n```", self.text(source, DISCORD_BYTES, |text| text.replace('`', "'")));
                let mut payload = json(json!({ "content": content, "allowed_mentions": { "parse": [] }, "flags": SUPPRESS_EMBEDS }));
                payload.headers.push(("user-agent", DISCORD_USER_AGENT));
                // Without it, Discord reports success for a message that it has not saved.
                payload.query.push(("wait", "true".to_owned()));
                payload
            }
            AlertFormat::Ntfy => {
                let (priority, tag) = match self.firing.first().map(|(_, worst)| worst.severity) {
                    Some(Severity::Error) => ("high", "rotating_light"),
                    Some(Severity::Warning) => ("default", "warning"),
                    None => ("default", "white_check_mark"),
                };
                Payload {
                    headers: vec![("content-type", "text/plain; charset=utf-8")],
                    query: vec![("title", self.title()), ("priority", priority.to_owned()), ("tags", tag.to_owned())],
                    body: self.text(source, NTFY_BYTES, str::to_owned),
                }
            }
        }
    }

    fn status(&self) -> &'static str {
        match (self.firing.is_empty(), self.resolved.is_empty()) {
            (false, _) => "firing",
            (true, false) => "resolved",
            (true, true) => "test",
        }
    }

    fn json(&self, source: &Source) -> Value {
        let object = |(id, problem): &(u64, Problem)| {
            json!({
                "id": format!("{id:016x}"),
                "severity": problem.severity,
                "kind": problem.kind,
                "title": one_line(&problem.title, TITLE_BYTES),
                "detail": one_line(&problem.detail, TEXT_BYTES),
                "hint": one_line(&problem.remedy, TEXT_BYTES),
                "service": problem.service,
            })
        };
        let resolved = self.resolved.iter().map(|entry| json!({ "id": format!("{:016x}", entry.id), "title": entry.title }));
        let omitted: usize =
            [self.firing.len(), self.effects.len(), self.resolved.len()].iter().map(|count| count.saturating_sub(LISTED)).sum();
        json!({
            "status": self.status(),
            "title": self.title(),
            "cluster": source.cluster,
            "manager": source.manager,
            "time": source.time,
            "firing": Value::from_iter(self.firing.iter().take(LISTED).map(object)),
            "effects": Value::from_iter(self.effects.iter().take(LISTED).map(object)),
            "resolved": Value::from_iter(resolved.take(LISTED)),
            "omitted": omitted,
            "open": self.open,
        })
    }

    /// At most `limit` bytes after escaping. Titles have priority over details.
    fn text(&self, source: &Source, limit: usize, escape: impl Fn(&str) -> String) -> String {
        let entry = |label: &str, problem: &Problem| {
            let details = format!("  {}\n  Hint: {}\n", one_line(&problem.detail, TEXT_BYTES), one_line(&problem.remedy, TEXT_BYTES));
            (format!("{label}: {}", one_line(&problem.title, TITLE_BYTES)), details)
        };
        let firing =
            self.firing.iter().map(|(_, problem)| entry(if problem.severity == Severity::Error { "Error" } else { "Warning" }, problem));
        let resolved = self.resolved.iter().map(|entry| (resolved_line(entry), String::new()));
        let effects = self.effects.iter().map(|(_, problem)| entry("As a result", problem));
        let total = self.firing.len() + self.resolved.len() + self.effects.len();

        let state = if total == 0 { self.title() } else { format!("Open problems: {}", self.open) };
        let footer = escape(&format!("{state}. Sent by {} of rcon cluster {}.", one_line(&source.manager, TITLE_BYTES), source.cluster));
        let more = |count: usize| format!("And {count} more; see rconctl status.\n");
        let mut room = limit.saturating_sub(footer.len() + more(total).len());
        let mut fits = |text: &String| room.checked_sub(text.len()).map(|left| room = left).is_some();
        let entries = firing.chain(resolved).chain(effects).map(|(title, details)| (escape(&title) + "\n", escape(&details)));
        let shown: Vec<_> = entries.take_while(|(title, _)| fits(title)).collect();
        let omitted = if shown.len() < total { more(total - shown.len()) } else { String::new() };
        let lines = shown.into_iter().map(|(title, details)| if fits(&details) { title + &details } else { title });
        lines.chain([omitted, footer]).collect()
    }
}

fn resolved_line(entry: &ReportedProblem) -> String {
    format!("Resolved: {}", if entry.title.is_empty() { "an earlier problem" } else { &entry.title })
}

/// Text with its control characters escaped, cut after `limit` bytes.
pub(crate) fn one_line(text: &str, limit: usize) -> String {
    let text = escape_controls(text);
    let (kept, rest) = text.split_at(text.floor_char_boundary(limit));
    format!("{kept}{}", if rest.is_empty() { "" } else { "…" })
}
