//! What this node was told to be: its assignments, in memory for readers and on disk for the time when no manager answers.
//!
//! A set or a delta of the session comes in; whoever waits on [`Ledger::watch`] sees the new set at once, and the file follows
//! behind. That the file may lag is no loss: the session asks for what is missing. An older set than the one at hand is refused.

use std::{
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};

use rcon_proto::{
    Message,
    assignments::{self, Refused},
    levels::feature_level,
    v1::{Assignments, AssignmentsDelta},
};
use rcon_types::NodeId;
use thiserror::Error;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tracing::warn;

use crate::{
    file::{self, Durability},
    limits,
};

/// Why an assignment was not taken.
#[derive(Debug, Error)]
pub enum LedgerError {
    /// A manager that lags, or one of an older life of the cluster.
    #[error("assignments of epoch {got_epoch}, revision {got} are older than this node's epoch {have_epoch}, revision {have}")]
    Older {
        /// Epoch of the set at hand.
        have_epoch: u64,
        /// Revision of the set at hand.
        have: u64,
        /// Epoch of the refused set.
        got_epoch: u64,
        /// Revision of the refused set.
        got: u64,
    },
    /// A delta that does not fit; a full set mends it.
    #[error("a delta does not match this node's assignments")]
    Delta(#[source] Refused),
    /// The file cannot be read.
    #[error("could not read the stored assignments `{path}`")]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// How far the set at hand can be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validity {
    /// It was read from the disk, and may be stale, damaged or empty.
    Unconfirmed,
    /// A manager has sent a full set since this process started.
    Confirmed,
    /// This host has left its cluster, was removed from it, or is in none.
    Revoked,
}

/// The node's assignments. Cheap to share behind an `Arc`.
pub struct Ledger {
    path: PathBuf,
    current: watch::Sender<Arc<Assignments>>,
    validity: watch::Sender<Validity>,
    /// The set that the file has.
    stored: watch::Sender<Arc<Assignments>>,
    /// Held while the file changes: what was forgotten is not written again.
    writing: Mutex<()>,
}

impl Ledger {
    /// The ledger kept at `path`; an absent or unreadable one is empty, and the next session fills it.
    ///
    /// # Errors
    /// When a file is there but cannot be read.
    pub fn open(path: PathBuf) -> Result<Self, LedgerError> {
        let set = match fs::metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Assignments::default(),
            Err(source) => return Err(LedgerError::Read { path, source }),
            Ok(metadata) if metadata.len() > limits::LEDGER_BYTES => {
                warn!(path = %path.display(), bytes = metadata.len(), "the stored assignments exceed the size limit; starting without them");
                Assignments::default()
            }
            Ok(_) => {
                let bytes = fs::read(&path).map_err(|source| LedgerError::Read { path: path.clone(), source })?;
                Assignments::decode(&bytes[..]).unwrap_or_else(|error| {
                    warn!(path = %path.display(), %error, "the stored assignments are damaged; starting without them until the next session");
                    Assignments::default()
                })
            }
        };
        let set = Arc::new(set);
        let (current, stored) = (watch::Sender::new(set.clone()), watch::Sender::new(set));
        Ok(Self { path, current, validity: watch::Sender::new(Validity::Unconfirmed), stored, writing: Mutex::new(()) })
    }

    /// Read it before the set: a set is published before it is confirmed.
    #[must_use]
    pub fn validity(&self) -> watch::Receiver<Validity> {
        self.validity.subscribe()
    }

    /// Notes that this host is no member of a cluster, until it takes a full set again.
    pub fn revoke(&self) {
        self.validity.send_replace(Validity::Revoked);
    }

    /// The revision to resume a session from; 0 asks for a full set. A set of a lower feature level lacks fields that no delta would bring.
    #[must_use]
    pub fn resume_revision(&self) -> u64 {
        let is_confirmed = *self.validity.borrow() == Validity::Confirmed;
        let set = self.current();
        if is_confirmed && set.feature_level >= feature_level() { set.revision } else { 0 }
    }

    /// Waits until the set in the file meets a condition, for at most [`limits::LEDGER_STORED`]: a failing disk holds nobody up.
    pub async fn wait_stored(&self, condition: impl Fn(&Assignments) -> bool) {
        let _ = timeout(limits::LEDGER_STORED, self.stored.subscribe().wait_for(|set| condition(set))).await;
    }

