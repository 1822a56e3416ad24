//! Standard output and error of this command, written as the agent's pieces arrive.
//!
//! A thread of its own writes: a pager that is not read holds up neither signals nor the connection, whose other end wants signs of life.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use rcon_proto::Bytes;
use tokio::{sync::mpsc, task::JoinHandle};

use crate::report::{Report, local};

/// Pieces that may wait for who reads us.
const PIECES: usize = 16;

/// Where a piece goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// Writes pieces in their order; a standard output whose reader has gone stays closed and is no failure, as with any filter.
pub struct Output {
    pieces: mpsc::Sender<(Target, Bytes)>,
    writer: JoinHandle<io::Result<()>>,
    stdout_closed: Arc<AtomicBool>,
}

/// Room for one piece.
pub type Place<'a> = mpsc::Permit<'a, (Target, Bytes)>;

impl Output {
    /// Begins to write.
    pub fn start() -> Self {
        let (pieces, waiting) = mpsc::channel(PIECES);
        let stdout_closed = Arc::<AtomicBool>::default();
        let closed = stdout_closed.clone();
        Self { pieces, writer: tokio::task::spawn_blocking(move || write_all(waiting, &closed)), stdout_closed }
    }

    /// Waits until another piece has room; none when nothing can be written any more, which [`Output::finish`] explains.
    pub async fn place(&self) -> Option<Place<'_>> {
        self.pieces.reserve().await.ok()
    }

    /// Whether nobody reads standard output any more.
    pub fn is_closed(&self) -> bool {
        self.stdout_closed.load(Ordering::Relaxed)
    }

    /// Waits until everything is written.
    pub async fn finish(self) -> Result<(), Report> {
        drop(self.pieces);
        let written = self.writer.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()));
        written.map_err(|error| local("could not write the container's output", &error))
    }
}

fn write_all(mut pieces: mpsc::Receiver<(Target, Bytes)>, stdout_closed: &AtomicBool) -> io::Result<()> {
    let mut stderr_closed = false;
    while let Some((target, data)) = pieces.blocking_recv() {
        match target {
            Target::Stdout if stdout_closed.load(Ordering::Relaxed) => {}
            Target::Stdout => stdout_closed.store(!put(&mut io::stdout().lock(), &data)?, Ordering::Relaxed),
            Target::Stderr if stderr_closed => {}
            Target::Stderr => stderr_closed = !put(&mut io::stderr().lock(), &data)?,
        }
    }
    Ok(())
}

/// False when nobody reads.
fn put(target: &mut dyn Write, data: &[u8]) -> io::Result<bool> {
    match target.write_all(data).and_then(|()| target.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error),
    }
}
