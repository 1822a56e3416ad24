//! Archives between a world that does not block and one that does: pieces of bytes over bounded queues.

use std::{
    fs::File,
    io::{self, Write},
    os::fd::OwnedFd,
    path::Path,
    thread,
};

use bytes::Bytes;
use rcon_image::{Purpose, UnpackLimits, Unpacker};
use tokio::sync::mpsc;

use crate::{error::EngineError, limits::ARCHIVE_PIECES};

/// Bytes that travel at a time.
pub(crate) const PIECE_BYTES: usize = 128 * 1024;

/// An archive that comes out of the engine. It is whole when it ends without an error.
pub type ArchiveOutput = mpsc::Receiver<Result<Bytes, EngineError>>;

/// An archive that goes into the engine. An empty piece says that it is whole; a sender that goes without one was cut off.
pub type ArchiveInput = mpsc::Receiver<io::Result<Bytes>>;

/// The blocking end of an [`ArchiveOutput`].
pub(crate) type PieceWriter = rcon_spawn::ChunkWriter<Bytes, EngineError, PIECE_BYTES>;

/// A queue for an archive that comes out.
pub(crate) fn output() -> (mpsc::Sender<Result<Bytes, EngineError>>, ArchiveOutput) {
    mpsc::channel(ARCHIVE_PIECES)
}

/// Unpacks an archive below a directory, in the sandbox of the images'. Returns warnings. Blocks.
pub(crate) fn unpack(
    unpacker: &Unpacker,
    purpose: Purpose,
    mut pieces: ArchiveInput,
    root: &Path,
    limits: &UnpackLimits,
) -> Result<Vec<String>, EngineError> {
    let (read, mut write) = io::pipe().map_err(EngineError::io("create a pipe for", root))?;
    let archive = File::from(OwnedFd::from(read));
    thread::scope(|scope| {
        let feeding = scope.spawn(move || {
            loop {
                let piece = pieces.blocking_recv().unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))?;
                if piece.is_empty() {
                    return Ok(());
                }
                match write.write_all(&piece) {
                    // The unpacking has ended before the archive, and says why.
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                    other => other?,
                }
            }
        });
        let unpacked = unpacker.unpack_for(purpose, archive, root, limits);
        let fed: io::Result<()> = feeding.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // That the stream broke off is the cause of whatever else went wrong.
        fed.map_err(rcon_image::ImageError::Input)?;
        unpacked.map(|report| report.warnings).map_err(|error| rcon_image::ImageError::Unpack(error).into())
    })
}
