//! The engine's part of `rcond`'s migration of the data directory. Each step looks at what is there, so it can be repeated after a crash.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use rcon_disk::ignore_missing;

use crate::{
    engine::{Engine, Inner, blocking, mount_sources::is_managed},
    error::EngineError,
    lock::DirectoryLock,
    mounts::MountPointSource,
    record::ContainerRecord,
    running::{MountSources, VolumeMount},
};

/// Restricts the lock and the store to root; older releases made them readable by all. Blocks.
///
/// # Errors
/// When another daemon has the directory, or the files cannot be changed.
pub fn restrict_files(data_dir: &Path) -> Result<(), EngineError> {
    let paths = ["lock", "engine.redb"].map(|name| data_dir.join(name));
    // A directory that no daemon has used stays empty.
    if !paths.iter().any(|path| path.exists()) {
        return Ok(());
    }
    let _lock = DirectoryLock::take(data_dir)?;
    let restrict = |path: &Path| ignore_missing(fs::set_permissions(path, Permissions::from_mode(0o600)));
    paths.iter().try_for_each(|path| restrict(path).map_err(EngineError::io("restrict", path)))
}

/// Records the files of the running containers that were started before release 0.3.0, so that a later move of the data is noticed.
/// Failures are logged.
pub async fn record_mount_sources(engine: &Engine) {
    let containers = engine.inner.table().all();
    for record in containers.iter().map(|container| container.record()).filter(|record| record.is_alive()) {
        let (inner, id) = (engine.inner.clone(), record.id);
        if let Err(error) = blocking(move || record_if_missing(&inner, &record)).await {
            tracing::warn!(%id, error = %error.failure(), "could not record which files a running container uses");
        }
    }
}

/// Leaves out subpaths, which may lead elsewhere by now, and the volumes of drivers and replicas, which may hang.
fn record_if_missing(inner: &Inner, record: &ContainerRecord) -> Result<(), EngineError> {
    let run = inner.run_directory(record.id);
    if MountSources::read(&run).is_some() {
        return Ok(());
    }
    let whole = record.mounts.iter().filter(|point| !point.read_only).filter_map(|point| {
        let MountPointSource::Volume { name, subpath } = &point.source else { return None };
        (subpath.is_empty() && !is_managed(name, &inner.volumes)).then(|| (name, inner.volumes.paths.data(name), point.target.as_str()))
    });
    let whole: Vec<_> = whole.collect();
    let mounts = whole.iter().map(|(name, data, destination)| VolumeMount {
        name,
        data: data.clone(),
        subpath: "",
        source: data,
        destination,
        is_managed: false,
    });
    MountSources::of(record.id, &inner.paths(record.id).hostname(), mounts).write(&run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_root_can_open_the_lock_and_the_store_even_if_others_could_before() {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["lock", "engine.redb"].map(|name| dir.path().join(name));
        for path in &paths {
            fs::File::create(path).unwrap().set_permissions(Permissions::from_mode(0o644)).unwrap();
        }
        restrict_files(dir.path()).unwrap();
        assert_eq!(paths.map(|path| path.metadata().unwrap().permissions().mode() & 0o777), [0o600; 2]);
    }

    #[test]
    fn a_new_directory_stays_empty_and_one_in_use_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        restrict_files(dir.path()).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        let _lock = DirectoryLock::take(dir.path()).unwrap();
        assert!(matches!(restrict_files(dir.path()), Err(EngineError::Locked { .. })));
    }
}
