//! Reading the log of a task: which tasks have one, and how its chunks become whole lines across broken streams.

use rcon_proto::v1::{self, TaskState};

/// Whether a task's container may have written anything.
#[must_use]
pub fn has_started(task: &v1::Task) -> bool {
    task.assigned_ms != 0 && task.state() >= TaskState::Starting && task.state() != TaskState::Rejected
}

/// The position in one container's log. It survives a broken stream, so that no line is returned twice.
///
/// A line is returned as a chunk whose `data` is that line, with its newline if it has one.
#[derive(Debug)]
pub struct LogCursor {
    request: v1::LogsRequest,
    max_line_bytes: usize,
    /// Chunks up to this time were read from an earlier stream.
    resume_ns: u64,
    /// The last chunk read, without its data.
    last: v1::LogChunk,
    /// The unfinished lines of standard output and standard error.
    partial: [Vec<u8>; 2],
}

impl LogCursor {
    /// A cursor at the start of what `request` selects. A line is returned in parts once it has `max_line_bytes`.
    #[must_use]
    pub fn new(request: v1::LogsRequest, max_line_bytes: usize) -> Self {
        Self { request, max_line_bytes, resume_ns: 0, last: v1::LogChunk::default(), partial: Default::default() }
    }

    /// The request for the next stream, which continues at the position.
    pub fn resume(&mut self) -> v1::LogsRequest {
        self.resume_ns = self.resume_ns.max(self.last.time_ns);
        if self.resume_ns != 0 {
            (self.request.tail, self.request.since_ms) = (None, self.resume_ns / 1_000_000);
        }
        self.request.clone()
    }

    /// The lines that a chunk completes.
    pub fn push(&mut self, mut chunk: v1::LogChunk) -> Vec<v1::LogChunk> {
        if self.resume_ns != 0 && chunk.time_ns <= self.resume_ns {
            return Vec::new();
        }
        let data = std::mem::take(&mut chunk.data);
        let (line, mut lines) = (&mut self.partial[usize::from(chunk.stream == 2)], Vec::new());
        for piece in data.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(piece);
            if line.ends_with(b"\n") || line.len() >= self.max_line_bytes {
                lines.push(v1::LogChunk { data: std::mem::take(line).into(), ..chunk.clone() });
            }
        }
        self.last = chunk;
        lines
    }

    /// The unfinished lines, for when a stream has ended.
    pub fn flush(&mut self) -> Vec<v1::LogChunk> {
        let lines = [1, 2].into_iter().zip(std::mem::take(&mut self.partial)).filter(|(_, line)| !line.is_empty());
        lines.map(|(stream, line)| v1::LogChunk { stream, data: line.into(), ..self.last.clone() }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(stream: u32, time_ms: u64, text: &'static str) -> v1::LogChunk {
        v1::LogChunk { stream, time_ns: time_ms * 1_000_000, data: text.into(), ..Default::default() }
    }

    #[test]
    fn chunks_become_lines_and_a_resumed_stream_repeats_none() {
        let mut cursor = LogCursor::new(v1::LogsRequest { tail: Some(5), ..Default::default() }, 8);
        assert_eq!(cursor.resume().tail, Some(5));
        assert_eq!(cursor.push(chunk(1, 1, "a\nb")), [chunk(1, 1, "a\n")]);
        assert_eq!(cursor.push(chunk(2, 2, "error")), []);
        assert_eq!(cursor.push(chunk(1, 3, "c\n12345678")), [chunk(1, 3, "bc\n"), chunk(1, 3, "12345678")]);
        assert_eq!(cursor.flush(), [chunk(2, 3, "error")]);

        let request = cursor.resume();
        assert_eq!((request.tail, request.since_ms), (None, 3));
        assert_eq!(cursor.push(chunk(1, 3, "c\n")), []);
        assert_eq!(cursor.push(chunk(1, 4, "d\n")), [chunk(1, 4, "d\n")]);
    }
}
