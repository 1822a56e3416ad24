//! Lets a blocking task write the chunks that an asynchronous one receives.

use std::io::{self, Write};

use tokio::sync::mpsc;

/// Sends what is written in chunks of `BYTES`, and the rest on a flush. Fails with `BrokenPipe` once the receiver is gone.
pub struct ChunkWriter<C, E, const BYTES: usize> {
    chunks: mpsc::Sender<Result<C, E>>,
    current: Vec<u8>,
}

impl<C, E, const BYTES: usize> ChunkWriter<C, E, BYTES> {
    /// The writer sends no errors; the caller may, with a clone of `chunks`.
    pub fn new(chunks: mpsc::Sender<Result<C, E>>) -> Self {
        Self { chunks, current: Vec::with_capacity(BYTES) }
    }
}

impl<C: From<Vec<u8>>, E, const BYTES: usize> Write for ChunkWriter<C, E, BYTES> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BYTES - self.current.len());
        self.current.extend_from_slice(&bytes[..taken]);
        if self.current.len() == BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.current.is_empty() {
            return Ok(());
        }
        let chunk = std::mem::replace(&mut self.current, Vec::with_capacity(BYTES));
        self.chunks.blocking_send(Ok(chunk.into())).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
