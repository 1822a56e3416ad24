//! One build's use of the cache, and its leases of directories.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use rcon_build::cache::{DirectoryKind, DirectoryRequest, Grant};
use rcon_image::Digest;
use rcon_types::{Failure, FailureKind, MutexExt};
use tokio::sync::OwnedRwLockReadGuard;

use super::{Cache, directories::Directories};
use crate::build::blocking;

/// The characters of a description that a record keeps.
const DESCRIPTION_CHARS: usize = 200;

/// Nothing is pruned while a clone or a lease of it lives. After that, the cache is flushed and reduced to its limit in the background.
#[derive(Clone)]
pub struct CacheSession(Arc<Session>);

struct Session {
    cache: Cache,
    /// Taken when the session ends.
    no_prunes: Option<OwnedRwLockReadGuard<()>>,
    /// With `--no-cache`: the keys of the cache mounts that the build has emptied so far.
    emptied: Option<Mutex<BTreeSet<String>>>,
}

impl Cache {
    /// Begins a build's session; waits for a running prune. With `no_cache`, its cache mounts start empty, as in BuildKit.
    pub async fn session(&self, no_cache: bool) -> CacheSession {
        let no_prunes = Some(self.0.sessions.clone().read_owned().await);
        CacheSession(Arc::new(Session { cache: self.clone(), no_prunes, emptied: no_cache.then(Mutex::default) }))
    }
}

impl CacheSession {
    /// Leases one directory for each request, and waits until all are available. A step must ask for all of its mounts in one call.
    /// The future may be dropped.
    pub async fn lease(&self, mut requests: Vec<DirectoryRequest>) -> Result<Vec<Lease>, Failure> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        for request in &mut requests {
            // Both come from users, and are stored.
            request.key = Digest::of(request.key.as_bytes()).hex();
            request.description = request.description.chars().filter(|c| !c.is_control()).take(DESCRIPTION_CHARS).collect();
            self.empty_on_first_use(request);
        }
        let mut new_id = random_ids()?;
        let grants = loop {
            let changed = self.directories().changed.notified();
            let granted = self.directories().table.locked().acquire(&requests, rcon_clock::now_ms(), &mut new_id);
            match granted {
                Some(grants) => break grants,
                None => changed.await,
            }
        };
        let leases: Vec<Lease> = grants.into_iter().map(|grant| Lease { session: self.clone(), grant }).collect();
        blocking(move || {
            for lease in &leases {
                lease.session.directories().prepare(&lease.grant).inspect_err(|_| lease.discard())?;
            }
            Ok(leases)
        })
        .await
    }

    fn empty_on_first_use(&self, request: &DirectoryRequest) {
        let Some(emptied) = self.0.emptied.as_ref().filter(|_| request.kind == DirectoryKind::Mount) else { return };
        // Held to the end, so that a parallel stage does not get the old directory.
        let mut emptied = emptied.locked();
        if emptied.insert(request.key.clone()) {
            self.directories().update(|table| table.discard(|_, directory| directory.kind == request.kind && directory.key == request.key));
        }
    }

    fn directories(&self) -> &Directories {
        &self.0.cache.0.directories
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        drop(self.no_prunes.take());
        self.cache.schedule_maintenance();
    }
}

/// The right to use a persistent directory. Keep it for as long as anything can write there.
pub struct Lease {
    session: CacheSession,
    grant: Grant,
}

impl Lease {
    pub fn path(&self) -> PathBuf {
        self.session.directories().path(&self.grant.id)
    }

    /// Whether the directory was just created: empty, owned by root, with mode 0755. It is kept only if [`Self::ready`] is called.
    pub const fn is_new(&self) -> bool {
        self.grant.is_new
    }

    /// Declares a new directory initialized. Steps that share it wait for this.
    pub fn ready(&self) {
        self.session.directories().update(|table| table.set_ready(&self.grant));
    }

    /// Has the directory removed after its current leases.
    pub fn discard(&self) {
        self.session.directories().update(|table| table.discard(|id, _| id == self.grant.id));
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.session.directories().update(|table| table.release(&self.grant));
    }
}

/// A source of ids that cannot fail once it exists.
fn random_ids() -> Result<impl FnMut() -> String, Failure> {
    let mut state = [0; 32];
    getrandom::fill(&mut state).map_err(|error| Failure::new(FailureKind::Internal, format!("no random numbers: {error}")))?;
    Ok(move || {
        let id = Digest::of(&state);
        state = id.to_bytes();
        id.hex()
    })
}
