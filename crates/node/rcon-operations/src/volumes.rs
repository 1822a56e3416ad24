//! Volumes of this host and, on a manager, of the other nodes.

mod claims;
mod elsewhere;
mod needed;
mod task_mounts;

use std::sync::Arc;

use rcon_engine::{Engine, EngineError, VolumeInfo, VolumeRequest};
use rcon_image::Packing;
use rcon_membership::{
    service_volumes::{SEPARATE_COPY_LABEL, ServiceVolumes},
    volume_inventory::VolumeInventory,
};
use rcon_peers::volumes::ClusterVolumes;
use rcon_proto::{
    v1,
    volumes::{is_shared, local_name},
};
use rcon_session::{events::EventLog, ledger::Ledger};
use rcon_types::{ContainerId, Failure, FailureKind, VolumeName};

use super::{
    Messages, SERVICE_NAME_LABEL,
    archive::{self, Upload},
};
use crate::limits::VOLUME_MEASUREMENT;

/// Volumes of this host, and for its users those of its cluster.
#[derive(Clone)]
pub struct Volumes {
    engine: Engine,
    events: Arc<EventLog>,
    cluster: ClusterVolumes,
    hostname: String,
    inventory: VolumeInventory,
    services: ServiceVolumes,
    /// Present where the containers of finished tasks do not count as users.
    ledger: Option<Arc<Ledger>>,
}

impl Volumes {
    /// The operations on the volumes of `engine` and of the cluster's other nodes.
    #[expect(clippy::too_many_arguments, reason = "each is a field, and of a type of its own")]
    pub fn new(
        engine: Engine,
        events: Arc<EventLog>,
        cluster: ClusterVolumes,
        hostname: String,
        inventory: VolumeInventory,
        services: ServiceVolumes,
    ) -> Self {
        Self { engine, events, cluster, hostname, inventory, services, ledger: None }
    }

    /// The volumes as managers see them when they move one: the containers of finished tasks are not listed as users, and are removed
    /// with the volume.
    pub fn ignoring_finished_tasks(self, ledger: Arc<Ledger>) -> Self {
        Self { ledger: Some(ledger), ..self }
    }

    /// The container of that name, if it belongs to a finished task and does not count as a user.
    fn finished_task(&self, user: &str) -> Option<ContainerId> {
        let set = self.ledger.as_ref()?.current();
        let record = self.engine.inspect(self.engine.resolve(user).ok()?).ok()?;
        let id = record.id.task()?.to_bytes();
        (!record.is_alive() && set.tasks.iter().any(|task| task.id[..] == id && task.state().is_finished())).then_some(record.id)
    }

    /// Creates a volume. One that exists with the same driver and options is not an error.
    pub async fn create(&self, mut asked: v1::CreateVolumeRequest) -> Result<v1::VolumeView, Failure> {
        let is_local = !is_shared(&asked.driver, &asked.options);
        let elsewhere = if is_local { Box::pin(self.services.elsewhere(&asked.name)).await.ok().flatten() } else { None };
        if elsewhere.is_some() {
            asked.labels.insert(SEPARATE_COPY_LABEL.to_owned(), "true".to_owned());
        }
        let created = self.published(view(self.engine.create_volume(parse(asked)?).await?)).await;
        let warning = elsewhere.filter(|_| !self.is_addressed()).map(|elsewhere| elsewhere.warning());
        Ok(v1::VolumeView { warnings: Vec::from_iter(warning), ..created })
    }

    /// The volumes that match the filters, of this host or of all nodes.
    pub async fn list(&self, asked: v1::ListVolumesRequest) -> Result<v1::ListVolumesResponse, Failure> {
        if asked.cluster {
            return self.cluster.list(&asked).await;
        }
        let mut volumes = Box::pin(self.filtered(&asked.filters)).await?;
        volumes.iter_mut().for_each(|volume| volume.users.retain(|user| self.finished_task(user).is_none()));
        let sizes = if asked.sizes { self.engine.measure_volumes(&volumes, VOLUME_MEASUREMENT).await? } else { vec![None; volumes.len()] };
        let listed = |(volume, size_bytes)| v1::VolumeView { node: self.hostname.clone(), size_bytes, ..view(volume) };
        let mut volumes: Vec<v1::VolumeView> = volumes.into_iter().zip(sizes).map(listed).collect();
        if asked.contents {
            use rcon_engine::VolumeContent::{Empty, Filling, InUse, Lost};
            for volume in &mut volumes {
                volume.is_empty = Some(matches!(self.engine.volume_content(&volume.name).await?, Some(Empty | Filling | InUse | Lost)));
                volume.import_refusal = self.engine.import_refusal(&volume.name).await.map(|error| error.to_string()).unwrap_or_default();
            }
        }
        Ok(v1::ListVolumesResponse { volumes, warnings: Vec::new() })
    }

    /// The settings and users of one volume.
    pub fn inspect(&self, volume: &str) -> Result<v1::VolumeView, Failure> {
        Ok(view(self.engine.volume(&local_name(volume))?))
    }

    /// Removes a volume that no container uses, with its files.
    pub async fn remove(&self, asked: v1::RemoveVolumeRequest) -> Result<(), Failure> {
        let name = local_name(&asked.volume);
        if asked.files_only {
            return Ok(self.published(self.engine.clear_volume(&name, asked.generation).await).await?);
        }
        self.release(&name).await?;
        match self.engine.remove_volume(&name, asked.force, asked.generation).await {
            Err(EngineError::UnknownVolume(_)) if asked.force => {}
            other => other.map_err(|error| self.with_service_hint(error))?,
        }
        self.inventory.publish().await;
        Ok(())
    }

