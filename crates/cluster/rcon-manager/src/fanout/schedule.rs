//! Which sessions have changes pending, and when they get them. The caller passes the time in, and wakes the sessions.
//!
//! A change is due at once, unless it is for many sessions of a large cluster: then it waits for the next round. A delta has all changes
//! up to its revision, so a session that goes ahead of its round shares no work with the others. Only a few may do that.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use rcon_state::ObjectKey;
use rcon_types::NodeId;
use tokio::sync::Notify;

use super::{
    history::History,
    step::{Audience, Step},
    view::{Position, View},
};
use crate::limits::{
    AHEAD_OF_ROUND, HISTORY_STEPS, OWN_KEYS, ROUND_DELAY, ROUND_INTERVAL, ROUND_INTERVAL_PER_OBJECT, ROUND_PAUSE, ROUND_PAUSE_FACTOR,
    ROUND_SESSIONS, SMALL_HISTORY_STEPS,
};

pub(super) struct Schedule {
    pub(super) history: History,
    pub(super) view: View,
    /// From this many nodes on, the cluster is large.
    large_nodes: usize,
    /// A node has two sessions for a moment when it reconnects.
    slots: BTreeMap<NodeId, Vec<Slot>>,
    /// The nodes with a session that began at a state which `view` has not reached.
    early: BTreeSet<NodeId>,
    round: Option<Round>,
    last_round: Option<Instant>,
    /// Whether the last round was urgent.
    was_urgent: bool,
    /// The time spent on large deltas since the last pause.
    pub(super) busy: Duration,
}

/// The changes that are due for one session.
pub struct Batch {
    /// Up to this state nothing has changed for the node but what was taken earlier. `None` in the first batch.
    pub before: Option<View>,
    /// The state that the node is to get.
    pub after: View,
    /// The node's own objects that changed; `None` if that is not known.
    pub(super) own: Option<BTreeSet<ObjectKey>>,
}

/// The next round.
struct Round {
    first_change: Instant,
    objects: usize,
    /// The sessions that did not wait for it.
    ahead: usize,
    has_attachment: bool,
    is_urgent: bool,
}

struct Slot {
    signal: Arc<Notify>,
    /// Where the session began.
    start: Position,
    due: Option<Batch>,
    /// The changes after those, which wait for the round.
    held: Option<Held>,
}

struct Held {
    before: View,
    own: Option<BTreeSet<ObjectKey>>,
}

impl Schedule {
    pub(super) fn new(view: View, large_nodes: usize) -> Self {
        Self {
            history: History::new(view.position()),
            view,
            large_nodes,
            slots: BTreeMap::new(),
            early: BTreeSet::new(),
            round: None,
            last_round: None,
            was_urgent: false,
            busy: Duration::ZERO,
        }
    }

    pub(super) fn is_large(&self) -> bool {
        self.view.node_count() >= self.large_nodes
    }

    /// Adds a session that begins at `state`, which is not older than the last step. The signal identifies it.
    pub(super) fn subscribe(&mut self, node: NodeId, state: View) -> Arc<Notify> {
        let (signal, start) = (Arc::new(Notify::new()), state.position());
        self.early.extend((start > self.view.position()).then_some(node));
        let after = if start == self.view.position() { self.view.clone() } else { state };
        let due = Some(Batch { before: None, after, own: None });
        self.slots.entry(node).or_insert_with(|| Vec::with_capacity(1)).push(Slot { signal: Arc::clone(&signal), start, due, held: None });
        signal
    }

    pub(super) fn unsubscribe(&mut self, node: NodeId, signal: &Arc<Notify>) {
        let slots = self.slots.entry(node).or_default();
        slots.retain(|slot| !Arc::ptr_eq(&slot.signal, signal));
        if slots.is_empty() {
            self.slots.remove(&node);
        }
    }

    pub(super) fn take(&mut self, node: NodeId, signal: &Arc<Notify>) -> Option<Batch> {
        self.slot(node, signal)?.due.take()
    }

    pub(super) fn quiet(&mut self, node: NodeId, signal: &Arc<Notify>) -> Option<View> {
        let is_quiet = self.slot(node, signal).is_some_and(|slot| slot.due.is_none() && slot.held.is_none());
        is_quiet.then(|| self.view.clone())
    }

