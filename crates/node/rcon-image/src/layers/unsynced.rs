//! The layers of build steps, which are used before they are synced.
//!
//! | state | on disk | in memory | who may use it |
//! |---|---|---|---|
//! | unsynced | no note | listed | builds |
//! | unverified: unsynced when the daemon or the host stopped | no note | not listed | nobody, until its files prove to have their digest |
//! | durable | the note, named after a `syncfs` | not listed | everybody |
//!
//! So a step costs no sync, and safety does not depend on telling a restart from a power loss.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    os::fd::AsFd,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use rcon_types::MutexExt;

use super::{LayerNote, LayerStore, NOTE, make_root, normalize::normalize};
use crate::{
    digest::{Digest, DigestWriter},
    disk::{make_private_dir, sync_dir},
    documents::document,
    error::ImageError,
    limits::COPY_BYTES,
    pack::{PackError, PackStyle, Packer},
    remove_tree::remove_tree,
};

/// The name of the note until the layer is durable.
const PENDING_NOTE: &str = "layer.pending";

/// The directory that a build step fills. Dropping it without a commit removes it, which blocks.
#[derive(Debug)]
pub struct NewLayer(PathBuf);

impl NewLayer {
    /// The upper directory for the step's overlay. It starts empty.
    #[must_use]
    pub fn upper(&self) -> PathBuf {
        self.0.join("fs")
    }

    /// Whether the step has changed no file.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        fs::read_dir(self.upper()).is_ok_and(|mut entries| entries.next().is_none())
    }
}

