//! How a container's files differ from its image's.

use std::{os::fd::AsFd, path::Path};

use rcon_types::ContainerId;

use crate::{
    diff::{FileChange, compare},
    engine::{
        Engine,
        view::{Sight, View},
    },
    error::EngineError,
    rootfs::RootFs,
};

impl Engine {
    /// What a container has added, changed and deleted, by path.
    ///
    /// # Errors
    /// When the container is gone, or its files cannot be read.
    pub async fn diff(&self, id: ContainerId) -> Result<Vec<FileChange>, EngineError> {
        let record = self.inner.container(id)?.record();
        let root = self.inner.root(&record);
        let look = move |view: &View| {
            // Nobody sees the merged tree being covered: this namespace is ours.
            let image = root.image(&view.path)?;
            let open = |path: &Path| RootFs::open(path).and_then(|root| root.directory("/")).map_err(EngineError::io("open", path));
            let missing = || EngineError::NoFile("/".to_owned());
            root.with_changes(|upper| {
                let (upper, image) = (open(upper)?.ok_or_else(missing)?, open(&image)?.ok_or_else(missing)?);
                compare(upper.as_fd(), image.as_fd()).map_err(|error| EngineError::io("compare", "/")(error.into()))
            })
        };
        self.inner.with_view(id, Sight::Changes, look).await
    }
}
