//! What this node was told to be: its assignments, in memory for readers and on disk for the time when no manager answers.
//!
//! A set or a delta of the session comes in; whoever waits on [`Ledger::watch`] sees the new set at once, and the file follows
//! behind. That the file may lag is no loss: the session asks for what is missing. An older set than the one at hand is refused.
//!
//! Deltas are appended to a journal. The whole set is written for a full set, and 1 to 30 s after the journal's first delta.

mod journal;
mod spares;

use std::{
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_proto::{
    Message,
    assignments::{self, Refused},
    v1::{Assignments, AssignmentsDelta},
};
use rcon_types::{MutexExt, NodeId};
use thiserror::Error;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout, timeout_at},
};
use tracing::warn;

use self::{journal::Journal, spares::Spares};
use super::replica_orders::ReplicaOrders;
use crate::{
    file::{self, Durability},
    limits,
};

/// From the first delta in the journal until the whole set is written.
const CHECKPOINT_DELAY: Duration = Duration::from_secs(1);
/// A large set waits that long for each so many endpoints and peers, up to a limit.
const OBJECTS_PER_DELAY: usize = 500;
const MAX_DELAYS: usize = 30;
/// Deltas that wait for the disk. Beyond that they are dropped, and the whole set is written.
const UNWRITTEN_BYTES: usize = 1 << 20;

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
    /// How often a manager has asked for a report of the volumes.
    volume_requests: watch::Sender<u64>,
    /// The set that the file and the journal have.
    stored: watch::Sender<Arc<Assignments>>,
    /// Ends the pause between two writes.
    write_wanted: Arc<Notify>,
    /// Held while the file changes: what was forgotten is not written again.
    writing: Mutex<Files>,
    /// Held while `current` changes. Locked after `writing`.
    recent: Mutex<Recent>,
    replica_orders: ReplicaOrders,
}

struct Files {
    journal: Journal,
    /// Whether the ledger's file lacks something of `stored`.
    is_behind: bool,
}

/// How the current set came about.
#[derive(Default)]
struct Recent {
    /// The journal records that lead from `stored` to it; `None` where the whole set has to be written.
    unwritten: Option<Vec<u8>>,
    spares: Spares,
}