    /// Removes the containers of finished tasks that mount a volume. Any other user keeps the volume, and then they keep their logs.
    pub async fn release(&self, name: &str) -> Result<(), Failure> {
        let users = self.engine.volume(name).map(|volume| volume.users).unwrap_or_default();
        for container in users.iter().map(|user| self.finished_task(user)).collect::<Option<Vec<_>>>().unwrap_or_default() {
            match self.engine.remove(container, false, true).await {
                Err(EngineError::Unknown(_)) => {}
                other => other?,
            }
        }
        Ok(())
    }

    /// The container of an unfinished task cannot be removed by hand, so the hint names its service.
    fn with_service_hint(&self, error: EngineError) -> Failure {
        let service = |user: &String| {
            let record = self.engine.inspect(self.engine.resolve(user).ok()?).ok()?;
            record.labels.get(SERVICE_NAME_LABEL).filter(|_| record.id.task().is_some()).cloned()
        };
        let EngineError::VolumeInUse { users, .. } = &error else { return error.into() };
        match users.iter().filter(|user| self.finished_task(user).is_none()).find_map(service) {
            Some(service) => Failure::from(error)
                .hint(format!("on a manager, run `rconctl service scale {service}=0` or `rconctl service rm {service}` first")),
            None => error.into(),
        }
    }

    /// Whether a volume of this host has a plugin or driver options.
    pub fn is_external(&self, name: &str) -> bool {
        self.engine.volume(name).is_ok_and(|volume| rcon_proto::volumes::is_external(&volume.record.driver, &volume.record.options))
    }

    /// Returns when the managers have stored the volumes as they are now.
    pub async fn report_inventory(&self) -> Result<(), Failure> {
        self.inventory.confirm().await
    }

    /// Returns the answer to a change when the managers know of it, so that the next command can rely on that.
    async fn published<T>(&self, answer: T) -> T {
        self.inventory.publish().await;
        answer
    }

    /// A volume's files as an archive.
    pub fn export(&self, asked: &v1::ExportVolumeRequest) -> Result<Messages<v1::TarPiece>, Failure> {
        let packing = match asked.compression() {
            v1::Compression::Unspecified => Packing::Plain,
            v1::Compression::Gzip => Packing::Gzip,
            v1::Compression::Zstd => Packing::Zstd,
        };
        Ok(archive::pieces_and_warnings(self.engine.export_volume(&local_name(&asked.volume), packing, asked.pause)?))
    }

    /// Creates a volume from an archive. Nothing is kept of an incomplete upload.
    pub async fn import(&self, head: v1::CreateVolumeRequest, upload: Upload) -> Result<v1::VolumeView, Failure> {
        let asked = parse(head)?;
        let import = |queue| async { Ok(self.engine.import_volume(asked, queue).await) };
        match archive::with_queue(upload, import).await? {
            Ok((imported, warnings)) => Ok(self.published(v1::VolumeView { warnings, ..view(imported) }).await),
            Err(error) => Err(self.with_import_hint(error).await),
        }
    }

    /// Suggests a removal only for an intact local volume: the same error protects files without a record, and an unmounted disk.
    async fn with_import_hint(&self, error: EngineError) -> Failure {
        if let EngineError::VolumeHasFiles(name) = &error
            && matches!(self.engine.volume_content(name).await, Ok(Some(rcon_engine::VolumeContent::Data)))
        {
            let node =
                if self.is_addressed() { format!("--node {} ", rcon_rules::text::shell_word(&self.hostname)) } else { String::new() };
            let hint = format!("give the name of a new volume, or delete this one and its files with `rconctl volume rm -f {node}{name}`");
            return Failure::from(error).hint(hint);
        }
        self.with_service_hint(error)
    }

    /// Copies a volume on this host.
    pub async fn copy(&self, asked: v1::CopyVolumeRequest) -> Result<v1::VolumeView, Failure> {
        let v1::CopyVolumeRequest { source, target, pause } = asked;
        let target = parse(target.unwrap_or_default())?;
        let (cloned, warnings) = self.engine.clone_volume(&local_name(&source), target, pause).await?;
        Ok(self.published(v1::VolumeView { warnings, ..view(cloned) }).await)
    }

    /// Moves a volume to another node. Only a manager can.
    pub async fn relocate(&self, asked: &v1::MoveVolumeRequest) -> Result<v1::VolumeView, Failure> {
        self.cluster.relocate(asked).await
    }
}

/// A name that may be missing.
fn optional_name(text: &str) -> Result<Option<VolumeName>, Failure> {
    let parsed = Some(text).filter(|text| !text.is_empty()).map(str::parse).transpose();
    parsed.map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))
}

fn parse(request: v1::CreateVolumeRequest) -> Result<VolumeRequest, Failure> {
    let v1::CreateVolumeRequest { name, driver, options, labels, created_ms } = request;
    Ok(VolumeRequest { name: optional_name(&name)?, driver, options, labels, created_ms: Some(created_ms).filter(|time_ms| *time_ms != 0) })
}

/// A volume as the API shows it.
pub(super) fn view(volume: VolumeInfo) -> v1::VolumeView {
    let VolumeInfo { record, mountpoint, users, generation } = volume;
    v1::VolumeView {
        name: record.name.to_string(),
        driver: record.driver,
        mountpoint: mountpoint.display().to_string(),
        created_ms: record.created_ms,
        labels: record.labels,
        options: record.options,
        anonymous: record.anonymous,
        users,
        generation,
        ..Default::default()
    }
}
