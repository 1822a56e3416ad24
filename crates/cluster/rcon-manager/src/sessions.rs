//! The sessions that this manager serves, in memory: who beats, since when not, and how far each node has come.
//!
//! Sessions write here, the report to the leader reads here. Nothing of it reaches the log. One entry a node: a newer session of the same
//! node takes the place of an older one, which then ends.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Mutex,
    time::Instant,
};

use rcon_proto::heartbeat::Interval;
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};
use tokio::sync::{Notify, watch};

use crate::{
    limits::{FULL_REPORT_SESSIONS, SESSIONS},
    liveness::core::{Heard, Monotonic},
};

/// All sessions of this manager.
#[derive(Debug)]
pub struct Sessions {
    started: Instant,
    table: Mutex<Table>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Table {
    next: u64,
    entries: BTreeMap<NodeId, Entry>,
    /// The entries that changed since the last report.
    unreported: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    last_beat: Monotonic,
    applied_revision: u64,
    translated: Option<IpAddr>,
    interval: Interval,
    conditions: u64,
    /// Where the session's connection comes from.
    source: Option<IpAddr>,
    displaced: watch::Sender<bool>,
}

/// One session's place in the table; leaves it when dropped.
#[derive(Debug)]
pub struct Registration<'a> {
    sessions: &'a Sessions,
    node: NodeId,
    number: u64,
    displaced: watch::Receiver<bool>,
}

impl Default for Sessions {
    fn default() -> Self {
        Self { started: Instant::now(), table: Mutex::default(), changed: Notify::new() }
    }
}

impl Sessions {
    /// This process's monotonic clock.
    #[must_use]
    pub fn now(&self) -> Monotonic {
        Monotonic(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Notes that a node has a session here, and that it beats now. An older session of the node is told to end.
    ///
    /// # Errors
    /// When this manager serves as many as it may.
    pub fn begin(&self, node: NodeId) -> Result<Registration<'_>, Failure> {
        let (sender, displaced) = watch::channel(false);
        let mut table = self.table.locked();
        if table.entries.len() >= SESSIONS && !table.entries.contains_key(&node) {
            return Err(Failure::new(FailureKind::ResourceExhausted, format!("this manager has reached its limit of {SESSIONS} sessions"))
                .hint("the node tries another manager automatically"));
        }
        table.next += 1;
        let number = table.next;
        let entry = Entry {
            number,
            last_beat: self.now(),
            applied_revision: 0,
            translated: None,
            interval: Interval::SHORTEST,
            conditions: 0,
            source: None,
            displaced: sender,
        };
        table.unreported.insert(node);
        if let Some(older) = table.entries.insert(node, entry) {
            older.displaced.send_replace(true);
        }
        drop(table);
        self.changed.notify_one();
        Ok(Registration { sessions: self, node, number, displaced })
    }

    /// What this manager hears now.
    #[must_use]
    pub fn heard(&self) -> Vec<Heard> {
        let now = self.now();
        self.table.locked().entries.iter().map(|(node, entry)| entry.heard(*node, now)).collect()
    }

    /// What this manager hears of one node.
    #[must_use]
    pub fn heard_of(&self, node: NodeId) -> Option<Heard> {
        self.table.locked().entries.get(&node).map(|entry| entry.heard(node, self.now()))
    }

    /// The sessions for the next report. A leader that `has_previous` is sent only those that changed, if there are many.
    #[must_use]
    pub fn take_report(&self, has_previous: bool) -> Vec<Heard> {
        let mut table = self.table.locked();
        let (changed, now) = (std::mem::take(&mut table.unreported), self.now());
        if has_previous && table.entries.len() > FULL_REPORT_SESSIONS {
            return changed.into_iter().filter_map(|node| Some(table.entries.get(&node)?.heard(node, now))).collect();
        }
        table.entries.iter().map(|(node, entry)| entry.heard(*node, now)).collect()
    }

    /// Where the connection of a node's session here comes from.
    #[must_use]
    pub fn source(&self, node: NodeId) -> Option<IpAddr> {
        self.table.locked().entries.get(&node)?.source
    }

    /// Where a node with a session here is seen, if that is none of its own addresses.
    #[must_use]
    pub fn translated(&self, node: NodeId) -> Option<IpAddr> {
        self.table.locked().entries.get(&node)?.translated
    }

    /// Waits until a session has begun or ended since the last call.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Has the sessions reported to the leader now, instead of with the next second.
    pub fn report_soon(&self) {
        self.changed.notify_one();
    }

    /// Ends all sessions: their nodes look for another manager.
    pub fn end_all(&self) {
        for entry in self.table.locked().entries.values() {
            entry.displaced.send_replace(true);
        }
    }

    fn update(&self, node: NodeId, number: u64, change: impl FnOnce(&mut Entry)) {
        let mut table = self.table.locked();
        if let Some(entry) = table.entries.get_mut(&node).filter(|entry| entry.number == number) {
            change(entry);
            table.unreported.insert(node);
        }
    }
}

impl Entry {
    fn heard(&self, node: NodeId, now: Monotonic) -> Heard {
        let Self { applied_revision, translated, interval, conditions, .. } = *self;
        Heard { node, silent_ms: now.since(self.last_beat), applied_revision, translated, interval, conditions }
    }
}

impl Registration<'_> {
    /// The node has beaten.
    pub fn beat(&self) {
        let now = self.sessions.now();
        self.sessions.update(self.node, self.number, |entry| entry.last_beat = now);
    }

