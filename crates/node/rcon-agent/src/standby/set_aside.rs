//! Keeps the volumes of a primary that a failover has replaced as plain volumes under other names, which frees its image for a standby.
//!
//! A volume is removed only after its copy is complete and on disk. While it exists, each attempt copies it anew.

use std::collections::BTreeSet;

use rcon_engine::{Engine, VolumeInfo, VolumeRequest, volume_labels::FAILOVER_OF};
use rcon_operations::Volumes;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind, VolumeName};
use tracing::{info, warn};

use crate::limits::SET_ASIDE_MEASUREMENT;

/// Carries out SET_ASIDE for the live volumes of an image.
pub(super) async fn run(
    engine: &Engine,
    volumes: &Volumes,
    replication: &v1::Replication,
    names: &BTreeSet<VolumeName>,
) -> Result<(), Failure> {
    let failover = replication.last_failover.as_ref().ok_or_else(|| refusal("the order names no failover".to_owned()))?;
    for name in names {
        let kept = failover.kept_name(name.as_str());
        let moved = Box::pin(set_aside(engine, volumes, name.as_str(), &kept)).await;
        moved.map_err(|failure| failure.during(format!("could not keep the old copy of volume `{name}` as `{kept}`")))?;
        info!(volume = %name, kept, "kept the copy from before the failover as a plain volume");
    }
    Ok(())
}

async fn set_aside(engine: &Engine, volumes: &Volumes, name: &str, kept: &str) -> Result<(), Failure> {
    let remove = |volume: &str, generation: Option<u64>| {
        Box::pin(volumes.remove(v1::RemoveVolumeRequest { volume: volume.to_owned(), generation, ..Default::default() }))
    };
    volumes.release(name).await?;
    let original = engine.volume(name)?;
    if let Some(user) = original.users.first() {
        return Err(refusal(format!("container {user} mounts it; remove that with `rconctl rm {user}` on its node")));
    }
    if let Ok(earlier) = engine.volume(kept) {
        if earlier.record.labels.get(FAILOVER_OF).is_none_or(|source| source != name) {
            return Err(refusal("another volume has that name; remove it".to_owned()));
        }
        remove(kept, None).await?;
    }
    check_space(engine, &original).await?;
    let target = kept.parse::<VolumeName>().map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
    // None of the original's labels, which would give it a standby and make it part of a stack.
    let request = VolumeRequest { name: Some(target), labels: [(FAILOVER_OF.to_owned(), name.to_owned())].into(), ..Default::default() };
    let (_, warnings) = Box::pin(engine.clone_volume(name, request, false)).await?;
    for warning in warnings {
        warn!(volume = kept, "{warning}");
    }
    // The generation refuses it if a container has had the original since. This also publishes the inventory.
    remove(name, Some(original.generation)).await
}

/// A copy that does not fit would fill the host's disk at each attempt.
async fn check_space(engine: &Engine, volume: &VolumeInfo) -> Result<(), Failure> {
    let needed = engine.measure_volumes(std::slice::from_ref(volume), SET_ASIDE_MEASUREMENT).await?.pop().flatten();
    let disk = volume.mountpoint.parent().and_then(|directory| rustix::fs::statvfs(directory).ok());
    match needed.zip(disk) {
        Some((needed, disk)) if disk.f_bavail.saturating_mul(disk.f_frsize) < needed => {
            let message = format!("it needs {} MiB; free that on its node, or remove the old copy", needed.div_ceil(1 << 20));
            Err(Failure::new(FailureKind::ResourceExhausted, message))
        }
        _ => Ok(()),
    }
}

fn refusal(message: String) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, message)
}
