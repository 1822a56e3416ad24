//! Describes what a container is started with, so that a source that is moved or replaced later can be detected.

use std::path::{Path, PathBuf};

use rcon_oci::{MountKind, MountSpec};
use rcon_types::{ContainerId, VolumeName, mount::Propagation};

use crate::{
    engine::{mounts::is_elsewhere, volumes::Volumes},
    mounts::{MountPoint, MountPointSource},
    paths::ContainerPaths,
    running::{BindSources, MountSources, VolumeMount, data_of},
};

/// What a later daemon compares with its data directory. `specs` are the [`super::mounts::runtime_mounts`] of `points`. Blocks.
pub(super) fn mount_sources(
    id: ContainerId,
    paths: &ContainerPaths,
    points: &[MountPoint],
    specs: &[MountSpec],
    volumes: &Volumes,
) -> MountSources {
    let writable = with_sources(points, specs).filter(|(point, _)| !point.read_only).filter_map(|(point, source)| {
        let MountPointSource::Volume { name, subpath } = &point.source else { return None };
        let (data, is_managed) = (volumes.paths.data(name), is_managed(name, volumes));
        Some(VolumeMount { name, data, subpath, source, destination: &point.target, is_managed })
    });
    MountSources::of(id, &paths.hostname(), writable)
}

/// What the engine keeps checking while the container runs. Blocks.
pub(super) fn bind_sources(points: &[MountPoint], specs: &[MountSpec], volumes: &Volumes) -> BindSources {
    BindSources::of(with_sources(points, specs).filter_map(|(point, source)| Some((expected_path(point, volumes)?, source))))
}

/// Pairs binds and volumes with what the runtime mounts for them.
fn with_sources<'mount>(
    points: &'mount [MountPoint],
    specs: &'mount [MountSpec],
) -> impl Iterator<Item = (&'mount MountPoint, &'mount Path)> {
    points.iter().zip(specs).filter_map(|(point, spec)| {
        let MountKind::Bind { source, .. } = &spec.kind else { return None };
        Some((point, source.as_path()))
    })
}

/// Where the user expects a mount's files: a path of the host, or one relative to the data directory.
fn expected_path(point: &MountPoint, volumes: &Volumes) -> Option<PathBuf> {
    match &point.source {
        // With propagation, the container also gets what the host mounts over the source.
        MountPointSource::Bind(bind) if matches!(bind.propagation, Propagation::RPrivate | Propagation::Private) => {
            Some(bind.source.clone().into())
        }
        MountPointSource::Volume { name, subpath } => {
            let bound = volumes.table.get(name)?.record.bound_directory().filter(|directory| directory.is_absolute());
            let root = bound.or_else(|| (!is_managed(name, volumes)).then(|| data_of(name)))?;
            Some(if subpath.is_empty() { root } else { root.join(subpath.trim_start_matches('/')) })
        }
        _ => None,
    }
}

/// Whether a driver or a replica mounts the volume.
pub(super) fn is_managed(name: &VolumeName, volumes: &Volumes) -> bool {
    volumes.table.get(name).is_some_and(|volume| is_elsewhere(&volume)) || volumes.paths.marks(name).replica().is_some()
}
