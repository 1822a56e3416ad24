//! Logs that the host's journal keeps: what each entry says of its container, and reading them back with journalctl(1).

use std::{collections::BTreeMap, process::Stdio};

use bytes::Bytes;
use rcon_oci::log::{encode_field, field_name, parse_timestamp};
use rcon_types::ContainerId;
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    process::{Child, Command},
    sync::mpsc,
};

use crate::{
    error::EngineError,
    limits::LOG_ENTRIES,
    log::{Ending, LogSettings},
    record::ContainerRecord,
    request::LogQuery,
    stream::{LogEntry, LogStream, StreamKind},
};

const PROGRAM: &str = "journalctl";
/// Which field names the container of an entry, in all digits.
const CONTAINER: &str = "CONTAINER_ID_FULL";
/// Most of what journalctl complains about that becomes an error.
const COMPLAINT_BYTES: u64 = 1024;

type Entries = mpsc::Sender<Result<LogEntry, EngineError>>;

/// The fields that all entries of a container have, in the journal's protocol; Docker's names.
pub(crate) fn fields(record: &ContainerRecord) -> Vec<u8> {
    let tag = tag(&record.log, record);
    let image = record.image.clone();
    let own = [
        ("CONTAINER_ID", record.id.short()),
        (CONTAINER, record.id.to_string()),
        ("CONTAINER_NAME", record.name.to_string()),
        ("CONTAINER_TAG", tag.clone()),
        ("IMAGE_NAME", image),
        ("SYSLOG_IDENTIFIER", tag),
    ];
    let mut out = Vec::new();
    for (name, value) in own {
        encode_field(name, value.as_bytes(), &mut out);
    }
    for (key, value) in record.log.details(record) {
        let name = field_name(&key);
        if !name.is_empty() {
            encode_field(&name, value.as_bytes(), &mut out);
        }
    }
    out
}

/// What `--log-opt tag` stands for; the short id where there is none.
fn tag(settings: &LogSettings, record: &ContainerRecord) -> String {
    if settings.tag.is_empty() {
        return record.id.short();
    }
    let parts = [
        ("{{.ID}}", record.id.short()),
        ("{{.FullID}}", record.id.to_string()),
        ("{{.Name}}", record.name.to_string()),
        ("{{.ImageID}}", record.image_id.short()),
        ("{{.ImageFullID}}", record.image_id.to_string()),
        ("{{.ImageName}}", record.image.clone()),
        ("{{.DaemonName}}", "rcond".to_owned()),
    ];
    parts.iter().fold(settings.tag.clone(), |text, (name, value)| text.replace(name, value))
}

/// Begins to read a container's entries. `ending` resolves once it has ended and all of them are sent.
pub(crate) fn read(id: ContainerId, query: LogQuery, ending: Ending) -> LogStream {
    let (sender, entries) = mpsc::channel(LOG_ENTRIES);
    rcon_spawn::task(async move {
        let outcome = tokio::select! {
            outcome = carry(id, &query, ending, &sender) => outcome,
            // journalctl goes with its handle.
            () = sender.closed() => return,
        };
        if let Err(error) = outcome {
            let _ = sender.send(Err(error)).await;
        }
    });
    LogStream { entries }
}

async fn carry(id: ContainerId, query: &LogQuery, mut ending: Ending, sender: &Entries) -> Result<(), EngineError> {
    let mut reader = Reader::start(id, query, None)?;
    let mut cursor = None;
    loop {
        let line = tokio::select! {
            biased;
            line = reader.next() => line?,
            () = &mut ending, if query.follow => break,
        };
        let Some(line) = line else { return reader.end().await };
        cursor = pass_on(&line, query, sender).await.or(cursor);
    }
    drop(reader);
    // All is sent, but the journal may not have written it yet.
    let synced = Command::new(PROGRAM).arg("--sync").stdin(Stdio::null()).stderr(Stdio::null()).status();
    // Without the right to ask for that, it is there a moment later.
    let _ = synced.await;
    let rest = LogQuery { follow: false, tail: query.tail.filter(|_| cursor.is_none()), ..query.clone() };
    let mut reader = Reader::start(id, &rest, cursor.as_deref())?;
    while let Some(line) = reader.next().await? {
        pass_on(&line, query, sender).await;
    }
    reader.end().await
}

/// Sends an entry if it is wanted, and says where it is in the journal.
async fn pass_on(line: &[u8], query: &LogQuery, sender: &Entries) -> Option<String> {
    let Found { cursor, entry } = parse(line)?;
    let until_ns = if query.until_ms == 0 { u64::MAX } else { query.until_ms.saturating_mul(1_000_000) };
    if entry.time_ns >= query.since_ms.saturating_mul(1_000_000) && entry.time_ns <= until_ns {
        // Whoever has gone ends this task.
        let _ = sender.send(Ok(entry)).await;
    }
    Some(cursor)
}

/// A journalctl that runs.
struct Reader {
    child: Child,
    lines: BufReader<tokio::process::ChildStdout>,
}

