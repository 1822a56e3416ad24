//! Fills a volume with files that another process writes, all of them or none.

use std::path::{Path, PathBuf};

use futures::future::BoxFuture;
use rcon_types::{Failure, VolumeName};

use crate::{
    engine::{Engine, Inner, backup::is_elsewhere, blocking},
    error::EngineError,
    volume::{VolumeRequest, exchange},
};

type Fill = Box<dyn FnOnce(PathBuf) -> BoxFuture<'static, Result<(), Failure>> + Send>;

impl Engine {
    /// Like [`Engine::import_volume`], with the files that `fill` writes into an empty directory.
    ///
    /// With `kept`, the volume exists and no container runs with it. Its files become that new volume when the others are complete.
    pub async fn restore_volume(&self, request: VolumeRequest, kept: Option<VolumeName>, fill: Fill) -> Result<(), Failure> {
        let (inner, runtime) = (self.inner.clone(), tokio::runtime::Handle::current());
        // The failure of `fill` bypasses the engine's errors, and so keeps its kind and hint.
        let (failed, mut failure) = tokio::sync::oneshot::channel();
        // The path may be a link in /proc, which the slash resolves.
        let fill = move |to: &Path| runtime.block_on(fill(to.join(""))).map_err(|why| failed.send(why)).or(Err(EngineError::ShuttingDown));
        let restore = async move {
            match request.name.clone().zip(kept) {
                Some((name, kept)) => Box::pin(inner.replace_files(name, kept, fill)).await,
                None => Box::pin(inner.fill_from(request, fill)).await.map(drop),
            }
        };
        self.inner.unhurried(restore).await.map_err(|error| failure.try_recv().unwrap_or_else(|_| error.failure()))
    }
}

impl Inner {
    /// Fills `kept`, and exchanges the two directories in one step. So the volume never looks empty, not even after a crash.
    async fn replace_files(
        &self,
        name: VolumeName,
        kept: VolumeName,
        fill: impl FnOnce(&Path) -> Result<(), EngineError> + Send + 'static,
    ) -> Result<(), EngineError> {
        let (held, volumes) = (self.hold_for_backup(name.as_str())?, self.volumes.clone());
        // No container starts with it meanwhile.
        let mounted_for = self.turn_at(&held.volume).await?;
        if !mounted_for.is_empty() {
            return Err(EngineError::VolumeInUse { volume: name.to_string(), users: self.names_of(mounted_for.clone()) });
        }
        if !held.volume.record.is_directory() || is_elsewhere(&volumes.paths, &name) {
            let reason = "its files are on another file system, and cannot be replaced in one step; empty it, or use --as".to_owned();
            return Err(EngineError::Invalid { what: "target volume", reason });
        }
        held.volume.touch();
        Box::pin(self.fill_from(VolumeRequest { name: Some(kept.clone()), ..VolumeRequest::default() }, fill)).await?;
        let (old, new) = (held.data(), volumes.paths.data(&kept));
        if let Err(error) = blocking(move || exchange(&old, &new).map_err(EngineError::io("replace", &old))).await {
            return Box::pin(self.remove_volume(&kept, true, None)).await.and(Err(error));
        }
        blocking(move || volumes.paths.sync(&kept).and_then(|()| volumes.paths.marks(&name).set_imported())).await
    }
}
