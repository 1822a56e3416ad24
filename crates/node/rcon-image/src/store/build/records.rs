//! The records of cached build steps: `build/steps/<cache key>`, whose modification time is the last use.
//!
//! A record keeps only the layers that its step has added: a build that computes its key holds the parent already. Records are never
//! synced. One that is lost, torn or without its layers is a cache miss.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    path::{Path, PathBuf},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use rcon_disk::{Replace, ignore_missing};
use rcon_types::MutexExt;
use serde::{Deserialize, Serialize};

use crate::{digest::Digest, disk::make_private_dir, documents::document, error::ImageError, store::ImageStore, turns::Turns};

/// A cached step, as `system df` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepUsage {
    /// The cache key.
    pub key: Digest,
    /// The instruction.
    pub description: String,
    /// The size of its files. A layer of several steps counts for the most recently used one, whose removal frees it.
    pub size_bytes: u64,
    /// When the step ran, in ms since 1970.
    pub created_ms: u64,
    /// When the last build that used it ended, in ms since 1970.
    pub last_used_ms: u64,
    /// Whether an image has its result too.
    pub is_shared: bool,
}

impl ImageStore {
    /// The cached build steps, in the order in which they ran.
    #[must_use]
    pub fn cached_steps(&self) -> Vec<StepUsage> {
        let in_images: BTreeSet<Digest> = self.images().values().flat_map(|image| &image.layers).copied().collect();
        let mut records = Vec::from_iter(self.steps.records.locked().clone());
        records.sort_by_key(|(_, record)| (Reverse(record.last_used_ms), record.created_ms));
        let mut counted = BTreeSet::new();
        for layer in records.iter_mut().flat_map(|(_, record)| &mut record.layers) {
            if !counted.insert(layer.chain_id) {
                layer.size_bytes = 0;
            }
        }
        records.sort_by_key(|(_, record)| (record.created_ms, record.depth));
        let usage = |(key, record): (Digest, Record)| StepUsage {
            key,
            size_bytes: record.layers.iter().map(|layer| layer.size_bytes).sum(),
            is_shared: record.result.is_some_and(|chain_id| in_images.contains(&chain_id)),
            description: record.description,
            created_ms: record.created_ms,
            last_used_ms: record.last_used_ms,
        };
        records.into_iter().map(usage).collect()
    }

    /// Removes cached steps. The next garbage collection removes their layers.
    ///
    /// # Errors
    /// When a record cannot be removed.
    pub fn forget_steps(&self, keys: &BTreeSet<Digest>) -> Result<(), ImageError> {
        self.steps.remove(|key, _| keys.contains(key))
    }

    /// Whether builds or removed steps may have left unreferenced content since the last call.
    pub fn take_build_garbage(&self) -> bool {
        self.steps.has_garbage.swap(false, Ordering::Relaxed)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) layers: Vec<RecordedLayer>,
    /// The chain id after the step, also if it has added no layer.
    pub(super) result: Option<Digest>,
    /// The number of layers before the step.
    pub(super) depth: usize,
    pub(super) description: String,
    pub(super) created_ms: u64,
    #[serde(skip)]
    pub(super) last_used_ms: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RecordedLayer {
    pub(super) chain_id: Digest,
    pub(super) diff_id: Digest,
    pub(super) size_bytes: u64,
}

/// All records, by cache key.
#[derive(Debug)]
pub(crate) struct StepRecords {
    pub(super) directory: PathBuf,
    records: Mutex<BTreeMap<Digest, Record>>,
    /// Held while a build decides whether its result becomes the record of a key.
    pub(super) locks: Turns<Mutex<()>>,
    has_garbage: AtomicBool,
}

impl StepRecords {
    /// Reads the records, and removes the files that are none.
    pub(crate) fn load(directory: PathBuf) -> Self {
        let mut records = BTreeMap::new();
        for path in fs::read_dir(&directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if let Some((key, record)) = read(&path) {
                records.insert(key, record);
            } else if let Err(error) = fs::remove_file(&path) {
                tracing::warn!(%error, path = %path.display(), "could not remove a damaged record of the build cache");
            }
        }
        Self { directory, records: Mutex::new(records), locks: Turns::default(), has_garbage: AtomicBool::new(false) }
    }

    /// The chain ids of all recorded layers.
    pub(crate) fn layers(&self) -> BTreeSet<Digest> {
        self.records.locked().values().flat_map(|record| &record.layers).map(|layer| layer.chain_id).collect()
    }

    pub(super) fn get(&self, key: &Digest) -> Option<Record> {
        self.records.locked().get(key).cloned()
    }

    pub(super) fn insert(&self, key: Digest, record: Record) -> Result<(), ImageError> {
        let (path, bytes) = (self.directory.join(key.hex()), document(&record)?);
        let mut records = self.records.locked();
        make_private_dir(&self.directory).map_err(ImageError::io("make", &self.directory))?;
        Replace::file(&path).synced(false).write(&bytes).map_err(ImageError::io("write", &path))?;
        if records.insert(key, record).is_some() {
            self.note_garbage();
        }
        Ok(())
    }

    pub(super) fn remove(&self, is_selected: impl Fn(&Digest, &Record) -> bool) -> Result<(), ImageError> {
        let mut records = self.records.locked();
        for (key, _) in records.extract_if(.., |key, record| is_selected(key, record)) {
            self.note_garbage();
            let path = self.directory.join(key.hex());
            ignore_missing(fs::remove_file(&path)).map_err(ImageError::io("remove", path))?;
        }
        // Fails unless that was the last record.
        let _ = fs::remove_dir(&self.directory);
        Ok(())
    }

    /// Gives the steps of one build the same time of use, so that a prune takes the later ones first.
    pub(super) fn touch(&self, keys: &BTreeSet<Digest>, now_ms: u64) {
        let time = UNIX_EPOCH + Duration::from_millis(now_ms);
        for key in keys {
            if let Some(record) = self.records.locked().get_mut(key) {
                record.last_used_ms = now_ms;
            }
            // A failure only changes the order of prunes after a restart.
            let _ = File::open(self.directory.join(key.hex())).and_then(|file| file.set_modified(time));
        }
    }

    pub(super) fn note_garbage(&self) {
        self.has_garbage.store(true, Ordering::Relaxed);
    }
}

fn read(path: &Path) -> Option<(Digest, Record)> {
    let key = Digest::from_hex(path.file_name()?.to_str()?).ok()?;
    let record: Record = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    let used = fs::metadata(path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some((key, Record { last_used_ms: used.as_millis().try_into().ok()?, ..record }))
}
