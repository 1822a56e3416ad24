//! The storage driver `zfs`: a dataset for each layer, cloned from the one below, and a clone of the top layer for each container.
//!
//! The datasets are children of `rcon-<random>`, a child of the dataset that holds the data directory. Each is mounted on the directory of
//! its name in `<data>/zfs/`.
//!
//! | name in `zfs/` | what it is |
//! |---|---|
//! | `root` | a file with the name `rcon-<random>`, so that data directories on one dataset do not share datasets |
//! | `layer-<chain id>` | the layers up to that one; complete once it has the snapshot `@ready` |
//! | `container-<id>` | a container's root file system; `upper` in the container's directory is a link to it |
//! | `created/container-<id>` | a file: that dataset was created; its mount point is no proof, because `zfs` may remove it |
//! | `removed-<id>` | a file: the recorded intent to destroy that container's dataset |

mod check;
mod command;
mod lookup;

use std::{
    fs::{self, File},
    io,
    os::{
        fd::AsFd,
        unix::fs::{DirBuilderExt, MetadataExt, symlink},
    },
    path::{Path, PathBuf},
    sync::{Mutex, OnceLock},
    time::Duration,
};

use rcon_disk::{Replace, ignore_missing};
use rcon_image::Digest;
use rcon_types::MutexExt;

use crate::{error::EngineError, overlay::unmount, volume::copy_layer};
pub(crate) use check::{check_data_dir, check_older_datasets};
use command::{Listed, exists, list, zfs};
use lookup::dataset_of;

const DIRECTORY: &str = "zfs";
const ROOT: &str = "root";
const ROOT_PREFIX: &str = "rcon-";
const LAYER: &str = "layer-";
const CONTAINER: &str = "container-";
const CREATED: &str = "created";
const REMOVED: &str = "removed-";
const READY: &str = "@ready";
/// A dataset stays busy for a moment after its last unmount.
const DESTROY_ATTEMPTS: u32 = 25;
const DESTROY_INTERVAL: Duration = Duration::from_millis(200);

/// The datasets of one data directory. All methods block.
#[derive(Debug)]
pub(crate) struct Datasets {
    dir: PathBuf,
    /// The full name of the parent of all datasets.
    root: OnceLock<String>,
    /// Held while layers are made or destroyed.
    changing: Mutex<()>,
}

