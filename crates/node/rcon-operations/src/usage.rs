//! The disk space that images, containers and volumes take.

use rcon_engine::{Engine, ReplicaInfo};
use rcon_proto::v1;
use rcon_types::{Failure, VolumeName};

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
    let mut volumes: Vec<_> = volumes.collect();
    engine.replicas().values().filter(|_| with_volumes).for_each(|replica| count_image(&mut volumes, replica));
    Ok(v1::MeasureResponse { images: images.collect(), containers: containers.collect(), volumes, layers_bytes: usage.layers_bytes })
}

/// Adds the rest of a btrfs image to its first volume. One without volumes gets an entry, which is in use because no prune removes it.
fn count_image(volumes: &mut Vec<v1::VolumeUsage>, image: &ReplicaInfo) {
    let is_inside = |view: &v1::VolumeView| image.volumes.iter().any(|name| name.as_str() == view.name);
    let mut inside = volumes.iter_mut().filter(|usage| usage.volume.as_ref().is_some_and(is_inside));
    if let Some(first) = inside.next() {
        first.size_bytes = image.size_bytes.saturating_sub(inside.map(|usage| usage.size_bytes).sum()).max(first.size_bytes);
    } else {
        let name = image.snapshots.last().and_then(|snapshot| snapshot.volumes.first()).map_or("unknown", VolumeName::as_str);
        let (name, driver, users) = (format!("{name} (standby)"), "local".to_owned(), vec!["standby".to_owned()]);
        let volume = Some(v1::VolumeView { name, driver, users, ..Default::default() });
        volumes.push(v1::VolumeUsage { volume, size_bytes: image.size_bytes });
    }
}

#[cfg(test)]
mod tests {
    use rcon_engine::ReplicaSnapshot;

    use super::*;

    #[test]
    fn each_image_is_counted_once_and_that_of_a_standby_is_not_reclaimable() {
        let usage =
            |name: &str| v1::VolumeUsage { volume: Some(v1::VolumeView { name: name.to_owned(), ..Default::default() }), size_bytes: 10 };
        let names = |names: &[&str]| names.iter().map(|name| name.parse().unwrap()).collect();
        let mut volumes = vec![usage("data"), usage("plain"), usage("wal")];
        count_image(&mut volumes, &ReplicaInfo { volumes: names(&["data", "wal"]), size_bytes: 256, ..Default::default() });
        let snapshot =
            ReplicaSnapshot { term: (1, 1), number: 1, taken_ms: 1, volumes: names(&["mail"]), incomplete: false, sealed_step: None };
        count_image(&mut volumes, &ReplicaInfo { snapshots: vec![snapshot], size_bytes: 512, ..Default::default() });
        let row =
            |usage: &v1::VolumeUsage| usage.volume.as_ref().map(|view| format!("{} {} {}", view.name, view.users.len(), usage.size_bytes));
        assert_eq!(volumes.iter().filter_map(row).collect::<Vec<_>>(), ["data 0 246", "plain 0 10", "wal 0 10", "mail (standby) 1 512"]);
    }
}
