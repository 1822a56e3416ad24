//! Tar archives on their way into and out of the engine.

use std::io;

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use rcon_engine::{ArchiveInput, ArchiveOutput, EngineError};
use rcon_proto::{Bytes, v1};
use rcon_types::{Failure, FailureKind};
use tokio::{
    io::{AsyncWriteExt, DuplexStream, duplex},
    sync::{mpsc, oneshot},
};
use tokio_stream::wrappers::ReceiverStream;

use super::Messages;

/// Pieces of an archive that may wait for the unpacking.
const PIECES: usize = 16;
/// Bytes of an image archive that may wait for the unpacking.
const BUFFER_BYTES: usize = 1024 * 1024;

/// An archive from a client. The end of the stream means that it is complete; an upload that breaks off must yield an error.
pub type Upload = BoxStream<'static, io::Result<Bytes>>;

/// The pieces of an archive as messages.
pub fn pieces(archive: ArchiveOutput) -> Messages<v1::TarPiece> {
    ReceiverStream::new(archive).map(|piece| Ok(v1::TarPiece { data: piece?, warnings: Vec::new() })).boxed()
}

/// The pieces of a volume's archive, and then one with its warnings.
pub fn pieces_and_warnings((archive, warnings): (ArchiveOutput, oneshot::Receiver<Vec<String>>)) -> Messages<v1::TarPiece> {
    let last = stream::once(warnings).map(|warnings| match warnings {
        Ok(warnings) => Ok(v1::TarPiece { data: Bytes::new(), warnings }),
        Err(_) => Err(Failure::new(FailureKind::Unavailable, "the export was interrupted").hint("run the same command again")),
    });
    pieces(archive).chain(last).boxed()
}

/// Runs `work` on an upload, as a queue of pieces.
pub async fn with_queue<T, F>(mut upload: Upload, work: impl FnOnce(ArchiveInput) -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, EngineError>>,
{
    let (sender, queue) = mpsc::channel(PIECES);
    let copy = async move {
        while let Some(piece) = upload.next().await {
            // The engine takes an empty piece for the end.
            if piece.as_ref().is_ok_and(Bytes::is_empty) {
                continue;
            }
            let is_broken = piece.is_err();
            // If the engine has stopped reading, its result says why.
            if sender.send(piece).await.is_err() || is_broken {
                return;
            }
        }
        let _ = sender.send(Ok(Bytes::new())).await;
    };
    let ((), outcome) = tokio::join!(copy, work(queue));
    Ok(outcome?)
}

/// Runs `work` on an upload, as a reader.
pub async fn with_reader<T, F>(mut upload: Upload, work: impl FnOnce(DuplexStream) -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, EngineError>>,
{
    let (mut writer, reader) = duplex(BUFFER_BYTES);
    let copy = async move {
        while let Some(piece) = upload.next().await {
            // If the engine has stopped reading, its result says why.
            if writer.write_all(&piece?).await.is_err() {
                break;
            }
        }
        Ok::<(), io::Error>(())
    };
    let (copied, outcome) = tokio::join!(copy, work(reader));
    copied.map_err(|error| Failure::from_error(FailureKind::Unavailable, &error).during("the upload of the archive was interrupted"))?;
    Ok(outcome?)
}