/// What a write does with deltas.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Appends them to the journal.
    Append,
    /// Writes the whole set, and empties the journal.
    Checkpoint,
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
        let (journal, revision) = (Journal::beside(&path), set.revision);
        let set = Arc::new(journal.replay(set));
        let writing = Mutex::new(Files { journal, is_behind: set.revision != revision });
        let (current, stored) = (watch::Sender::new(set.clone()), watch::Sender::new(set));
        let (validity, volume_requests) = (watch::Sender::new(Validity::Unconfirmed), watch::Sender::new(0));
        Ok(Self {
            path,
            current,
            validity,
            volume_requests,
            stored,
            write_wanted: Arc::default(),
            writing,
            recent: Mutex::default(),
            replica_orders: ReplicaOrders::default(),
        })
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

    /// The orders for replicated volumes, which are not part of the assignments.
    pub fn replica_orders(&self) -> &ReplicaOrders {
        &self.replica_orders
    }

    /// Notes that a manager waits for a report of this node's volumes, even an unchanged one.
    pub(crate) fn request_volume_report(&self) {
        self.volume_requests.send_modify(|count| *count += 1);
    }

    /// Counts the calls of [`Ledger::request_volume_report`].
    #[must_use]
    pub fn volume_report_requests(&self) -> watch::Receiver<u64> {
        self.volume_requests.subscribe()
    }

    /// The revision to resume a session from; 0 asks for a full set.
    #[must_use]
    pub(crate) fn resume_revision(&self) -> u64 {
        let is_confirmed = *self.validity.borrow() == Validity::Confirmed;
        if is_confirmed { self.current().revision } else { 0 }
    }

    /// Waits until the set in the file meets a condition, for at most [`limits::LEDGER_STORED`]: a failing disk holds nobody up.
    pub async fn wait_stored(&self, condition: impl Fn(&Assignments) -> bool) {
        if !condition(&self.stored.borrow()) {
            self.write_wanted.notify_one();
        }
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
        let mut recent = self.recent.locked();
        let have = self.current();
        if (set.epoch, set.revision) < (have.epoch, have.revision) {
            return Err(LedgerError::Older { have_epoch: have.epoch, have: have.revision, got_epoch: set.epoch, got: set.revision });
        }
        assignments::sort(&mut set);
        *recent = Recent::default();
        self.current.send_replace(Arc::new(set));
        self.validity.send_replace(Validity::Confirmed);
        Ok(())
    }

    /// Takes a change.
    ///
    /// # Errors
    /// When it does not start from the set at hand; the session then asks for a full set.
    pub fn take_delta(&self, delta: AssignmentsDelta) -> Result<(), LedgerError> {
        let mut recent = self.recent.locked();
        let base = recent.spares.take().unwrap_or_else(|| (*self.current()).clone());
        let set = assignments::apply_delta(base, delta.clone()).map_err(LedgerError::Delta)?;
        recent.unwritten.take_if(|records| records.len() > UNWRITTEN_BYTES);
        if let Some(records) = &mut recent.unwritten {
            records.extend(delta.encode_length_delimited_to_vec());
        }
        recent.spares.push(self.current.send_replace(Arc::new(set)), delta);
        Ok(())
    }

    /// Forgets everything: the node has left its cluster.
    ///
    /// # Errors
    /// When the file cannot be removed.
    pub fn clear(&self) -> io::Result<()> {
        let mut files = self.writing.locked();
        {
            let mut recent = self.recent.locked();
            *recent = Recent::default();
            self.current.send_replace(Arc::new(Assignments::default()));
            self.stored.send_replace(self.current());
        }
        let cleared = files.journal.clear();
        file::forget(&self.path).and(cleared)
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

    fn write(&self, mode: Mode) -> io::Result<()> {
        let mut files = self.writing.locked();
        let (set, records) = {
            let mut recent = self.recent.locked();
            let set = self.current();
            let is_stored = Arc::ptr_eq(&set, &self.stored.borrow()) && !(files.is_behind && mode == Mode::Checkpoint);
            if set.node.is_none() || is_stored {
                return Ok(());
            }
            (set, recent.unwritten.replace(Vec::new()).filter(|_| mode == Mode::Append))
        };
        let written = match &records {
            Some(records) => files.journal.append(records),
            None => file::replace(&self.path, &set.encode_to_vec(), Durability::Synced).and_then(|()| files.journal.clear()),
        };
        files.is_behind = records.is_some() || written.is_err();
        // The journal may end in a torn record now, so nothing more is appended to it.
        written.inspect_err(|_| self.recent.locked().unwritten = None)?;
        self.stored.send_replace(set);
        Ok(())
    }

    /// Writes the set at hand unless the file has it.
    pub async fn flush(self: Arc<Self>) {
        self.store(Mode::Checkpoint).await;
    }

    /// Writes the set at hand without the usual delay. Returns whether it was on disk within [`limits::LEDGER_STORED`].
    pub async fn store_now(self: Arc<Self>) -> bool {
        timeout(limits::LEDGER_STORED, self.store(Mode::Append)).await.unwrap_or(false)
    }

    async fn store(self: Arc<Self>, mode: Mode) -> bool {
        let written = rcon_spawn::blocking(move || self.write(mode).map_err(|error| (self.path.clone(), error))).await;
        if let Ok(Err((path, error))) = &written {
            warn!(path = %path.display(), %error, "could not store the assignments; a restart without a manager would use older ones");
        }
        matches!(written, Ok(Ok(())))
    }

    /// Keeps the files up with the set until the ledger is dropped; one write a change at most, fewer when they come quickly.
    pub async fn persist(self: Arc<Self>) {
        self.persist_with_pause(limits::LEDGER_WRITE_INTERVAL).await;
    }

    async fn persist_with_pause(self: Arc<Self>, pause: Duration) {
        let mut changes = self.watch();
        let (weak, write_wanted) = (Arc::downgrade(&self), Arc::clone(&self.write_wanted));
        drop(self);
        let mut checkpoint: Option<Instant> = None;
        loop {
            let changed = match checkpoint {
                Some(due) => timeout_at(due, changes.changed()).await.unwrap_or(Ok(())),
                None => changes.changed().await,
            };
            let Some(ledger) = changed.ok().and_then(|()| weak.upgrade()) else { return };
            let has_services = has_services(&changes.borrow_and_update());
            let now = Instant::now();
            if checkpoint.take_if(|due| *due <= now).is_some() {
                ledger.store(Mode::Checkpoint).await;
            } else {
                checkpoint.get_or_insert(now + checkpoint_delay(&ledger.current()));
                ledger.store(Mode::Append).await;
            }
            if has_services {
                // Rollouts change the set many times a second.
                let _ = timeout(pause, write_wanted.notified()).await;
            }
        }
    }
}

