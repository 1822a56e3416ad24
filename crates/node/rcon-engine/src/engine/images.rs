//! Images, seen from a world that does not block.

use std::{
    io::{self, Read, Write},
    sync::Arc,
};

use bytes::Bytes;
use rcon_image::{ImageId, ImageStore, ImportRequest, Imported, Loaded, OtherPlatforms, Platform, PruneFilter, Pruned, Removed, Usage};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    sync::mpsc,
};

use crate::{
    archive::{ArchiveOutput, PIECE_BYTES, PieceWriter},
    engine::{Engine, blocking},
    error::EngineError,
    limits::ARCHIVE_PIECES,
    snapshots::Snapshots,
};

impl Engine {
    /// Makes an image of a root file system as a tar stream, plain or compressed with gzip or zstd.
    ///
    /// # Errors
    /// When the request or the archive is bad, or the disk is full; nothing is kept then.
    pub async fn import_image(
        &self,
        request: ImportRequest,
        archive: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Imported, EngineError> {
        self.feed(archive, move |images, input| Ok(images.import(&request, input)?)).await
    }

    /// Brings the images of an archive, as `save`, `docker save` and others write it. `others` decides about those of other platforms.
    ///
    /// # Errors
    /// When the archive is bad, all its images are skipped, or the disk is full; no image is kept then that was not there.
    pub async fn load_images(
        &self,
        platform: Platform,
        others: OtherPlatforms,
        archive: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Vec<Loaded>, EngineError> {
        self.feed(archive, move |images, input| Ok(images.load_with(input, &platform, others)?)).await
    }

    /// Writes images as an archive, as fast as it is taken.
    #[must_use]
    pub fn save_images(&self, names: Vec<String>) -> ArchiveOutput {
        let (sender, pieces) = mpsc::channel(ARCHIVE_PIECES);
        let images = self.inner.images.clone();
        tokio::task::spawn_blocking(move || {
            let mut output = PieceWriter::new(sender.clone());
            let saved = images.save(&names, &mut output).map_err(EngineError::from);
            if let Err(error) = saved.and_then(|()| output.flush().map_err(EngineError::io("send", "the archive"))) {
                // A reader that has gone needs no reason.
                let _ = sender.blocking_send(Err(error));
            }
        });
        pieces
    }

    /// Takes a name from an image; the image goes with its last name, or at once when named by its id.
    ///
    /// # Errors
    /// When there is none, or containers are made of it.
    pub async fn remove_image(&self, image: &str, force: bool) -> Result<Removed, EngineError> {
        let image = image.to_owned();
        self.with_usage(move |images, usage| Ok(images.remove(&image, force, usage)?)).await
    }

    /// Takes a name from an image, which stays after its last one.
    ///
    /// # Errors
    /// As [`Engine::remove_image`].
    pub async fn untag_image(&self, name: &str) -> Result<Removed, EngineError> {
        let name = name.to_owned();
        self.with_usage(move |images, usage| Ok(images.untag(&name, usage)?)).await
    }

    /// Removes images that nobody needs.
    ///
    /// # Errors
    /// When something cannot be removed.
    pub async fn prune_images(&self, filter: PruneFilter) -> Result<Pruned, EngineError> {
        self.with_usage(move |images, usage| Ok(images.prune(&filter, usage)?)).await
    }

    /// Removes the blobs and layers that no image, container or cached build step uses. Returns their size in bytes.
    ///
    /// # Errors
    /// When something cannot be removed.
    pub async fn collect_image_garbage(&self) -> Result<u64, EngineError> {
        let garbage = self.with_usage(|images, usage| Ok(images.detach_garbage(usage.layers))).await?;
        blocking(move || Ok(garbage.delete()?)).await
    }

    /// Does what may take content away, while no container comes to be.
    async fn with_usage<T: Send + 'static>(
        &self,
        work: impl FnOnce(&ImageStore, &Usage<'_>) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let _image_use = self.inner.image_use.write().await;
        let inner = self.inner.clone();
        blocking(move || {
            let layers = [inner.table().layers(), inner.unrecorded.layers.clone()].concat();
            let users = |id: &ImageId| [inner.table().users(id), inner.unrecorded.image_users(id)].concat();
            let done = work(&inner.images, &Usage { users: &users, layers: &layers });
            sweep(&inner.snapshots, &inner.images);
            done
        })
        .await
    }

    /// Gives an archive to work that blocks, piece by piece.
    async fn feed<T: Send + 'static>(
        &self,
        mut archive: impl AsyncRead + Send + Unpin + 'static,
        work: impl FnOnce(&ImageStore, &mut dyn Read) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let (sender, mut pieces) = mpsc::channel::<io::Result<Bytes>>(ARCHIVE_PIECES);
        let images: Arc<ImageStore> = self.inner.images.clone();
        // An empty piece is the end; a stream that ends without one was broken off.
        let next = move || Ok(Some(pieces.blocking_recv().ok_or(io::ErrorKind::UnexpectedEof)??).filter(|piece| !piece.is_empty()));
        let working = blocking(move || work(&images, &mut rcon_spawn::ChunkReader::new(next)));
        let carrying = async move {
            loop {
                let mut piece = bytes::BytesMut::with_capacity(PIECE_BYTES);
                let piece = match archive.read_buf(&mut piece).await {
                    Ok(_) => Ok(piece.freeze()),
                    Err(error) => Err(error),
                };
                let is_last = piece.as_ref().map_or(true, Bytes::is_empty);
                // Work that has failed does not read on.
                if sender.send(piece).await.is_err() || is_last {
                    return;
                }
            }
        };
        tokio::join!(working, carrying).0
    }
}

/// Removes the subvolumes of layers that are gone. Blocks, and needs that no container comes to be.
pub(super) fn sweep(snapshots: &Snapshots, images: &ImageStore) {
    if let Err(error) = snapshots.sweep(|layer| images.dirs_of(&[*layer]).iter().all(|dir| dir.exists())) {
        tracing::warn!(error = %error.failure(), "could not remove an unused subvolume; the next start tries again");
    }
}
