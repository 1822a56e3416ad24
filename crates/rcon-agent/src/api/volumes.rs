//! The service `Volumes`.

use std::sync::Arc;

use rcon_engine::{Engine, EngineError, VolumeInfo, VolumeRequest};
use rcon_image::Packing;
use rcon_proto::v1::{self, import_volume_request::Part};
use rcon_rpc::{
    failure_to_status,
    tonic::{self, Request, Response, Status, Streaming},
    v1::volumes_server::Volumes,
};
use rcon_types::{Failure, FailureKind, VolumeName};
use tokio::sync::mpsc;

use super::files::{Archive, PIECES, carry, pieces};
use crate::{events::EventLog, peers::volumes::ClusterVolumes};

/// Volumes of this host, and for its users those of its cluster.
#[derive(Clone)]
pub struct VolumesService {
    engine: Engine,
    events: Arc<EventLog>,
    cluster: ClusterVolumes,
    hostname: String,
}

impl VolumesService {
    /// The service over an engine.
    #[must_use]
    pub fn new(engine: Engine, events: Arc<EventLog>, cluster: ClusterVolumes, hostname: String) -> Self {
        Self { engine, events, cluster, hostname }
    }
}

fn refused(error: EngineError) -> Status {
    failure_to_status(error.failure())
}

/// A name that may be missing.
fn optional_name(text: &str) -> Result<Option<VolumeName>, Status> {
    let parsed = Some(text).filter(|text| !text.is_empty()).map(str::parse).transpose();
    parsed.map_err(|error| failure_to_status(Failure::from_error(FailureKind::InvalidArgument, &error)))
}

fn parse(request: v1::CreateVolumeRequest) -> Result<VolumeRequest, Status> {
    let v1::CreateVolumeRequest { name, driver, options, labels } = request;
    Ok(VolumeRequest { name: optional_name(&name)?, driver, options, labels })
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
        status: Default::default(),
        node: String::new(),
        generation,
    }
}

#[tonic::async_trait]
impl Volumes for VolumesService {
    async fn create(&self, request: Request<v1::CreateVolumeRequest>) -> Result<Response<v1::VolumeView>, Status> {
        let asked = parse(request.into_inner())?;
        Ok(Response::new(view(self.engine.create_volume(asked).await.map_err(refused)?)))
    }

    async fn list(&self, request: Request<v1::ListVolumesRequest>) -> Result<Response<v1::ListVolumesResponse>, Status> {
        let asked = request.into_inner();
        if asked.cluster {
            return self.cluster.list(&asked.filters).await.map(Response::new).map_err(failure_to_status);
        }
        let volumes = self.engine.volumes(&asked.filters).map_err(refused)?;
        let volumes = volumes.into_iter().map(|volume| v1::VolumeView { node: self.hostname.clone(), ..view(volume) }).collect();
        Ok(Response::new(v1::ListVolumesResponse { volumes, warnings: Vec::new() }))
    }

    async fn inspect(&self, request: Request<v1::VolumeReference>) -> Result<Response<v1::VolumeView>, Status> {
        Ok(Response::new(view(self.engine.volume(&request.into_inner().volume).map_err(refused)?)))
    }

    async fn remove(&self, request: Request<v1::RemoveVolumeRequest>) -> Result<Response<v1::RemoveVolumeResponse>, Status> {
        let asked = request.into_inner();
        match self.engine.remove_volume(&asked.volume, asked.force, asked.generation).await {
            Err(EngineError::UnknownVolume(_)) if asked.force => {}
            other => other.map_err(refused)?,
        }
        Ok(Response::new(v1::RemoveVolumeResponse {}))
    }

    async fn prune(&self, request: Request<v1::PruneVolumesRequest>) -> Result<Response<v1::PruneVolumesResponse>, Status> {
        let asked = request.into_inner();
        let pruned = self.engine.prune_volumes(asked.all, &asked.filters).await.map_err(refused)?;
        self.events.tell("volume", "prune", String::new(), [("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())]);
        let removed = pruned.removed.iter().map(ToString::to_string).collect();
        Ok(Response::new(v1::PruneVolumesResponse { removed, reclaimed_bytes: pruned.reclaimed_bytes }))
    }

    type ExportStream = Archive;

    async fn export(&self, request: Request<v1::ExportVolumeRequest>) -> Result<Response<Self::ExportStream>, Status> {
        let asked = request.into_inner();
        let packing = match asked.compression() {
            v1::Compression::Unspecified => Packing::Plain,
            v1::Compression::Gzip => Packing::Gzip,
            v1::Compression::Zstd => Packing::Zstd,
        };
        Ok(Response::new(pieces(self.engine.export_volume(&asked.volume, packing, asked.pause).map_err(refused)?)))
    }

    async fn import(&self, request: Request<Streaming<v1::ImportVolumeRequest>>) -> Result<Response<v1::VolumeView>, Status> {
        let mut messages = request.into_inner();
        let Some(v1::ImportVolumeRequest { part: Some(Part::Head(head)) }) = messages.message().await? else {
            return Err(failure_to_status(Failure::new(FailureKind::InvalidArgument, "the first message of an import names the volume")));
        };
        let asked = parse(head)?;
        let (sender, archive) = mpsc::channel(PIECES);
        let data = |message: v1::ImportVolumeRequest| match message.part {
            Some(Part::Data(data)) => Some(data),
            _ => None,
        };
        Ok(Response::new(view(carry(messages, sender, data, self.engine.import_volume(asked, archive)).await?)))
    }

    async fn copy(&self, request: Request<v1::CopyVolumeRequest>) -> Result<Response<v1::VolumeView>, Status> {
        let v1::CopyVolumeRequest { source, target, pause } = request.into_inner();
        let target = parse(target.unwrap_or_default())?;
        Ok(Response::new(view(self.engine.clone_volume(&source, target, pause).await.map_err(refused)?)))
    }

    async fn relocate(&self, request: Request<v1::MoveVolumeRequest>) -> Result<Response<v1::VolumeView>, Status> {
        self.cluster.relocate(&request.into_inner()).await.map(Response::new).map_err(failure_to_status)
    }
}
