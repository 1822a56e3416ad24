//! The disk space that images, containers and volumes take.

use rcon_engine::Engine;
use rcon_proto::v1;
use rcon_types::Failure;

use super::volumes;

/// Measures everything on this host; volumes only if asked, since they may hold millions of files.
pub async fn measure(engine: &Engine, with_volumes: bool) -> Result<v1::MeasureResponse, Failure> {
    let usage = engine.disk_usage(with_volumes).await?;
    let images = usage.images.into_iter().map(|usage| v1::ImageUsage {
        id: usage.image.id.to_string(),
        references: usage.image.references.iter().map(ToString::to_string).collect(),
        created_ms: usage.image.created_ms,
        size_bytes: usage.image.size_bytes,
        shared_bytes: usage.shared_bytes,
        containers: u32::try_from(usage.containers).unwrap_or(u32::MAX),
    });
    let containers = usage.containers.into_iter().map(|(record, size_bytes)| v1::ContainerUsage {
        running: record.is_alive(),
        id: record.id.to_string(),
        name: record.name.to_string(),
        image: record.image,
        command: record.args,
        created_ms: record.created_ms,
        volumes: u32::try_from(record.mounts.iter().filter(|point| point.volume().is_some()).count()).unwrap_or(u32::MAX),
        size_bytes,
    });
    let volumes = usage.volumes.into_iter().map(|(volume, size_bytes)| v1::VolumeUsage { volume: Some(volumes::view(volume)), size_bytes });
    Ok(v1::MeasureResponse {
        images: images.collect(),
        containers: containers.collect(),
        volumes: volumes.collect(),
        layers_bytes: usage.layers_bytes,
    })
}
