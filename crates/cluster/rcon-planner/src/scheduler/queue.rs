//! The pending tasks, grouped by template, and which groups are worth another try.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use rcon_proto::v1::{self, TaskCause};
use rcon_state::Slot;
use rcon_types::{TaskId, TemplateId};

/// How often tasks that found no free address are tried again, if none is known to be freed.
const ADDRESS_BACKOFF_MS: u64 = 10_000;
/// How many of them in a group are tried at once. Each try is an operation in the log.
const ADDRESS_RETRY_BATCH: usize = 64;

/// The order in which tasks are placed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// It follows another task, and has the first claim on what that one frees.
    Successor,
    New,
}

type Key = (Class, Slot, TaskId);

#[derive(Default)]
pub(crate) struct Queue {
    groups: BTreeMap<TemplateId, BTreeSet<Key>>,
    /// The tasks that got a node, but no address. They are not in `groups`.
    without_address: BTreeMap<TemplateId, BTreeSet<Key>>,
    awake: BTreeSet<TemplateId>,
    all_awake: bool,
    address_retry_ms: Option<u64>,
    /// How many tasks were without an address in the last plan.
    last_without_address: usize,
}

/// A position among the tasks of a group. It stays valid while tasks leave the queue.
pub(super) struct Cursor {
    template: TemplateId,
    /// The tasks without an address that are tried first, in reverse order.
    retries: Vec<Key>,
    after: Bound<Key>,
    ended: bool,
}

impl Cursor {
    /// Skips the rest of the group. While retries are visited it does nothing, since successors may still follow.
    pub const fn skip_rest(&mut self) {
        self.ended = !matches!(self.after, Bound::Unbounded);
    }
}

impl Queue {
    /// A node has changed, or capacity was freed.
    pub const fn wake_all(&mut self) {
        self.all_awake = true;
    }

    /// Has a group tried again in the next plan, if it still has tasks.
    pub(super) fn wake(&mut self, template: TemplateId) {
        if self.groups.contains_key(&template) {
            self.awake.insert(template);
        }
    }

    pub const fn addresses_freed(&mut self) {
        self.address_retry_ms = Some(0);
    }

    pub const fn wake_at_ms(&self) -> Option<u64> {
        self.address_retry_ms
    }

    pub(super) fn insert(&mut self, template: TemplateId, id: TaskId, task: &v1::Task) {
        self.groups_for(task).entry(template).or_default().insert(key(id, task));
        self.awake.insert(template);
    }

    pub(super) fn remove(&mut self, template: TemplateId, id: TaskId, task: &v1::Task) {
        let groups = self.groups_for(task);
        if groups.get_mut(&template).is_some_and(|group| group.remove(&key(id, task)) && group.is_empty()) {
            groups.remove(&template);
        }
    }

    /// Whether tasks without an address are tried in this plan. If so, the backoff starts again.
    pub(super) fn start_address_retry(&mut self, now_ms: u64) -> bool {
        let waiting = self.without_address.values().map(BTreeSet::len).sum();
        // If the last batch got addresses, there may be more.
        let made_progress = waiting < std::mem::replace(&mut self.last_without_address, waiting);
        let is_due = made_progress || self.address_retry_ms.is_some_and(|time_ms| time_ms <= now_ms);
        if self.without_address.is_empty() {
            self.address_retry_ms = None;
        } else if is_due || self.address_retry_ms.is_none() {
            self.address_retry_ms = Some(now_ms.saturating_add(ADDRESS_BACKOFF_MS));
        }
        if is_due {
            self.awake.extend(self.without_address.keys());
        }
        is_due
    }

    /// The groups to try now, those with successors first. They sleep afterwards.
    pub(super) fn take_awake(&mut self) -> Vec<TemplateId> {
        if std::mem::take(&mut self.all_awake) {
            self.awake.extend(self.groups.keys());
        }
        let mut awake: Vec<TemplateId> = std::mem::take(&mut self.awake).into_iter().collect();
        awake.sort_by_key(|template| self.groups.get(template).and_then(BTreeSet::first).map(|(class, ..)| *class));
        awake
    }

    pub(super) fn cursor(&self, template: TemplateId, retry_addresses: bool) -> Cursor {
        let waiting = self.without_address.get(&template).filter(|_| retry_addresses).into_iter().flatten();
        let mut retries: Vec<Key> = waiting.copied().take(ADDRESS_RETRY_BATCH).collect();
        retries.reverse();
        Cursor { template, retries, after: Bound::Unbounded, ended: false }
    }

    pub(super) fn next(&self, cursor: &mut Cursor) -> Option<(Class, TaskId)> {
        if let Some((class, _, id)) = cursor.retries.pop() {
            return Some((class, id));
        }
        let group = self.groups.get(&cursor.template).filter(|_| !cursor.ended)?;
        let next @ (class, _, id) = *group.range((cursor.after, Bound::Unbounded)).next()?;
        cursor.after = Bound::Excluded(next);
        Some((class, id))
    }

    fn groups_for(&mut self, task: &v1::Task) -> &mut BTreeMap<TemplateId, BTreeSet<Key>> {
        if lacks_address(task) { &mut self.without_address } else { &mut self.groups }
    }
}

/// The state machine sets the error of a pending task when its assignment finds no free address.
pub(crate) fn lacks_address(task: &v1::Task) -> bool {
    task.status.as_ref().is_some_and(|status| !status.error.is_empty())
}

fn key(id: TaskId, task: &v1::Task) -> Key {
    let is_new = task.origin.as_ref().is_none_or(|origin| origin.cause() == TaskCause::New);
    (if is_new { Class::New } else { Class::Successor }, Slot::of(task), id)
}
