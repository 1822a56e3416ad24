//! The mounts of a step, and their sources in its mount namespace.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
};

use rcon_oci::{MountKind, MountSpec};
use rcon_types::mount::{Propagation, Recursion};

use super::StepRequest;
use crate::{error::EngineError, files, layer_mounts::LayerMounts, rootfs::RootFs};

/// A mount of a step.
pub struct StepMount {
    /// Absolute.
    pub target: PathBuf,
    /// What is mounted.
    pub source: StepMountSource,
    /// Whether writes fail.
    pub read_only: bool,
}

/// What a [`StepMount`] shows.
pub enum StepMountSource {
    /// A part of a chain of layers. Writes are discarded after the step.
    Layers {
        /// Bottom first.
        layers: Vec<PathBuf>,
        /// A file or directory. Links are followed, and stay in the layers.
        path: PathBuf,
    },
    /// A directory or socket of the daemon. Writes reach it.
    Host(PathBuf),
    /// A new tmpfs.
    Tmpfs {
        /// None: the kernel's default.
        size_bytes: Option<u64>,
    },
    /// A file that is only in memory.
    File {
        /// Its bytes.
        content: Vec<u8>,
        /// Its user and group.
        owner: (u32, u32),
        /// Its permission bits; setuid, setgid and sticky are ignored.
        mode: u32,
    },
}

/// Prepares the requested mounts, and the network files that those do not cover.
pub(super) fn prepare(request: &StepRequest, namespace: &LayerMounts, root: &RootFs) -> Result<Vec<MountSpec>, EngineError> {
    let (hosts, resolvers) = files::network_texts(&request.network_files);
    let generated = [("/etc/hosts", hosts), ("/etc/resolv.conf", resolvers)].map(|(target, text)| StepMount {
        target: target.into(),
        source: StepMountSource::File { content: text.into_bytes(), owner: (0, 0), mode: 0o644 },
        read_only: true,
    });
    let uncovered = generated.iter().filter(|file| !request.mounts.iter().any(|mount| file.target.starts_with(&mount.target)));
    let mut prepared: Vec<MountSpec> = Vec::new();
    for mount in uncovered.chain(&request.mounts) {
        prepared.retain(|earlier| earlier.destination != mount.target);
        prepared.push(MountSpec { destination: mount.target.clone(), kind: mount.prepare(namespace, root)?, read_only: mount.read_only });
    }
    Ok(prepared)
}

impl StepMount {
    fn prepare(&self, namespace: &LayerMounts, root: &RootFs) -> Result<MountKind, EngineError> {
        let failed = || EngineError::io("prepare the mount on", &self.target);
        let source = match &self.source {
            StepMountSource::Layers { layers, path } => {
                let tree = if self.read_only { namespace.read_only(layers)? } else { namespace.overlay(layers, None)? };
                let missing = || EngineError::Invalid { what: "mount source", reason: format!("`{}` does not exist", path.display()) };
                locate(&tree, path).map_err(failed())?.ok_or_else(missing)?
            }
            StepMountSource::Host(path) => path.clone(),
            StepMountSource::Tmpfs { size_bytes } => return self.tmpfs(*size_bytes, root).map_err(failed()),
            StepMountSource::File { content, owner: (uid, gid), mode } => {
                let path = namespace.private_directory()?.join("file");
                fs::write(&path, content).map_err(failed())?;
                chown(&path, Some(*uid), Some(*gid)).map_err(failed())?;
                fs::set_permissions(&path, Permissions::from_mode(mode & 0o777)).map_err(failed())?;
                path
            }
        };
        Ok(MountKind::Bind { source, propagation: Propagation::default(), recursion: Recursion::Enabled })
    }

    /// As with runc, a tmpfs has the mode of the directory that it covers.
    fn tmpfs(&self, size_bytes: Option<u64>, root: &RootFs) -> io::Result<MountKind> {
        let covered = root.directory(&self.target)?.map(rustix::fs::fstat).transpose()?;
        let mut options = vec!["nosuid".to_owned(), format!("mode={:o}", covered.map_or(0o1777, |stat| stat.st_mode & 0o7777))];
        options.extend(size_bytes.filter(|size| *size > 0).map(|size| format!("size={size}")));
        options.extend(self.read_only.then(|| "ro".to_owned()));
        Ok(MountKind::Tmpfs { options })
    }
}

/// Where a path leads in a tree, without links. Nothing changes the tree before the runtime has mounted the result.
fn locate(tree: &Path, path: &Path) -> io::Result<Option<PathBuf>> {
    let root = RootFs::open(tree)?;
    let Some(found) = root.find(&root.resolve(path)?, true)? else { return Ok(None) };
    Ok(Some(tree.join(root.path_of(&found, tree)?)))
}