    /// Moves on to the next view. Returns the sessions to wake now.
    pub(super) fn advance(&mut self, step: Step, now: Instant) -> Vec<Arc<Notify>> {
        let (before, end) = (std::mem::replace(&mut self.view, step.after), self.view.position());
        let mut nodes = self.sharers(&step.audience);
        let is_wide = self.is_large() && nodes.len() >= ROUND_SESSIONS;
        nodes.extend(step.audience.own.keys().chain(&self.early));
        self.early.retain(|node| self.slots.get(node).is_some_and(|slots| slots.iter().any(|slot| slot.start > end)));
        let mut round = self.round.take();
        let mut woken = Vec::new();
        for node in nodes {
            let own = step.audience.own.get(&node);
            for slot in self.slots.get_mut(&node).into_iter().flatten().filter(|slot| slot.start < end) {
                let has_round = is_wide || slot.held.is_some();
                // A session that began in the middle of the step may have seen a change that the rest of it has undone.
                let is_known = step.changed.is_some() && slot.start <= step.start.max(before.position());
                let held = slot.held.get_or_insert_with(|| Held { before: before.clone(), own: Some(BTreeSet::new()) });
                add_keys(&mut held.own, is_known.then(|| own.cloned().unwrap_or_default()));
                if has_round {
                    let round =
                        round.get_or_insert(Round { first_change: now, objects: 0, ahead: 0, has_attachment: false, is_urgent: false });
                    if own.is_none() || round.ahead >= AHEAD_OF_ROUND {
                        continue;
                    }
                    round.ahead += 1;
                }
                woken.extend(slot.release(&self.view));
            }
        }
        if let Some(round) = &mut round {
            round.objects += step.changed.as_ref().map_or(0, |changed| changed.size()).max(step.audience.own.len());
            round.has_attachment |= step.audience.has_attachment;
            round.is_urgent |= step.audience.is_urgent;
        }
        self.round = round;
        let max_steps = if self.is_large() { HISTORY_STEPS } else { SMALL_HISTORY_STEPS };
        match step.changed {
            Some(changed) => self.history.push(end, changed, max_steps),
            None => self.history = History::new(end),
        }
        woken
    }

    /// When [`Schedule::begin_round`] is to be called.
    pub(super) fn next_round(&self) -> Option<Instant> {
        let round = self.round.as_ref()?;
        if round.is_urgent {
            return Some(round.first_change);
        }
        if round.has_attachment {
            return self.last_round.map(|last| last + ROUND_DELAY).max(Some(round.first_change));
        }
        // A withdrawn task is stopped after `WITHDRAWAL`, whether or not the nodes have heard of that.
        let objects = if self.view.withdrawn_tasks().next().is_some() { 0 } else { u32::try_from(round.objects).unwrap_or(u32::MAX) };
        let interval = ROUND_INTERVAL_PER_OBJECT.saturating_mul(objects).clamp(ROUND_INTERVAL.0, ROUND_INTERVAL.1);
        self.last_round.map(|last| last + interval).max(Some(round.first_change + ROUND_DELAY))
    }

    /// Makes all pending changes due. Returns the sessions to wake.
    pub(super) fn begin_round(&mut self, now: Instant) -> Vec<Arc<Notify>> {
        (self.was_urgent, self.busy) = (self.is_urgent(), Duration::ZERO);
        (self.round, self.last_round) = (None, Some(now));
        self.slots.values_mut().flatten().filter_map(|slot| slot.release(&self.view)).collect()
    }

    /// How long to wait before further sessions of a round are woken. A revoked key and a withdrawn task allow no pause.
    pub(super) fn take_pause(&mut self) -> Duration {
        let pause = std::mem::take(&mut self.busy).saturating_mul(ROUND_PAUSE_FACTOR).min(ROUND_PAUSE);
        if self.was_urgent || self.is_urgent() || self.view.withdrawn_tasks().next().is_some() { Duration::ZERO } else { pause }
    }

    fn is_urgent(&self) -> bool {
        self.round.as_ref().is_some_and(|round| round.is_urgent)
    }

    /// The nodes with a session here that a change of shared objects concerns.
    fn sharers(&self, audience: &Audience) -> BTreeSet<NodeId> {
        if audience.everyone {
            return self.slots.keys().copied().collect();
        }
        let members = audience.networks.iter().flat_map(|network| self.view.nodes_of_network(*network));
        let named = members.chain(audience.nodes.iter().copied()).filter(|node| self.slots.contains_key(node));
        let is_entry = |node: &NodeId| audience.backends.iter().any(|(filter, backend)| filter.may_choose(*node, *backend));
        let entries = self.slots.keys().copied().take_while(|_| !audience.backends.is_empty()).filter(is_entry);
        named.chain(entries).collect()
    }

    fn slot(&mut self, node: NodeId, signal: &Arc<Notify>) -> Option<&mut Slot> {
        self.slots.get_mut(&node)?.iter_mut().find(|slot| Arc::ptr_eq(&slot.signal, signal))
    }
}

impl Slot {
    /// Makes the held changes due, together with those that the session has not taken yet.
    fn release(&mut self, view: &View) -> Option<Arc<Notify>> {
        let Held { before, own } = self.held.take()?;
        match &mut self.due {
            Some(due) => {
                due.after = view.clone();
                add_keys(&mut due.own, own);
            }
            None => self.due = Some(Batch { before: Some(before), after: view.clone(), own }),
        }
        Some(Arc::clone(&self.signal))
    }
}

/// `None` stands for any keys.
fn add_keys(keys: &mut Option<BTreeSet<ObjectKey>>, more: Option<BTreeSet<ObjectKey>>) {
    match (keys.as_mut(), more) {
        (Some(known), Some(more)) if known.len() + more.len() <= OWN_KEYS => known.extend(more),
        _ => *keys = None,
    }
}
