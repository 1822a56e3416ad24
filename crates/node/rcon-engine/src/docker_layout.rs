//! Files that tools written for Docker expect. rcon itself reads none of them.
//!
//! | file | who reads it |
//! |---|---|
//! | `/.dockerenv` in a container | programs that ask whether they run in one |
//! | `<data>/containers/<id>/hostname`, `hosts`, `resolv.conf` | programs that take their container's id from `/proc/self/mountinfo` |
//! | `<data>/image/<driver>/layerdb/mounts/<id>/mount-id` | cAdvisor, which ignores a container without it |

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use rcon_oci::EtcFiles;
use rcon_types::ContainerId;

use crate::{error::EngineError, paths::ContainerPaths, root::StorageDriver, rootfs::RootFs};

/// The empty file in the root of every container.
pub(crate) const MARKER: &str = "/.dockerenv";

/// Makes [`MARKER`], unless the image has something of that name.
pub(crate) fn mark_root(root: &RootFs) -> Result<(), EngineError> {
    let path = Path::new(MARKER);
    let made = root.find(path, false).and_then(|found| if found.is_some() { Ok(()) } else { root.make_file(path) });
    made.map_err(EngineError::io("create", path))
}

/// Mounts the generated files of `/etc` by hard links directly in the container's directory. The files themselves stay where other
/// releases, whose containers may still run, update them.
pub(crate) fn link_etc_files(paths: &ContainerPaths, files: &mut EtcFiles) -> Result<(), EngineError> {
    for file in [&mut files.hosts, &mut files.hostname, &mut files.resolv_conf].into_iter().flatten() {
        let link: PathBuf = paths.dir().join(file.file_name().unwrap_or_default());
        // A copy of the data directory may have made it a file of its own. If it stays, the next call fails.
        let _ = fs::remove_file(&link);
        fs::hard_link(&*file, &link).map_err(EngineError::io("create the link", &link))?;
        *file = link;
    }
    Ok(())
}

/// Writes `mount-id` into a container's directory, so that it goes with the container, and links Docker's path to all those directories.
pub(crate) fn write_mount_id(data_dir: &Path, driver: StorageDriver, id: ContainerId) -> Result<(), EngineError> {
    let layerdb = data_dir.join(format!("image/{driver}/layerdb"));
    fs::create_dir_all(&layerdb).map_err(EngineError::io("make", &layerdb))?;
    // Relative, because cAdvisor in a container has the host's files below /rootfs.
    match symlink("../../../containers", layerdb.join("mounts")) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(EngineError::io("create a link in", layerdb)(error)),
        _ => {}
    }
    let file = ContainerPaths::new(data_dir, id).dir().join("mount-id");
    crate::files::write_in_place(&file, &id.to_string()).map_err(EngineError::io("write", file))
}

/// Logs the failure to make one of these files: a container on a full disk starts without them.
pub(crate) fn warn_if_failed(id: ContainerId, outcome: Result<(), EngineError>) {
    if let Err(error) = outcome {
        tracing::warn!(%id, error = %error.failure(), "tools for Docker may not recognise this container");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mount_id_is_at_dockers_path_and_goes_with_its_container() {
        let data = tempfile::tempdir().unwrap();
        for id in [1, 2].map(|byte| ContainerId::from_bytes([byte; 32])) {
            let paths = ContainerPaths::new(data.path(), id);
            fs::create_dir_all(paths.dir()).unwrap();
            write_mount_id(data.path(), StorageDriver::Overlayfs, id).unwrap();
            let file = data.path().join(format!("image/overlayfs/layerdb/mounts/{id}/mount-id"));
            assert_eq!(fs::read_to_string(&file).unwrap(), id.to_string());
            fs::remove_dir_all(paths.dir()).unwrap();
            assert!(!file.exists());
        }
    }

    #[test]
    fn a_linked_file_follows_its_original_also_after_a_copy_of_the_data_directory() {
        let data = tempfile::tempdir().unwrap();
        let paths = ContainerPaths::new(data.path(), ContainerId::from_bytes([1; 32]));
        fs::create_dir_all(paths.config()).unwrap();
        fs::write(paths.hosts(), "old").unwrap();
        fs::write(paths.dir().join("hosts"), "old").unwrap();
        let mut files = EtcFiles { hosts: Some(paths.hosts()), hostname: None, resolv_conf: None };
        link_etc_files(&paths, &mut files).unwrap();
        assert_eq!(files.hosts, Some(paths.dir().join("hosts")));
        crate::files::write_in_place(&paths.hosts(), "new").unwrap();
        assert_eq!(fs::read_to_string(paths.dir().join("hosts")).unwrap(), "new");
    }
}
