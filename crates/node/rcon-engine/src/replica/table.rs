//! The replicas of this host in memory, and the lock of each.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, atomic::AtomicBool},
    time::Instant,
};

use rcon_types::MutexExt;
use tokio::sync::{OwnedMutexGuard, watch};

use super::{history::Activity, image::Image, state::ReplicaInfo};
use crate::{error::EngineError, unrecorded::names};

pub(crate) struct Replicas {
    directory: PathBuf,
    all: Mutex<BTreeMap<u64, Arc<Replica>>>,
    /// Held while an image is created or deleted.
    changing: Mutex<()>,
}

pub(crate) struct Replica {
    pub(crate) id: u64,
    pub(crate) image: Image,
    pub(crate) info: Mutex<ReplicaInfo>,
    pub(crate) history: Activity,
    /// The last increment was abandoned for its length.
    pub(super) needs_full_send: AtomicBool,
    /// A full snapshot has been tried as a repair, and no scrub has succeeded since.
    pub(crate) has_tried_repair: AtomicBool,
    /// The last attempt to mount it failed for what is in the image, and not for something that the host lacks.
    pub(crate) is_unreadable: AtomicBool,
    /// Since when it could not be mounted writable.
    pub(crate) failing_since: Mutex<Option<Instant>>,
    /// When this process has found or created it.
    pub(super) opened_ms: u64,
    /// Held during a call of the kernel's scrub, which refuses a second one.
    pub(super) scrubbing: Mutex<()>,
    lock: Arc<tokio::sync::Mutex<()>>,
    /// Each caller that waits for the lock holds a receiver.
    waiters: watch::Sender<()>,
    contended: tokio::sync::Notify,
}

impl Replicas {
    /// Finds the images, and deletes those that were never formatted. Blocks.
    pub(crate) fn open(data_dir: &Path) -> Result<Self, EngineError> {
        let (directory, mut all) = (data_dir.join("replicas"), BTreeMap::new());
        let files = if directory.exists() { names(&directory)? } else { Vec::new() };
        for file in files {
            match file.split_once('.').map(|(id, extension)| (u64::from_str_radix(id, 16), extension)) {
                Some((Ok(id), "img")) => drop(all.insert(id, Replica::new(&directory, id))),
                Some((Ok(_), "new")) => drop(fs::remove_file(directory.join(&file))),
                _ => {}
            }
        }
        all.values().for_each(|replica: &Arc<Replica>| replica.read_verdict());
        Ok(Self { directory, all: Mutex::new(all), changing: Mutex::default() })
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<Replica>> {
        self.all.locked().get(&id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Replica>> {
        self.all.locked().values().cloned().collect()
    }

    /// Creates an image; none if the replica exists. Blocks.
    pub(crate) fn create(&self, id: u64, size_bytes: u64) -> Result<Option<Arc<Replica>>, EngineError> {
        let _changing = self.changing.locked();
        if self.get(id).is_some() {
            return Ok(None);
        }
        let replica = Replica::new(&self.directory, id);
        replica.image.create(size_bytes)?;
        self.all.locked().insert(id, replica.clone());
        Ok(Some(replica))
    }

    /// False once it was deleted.
    pub(crate) fn contains(&self, replica: &Arc<Replica>) -> bool {
        self.get(replica.id).is_some_and(|found| Arc::ptr_eq(&found, replica))
    }

    /// Deletes an image. The caller holds its lock. Blocks.
    pub(crate) fn delete(&self, replica: &Arc<Replica>) -> Result<(), EngineError> {
        let _changing = self.changing.locked();
        if self.contains(replica) {
            replica.image.delete()?;
            self.all.locked().remove(&replica.id);
        }
        Ok(())
    }
}

impl Replica {
    fn new(directory: &Path, id: u64) -> Arc<Self> {
        let (image, waiters, contended) = (Image::new(directory, id), watch::Sender::new(()), tokio::sync::Notify::new());
        Arc::new(Self {
            id,
            image,
            info: Mutex::default(),
            history: Activity::default(),
            needs_full_send: AtomicBool::new(false),
            has_tried_repair: AtomicBool::new(false),
            is_unreadable: AtomicBool::new(false),
            failing_since: Mutex::default(),
            opened_ms: rcon_clock::now_ms(),
            scrubbing: Mutex::default(),
            lock: Arc::default(),
            waiters,
            contended,
        })
    }

    pub(crate) fn info(&self) -> ReplicaInfo {
        self.info.locked().clone()
    }

    /// Takes the lock, which every operation but growth holds. A stream that holds it is ended.
    pub(crate) async fn lock(&self) -> OwnedMutexGuard<()> {
        let _waiting = self.waiters.subscribe();
        self.contended.notify_one();
        self.lock.clone().lock_owned().await
    }

    pub(crate) fn try_lock(&self) -> Option<OwnedMutexGuard<()>> {
        self.lock.clone().try_lock_owned().ok()
    }

    /// For the holder of the lock: returns when another operation waits for it.
    pub(super) async fn contended(&self) {
        while self.waiters.receiver_count() == 0 {
            self.contended.notified().await;
        }
    }
}
