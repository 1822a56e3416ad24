//! The lines of `service logs`: `web.1.TASK_ID@node    | text`.

use clap::Args;
use rcon_proto::v1;
use rcon_rules::text::{id_text, printable, shorten};
use rcon_types::id::{NodeKind, ServiceKind, TaskKind};
use time::OffsetDateTime;

/// What precedes each line.
#[derive(Debug, Default, Args)]
pub struct LineFormat {
    /// Print a timestamp before each line
    #[arg(short, long)]
    timestamps: bool,
    /// Print the labels and variables selected by --log-opt labels=… and env=…
    #[arg(long)]
    pub details: bool,
    /// Do not prefix lines with their task
    #[arg(long)]
    raw: bool,
    /// Do not print task ids
    #[arg(long)]
    no_task_ids: bool,
    /// Show the ids of services and nodes instead of their names
    #[arg(long)]
    no_resolve: bool,
    /// Do not truncate task ids
    #[arg(long)]
    no_trunc: bool,
}

impl LineFormat {
    /// The prefix that names a task. Slots are padded to the width of `highest_slot`.
    pub fn prefix(&self, view: &v1::TaskView, highest_slot: u64) -> String {
        let Some(task) = view.task.as_ref().filter(|_| !self.raw) else { return String::new() };
        let service = if self.no_resolve { id_text::<ServiceKind>(&task.service_id) } else { view.service_name.clone() };
        let node =
            if self.no_resolve || view.node_hostname.is_empty() { id_text::<NodeKind>(&task.node_id) } else { view.node_hostname.clone() };
        let id = if self.no_task_ids { String::new() } else { format!(".{}", shorten(id_text::<TaskKind>(&task.id), self.no_trunc)) };
        let padding = " ".repeat(highest_slot.to_string().len().saturating_sub(task.slot.to_string().len()));
        printable(&format!("{service}.{}{id}@{node}{padding}    | ", task.slot))
    }

    /// A whole line, with its newline.
    pub fn line(&self, prefix: &str, chunk: &v1::LogChunk, text: &[u8]) -> Vec<u8> {
        let time = if self.timestamps { timestamp(chunk.time_ns) } else { String::new() };
        let details = if self.details { printable(&chunk.details) + " " } else { String::new() };
        [time.as_bytes(), prefix.as_bytes(), details.as_bytes(), text, if text.ends_with(b"\n") { b"" } else { b"\n" }].concat()
    }
}

/// RFC 3339 with all nine digits, so that lines sort by time.
fn timestamp(time_ns: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(time_ns.into()).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!("{}T{:02}:{:02}:{:02}.{:09}Z ", time.date(), time.hour(), time.minute(), time.second(), time.nanosecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_prefixed_as_in_docker() {
        let task = v1::Task { id: vec![0; 16].into(), slot: 2, ..Default::default() };
        let view = v1::TaskView { task: Some(task), service_name: "web".into(), node_hostname: "h2".into(), ..Default::default() };
        let chunk = v1::LogChunk { time_ns: 1_500_000_000, details: "a=b".into(), ..Default::default() };
        let line = |format: LineFormat, slots| String::from_utf8(format.line(&format.prefix(&view, slots), &chunk, b"hi")).unwrap();
        assert_eq!(line(LineFormat::default(), 2), "web.2.000000000000@h2    | hi\n");
        assert_eq!(line(LineFormat { no_task_ids: true, details: true, ..Default::default() }, 10), "web.2@h2     | a=b hi\n");
        assert_eq!(line(LineFormat { raw: true, timestamps: true, ..Default::default() }, 2), "1970-01-01T00:00:01.500000000Z hi\n");
    }
}
