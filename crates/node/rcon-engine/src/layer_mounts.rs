//! Mounts chains of layers for a build, in a mount namespace that ends with the work or with the daemon.
//!
//! The image store keeps layers as overlayfs reads them under every storage driver, and with the owners of the image under `userns_remap`.
//! So builds always use overlayfs, without id mapping. Nothing is synced: whoever commits an upper directory makes it durable.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::{fd::AsFd, unix::fs::DirBuilderExt},
    path::{Path, PathBuf},
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use nix::{
    mount::{MsFlags, mount},
    sys::stat::{Mode, umask},
};
use rcon_types::MutexExt;

use crate::{
    error::EngineError,
    limits::BUILD_LAYERS,
    overlay::{Overlay, mount_layers, unmount},
    private_mounts::with_slave_mounts,
    remove_tree::remove_tree,
    volume::copy_upper,
};

/// Runs `work` in a thread with its own mount namespace and umask 022, and then detaches what it has mounted. Blocks.
///
/// `scratch` is an existing directory on the file system of the upper directories; concurrent calls may share it. The mounts are visible
/// only to `work` and to the threads and processes that it starts. Files that it has opened stay readable afterwards.
///
/// # Errors
/// When the namespace cannot be set up, or an upper directory cannot be completed.
pub fn with_layer_mounts<T: Send>(scratch: &Path, work: impl FnOnce(&LayerMounts) -> T + Send) -> Result<T, EngineError> {
    let disk = new_directory(scratch)?;
    let outcome = with_slave_mounts(|| {
        // A thread that has its own mounts has its own umask.
        umask(Mode::from_bits_truncate(0o022));
        let memory = new_directory(&disk)?;
        mount(Some("tmpfs"), &memory, Some("tmpfs"), MsFlags::MS_NOSUID, Some("mode=700"))
            .map_err(|errno| EngineError::io("mount a tmpfs on", &memory)(errno.into()))?;
        let mounts = LayerMounts { empty: scratch.join("empty-layer"), disk: disk.clone(), memory, buffered: Mutex::default() };
        let value = work(&mounts);
        mounts.finish().map(|()| value)
    });
    // What is left goes with `scratch`.
    let _ = remove_tree(&disk);
    outcome
}

/// The mounts of one call of [`with_layer_mounts`]. Layers are directories, bottom first; none is an empty file system.
#[derive(Debug)]
pub struct LayerMounts {
    /// A layer without files. It outlives the call, as open files keep their overlay alive.
    empty: PathBuf,
    /// For work directories, and for changes that are discarded.
    disk: PathBuf,
    /// A tmpfs with all mount points.
    memory: PathBuf,
    /// Upper directories in memory, each with the one that it stands in for.
    buffered: Mutex<Vec<(PathBuf, PathBuf)>>,
}

impl LayerMounts {
    /// Mounts layers read-only and returns the root. Its device nodes cannot be opened.
    ///
    /// # Errors
    /// When there are too many layers, or the kernel refuses.
    pub fn read_only(&self, layers: &[PathBuf]) -> Result<PathBuf, EngineError> {
        check_depth(layers)?;
        if layers.is_empty() {
            return self.empty_layer();
        }
        // overlayfs needs two layers, and the top one gives `/` its owner and mode.
        let root = mount_layers(&[layers, &[self.empty_layer()?]].concat(), &self.private_directory()?)?;
        restrict(root, MsFlags::MS_NODEV | MsFlags::MS_RDONLY)
    }

    /// Mounts layers and returns the root. Its device nodes cannot be opened. The empty directory `upper` has the changes once
    /// [`with_layer_mounts`] has returned.
    ///
    /// # Errors
    /// When there are too many layers, or the kernel refuses.
    pub fn writable(&self, layers: &[PathBuf], upper: &Path) -> Result<PathBuf, EngineError> {
        restrict(self.overlay(layers, Some(upper))?, MsFlags::MS_NODEV)
    }

    /// A writable mount for a container, whose cgroup restricts devices. Without `kept`, changes are discarded.
    pub(crate) fn overlay(&self, layers: &[PathBuf], kept: Option<&Path>) -> Result<PathBuf, EngineError> {
        check_depth(layers)?;
        let layers = if layers.is_empty() { vec![self.empty_layer()?] } else { layers.to_vec() };
        let merged = self.private_directory()?;
        let mount = |upper: &Path, work: &Path| Overlay { layers: &layers, upper, work, merged: &merged, fleeting: true }.mount_for_build();
        let upper = kept.map_or_else(|| new_directory(&self.disk), |upper| Ok(upper.to_owned()))?;
        let mut mounted = mount(&upper, &new_directory(&self.disk)?);
        // Some file systems can hold layers but no upper directory, such as ZFS before 2.2.
        if mounted.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidInput) {
            let buffer = self.private_directory()?;
            mounted = mount(&buffer, &self.private_directory()?);
            self.buffered.locked().extend(kept.map(|_| (buffer, upper)));
        }
        mounted.map_err(EngineError::io("mount the layers on", &merged))?;
        Ok(merged)
    }

    /// A new directory in memory, which nothing outside of the namespace sees.
    pub(crate) fn private_directory(&self) -> Result<PathBuf, EngineError> {
        new_directory(&self.memory)
    }

    fn empty_layer(&self) -> Result<PathBuf, EngineError> {
        fs::create_dir_all(&self.empty).map_err(EngineError::io("create", &self.empty))?;
        Ok(self.empty.clone())
    }

    fn finish(self) -> Result<(), EngineError> {
        for (buffer, upper) in self.buffered.locked().iter() {
            copy_upper(File::open(buffer).map_err(EngineError::io("open", buffer))?.as_fd(), upper)?;
        }
        // The namespace would end only after the thread has been joined, when an upper directory may be a layer already.
        unmount(&self.memory).map(drop)
    }
}