    /// The set at hand.
    #[must_use]
    pub fn current(&self) -> Arc<Assignments> {
        self.current.borrow().clone()
    }

    /// Sees every later set; sets that follow each other quickly may be seen as one.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Arc<Assignments>> {
        self.current.subscribe()
    }

    /// Takes a full set.
    ///
    /// # Errors
    /// When it is older than the one at hand.
    pub fn take_full(&self, mut set: Assignments) -> Result<(), LedgerError> {
        let have = self.current();
        if (set.epoch, set.revision) < (have.epoch, have.revision) {
            return Err(LedgerError::Older { have_epoch: have.epoch, have: have.revision, got_epoch: set.epoch, got: set.revision });
        }
        assignments::sort(&mut set);
        self.current.send_replace(Arc::new(set));
        self.validity.send_replace(Validity::Confirmed);
        Ok(())
    }

    /// Takes a change.
    ///
    /// # Errors
    /// When it does not start from the set at hand; the session then asks for a full set.
    pub fn take_delta(&self, delta: AssignmentsDelta) -> Result<(), LedgerError> {
        let set = assignments::apply_delta((*self.current()).clone(), delta).map_err(LedgerError::Delta)?;
        self.current.send_replace(Arc::new(set));
        Ok(())
    }

    /// Forgets everything: the node has left its cluster.
    ///
    /// # Errors
    /// When the file cannot be removed.
    pub fn clear(&self) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        self.current.send_replace(Arc::new(Assignments::default()));
        self.stored.send_replace(self.current());
        file::forget(&self.path)
    }

    /// Forgets everything unless it was told to this node, or to a host that is none: a new cluster's revisions begin anew, and would all be
    /// older than another cluster's.
    pub fn keep_only(&self, node: Option<NodeId>) {
        let set = self.current();
        let told = set.node.as_ref().and_then(|node| NodeId::from_slice(&node.id).ok());
        if (told == node && told.is_some()) || *set == Assignments::default() {
            return;
        }
        warn!(path = %self.path.display(), "discarding stored assignments from a previous cluster");
        if let Err(error) = self.clear() {
            warn!(path = %self.path.display(), %error, "could not remove the old assignments");
        }
    }

    fn write(&self) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let set = self.current();
        if set.node.is_some() && !Arc::ptr_eq(&set, &self.stored.borrow()) {
            file::replace(&self.path, &set.encode_to_vec(), Durability::Synced)?;
            self.stored.send_replace(set);
        }
        Ok(())
    }

    /// Writes the set at hand unless the file has it.
    pub async fn flush(self: Arc<Self>) {
        let written = tokio::task::spawn_blocking(move || self.write().map_err(|error| (self.path.clone(), error)));
        if let Ok(Err((path, error))) = written.await {
            warn!(path = %path.display(), %error, "could not store the assignments; a restart without a manager would use older ones");
        }
    }

    /// Keeps the file up with the set until the ledger is dropped; one write a change at most, fewer when they come quickly.
    pub async fn persist(self: Arc<Self>) {
        let mut changes = self.watch();
        let weak = Arc::downgrade(&self);
        drop(self);
        while changes.changed().await.is_ok() {
            let Some(ledger) = weak.upgrade() else { return };
            let has_services = has_services(&changes.borrow_and_update());
            ledger.flush().await;
            if has_services {
                // Rollouts change the set many times a second.
                sleep(limits::LEDGER_WRITE_INTERVAL).await;
            }
        }
    }
}

fn has_services(set: &Assignments) -> bool {
    !(set.tasks.is_empty() && set.service_addresses.is_empty() && set.mesh_services.is_empty())
}