impl Datasets {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { dir: data_dir.join(DIRECTORY), root: OnceLock::new(), changing: Mutex::default() }
    }

    /// Creates the parent dataset.
    pub(crate) fn prepare(data_dir: &Path) -> Result<(), EngineError> {
        let datasets = Self::new(data_dir);
        datasets.create_root().map_err(EngineError::io("create the ZFS dataset for", &datasets.dir))
    }

    /// Where the layers up to one are mounted.
    pub(crate) fn layer_dir(&self, top: &Digest) -> Result<PathBuf, EngineError> {
        self.mounted(&layer_name(top))
    }

    /// Where a container's dataset is mounted. `upper` is in the container's directory.
    pub(crate) fn container_dir(&self, upper: &Path) -> Result<PathBuf, EngineError> {
        self.mounted(&container_name(upper))
    }

    /// Makes what is missing of a stack of layers, which lie in `dirs` as overlayfs has them.
    pub(crate) fn ensure_layers(&self, layers: &[Digest], dirs: &[PathBuf]) -> Result<(), EngineError> {
        let _changing = self.changing.locked();
        let mut complete = layers.len();
        while complete > 0 && !self.is_ready(&layers[complete - 1]).map_err(EngineError::io("list the ZFS datasets of", &self.dir))? {
            complete -= 1;
        }
        for (at, layer) in layers.iter().enumerate().skip(complete) {
            let (name, below) = (layer_name(layer), at.checked_sub(1).map(|below| &layers[below]));
            let failed = || EngineError::io("create the ZFS dataset", self.dir.join(&name));
            // What is there without its snapshot is half made.
            self.destroy(&name).and_then(|()| self.create(&name, below, None)).map_err(failed())?;
            let files = File::open(&dirs[at]).map_err(EngineError::io("open", &dirs[at]))?;
            copy_layer(files.as_fd(), &self.mounted(&name)?)?;
            self.snapshot_of(layer).and_then(|snapshot| zfs(&["snapshot", &snapshot])).map_err(failed())?;
        }
        Ok(())
    }

    /// Clones an image for a container, and limits what the container may add to it.
    pub(crate) fn create_container(&self, upper: &Path, image: &Digest, quota_bytes: Option<u64>) -> Result<(), EngineError> {
        let name = container_name(upper);
        let create = || {
            // The link comes first: it is how a removal finds the dataset.
            if !upper.is_symlink() {
                symlink(Path::new("../..").join(DIRECTORY).join(&name), upper)?;
            }
            // A new clone would hide that the container's files are lost.
            if !self.created_file(&name).exists() && !exists(&self.full_name(&name)?)? {
                self.create(&name, Some(image), quota_bytes)?;
            }
            self.record_creation(&name);
            Ok(())
        };
        create().map_err(EngineError::io("create the ZFS dataset", self.dir.join(&name)))?;
        self.mounted(&name).map(drop)
    }

    /// Destroys the dataset that `upper` links to, if it is such a link. One that is busy is left to [`Datasets::sweep`].
    pub(crate) fn remove_container(upper: &Path) -> Result<(), EngineError> {
        let Ok(target) = fs::read_link(upper) else { return Ok(()) };
        let id = target.file_name().and_then(|name| name.to_str()?.strip_prefix(CONTAINER));
        let (Some(id), Some(data_dir)) = (id, upper.ancestors().nth(3)) else { return Ok(()) };
        let datasets = Self::new(data_dir);
        let intent = datasets.dir.join(format!("{REMOVED}{id}"));
        // On a full pool the intent cannot be written, and destroying is what makes room.
        let recorded = File::create(&intent).and_then(|file| file.sync_all());
        if let Err(error) = datasets.finish_removal(id) {
            recorded.map_err(EngineError::io("create", intent))?;
            tracing::warn!(id, %error, "could not destroy the ZFS dataset of a removed container; the next start tries again");
        }
        Ok(())
    }

    /// Mounts all datasets, as after a reboot. Work that runs in a private mount namespace would not see a later mount.
    pub(crate) fn mount_all(&self) {
        for name in self.mount_points() {
            // It may not have been recorded when it was created.
            if name.starts_with(CONTAINER) {
                self.record_creation(&name);
            }
            if let Err(error) = self.mounted(&name) {
                tracing::error!(error = %error.failure(), "a ZFS dataset is not mounted");
            }
        }
    }

    /// Finishes recorded removals, and destroys the layers that the image store no longer has and that nothing is cloned from.
    pub(crate) fn sweep(&self, has_layer: impl Fn(&Digest) -> bool) -> Result<(), EngineError> {
        if !self.dir.join(ROOT).exists() {
            return Ok(());
        }
        let _changing = self.changing.locked();
        let sweep = || {
            let entries = self.entries();
            let removals: Vec<_> = entries.iter().filter_map(|name| name.strip_prefix(REMOVED)).map(|id| self.finish_removal(id)).collect();
            for name in unused_layers(list(self.root()?)?, &has_layer) {
                self.destroy(&name)?;
            }
            removals.into_iter().collect::<io::Result<()>>()
        };
        sweep().map_err(EngineError::io("destroy unused ZFS datasets of", &self.dir))
    }

    fn create_root(&self) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        let file = self.dir.join(ROOT);
        if !file.exists() {
            let name = format!("{ROOT_PREFIX}{:016x}\n", getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?);
            Replace::file(&file).mode(0o666).write(name.as_bytes())?;
        }
        let root = self.root()?;
        if !exists(root)? {
            zfs(&["create", "-o", "mountpoint=none", root])?;
            // Only OpenZFS on Linux knows these; without them, files lose their access control lists.
            let _ = zfs(&["set", "acltype=posixacl", "xattr=sa", root]);
        }
        Ok(())
    }

    /// The parent is looked up at each start, because a pool can be imported under another name.
    fn root(&self) -> io::Result<&str> {
        if let Some(root) = self.root.get() {
            return Ok(root);
        }
        let root = format!("{}/{}", dataset_of(&self.dir)?, fs::read_to_string(self.dir.join(ROOT))?.trim());
        Ok(self.root.get_or_init(|| root))
    }

    fn full_name(&self, name: &str) -> io::Result<String> {
        Ok(format!("{}/{name}", self.root()?))
    }

    fn snapshot_of(&self, layer: &Digest) -> io::Result<String> {
        Ok(self.full_name(&layer_name(layer))? + READY)
    }

    fn is_ready(&self, layer: &Digest) -> io::Result<bool> {
        exists(&self.snapshot_of(layer)?)
    }

    fn created_file(&self, name: &str) -> PathBuf {
        self.dir.join(CREATED).join(name)
    }

    fn record_creation(&self, name: &str) {
        if let Err(error) = fs::create_dir_all(self.dir.join(CREATED)).and_then(|()| File::create(self.created_file(name))) {
            tracing::warn!(name, %error, "could not record a ZFS dataset; the next start tries again");
        }
    }

    fn entries(&self) -> Vec<String> {
        fs::read_dir(&self.dir).into_iter().flatten().flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }

    /// The names of the directories that should each have a dataset.
    fn mount_points(&self) -> Vec<String> {
        self.entries().into_iter().filter(|name| name.starts_with(LAYER) || name.starts_with(CONTAINER)).collect()
    }

    fn mountpoint_property(&self, name: &str) -> io::Result<String> {
        Ok(format!("mountpoint={}", self.dir.canonicalize()?.join(name).display()))
    }

    /// An empty dataset, or a clone of a layer. It is not mounted at boot, when the data directory may not be there yet.
    fn create(&self, name: &str, origin: Option<&Digest>, quota_bytes: Option<u64>) -> io::Result<()> {
        let mut arguments = vec![if origin.is_some() { "clone" } else { "create" }.to_owned()];
        let quota = quota_bytes.map(|bytes| format!("quota={bytes}"));
        for property in ["canmount=noauto".to_owned(), self.mountpoint_property(name)?].into_iter().chain(quota) {
            arguments.extend(["-o".to_owned(), property]);
        }
        arguments.extend(origin.map(|layer| self.snapshot_of(layer)).transpose()?);
        arguments.push(self.full_name(name)?);
        zfs(&arguments).map(drop)
    }

    /// Mounts a dataset unless it is mounted, and says where.
    fn mounted(&self, name: &str) -> Result<PathBuf, EngineError> {
        let path = self.dir.join(name);
        let is_mounted = || matches!((fs::metadata(&path), fs::metadata(&self.dir)), (Ok(own), Ok(parent)) if own.dev() != parent.dev());
        let mount = || {
            if is_mounted() {
                return Ok(());
            }
            let (dataset, wanted) = (self.full_name(name)?, self.mountpoint_property(name)?);
            // The data directory may have been moved.
            if format!("mountpoint={}", zfs(&["get", "-H", "-o", "value", "mountpoint", &dataset])?.trim_end()) != wanted {
                zfs(&["set", &wanted, &dataset])?;
            }
            fs::create_dir_all(&path)?;
            // It is no error if another thread was faster.
            zfs(&["mount", &dataset]).map(drop).or_else(|error| if is_mounted() { Ok(()) } else { Err(error) })
        };
        let with_remedy = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound if name.starts_with(CONTAINER) => {
                io::Error::new(error.kind(), format!("{error}; restore it with `zfs rename` or `zfs receive`, or remove the container"))
            }
            _ => error,
        };
        mount().map_err(with_remedy).map_err(EngineError::io("mount the ZFS dataset", &path))?;
        Ok(path)
    }

    fn finish_removal(&self, id: &str) -> io::Result<()> {
        let name = format!("{CONTAINER}{id}");
        self.destroy(&name)?;
        ignore_missing(fs::remove_file(self.created_file(&name)))?;
        ignore_missing(fs::remove_file(self.dir.join(format!("{REMOVED}{id}"))))
    }

    /// Destroys a dataset with its snapshots; one that is not there is no error.
    fn destroy(&self, name: &str) -> io::Result<()> {
        let (dataset, path) = (self.full_name(name)?, self.dir.join(name));
        unmount(&path).map_err(|error| io::Error::other(error.failure().to_string()))?;
        // Removing a mount point also detaches the copies of the mount in other mount namespaces.
        ignore_missing(fs::remove_dir(&path))?;
        for _ in 1..DESTROY_ATTEMPTS {
            match zfs(&["destroy", "-r", &dataset]) {
                #[expect(clippy::disallowed_methods, reason = "ZFS has no way to wait for a dataset to be released")]
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => std::thread::sleep(DESTROY_INTERVAL),
                other => return ignore_missing(other.map(drop)),
            }
        }
        ignore_missing(zfs(&["destroy", "-r", &dataset]).map(drop))
    }
}