fn new_directory(parent: &Path) -> Result<PathBuf, EngineError> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let path = parent.join(format!("mount-{}", NEXT.fetch_add(1, Ordering::Relaxed)));
    DirBuilder::new().mode(0o755).create(&path).map_err(EngineError::io("create", &path))?;
    Ok(path)
}

fn restrict(root: PathBuf, flags: MsFlags) -> Result<PathBuf, EngineError> {
    let none = None::<&str>;
    let remounted = mount(none, &root, none, MsFlags::MS_REMOUNT | MsFlags::MS_BIND | flags, none);
    remounted.map_err(|errno| EngineError::io("remount", &root)(errno.into()))?;
    Ok(root)
}

fn check_depth(layers: &[PathBuf]) -> Result<(), EngineError> {
    if layers.len() <= BUILD_LAYERS {
        return Ok(());
    }
    let reason = format!("it has more than {BUILD_LAYERS} layers; combine some of its RUN and COPY steps");
    Err(EngineError::Invalid { what: "stage", reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn scratch() -> Option<tempfile::TempDir> {
        with_slave_mounts(|| Ok(())).inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()?;
        Some(tempfile::tempdir().unwrap())
    }

    /// Makes two layers in `store`. The second removes a file and replaces a directory.
    fn check_two_steps(scratch: &Path, store: &Path) {
        let layers = [new_directory(store).unwrap(), new_directory(store).unwrap()];
        let step = |below: usize, change: fn(&Path) -> io::Result<()>| {
            with_layer_mounts(scratch, |mounts| change(&mounts.writable(&layers[..below], &layers[below]).unwrap()).unwrap()).unwrap();
        };
        step(0, |root| {
            fs::create_dir_all(root.join("var/lib/old"))?;
            fs::write(root.join("removed"), "")
        });
        step(1, |root| {
            fs::remove_dir_all(root.join("var/lib"))?;
            fs::create_dir_all(root.join("var/lib/new"))?;
            fs::remove_file(root.join("removed"))
        });
        let read = with_layer_mounts(scratch, |mounts| {
            assert_eq!(names(&mounts.read_only(&layers[..1]).unwrap()), ["removed", "var"]);
            let root = mounts.read_only(&layers).unwrap();
            assert_eq!([names(&root), names(&root.join("var/lib"))], [["var"], ["new"]]);
            assert_eq!(fs::write(root.join("file"), "").unwrap_err().kind(), io::ErrorKind::ReadOnlyFilesystem);
            File::open(root).unwrap()
        });
        rustix::fs::statat(read.unwrap(), "var/lib/new", rustix::fs::AtFlags::empty()).expect("an open directory outlives its mount");
    }

    #[test]
    fn an_upper_directory_is_a_layer_for_the_next_step() {
        let (Some(scratch), Some(store)) = (scratch(), scratch()) else { return };
        check_two_steps(scratch.path(), store.path());
        assert_eq!(names(scratch.path()), ["empty-layer"]);
    }

    #[test]
    fn changes_are_buffered_if_overlayfs_refuses_the_upper_directory() {
        let (Some(scratch), Some(store)) = (scratch(), scratch()) else { return };
        // It refuses one that is not on the mount of the work directory.
        with_layer_mounts(scratch.path(), |outer| check_two_steps(&outer.private_directory().unwrap(), store.path())).unwrap();
    }

    #[test]
    fn the_longest_chain_is_mounted_whole_and_a_longer_one_is_refused() {
        let Some(scratch) = scratch() else { return };
        let layers: Vec<_> = (0..=BUILD_LAYERS).map(|_| new_directory(scratch.path()).unwrap()).collect();
        fs::write(layers[0].join("bottom"), "").unwrap();
        let checked = with_layer_mounts(scratch.path(), |mounts| {
            assert_eq!(names(&mounts.read_only(&layers[..BUILD_LAYERS]).unwrap()), ["bottom"]);
            assert_eq!(names(&mounts.overlay(&layers[..BUILD_LAYERS], None).unwrap()), ["bottom"]);
            mounts.read_only(&layers).unwrap_err()
        });
        assert!(checked.unwrap().to_string().contains("more than 128 layers"));
    }
}