impl Drop for NewLayer {
    fn drop(&mut self) {
        if let Err(error) = rcon_disk::ignore_missing(remove_tree(&self.0)) {
            tracing::warn!(%error, path = %self.0.display(), "could not remove an unused layer; the next start tries again");
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnsyncedLayer {
    /// The number tells it from a later layer with the same chain id, which an earlier `syncfs` has not covered.
    Pending(u64),
    /// A `syncfs` has failed. The kernel reports a lost write only once, so no later one proves the layer durable.
    Failed,
}

impl LayerStore {
    pub(crate) fn new_layer(&self) -> Result<NewLayer, ImageError> {
        let layer = self.temporary_name();
        make_private_dir(&layer.0).and_then(|()| make_root(&layer.upper())).map_err(ImageError::io("make", &layer.0))?;
        Ok(layer)
    }

    /// Reduces a directory to what its archive holds, and digests that archive without storing it.
    pub(crate) fn normalize_and_digest(&self, root: &Path, cancelled: &AtomicBool) -> Result<LayerNote, ImageError> {
        let size_bytes = normalize(root, &self.limits, cancelled)?;
        let mut digest = DigestWriter::new(io::sink());
        pack(root, &mut digest, cancelled)?;
        Ok(LayerNote { diff_id: digest.digest().0, size_bytes })
    }

    /// Writes the archive of a layer that a build has made.
    pub(crate) fn pack(&self, chain_id: &Digest, output: &mut dyn Write, cancelled: &AtomicBool) -> Result<(), ImageError> {
        pack(&self.dir(chain_id), output, cancelled)
    }

    /// Gives a layer its name without a sync. One that is there already is kept.
    pub(crate) fn commit_unsynced(&self, layer: NewLayer, note: &LayerNote, chain_id: &Digest) -> Result<(), ImageError> {
        write_pending_note(&layer.0, note)?;
        self.install(&layer.0, chain_id, Some(UnsyncedLayer::Pending(self.serial())))
    }

    /// Whether a build may use a layer. An unverified one is read in full. The caller has pinned the layer and holds its lock.
    pub(crate) fn verify(&self, chain_id: &Digest, diff_id: &Digest, cancelled: &AtomicBool) -> Result<bool, ImageError> {
        let (home, root) = (self.root.join(chain_id.hex()), self.dir(chain_id));
        if !root.is_dir() || self.has_failed(chain_id) {
            return Ok(false);
        }
        // In this order, as a concurrent sync moves a layer from the first state to the second.
        let is_unsynced = self.unsynced.locked().contains_key(chain_id);
        if is_unsynced || home.join(NOTE).exists() {
            return Ok(true);
        }
        match self.normalize_and_digest(&root, cancelled) {
            Ok(note) if note.diff_id == *diff_id => {
                write_pending_note(&home, &note)?;
                self.unsynced.locked().insert(*chain_id, UnsyncedLayer::Pending(self.serial()));
                Ok(true)
            }
            Err(ImageError::Cancelled) => Err(ImageError::Cancelled),
            _ => {
                tracing::info!(layer = %chain_id, "a cached build step did not reach the disk in full; it will run again");
                Ok(false)
            }
        }
    }

    /// Makes these layers durable. If that needs a `syncfs`, all other unsynced layers become durable too.
    pub(crate) fn sync(&self, needed: &[Digest]) -> Result<(), ImageError> {
        self.sync_with(needed, || Ok(rustix::fs::syncfs(File::open(&self.root)?)?))
    }

    /// Whether a layer can never become durable, and has to be collected.
    pub(crate) fn has_failed(&self, chain_id: &Digest) -> bool {
        self.unsynced.locked().get(chain_id) == Some(&UnsyncedLayer::Failed)
    }

    fn sync_with(&self, needed: &[Digest], syncfs: impl FnOnce() -> io::Result<()>) -> Result<(), ImageError> {
        let covered = self.unsynced.locked().clone();
        if !needed.iter().any(|chain_id| covered.contains_key(chain_id)) {
            return Ok(());
        }
        if let Err(error) = syncfs() {
            self.unsynced.locked().values_mut().for_each(|layer| *layer = UnsyncedLayer::Failed);
            return Err(ImageError::io("sync", &self.root)(error));
        }
        for (chain_id, layer) in covered.iter().filter(|(_, layer)| **layer != UnsyncedLayer::Failed) {
            let mut unsynced = self.unsynced.locked();
            if unsynced.get(chain_id) == Some(layer) {
                let home = self.root.join(chain_id.hex());
                // A layer that was deleted by hand must not fail other builds.
                rcon_disk::ignore_missing(fs::rename(home.join(PENDING_NOTE), home.join(NOTE))).map_err(ImageError::io("name", home))?;
                unsynced.remove(chain_id);
            }
        }
        if let Some(failed) = needed.iter().find(|chain_id| self.has_failed(chain_id)) {
            return Err(ImageError::DamagedStep(*failed));
        }
        // If one of the others loses its note, it is only verified again.
        let mut homes = needed.iter().filter(|chain_id| covered.contains_key(chain_id)).map(|chain_id| self.root.join(chain_id.hex()));
        homes.try_for_each(|home| sync_dir(&home).map_err(ImageError::io("sync", &home)))
    }

    /// The size of a layer's files, in whichever state it is; 0 if unknown.
    pub(crate) fn bytes(&self, chain_id: &Digest) -> u64 {
        let pending = fs::read(self.root.join(chain_id.hex()).join(PENDING_NOTE)).ok();
        let pending = pending.and_then(|bytes| serde_json::from_slice::<LayerNote>(&bytes).ok());
        pending.or_else(|| self.note(chain_id)).map_or(0, |note| note.size_bytes)
    }

    /// Renames a directory to a layer, unless that is there and complete. An unverified one is replaced.
    pub(super) fn install(&self, source: &Path, chain_id: &Digest, state: Option<UnsyncedLayer>) -> Result<(), ImageError> {
        let target = self.root.join(chain_id.hex());
        // Declared first, so that its files are deleted after the lock is released.
        let replaced = self.temporary_name();
        let mut unsynced = self.unsynced.locked();
        let exists = |path: PathBuf| path.try_exists().map_err(ImageError::io("stat", &path));
        if (unsynced.contains_key(chain_id) || exists(target.join(NOTE))?) && exists(self.dir(chain_id))? {
            return Ok(());
        }
        unsynced.remove(chain_id);
        rcon_disk::ignore_missing(fs::rename(&target, &replaced.0)).map_err(ImageError::io("remove", &target))?;
        fs::rename(source, &target).map_err(ImageError::io("name", &target))?;
        unsynced.extend(state.map(|state| (*chain_id, state)));
        Ok(())
    }

    fn temporary_name(&self) -> NewLayer {
        NewLayer(self.temporary.join(self.serial().to_string()))
    }

    fn serial(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }
}

fn write_pending_note(directory: &Path, note: &LayerNote) -> Result<(), ImageError> {
    let path = directory.join(PENDING_NOTE);
    fs::write(&path, document(note)?).map_err(ImageError::io("write", path))
}

fn pack(root: &Path, output: &mut dyn Write, cancelled: &AtomicBool) -> Result<(), ImageError> {
    let directory = File::open(root).map_err(ImageError::io("open", root))?;
    // With whole seconds, `make` or Cargo could take an edited file to be older than its artifact in a cache mount.
    let mut packer =
        Packer::new(BufWriter::with_capacity(COPY_BYTES, Cancellable { output, cancelled }), PackStyle::Layer).with_exact_times();
    packer.add_all(directory.as_fd()).and_then(|()| packer.finish().map(drop)).map_err(|error| match error {
        _ if cancelled.load(Ordering::Relaxed) => ImageError::Cancelled,
        PackError::Read { path, source } => ImageError::io("read", root.join(path))(source),
        PackError::Write(source) => ImageError::io("archive", root)(source),
    })
}

/// A writer that fails once its build is cancelled.
struct Cancellable<'a> {
    output: &'a mut dyn Write,
    cancelled: &'a AtomicBool,
}

impl Write for Cancellable<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.cancelled.load(Ordering::Relaxed) { Err(io::ErrorKind::BrokenPipe.into()) } else { self.output.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{UnpackLimits, Unpacker};

    #[test]
    fn a_layer_whose_sync_has_failed_must_be_made_again() {
        let directory = tempfile::tempdir().unwrap();
        let store = LayerStore::open(directory.path().join("layers"), Unpacker::Thread, UnpackLimits::default()).unwrap();
        let id = Digest::of(b"layer");
        let commit = || store.commit_unsynced(store.new_layer().unwrap(), &LayerNote { diff_id: id, size_bytes: 0 }, &id).unwrap();
        commit();
        store.sync_with(&[id], || Err(io::ErrorKind::StorageFull.into())).unwrap_err();
        assert!(matches!(store.sync(&[id]), Err(ImageError::DamagedStep(_))));
        assert!(store.note(&id).is_none() && !store.verify(&id, &id, &AtomicBool::new(false)).unwrap());
        store.remove(&id).unwrap();
        commit();
        store.sync(&[id]).unwrap();
        assert!(store.note(&id).is_some());
    }
}
