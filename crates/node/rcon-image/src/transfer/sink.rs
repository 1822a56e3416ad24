//! The end of a transfer that writes: bytes arrive where nothing may block, and go to disk where that is allowed.

use std::{
    io::Write,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use rcon_types::MutexExt;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
};

use crate::{digest::Digest, error::ImageError, limits::SINK_PIECES, pins::Pins, store::ImageStore, transfer::blocking};

/// A blob that is being received. Dropped before its end, what has come stays for the next attempt.
pub(super) struct Sink {
    pieces: mpsc::Sender<Piece>,
    writing: JoinHandle<Result<(), ImageError>>,
    offset: u64,
}

enum Piece {
    Data(Bytes),
    /// The sender begins again from the first byte.
    Restart,
    /// All has come.
    End,
}

impl Sink {
    /// Goes on with a blob, or begins it.
    /// `turn` is held while the file is open.
    pub(super) async fn open(store: Arc<ImageStore>, pins: Arc<Pins>, digest: Digest, turn: Arc<Mutex<()>>) -> Result<Self, ImageError> {
        let (pieces, received) = mpsc::channel(SINK_PIECES);
        let (opened, offset) = oneshot::channel();
        let writing = rcon_spawn::task(blocking(move || {
            let _turn = turn.locked();
            write(&store, &pins, digest, opened, received)
        }));
        match offset.await {
            Ok(offset) => Ok(Self { pieces, writing, offset }),
            // It could not be opened, and says why.
            Err(_) => Err(ended(writing.await).err().unwrap_or(ImageError::Stopping)),
        }
    }

    /// Bytes that are there already.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// Forgets what was there.
    pub(super) async fn restart(&mut self) -> Result<(), ImageError> {
        self.offset = 0;
        self.send(Piece::Restart).await
    }

    pub(super) async fn write(&mut self, data: Bytes) -> Result<(), ImageError> {
        self.offset += data.len() as u64;
        self.send(Piece::Data(data)).await
    }

    /// Checks the digest and gives the blob its name. Where the digest is another one, nothing stays.
    pub(super) async fn finish(mut self) -> Result<(), ImageError> {
        self.send(Piece::End).await?;
        ended(self.writing.await)
    }

    async fn send(&mut self, piece: Piece) -> Result<(), ImageError> {
        if self.pieces.send(piece).await.is_ok() {
            return Ok(());
        }
        // It reads no more: it has failed.
        Err(ended((&mut self.writing).await).err().unwrap_or(ImageError::Stopping))
    }
}

fn ended(writing: Result<Result<(), ImageError>, tokio::task::JoinError>) -> Result<(), ImageError> {
    writing.unwrap_or(Err(ImageError::Stopping))
}

fn write(
    store: &ImageStore,
    pins: &Pins,
    digest: Digest,
    opened: oneshot::Sender<u64>,
    mut pieces: mpsc::Receiver<Piece>,
) -> Result<(), ImageError> {
    let mut blob = store.content().resume(&digest)?;
    if opened.send(blob.bytes()).is_err() {
        return Ok(());
    }
    while let Some(piece) = pieces.blocking_recv() {
        match piece {
            Piece::Data(data) => {
                if let Err(error) = blob.write_all(&data) {
                    let failed = ImageError::io("write", blob.path())(error);
                    // What stays would keep the disk full.
                    if failed.is_disk_full() {
                        blob.discard();
                    }
                    return Err(failed);
                }
            }
            Piece::Restart => {
                blob.discard();
                blob = store.content().resume(&digest)?;
            }
            Piece::End => return store.commit(pins, blob, Some(digest)).map(|_| ()),
        }
    }
    Ok(())
}
