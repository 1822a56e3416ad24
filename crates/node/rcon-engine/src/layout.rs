//! What a container's root file system needs before the runtime mounts anything on it.

use std::{
    fs,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::Path,
};

use rcon_oci::{ContainerSpec, MountKind};

use crate::{docker_layout, error::EngineError, record::ContainerRecord, rootfs::RootFs};

/// Mount points that every container has. A link of the image must not redirect them; `/etc/resolv.conf` often is one.
const FIXED_MOUNT_POINTS: [&str; 6] = ["/dev", "/proc", "/sys", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf"];

/// The mode of `/` in a new container, whatever an image's layers say of their top directory.
const ROOT_MODE: u32 = 0o755;

/// Prepares the root file system that is mounted at `merged`.
pub(crate) fn prepare_root(merged: &Path, record: &ContainerRecord) -> Result<(), EngineError> {
    if record.run <= 1 {
        reset_root(merged).map_err(EngineError::io("set the owner and mode of", merged))?;
    }
    let root = RootFs::open(merged).map_err(EngineError::io("open", merged))?;
    for path in FIXED_MOUNT_POINTS {
        root.remove_link(Path::new(path)).map_err(EngineError::io("replace the image's link", path))?;
    }
    docker_layout::warn_if_failed(record.id, docker_layout::mark_root(&root));
    root.make_dirs(Path::new(&record.workdir)).map_err(EngineError::io("create the working directory", &record.workdir))
}

fn reset_root(merged: &Path) -> std::io::Result<()> {
    let found = fs::metadata(merged)?;
    if (found.uid(), found.gid(), found.mode() & 0o7777) == (0, 0, ROOT_MODE) {
        return Ok(());
    }
    chown(merged, Some(0), Some(0))?;
    fs::set_permissions(merged, fs::Permissions::from_mode(ROOT_MODE))
}

/// Leaves out the generated files for which a read-only mount of `/etc` has no mount point.
pub(crate) fn fit_etc_files(specification: &mut ContainerSpec) {
    let Some(etc) = specification.mounts.iter().find(|mount| mount.read_only && mount.destination == Path::new("/etc")) else { return };
    let has = |name: &str| matches!(&etc.kind, MountKind::Bind { source, .. } if source.join(name).symlink_metadata().is_ok());
    let files = &mut specification.etc_files;
    for (name, file) in [("hosts", &mut files.hosts), ("hostname", &mut files.hostname), ("resolv.conf", &mut files.resolv_conf)] {
        if !has(name) {
            *file = None;
        }
    }
}