impl Reader {
    fn start(id: ContainerId, query: &LogQuery, after: Option<&str>) -> Result<Self, EngineError> {
        let mut command = Command::new(PROGRAM);
        command.args(["--output=json", "--all", "--quiet", "--no-pager", &format!("{CONTAINER}={id}")]);
        match query.tail {
            Some(lines) => command.arg(format!("--lines={lines}")),
            None => command.arg("--no-tail"),
        };
        if query.follow {
            command.arg("--follow");
        }
        if let Some(cursor) = after {
            command.arg(format!("--after-cursor={cursor}"));
        }
        command.env("LC_ALL", "C").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().map_err(|error| EngineError::Journal { reason: format!("journalctl cannot be run: {error}") })?;
        let lines = child.stdout.take().ok_or_else(|| EngineError::Journal { reason: "journalctl has no output".to_owned() })?;
        Ok(Self { child, lines: BufReader::new(lines) })
    }

    async fn next(&mut self) -> Result<Option<Vec<u8>>, EngineError> {
        let mut line = Vec::new();
        let read = self.lines.read_until(b'\n', &mut line).await;
        let read = read.map_err(|error| EngineError::Journal { reason: format!("journalctl cannot be read: {error}") })?;
        Ok((read > 0).then_some(line))
    }

    /// After the last line: whether it was the end of the log, or of journalctl's patience.
    async fn end(mut self) -> Result<(), EngineError> {
        let mut complaint = String::new();
        if let Some(errors) = self.child.stderr.take() {
            // What is no text explains nothing.
            let _ = errors.take(COMPLAINT_BYTES).read_to_string(&mut complaint).await;
        }
        match self.child.wait().await {
            Ok(status) if !status.success() && !complaint.trim().is_empty() => {
                Err(EngineError::Journal { reason: complaint.trim().replace('\n', "; ") })
            }
            _ => Ok(()),
        }
    }
}

/// An entry, and its place in the journal.
struct Found {
    cursor: String,
    entry: LogEntry,
}

fn parse(line: &[u8]) -> Option<Found> {
    let mut fields: BTreeMap<String, Value> = serde_json::from_slice(line).ok()?;
    // A value that is no text comes as its bytes (journalctl(1), "--output=json").
    let mut bytes = |name: &str| match fields.remove(name)? {
        Value::String(text) => Some(text.into_bytes()),
        Value::Array(bytes) => bytes.iter().map(|byte| u8::try_from(byte.as_u64()?).ok()).collect(),
        _ => None,
    };
    let mut text = |name: &str| bytes(name).and_then(|bytes| String::from_utf8(bytes).ok());
    let cursor = text("__CURSOR")?;
    let taken_ns = text("__REALTIME_TIMESTAMP").and_then(|us| us.parse::<u64>().ok()).map(|us| us.saturating_mul(1000));
    let time_ns = text("SYSLOG_TIMESTAMP").and_then(|time| parse_timestamp(&time).ok()).or(taken_ns)?;
    let stream = if text("PRIORITY").as_deref() == Some("3") { StreamKind::Stderr } else { StreamKind::Stdout };
    let is_partial = text("CONTAINER_PARTIAL_MESSAGE").is_some();
    let mut data = bytes("MESSAGE").unwrap_or_default();
    if !is_partial {
        data.push(b'\n');
    }
    Some(Found { cursor, entry: LogEntry { stream, data: Bytes::from(data), time_ns } })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn entries_say_whose_they_are_as_dockers_do() {
        let mut container = record(1, "web");
        container.labels = BTreeMap::from([("com.example.tier".into(), "front".into()), ("secret".into(), "x".into())]);
        container.log =
            LogSettings { tag: "{{.ImageName}}/{{.Name}}".into(), labels: vec!["com.example.tier".into()], ..LogSettings::default() };
        let text = String::from_utf8(fields(&container)).unwrap();
        let (id, short) = (container.id, container.id.short());
        assert_eq!(
            text,
            format!(
                "CONTAINER_ID={short}\nCONTAINER_ID_FULL={id}\nCONTAINER_NAME=web\nCONTAINER_TAG=image/web\nIMAGE_NAME=image\n\
                 SYSLOG_IDENTIFIER=image/web\nCOM_EXAMPLE_TIER=front\n"
            )
        );
        container.log.tag.clear();
        assert!(String::from_utf8(fields(&container)).unwrap().contains(&format!("CONTAINER_TAG={short}\n")));
    }

    #[test]
    fn entries_are_read_as_journalctl_writes_them() {
        let line = r#"{"__CURSOR":"s=1","__REALTIME_TIMESTAMP":"5","PRIORITY":"3","MESSAGE":[255,10],"X":["a","b"],"Y":null}"#;
        let found = parse(line.as_bytes()).unwrap();
        assert_eq!((found.cursor.as_str(), found.entry.time_ns, found.entry.stream), ("s=1", 5000, StreamKind::Stderr));
        assert_eq!(&found.entry.data[..], b"\xff\n\n");
        let line = r#"{"__CURSOR":"s=2","SYSLOG_TIMESTAMP":"1970-01-01T00:00:01.5Z","CONTAINER_PARTIAL_MESSAGE":"true","MESSAGE":"part"}"#;
        let entry = parse(line.as_bytes()).unwrap().entry;
        assert_eq!((entry.time_ns, &entry.data[..], entry.stream), (1_500_000_000, &b"part"[..], StreamKind::Stdout));
        assert!(parse(b"no entry").is_none());
    }
}
