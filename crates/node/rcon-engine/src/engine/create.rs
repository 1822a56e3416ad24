//! Making a container.

use std::{fs, os::unix::fs::DirBuilderExt, sync::Arc};

use rcon_image::Platform;
use rcon_spawn::BoxFuture;
use rcon_types::{ContainerId, ContainerName};

use crate::{
    btrfs,
    engine::{Engine, Inner, blocking, container::Container, mounts::Claimed, now_ms},
    error::EngineError,
    event::EventKind,
    names::random_name,
    plan,
    record::ContainerRecord,
    request::{CreateRequest, Created},
    root::{ContainerRoot, Storage, StorageDriver},
    store::Change,
    summary::Summary,
};

/// Tries to find a free random name.
const NAME_ATTEMPTS: u32 = 64;

impl Engine {
    /// Makes a container; nothing of it runs yet.
    ///
    /// # Errors
    /// When the image is unknown, the name is taken, the request makes no sense, or the disk is full.
    pub fn create(&self, request: CreateRequest) -> BoxFuture<'_, Result<Created, EngineError>> {
        Box::pin(async move {
            let inner = self.inner.clone();
            self.inner.unhurried(async move { inner.create(request).await }).await
        })
    }
}

impl Inner {
    async fn create(&self, request: CreateRequest) -> Result<Created, EngineError> {
        let (request, mut warnings) = self.confinable(request)?;
        if request.size_bytes.is_some() && self.options.storage == StorageDriver::Btrfs {
            // Before the turn: others need not wait for it.
            let data_dir = self.options.data_dir.clone();
            blocking(move || btrfs::count(&data_dir).map_err(EngineError::io("measure the disk usage of containers in", data_dir))).await?;
        }
        let _image_use = self.image_use.read().await;
        let images = self.images.clone();
        let (wanted, platform) = (request.image.clone(), request.platform.clone());
        let image = blocking(move || {
            let image = images.resolve_for(&wanted, platform.as_ref())?;
            // A layer that was lost is unpacked again now, not at the start.
            images.layer_dirs(&image)?;
            Ok(image)
        })
        .await?;
        warnings.extend(platform_warning(&image.platform, request.platform.as_ref(), &Platform::host()));
        let id = request.task.map_or_else(random_id, |task| Ok(ContainerId::of_task(task)))?;
        if self.table().get(id).is_some() || self.unrecorded.containers.contains_key(&id) {
            return Err(EngineError::NameTaken { name: request.name, holder: id.short() });
        }
        let name = self.reserve_name(&request.name, id)?;
        let made = self.make(request, &image, id, &name).await;
        match made {
            Ok(container) => {
                self.table().insert(container.clone());
                self.tell(&container, EventKind::Created);
                Ok(Created { id, name, warnings })
            }
            Err(error) => {
                self.table().release(&name, id);
                // What is left is cleared at the next opening.
                let _ = self.delete_directory(id).await;
                Err(error)
            }
        }
    }

    fn reserve_name(&self, asked: &str, id: ContainerId) -> Result<ContainerName, EngineError> {
        if !asked.is_empty() {
            let name = ContainerName::parse_typed(asked)?;
            return self.table().reserve(&name, id).map(|()| name);
        }
        for attempt in 0.. {
            let name: ContainerName = random_name(random()?, attempt).parse()?;
            match self.table().reserve(&name, id) {
                Ok(()) => return Ok(name),
                Err(EngineError::NameTaken { .. }) if attempt < NAME_ATTEMPTS => {}
                Err(error) => return Err(error),
            }
        }
        unreachable!("the loop has no end")
    }

    async fn make(
        &self,
        mut request: CreateRequest,
        image: &rcon_image::Image,
        id: ContainerId,
        name: &ContainerName,
    ) -> Result<Arc<Container>, EngineError> {
        let (mounts, volumes_from) = (std::mem::take(&mut request.mounts), std::mem::take(&mut request.volumes_from));
        let declared_volumes = [image.defaults.volumes.as_slice(), &request.declared_volumes].concat();
        let storage = Storage { driver: self.options.storage, size_bytes: request.size_bytes };
        let mut record = ContainerRecord { storage, ..plan::record(request, image, id, name.clone(), now_ms())? };
        let claimed = self.claim_mounts(id, mounts, &volumes_from, &declared_volumes).await?;
        record.mounts.clone_from(&claimed.points);
        match self.put_down(&record, &claimed).await {
            Ok(()) => {
                self.publish_mounts(id, claimed).await;
                Ok(Arc::new(Container::new(record)))
            }
            Err(error) => {
                self.abandon_mounts(id, claimed).await;
                Err(error)
            }
        }
    }

    /// The directories and the record, at the same time: neither is of use without the other, and a half is cleared.
    async fn put_down(&self, record: &ContainerRecord, claimed: &Claimed) -> Result<(), EngineError> {
        let root = self.root(record);
        let (paths, summary) = (root.paths.clone(), Summary::of(record));
        let make = move || summary.begin_creation(&root.paths).and_then(|()| make_dirs(&root));
        if claimed.needs_filling() {
            blocking(make.clone()).await?;
            self.fill_volumes(record, claimed).await?;
        }
        let changes = claimed.changes()?.into_iter().chain([Change::put(record)?]).collect();
        let (dirs, stored) = tokio::join!(blocking(make), self.write(changes));
        let dirs = if dirs.is_ok() && stored.is_ok() { blocking(move || Summary::finish_creation(&paths)).await } else { dirs };
        if dirs.is_err() && stored.is_ok() {
            self.write(claimed.removals().chain([Change::remove(record.id)]).collect()).await?;
        }
        dirs.and(stored)
    }
}

/// Makes the directories of a container, or those of them that are missing.
pub(super) fn make_dirs(root: &ContainerRoot) -> Result<(), EngineError> {
    let paths = &root.paths;
    for (dir, mode) in [(paths.merged(), 0o700), (paths.config(), 0o755), (paths.log_dir(), 0o700)] {
        // The container's own directory comes with the first of them, for root alone.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(paths.dir()).map_err(EngineError::io("make", paths.dir()))?;
        fs::DirBuilder::new().recursive(true).mode(mode).create(&dir).map_err(EngineError::io("make", &dir))?;
    }
    root.make()
}

/// Says why the start is likely to fail with `exec format error`, in Docker's words. Whoever names a platform knows.
fn platform_warning(image: &Platform, requested: Option<&Platform>, host: &Platform) -> Option<String> {
    (requested.is_none() && !image.fits(host)).then(|| {
        format!("The requested image's platform ({image}) does not match the detected host platform ({host}) and no specific platform was requested")
    })
}

fn random_id() -> Result<ContainerId, EngineError> {
    // An id whose short form is all digits would be taken for a number here and there; Docker draws again, too.
    loop {
        let id = ContainerId::from_bytes(random()?);
        if !id.short().bytes().all(|byte| byte.is_ascii_digit()) {
            return Ok(id);
        }
    }
}

pub(super) fn random<const N: usize>() -> Result<[u8; N], EngineError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| EngineError::io("read", "/dev/urandom")(std::io::Error::other(error)))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_for_another_platform_gets_a_warning_unless_that_was_requested() {
        let [host, older, other] = ["linux/amd64/v3", "linux/amd64", "linux/arm64"].map(|text| text.parse::<Platform>().unwrap());
        assert!(platform_warning(&other, None, &host).unwrap().contains("(linux/arm64) does not match"));
        assert_eq!(platform_warning(&other, Some(&other), &host), None);
        assert_eq!(platform_warning(&older, None, &host), None);
    }
}
