//! Acts on what has no record: finishes recorded removals, protects and reports the rest, and lets volumes be registered again.

use std::{fs, sync::Arc, time::Duration};

use rcon_oci::shim::Request;
use rcon_types::{ContainerId, VolumeName};
use tokio::time::{Instant, sleep};

use crate::{
    engine::{Engine, Inner, blocking, end::remove_all, now_ms},
    error::EngineError,
    event::VolumeEventKind,
    limits::RECONNECT_INTERVAL,
    overlay::unmount_container,
    paths::{TRASH, containers, trash},
    record::ContainerRecord,
    set_aside::{SetAside, write_report},
    shim::{ShimConnection, is_running},
    store::Change,
    summary::Summary,
    unrecorded::names,
    volume::{Driver, LOCAL, Volume, VolumeRecord, VolumeRequest, is_empty},
};

impl Engine {
    /// The containers, volumes and images that are on disk without a record.
    #[must_use]
    pub fn set_aside(&self) -> Vec<SetAside> {
        self.inner.set_aside()
    }

    /// Whether this is a container without a record whose process still runs. Its networks must stay.
    #[must_use]
    pub fn is_running_without_record(&self, id: ContainerId) -> bool {
        self.inner.unrecorded.containers.contains_key(&id) && is_running(&self.inner.run_directory(id))
    }

    /// Signals a running container without a record, and kills what is left of it after `grace`. Its files stay set aside.
    ///
    /// # Errors
    /// When it outlives SIGKILL.
    pub async fn stop_without_record(&self, id: ContainerId, signal: i32, grace: Duration) -> Result<(), EngineError> {
        if !self.is_running_without_record(id) {
            return Ok(());
        }
        let (run, begun) = (self.inner.run_directory(id), Instant::now());
        let is_signalled = ShimConnection::ask_once(&run, &Request::Kill { signal }).await.is_ok();
        while is_signalled && is_running(&run) && begun.elapsed() < grace {
            sleep(RECONNECT_INTERVAL).await;
        }
        self.inner.dismiss(id).await
    }
}

impl Inner {
    fn set_aside(&self) -> Vec<SetAside> {
        let containers = self.unrecorded.containers.iter().map(|(&id, summary)| SetAside::Container {
            id,
            name: summary.as_ref().map(|summary| summary.name.clone()),
            running: is_running(&self.run_directory(id)),
            path: self.paths(id).dir().to_owned(),
        });
        let volumes = self.unrecorded.volumes.iter().filter(|name| self.is_volume_set_aside(name));
        let volumes = volumes.map(|name| SetAside::Volume { name: name.clone(), path: self.volumes.paths.dir(name) });
        containers.chain(volumes).chain(self.images.unindexed().into_iter().map(SetAside::from)).collect()
    }

    /// Protects the volumes of containers without a record, and reports everything that is set aside.
    pub(super) async fn protect_set_aside(&self) {
        for volume in self.volumes.table.all() {
            self.hold_for_unrecorded(&volume).await;
        }
        for item in self.set_aside() {
            tracing::error!(remedy = item.remedy(), "{}", item.message());
        }
        self.update_report().await;
    }

    /// Finishes the removals and the rollbacks of creations that were recorded for containers without a record.
    pub(super) async fn finish_recorded_removals(&self) -> Result<(), EngineError> {
        for &id in &self.unrecorded.discardable {
            tracing::info!(%id, "finishing the removal of a container");
            if let Err(error) = self.remove_unrecorded(id).await {
                tracing::error!(%id, error = %error.failure(), "could not finish the removal of a container; the next start tries again");
            }
        }
        let root = containers(&self.options.data_dir);
        let has_no_id = |name: &String| name.strip_prefix(TRASH).is_some_and(|id| id.parse::<ContainerId>().is_err());
        for dir in names(&root)?.into_iter().filter(has_no_id).map(|name| root.join(name)) {
            if let Err(error) = blocking(move || unmount_container(&dir).and_then(|()| remove_all(&dir))).await {
                tracing::error!(error = %error.failure(), "could not delete a directory that is marked for removal");
            }
        }
        Ok(())
    }

    async fn remove_unrecorded(&self, id: ContainerId) -> Result<(), EngineError> {
        self.dismiss(id).await?;
        self.drop_run_directory(id).await;
        self.delete_directory(id).await
    }

    /// Deletes the directory of a container that does not run. If that is interrupted, the next opening finishes it.
    pub(super) async fn delete_directory(&self, id: ContainerId) -> Result<(), EngineError> {
        let (dir, marker) = (self.paths(id).dir().to_owned(), trash(&self.options.data_dir, id));
        blocking(move || {
            // Fails if there is no directory, or if the marker exists with files in it; both are handled below.
            let _ = fs::rename(&dir, &marker);
            [dir, marker].iter().try_for_each(|dir| unmount_container(dir).and_then(|()| remove_all(dir)))
        })
        .await
    }

    /// Brings a container's `summary.json` up to date with its record.
    pub(super) async fn refresh_summary(&self, record: &ContainerRecord) {
        let (summary, paths) = (Summary::of(record), self.paths(record.id));
        if let Err(error) = blocking(move || summary.refresh(&paths)).await {
            tracing::warn!(container = %record.name, error = %error.failure(), "could not update the summary of a container");
        }
    }

    pub(super) fn is_volume_set_aside(&self, name: &VolumeName) -> bool {
        // Also a directory that was restored from a backup while the daemon ran.
        self.volumes.table.get(name).is_none() && fs::symlink_metadata(self.volumes.paths.data(name)).is_ok()
    }

    /// Gives a volume that is set aside a new record; its files stay. The caller holds the lock for changes of volumes.
    pub(super) async fn register_volume(&self, name: VolumeName, request: VolumeRequest) -> Result<Arc<Volume>, EngineError> {
        self.volumes.table.check_room()?;
        let driver_name = if request.driver.is_empty() { LOCAL.to_owned() } else { request.driver };
        let driver = Driver::new(&driver_name, &request.options)?;
        let data = self.volumes.paths.data(&name);
        // A mount would hide the files, and the removal of the volume would then delete them unseen.
        if driver.mounts() && !blocking(move || is_empty(&data)).await? {
            return Err(EngineError::VolumeHasFiles(name.to_string()));
        }
        let record = VolumeRecord {
            name,
            driver: driver_name,
            options: request.options,
            labels: request.labels,
            anonymous: false,
            created_ms: now_ms(),
        };
        driver.create(&record).await?;
        self.write(vec![Change::put_volume(&record)?]).await?;
        tracing::info!(volume = %record.name, "registered a volume that was set aside, with its files");
        let volume = Volume::new(record);
        self.hold_for_unrecorded(&volume).await;
        self.tell_of_volume(&volume.record, VolumeEventKind::Created);
        self.volumes.table.insert(volume.clone());
        self.update_report().await;
        Ok(volume)
    }

    /// Keeps a volume from being removed, and from being unmounted under a running container, for the containers without a record.
    async fn hold_for_unrecorded(&self, volume: &Volume) {
        for id in self.unrecorded.volume_users(&volume.record.name) {
            volume.add_holder(id);
            if is_running(&self.run_directory(id)) {
                volume.mounted_for.lock().await.insert(id);
            }
        }
    }

    async fn update_report(&self) {
        let (data_dir, run_dir, items) = (self.options.data_dir.clone(), self.options.run_dir.clone(), self.set_aside());
        if let Err(error) = blocking(move || write_report(&data_dir, &run_dir, items)).await {
            tracing::warn!(error = %error.failure(), "could not write the list of set-aside objects; `rconctl doctor` will not show them");
        }
    }
}