    /// The node's networks follow the state up to here.
    pub fn applied(&self, revision: u64) {
        self.sessions.update(self.node, self.number, |entry| entry.applied_revision = revision);
    }

    /// Notes the heartbeat interval that the node uses.
    pub fn set_interval(&self, interval: Interval) {
        self.sessions.update(self.node, self.number, |entry| entry.interval = interval);
    }

    /// Notes the fingerprint of the node's conditions.
    pub fn set_conditions(&self, fingerprint: u64) {
        self.sessions.update(self.node, self.number, |entry| entry.conditions = fingerprint);
    }

    /// Notes where the session's connection comes from.
    pub fn set_source(&self, address: Option<IpAddr>) {
        self.sessions.update(self.node, self.number, |entry| entry.source = address);
    }

    /// The node is seen at an address that none of its interfaces has.
    pub fn translated(&self, address: Option<IpAddr>) {
        self.sessions.update(self.node, self.number, |entry| entry.translated = address);
    }

    /// Waits until this session has to end, since there is a newer one or this manager gives its sessions up.
    pub async fn displaced(&mut self) {
        // An error says that the entry is gone, which is the same.
        let _ = self.displaced.wait_for(|displaced| *displaced).await;
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut table = self.sessions.table.locked();
        if table.entries.get(&self.node).is_some_and(|entry| entry.number == self.number) {
            table.entries.remove(&self.node);
            table.unreported.remove(&self.node);
        }
        drop(table);
        self.sessions.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u8) -> NodeId {
        NodeId::from_bytes([number; 16])
    }

    #[tokio::test]
    async fn a_newer_session_of_a_node_ends_the_older_and_survives_its_end() {
        let sessions = Sessions::default();
        let mut older = sessions.begin(node(1)).unwrap();
        let newer = sessions.begin(node(1)).unwrap();
        older.displaced().await;
        older.applied(7);
        newer.applied(9);
        drop(older);
        assert_eq!(sessions.heard().iter().map(|h| (h.node, h.applied_revision)).collect::<Vec<_>>(), [(node(1), 9)]);
        drop(newer);
        assert!(sessions.heard().is_empty());
    }

    #[tokio::test]
    async fn giving_all_sessions_up_ends_each() {
        let sessions = Sessions::default();
        let (mut one, mut two) = (sessions.begin(node(1)).unwrap(), sessions.begin(node(2)).unwrap());
        sessions.end_all();
        one.displaced().await;
        two.displaced().await;
    }

    #[test]
    fn of_many_sessions_only_the_changed_ones_are_reported_again() {
        let sessions = Sessions::default();
        let ids = (0..=FULL_REPORT_SESSIONS as u128).map(|number| NodeId::from_bytes(number.to_be_bytes()));
        let all: Vec<Registration<'_>> = ids.map(|id| sessions.begin(id).unwrap()).collect();
        assert_eq!(sessions.take_report(true).len(), all.len());
        all[3].beat();
        all[5].applied(9);
        let reported: Vec<NodeId> = sessions.take_report(true).iter().map(|heard| heard.node).collect();
        assert_eq!(reported, [all[3].node, all[5].node]);
        assert_eq!(sessions.take_report(true), []);
        assert_eq!(sessions.take_report(false).len(), all.len(), "a new leader is told everything");
    }
}
