//! The layers of a build's steps: committing them, and finding them again by cache key.

use rcon_types::MutexExt;

use super::{
    BuildContent, Chain,
    records::{Record, RecordedLayer},
};
use crate::{digest::Digest, error::ImageError, layers::NewLayer};

/// The characters of an instruction that a record keeps.
const DESCRIPTION_CHARS: usize = 200;

/// The result of a step, as every build with its cache key gets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CachedStep {
    /// The file system after the step.
    pub chain: Chain,
    /// When the step ran, in ms since 1970.
    pub created_ms: u64,
}

/// A step that has just run.
#[derive(Debug, Clone, Copy)]
pub struct FinishedStep<'a> {
    /// The cache key, which must cover the id of `parent`.
    pub key: Digest,
    /// The file system before the step.
    pub parent: &'a Chain,
    /// `parent` and the layers that the step has added, if any.
    pub result: &'a Chain,
    /// The instruction.
    pub description: &'a str,
    /// Whether it replaces the result of another build, as with `--no-cache`.
    pub replace: bool,
}

impl BuildContent {
    /// Creates the directory for a step's changes.
    ///
    /// # Errors
    /// When the disk is full.
    pub fn new_layer(&self) -> Result<NewLayer, ImageError> {
        self.store.layers.new_layer()
    }

    /// Turns an upper directory, whose overlay is unmounted, into a layer on top of `parent`. Nothing is copied or synced.
    ///
    /// # Errors
    /// When it has a file that a layer cannot hold, or the chain would be too long.
    pub fn commit(&self, parent: &Chain, layer: NewLayer) -> Result<Chain, ImageError> {
        let note = self.store.layers.normalize_and_digest(&layer.upper(), &self.cancelled)?;
        let mut chain = parent.clone();
        let chain_id = chain.push(note.diff_id)?;
        self.unreferenced.locked().insert(chain_id);
        self.with_layer(&chain_id, || self.store.layers.commit_unsynced(layer, &note, &chain_id))?;
        Ok(chain)
    }

    /// Returns the cached result of a step on `parent`, if its layers are complete.
    ///
    /// # Errors
    /// When the build is cancelled, or the disk is full.
    pub fn lookup(&self, key: &Digest, parent: &Chain) -> Result<Option<CachedStep>, ImageError> {
        let Some(record) = self.store.steps.get(key) else { return Ok(None) };
        let mut chain = parent.clone();
        for layer in &record.layers {
            if chain.push(layer.diff_id)? != layer.chain_id || !self.acquire(&layer.chain_id, &layer.diff_id)? {
                return Ok(None);
            }
        }
        self.used_keys.locked().insert(*key);
        Ok(Some(CachedStep { chain, created_ms: record.created_ms }))
    }

    /// Caches a step, and returns the result to continue with. If the same step has run twice at once, both get the first result:
    /// otherwise the next build would give another image.
    ///
    /// # Errors
    /// When the disk is full.
    pub fn record(&self, step: FinishedStep<'_>) -> Result<CachedStep, ImageError> {
        let lock = self.store.steps.locks.of(&step.key);
        let _guard = lock.locked();
        let replaces = step.replace && !self.used_keys.locked().contains(&step.key);
        if !replaces && let Some(first) = self.lookup(&step.key, step.parent)? {
            return Ok(first);
        }
        let (depth, created_ms) = (step.parent.layers().len(), rcon_clock::now_ms());
        let added = step.result.iter().skip(depth);
        let layers: Vec<_> = added
            .map(|(&chain_id, &diff_id)| RecordedLayer { chain_id, diff_id, size_bytes: self.store.layers.bytes(&chain_id) })
            .collect();
        let description = step.description.chars().take(DESCRIPTION_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect();
        self.store
            .steps
            .insert(step.key, Record { layers, result: step.result.id(), depth, description, created_ms, last_used_ms: created_ms })?;
        self.used_keys.locked().insert(step.key);
        self.unreferenced.locked().retain(|digest| !step.result.layers().iter().skip(depth).any(|recorded| recorded == digest));
        Ok(CachedStep { chain: step.result.clone(), created_ms })
    }

    /// Fails if a layer was found to have another digest than at its commit, and drops it from the cache.
    pub(super) fn check_digest(&self, chain_id: &Digest, expected: &Digest, found: &Digest) -> Result<(), ImageError> {
        if expected == found {
            return Ok(());
        }
        self.store.steps.remove(|_, record| record.layers.iter().any(|layer| layer.chain_id == *chain_id))?;
        Err(ImageError::DamagedStep(*chain_id))
    }

    /// Pins a layer, and returns whether it is complete.
    fn acquire(&self, chain_id: &Digest, diff_id: &Digest) -> Result<bool, ImageError> {
        self.with_layer(chain_id, || self.store.layers.verify(chain_id, diff_id, &self.cancelled))
    }

    /// Pins a layer, and runs `work` under its lock.
    fn with_layer<T>(&self, chain_id: &Digest, work: impl FnOnce() -> T) -> T {
        self.store.pin(&self.pins, *chain_id);
        let lock = self.store.unpacking.of(chain_id);
        let _guard = lock.locked();
        work()
    }
}