/// Whether two sets differ in nothing but their revisions, tasks and templates, so that they ask for the same networks.
#[must_use]
pub fn only_tasks_differ(old: &Assignments, new: &Assignments) -> bool {
    let Assignments {
        epoch,
        node,
        cluster,
        networks,
        peers,
        managers,
        service_addresses,
        mesh_services,
        mesh_peers,
        mesh_mtu,
        feature_level,
        revision: _,
        tasks: _,
        templates: _,
    } = new;
    (epoch, node, cluster, mesh_mtu, feature_level) == (&old.epoch, &old.node, &old.cluster, &old.mesh_mtu, &old.feature_level)
        && (networks, peers, managers) == (&old.networks, &old.peers, &old.managers)
        && (service_addresses, mesh_services, mesh_peers) == (&old.service_addresses, &old.mesh_services, &old.mesh_peers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(revision: u64) -> Assignments {
        Assignments { epoch: 1, revision, node: Some(rcon_proto::v1::Node::default()), ..Default::default() }
    }

    #[test]
    fn an_older_set_is_refused_and_a_newer_one_taken() {
        let directory = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(directory.path().join("ledger")).unwrap();
        ledger.take_full(set(7)).unwrap();
        assert!(matches!(ledger.take_full(set(6)), Err(LedgerError::Older { .. })));
        assert!(matches!(ledger.take_full(Assignments { epoch: 0, revision: 99, ..set(0) }), Err(LedgerError::Older { .. })));
        ledger.take_full(Assignments { epoch: 2, ..set(1) }).unwrap();
        assert_eq!(ledger.current().revision, 1);
        let delta = AssignmentsDelta { epoch: 2, revision: 3, from_revision: 2, ..Default::default() };
        assert!(matches!(ledger.take_delta(delta), Err(LedgerError::Delta(_))));
    }

    #[test]
    fn a_session_resumes_only_from_a_confirmed_set_of_this_feature_level() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger");
        let ledger = Ledger::open(path.clone()).unwrap();
        ledger.take_full(Assignments { feature_level: feature_level() - 1, ..set(7) }).unwrap();
        assert_eq!(ledger.resume_revision(), 0);
        ledger.take_full(Assignments { feature_level: feature_level(), ..set(8) }).unwrap();
        assert_eq!(ledger.resume_revision(), 8);
        ledger.write().unwrap();
        let reopened = Ledger::open(path).unwrap();
        assert_eq!((reopened.current().revision, reopened.resume_revision()), (8, 0));
    }

    #[test]
    fn a_change_of_tasks_alone_is_told_from_one_of_networks() {
        assert!(only_tasks_differ(&set(1), &Assignments { tasks: vec![Default::default()], ..set(2) }));
        assert!(!only_tasks_differ(&set(1), &Assignments { peers: vec![Default::default()], ..set(2) }));
    }

    #[test]
    fn what_another_cluster_told_is_forgotten_for_good() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger");
        let ours = NodeId::from_bytes([1; 16]);
        let told = |node: NodeId| rcon_proto::v1::Node { id: node.to_bytes().to_vec().into(), ..Default::default() };
        let ledger = Ledger::open(path.clone()).unwrap();
        ledger.take_full(Assignments { node: Some(told(ours)), ..set(50_000) }).unwrap();
        ledger.write().unwrap();
        ledger.keep_only(Some(ours));
        assert_eq!(Ledger::open(path.clone()).unwrap().current().revision, 50_000);
        ledger.keep_only(Some(NodeId::from_bytes([2; 16])));
        // A write that was on its way.
        ledger.write().unwrap();
        assert!(!path.exists(), "the file is back");
        ledger.take_full(Assignments { node: Some(told(NodeId::from_bytes([2; 16]))), ..set(3) }).unwrap();
        ledger.keep_only(None);
        assert_eq!(ledger.current().revision, 0, "a host outside has no assignments");
    }

    #[tokio::test]
    async fn a_restarted_node_has_its_ledger_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger");
        let ledger = Arc::new(Ledger::open(path.clone()).unwrap());
        let keeper = tokio::spawn(ledger.clone().persist());
        tokio::task::yield_now().await;
        ledger.take_full(set(9)).unwrap();
        tokio::time::timeout(std::time::Duration::from_secs(5), async {
            while Ledger::open(path.clone()).unwrap().current().revision != 9 {
                tokio::task::yield_now().await;
            }
        })
        .await
        .expect("the file follows");
        drop(ledger);
        keeper.await.unwrap();
        fs::write(&path, b"\xff\xff\xff").unwrap();
        assert_eq!(Ledger::open(path).unwrap().current().revision, 0);
    }
}
