//! A tar stream between code that blocks and the world of messages.

use std::io::{self, Read, Write};

use rcon_proto::Bytes;
use tokio::sync::mpsc;

use crate::{archive::Pieces, report::Report};

/// Bytes of one message.
const PIECE_BYTES: usize = 256 * 1024;
/// Pieces that may wait.
pub const WAITING: usize = 8;

/// Reads what arrives; remembers why it broke off.
pub struct PieceReader {
    pieces: Pieces,
    current: Bytes,
    pub failure: Option<Report>,
}

impl PieceReader {
    pub fn new(pieces: Pieces) -> Self {
        Self { pieces, current: Bytes::new(), failure: None }
    }
}

impl Read for PieceReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.pieces.blocking_recv() {
                Some(Ok(piece)) => self.current = piece,
                Some(Err(report)) => {
                    self.failure = Some(report);
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                None => return Ok(0),
            }
        }
        let read = self.current.len().min(buffer.len());
        buffer[..read].copy_from_slice(&self.current.split_to(read));
        Ok(read)
    }
}

/// Sends what is written.
pub struct PieceWriter {
    pieces: mpsc::Sender<Result<Bytes, Report>>,
    current: Vec<u8>,
}

impl PieceWriter {
    pub fn new(pieces: mpsc::Sender<Result<Bytes, Report>>) -> Self {
        Self { pieces, current: Vec::with_capacity(PIECE_BYTES) }
    }
}

impl Write for PieceWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PIECE_BYTES - self.current.len());
        self.current.extend_from_slice(&bytes[..taken]);
        if self.current.len() == PIECE_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.current.is_empty() {
            return Ok(());
        }
        let piece = std::mem::replace(&mut self.current, Vec::with_capacity(PIECE_BYTES));
        self.pieces.blocking_send(Ok(piece.into())).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