/// Grows with the set, so that writing it takes about the same share of the time at any size.
fn checkpoint_delay(set: &Assignments) -> Duration {
    let objects = set.peers.len() + set.networks.iter().map(|network| network.endpoints.len()).sum::<usize>();
    CHECKPOINT_DELAY * (objects / OBJECTS_PER_DELAY).clamp(1, MAX_DELAYS) as u32
}

fn has_services(set: &Assignments) -> bool {
    !(set.tasks.is_empty() && set.service_addresses.is_empty() && set.mesh_services.is_empty())
}

/// Whether two sets differ in nothing but their revisions, tasks and templates, so that they ask for the same interfaces.
#[must_use]
pub fn only_tasks_differ(old: &Assignments, new: &Assignments) -> bool {
    only_networks_and_tasks_differ(old, new) && old.networks == new.networks
}

/// Whether two sets differ in nothing but their revisions, networks, tasks and templates.
#[must_use]
pub fn only_networks_and_tasks_differ(old: &Assignments, new: &Assignments) -> bool {
    let Assignments {
        epoch,
        node,
        cluster,
        networks: _,
        peers,
        managers,
        service_addresses,
        mesh_services,
        mesh_peers,
        mesh_mtu,
        feature_level,
        relays,
        ingress,
        revision: _,
        tasks: _,
        templates: _,
    } = new;
    (epoch, node, cluster, mesh_mtu, feature_level) == (&old.epoch, &old.node, &old.cluster, &old.mesh_mtu, &old.feature_level)
        && (peers, managers, relays, ingress) == (&old.peers, &old.managers, &old.relays, &old.ingress)
        && (service_addresses, mesh_services, mesh_peers) == (&old.service_addresses, &old.mesh_services, &old.mesh_peers)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::{
        collection::{btree_set, vec},
        prelude::*,
    };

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
    fn a_session_resumes_only_from_a_confirmed_set() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger");
        let ledger = Ledger::open(path.clone()).unwrap();
        ledger.take_full(set(8)).unwrap();
        assert_eq!(ledger.resume_revision(), 8);
        ledger.write(Mode::Checkpoint).unwrap();
        let reopened = Ledger::open(path).unwrap();
        assert_eq!((reopened.current().revision, reopened.resume_revision()), (8, 0));
    }

    #[tokio::test]
    async fn a_task_does_not_wait_for_the_pause_between_two_writes() {
        let directory = tempfile::tempdir().unwrap();
        let ledger = Arc::new(Ledger::open(directory.path().join("ledger")).unwrap());
        tokio::spawn(Arc::clone(&ledger).persist_with_pause(Duration::MAX));
        tokio::task::yield_now().await;
        for revision in 1..=3 {
            ledger.take_full(Assignments { tasks: vec![Default::default()], ..set(revision) }).unwrap();
            ledger.wait_stored(|set| set.revision == revision).await;
            // That gives up on a slow disk.
            let mut stored = ledger.stored.subscribe();
            timeout(Duration::from_secs(60), stored.wait_for(|set| set.revision == revision)).await.unwrap().unwrap();
        }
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
        ledger.write(Mode::Checkpoint).unwrap();
        ledger.keep_only(Some(ours));
        assert_eq!(Ledger::open(path.clone()).unwrap().current().revision, 50_000);
        ledger.keep_only(Some(NodeId::from_bytes([2; 16])));
        // A write that was on its way.
        ledger.write(Mode::Checkpoint).unwrap();
        assert!(!path.exists(), "the file is back");
        ledger.take_full(Assignments { node: Some(told(NodeId::from_bytes([2; 16]))), ..set(3) }).unwrap();
        ledger.keep_only(None);
        assert_eq!(ledger.current().revision, 0, "a host outside has no assignments");
    }

    /// A set with these peers.
    fn with_peers(revision: u64, peers: &BTreeSet<u8>) -> Assignments {
        let peers = peers.iter().map(|peer| rcon_proto::v1::Peer { node_id: vec![*peer].into(), ..Default::default() });
        Assignments { peers: peers.collect(), ..set(revision) }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

        #[test]
        fn deltas_and_the_journal_lead_to_the_full_set(rounds in vec((btree_set(0_u8..6, 0..6), 0_u8..8), 1..16)) {
            let directory = tempfile::tempdir().unwrap();
            let open = || Ledger::open(directory.path().join("ledger")).unwrap();
            let mut ledger = open();
            ledger.take_full(set(1)).unwrap();
            let mut readers = Vec::new();
            for (revision, (peers, then)) in (2..).zip(rounds) {
                let full = with_peers(revision, &peers);
                if then == 0 {
                    ledger.take_full(full.clone()).unwrap();
                } else {
                    let delta = assignments::delta(&ledger.current(), &full);
                    ledger.take_delta(delta).unwrap();
                }
                prop_assert_eq!(&*ledger.current(), &full);
                if then == 1 {
                    readers.push((ledger.current(), full));
                    continue;
                }
                ledger.write(if then == 2 { Mode::Checkpoint } else { Mode::Append }).unwrap();
                prop_assert_eq!(&*open().current(), &full);
                if then == 3 {
                    ledger = open();
                }
            }
            prop_assert!(readers.iter().all(|(held, full)| **held == *full));
        }
    }

    #[test]
    fn a_torn_or_foreign_journal_loses_only_its_own_deltas() {
        let directory = tempfile::tempdir().unwrap();
        let (path, journal) = (directory.path().join("ledger"), directory.path().join("ledger.journal"));
        let ledger = Ledger::open(path.clone()).unwrap();
        ledger.take_full(set(1)).unwrap();
        ledger.write(Mode::Append).unwrap();
        for revision in [2, 3] {
            let delta = assignments::delta(&ledger.current(), &with_peers(revision, &[1, 2].into()));
            ledger.take_delta(delta).unwrap();
            ledger.write(Mode::Append).unwrap();
        }
        let records = fs::read(&journal).unwrap();
        let revision_with = |bytes: &[u8]| {
            fs::write(&journal, bytes).unwrap();
            Ledger::open(path.clone()).unwrap().current().revision
        };
        let mut revisions: Vec<u64> = (0..=records.len()).map(|length| revision_with(&records[..length])).collect();
        revisions.dedup();
        assert_eq!(revisions, [1, 2, 3]);
        assert_eq!(revision_with(&[0; 64]), 1);
        fs::write(&path, set(7).encode_to_vec()).unwrap();
        assert_eq!(revision_with(&records), 7);
    }

    #[tokio::test]
    async fn a_restarted_node_has_its_ledger_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger");
        let ledger = Arc::new(Ledger::open(path.clone()).unwrap());
        let keeper = tokio::spawn(ledger.clone().persist());
        tokio::task::yield_now().await;
        ledger.take_full(set(9)).unwrap();
        tokio::time::timeout(Duration::from_secs(5), async {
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