fn layer_name(layer: &Digest) -> String {
    format!("{LAYER}{}", layer.hex())
}

/// The container's directory is named by its id.
fn container_name(upper: &Path) -> String {
    format!("{CONTAINER}{}", upper.parent().and_then(Path::file_name).unwrap_or_default().display())
}

/// The short names of the layers to destroy, clones before their origins.
fn unused_layers(mut datasets: Vec<Listed>, has_layer: impl Fn(&Digest) -> bool) -> Vec<String> {
    let mut unused = Vec::new();
    loop {
        let found = datasets.iter().enumerate().find_map(|(at, dataset)| {
            let layer = Digest::from_hex(dataset.name.rsplit('/').next()?.strip_prefix(LAYER)?).ok()?;
            let is_needed = has_layer(&layer) || datasets.iter().any(|other| other.origin.as_ref() == Some(&dataset.name));
            (!is_needed).then_some((at, layer))
        });
        let Some((at, layer)) = found else { return unused };
        datasets.remove(at);
        unused.push(layer_name(&layer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_go_from_the_top_and_stay_below_a_container_or_an_image() {
        let [base, top, held, kept] = ["base", "top", "held", "kept"].map(|text| Digest::of(text.as_bytes()));
        let listed = |name: String, origin: Option<&Digest>| Listed {
            name: format!("pool/rcon-1/{name}"),
            origin: origin.map(|layer| format!("pool/rcon-1/{}", layer_name(layer))),
        };
        let datasets = vec![
            listed(layer_name(&base), None),
            listed(layer_name(&base) + READY, None),
            listed(layer_name(&top), Some(&base)),
            listed(layer_name(&held), None),
            listed("container-1".into(), Some(&held)),
            listed(layer_name(&kept), None),
        ];
        assert_eq!(unused_layers(datasets, |layer| *layer == kept), [layer_name(&top), layer_name(&base)]);
    }
}
