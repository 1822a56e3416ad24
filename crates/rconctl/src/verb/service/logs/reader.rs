//! Reads the log of one task from its node.

use std::time::Duration;

use rcon_proto::v1;
use rcon_types::NodeId;

use super::format::LineFormat;
use crate::{
    connect::{Agent, answer, request_to},
    report::Report,
    stdio::{Output, Target},
};

/// How long a node may take to begin its answer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// A longer line is printed in parts.
const MAX_LINE_BYTES: usize = 1 << 20;

/// The position in a task's log. It survives a broken stream, so that no line is printed twice.
pub struct Reader {
    node: NodeId,
    request: v1::LogsRequest,
    prefix: String,
    /// The time of the last chunk read.
    last_ns: u64,
}

impl Reader {
    /// A reader at the start of what `request` selects.
    pub const fn new(node: NodeId, request: v1::LogsRequest, prefix: String) -> Self {
        Self { node, request, prefix, last_ns: 0 }
    }

    /// Prints what follows the position, until the stream ends or nobody reads the output.
    pub async fn read(&mut self, agent: &Agent, format: &LineFormat, output: &Output) -> Result<(), Report> {
        let resume_ns = self.last_ns;
        if resume_ns != 0 {
            (self.request.tail, self.request.since_ms) = (None, resume_ns / 1_000_000);
        }
        let mut request = request_to(Some(self.node), self.request.clone());
        request.set_timeout(OPEN_TIMEOUT);
        let mut chunks = answer(agent.containers().logs(request)).await?;
        // The unfinished lines of standard output and error: a prefix belongs only at the start of a line.
        let mut partial = [(Target::Stdout, Vec::new()), (Target::Stderr, Vec::new())];
        let mut last = v1::LogChunk::default();
        let print = async |target, chunk: &v1::LogChunk, text: Vec<u8>| {
            if let Some(place) = output.place().await {
                place.send((target, format.line(&self.prefix, chunk, &text).into()));
            }
        };
        let outcome = loop {
            last = match chunks.message().await {
                Ok(Some(chunk)) if resume_ns != 0 && chunk.time_ns <= resume_ns => continue,
                Ok(Some(chunk)) if !output.is_closed() => chunk,
                ended => break ended.map(drop),
            };
            let (target, line) = &mut partial[usize::from(last.stream == 2)];
            for piece in last.data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if line.ends_with(b"\n") || line.len() >= MAX_LINE_BYTES {
                    print(*target, &last, std::mem::take(line)).await;
                }
            }
        };
        for (target, line) in partial.into_iter().filter(|(_, line)| !line.is_empty()) {
            print(target, &last, line).await;
        }
        self.last_ns = resume_ns.max(last.time_ns);
        Ok(outcome?)
    }
}
