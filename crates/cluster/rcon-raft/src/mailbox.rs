//! Who is told of what changed.
//!
//! Applied entries flow in with the nodes they interest; each node's subscribers remember, in bounded memory, which objects
//! changed since they last looked, and the state in which all of these changes are. Nobody waits for a subscriber, and a subscriber that is
//! slow sees one larger change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use rcon_state::{Audience, Dirty, ObjectKey, State};
use rcon_types::NodeId;
use tokio::sync::Notify;

/// The most keys that a mailbox remembers; beyond that it only knows that much has changed.
const MAX_KEYS: usize = 1_024;
/// The same for a mailbox that is told of everything.
const MAX_KEYS_OF_ALL: usize = 65_536;

/// What changed for a node since it last looked.
#[derive(Debug, Clone)]
pub struct Changes {
    /// The state before these changes. Up to it, nothing of interest has changed but what was taken earlier. So a subscriber need not
    /// keep a state while nothing concerns it, which would keep every object that has been replaced since.
    pub before: State,
    /// The state after these changes. What interests the node and is in no earlier one is among them.
    pub state: State,
    /// Written or removed objects, unless `everything`.
    pub keys: BTreeSet<ObjectKey>,
    /// More changed than could be remembered, or a snapshot was installed: compare everything.
    pub everything: bool,
}

/// One subscriber's view of what changed for one node.
#[derive(Debug)]
pub struct Mailbox {
    slot: Arc<Slot>,
    delivered: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct Slot {
    max_keys: usize,
    pending: Mutex<Option<Changes>>,
    arrived: Notify,
}

/// All mailboxes of a manager.
#[derive(Debug, Default)]
pub(crate) struct Mailboxes {
    slots: Mutex<BTreeMap<NodeId, Vec<Weak<Slot>>>>,
    /// Those that are told of every change.
    of_all: Mutex<Vec<Weak<Slot>>>,
    /// All that changed up to here has been delivered.
    delivered: Arc<Mutex<State>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Moves on to a newer state. An older one comes from a core that was started again and replays its log.
fn advance(known: &mut State, state: &State) {
    if (known.epoch(), known.revision()) < (state.epoch(), state.revision()) {
        *known = state.clone();
    }
}

impl Mailbox {
    /// Waits until something of interest has changed, and leaves it there for [`Mailbox::take`].
    pub async fn changed(&self) {
        loop {
            let arrived = self.slot.arrived.notified();
            if lock(&self.slot.pending).is_some() {
                return;
            }
            arrived.await;
        }
    }

    /// Takes what changed, if anything did.
    pub fn take(&self) -> Option<Changes> {
        lock(&self.slot.pending).take()
    }

    /// A recent state up to which nothing of interest has changed but what was taken; none while something waits to be taken.
    #[must_use]
    pub fn quiet(&self) -> Option<State> {
        // In this order: what is delivered in between is newer than this state.
        let delivered = lock(&self.delivered).clone();
        lock(&self.slot.pending).is_none().then_some(delivered)
    }
}

impl Slot {
    fn new(max_keys: usize) -> Arc<Self> {
        Arc::new(Self { max_keys, pending: Mutex::default(), arrived: Notify::new() })
    }

    fn put(&self, [before, state]: [&State; 2], keys: Option<&BTreeSet<ObjectKey>>) {
        {
            let mut pending = lock(&self.pending);
            let changes = pending.get_or_insert_with(|| Changes {
                before: before.clone(),
                state: state.clone(),
                keys: BTreeSet::new(),
                everything: false,
            });
            advance(&mut changes.state, state);
            match keys {
                Some(keys) if !changes.everything => changes.keys.extend(keys),
                Some(_) => {}
                None => changes.everything = true,
            }
            changes.everything |= changes.keys.len() > self.max_keys;
            if changes.everything {
                changes.keys.clear();
            }
        }
        self.arrived.notify_one();
    }
}

impl Mailboxes {
    /// A new mailbox for a node. It is empty: subscribe first, then read the state.
    pub(crate) fn subscribe(&self, node: NodeId) -> Mailbox {
        let slot = Slot::new(MAX_KEYS);
        let mut slots = lock(&self.slots);
        let list = slots.entry(node).or_default();
        list.retain(|weak| weak.strong_count() > 0);
        list.push(Arc::downgrade(&slot));
        Mailbox { slot, delivered: Arc::clone(&self.delivered) }
    }

    /// A new mailbox that is told of every change, whomever it concerns.
    pub(crate) fn subscribe_to_all(&self) -> Mailbox {
        let slot = Slot::new(MAX_KEYS_OF_ALL);
        lock(&self.of_all).push(Arc::downgrade(&slot));
        Mailbox { slot, delivered: Arc::clone(&self.delivered) }
    }

    /// Tells the nodes that the applied entries interest. `state` is that after all of them, and each node is told at once of all that
    /// interests it: whoever has the state has the changes.
    pub(crate) fn deliver(&self, state: &State, entries: &[Dirty]) {
        let before = lock(&self.delivered).clone();
        let states = [&before, state];
        let mut slots = lock(&self.slots);
        let mut everyone: BTreeSet<ObjectKey> = BTreeSet::new();
        for dirty in entries {
            everyone.extend(dirty.unaddressed().filter(|_| dirty.everyone));
            everyone.extend(dirty.addressed.iter().filter(|(_, audience)| **audience == Audience::Everyone).map(|(key, _)| *key));
        }
        let mut some: BTreeMap<NodeId, BTreeSet<ObjectKey>> = BTreeMap::new();
        for dirty in entries {
            let shared: Vec<ObjectKey> = dirty.unaddressed().filter(|_| !dirty.everyone).collect();
            for node in dirty.nodes.iter().filter(|node| !shared.is_empty() && slots.contains_key(node)) {
                some.entry(*node).or_insert_with(|| everyone.clone()).extend(&shared);
            }
            for (key, audience) in &dirty.addressed {
                if let Audience::Node(node) = audience
                    && slots.contains_key(node)
                {
                    some.entry(*node).or_insert_with(|| everyone.clone()).insert(*key);
                }
            }
        }
        if everyone.is_empty() {
            for (node, keys) in &some {
                if slots.get_mut(node).is_some_and(|list| !put_all(list, states, Some(keys))) {
                    slots.remove(node);
                }
            }
        } else {
            slots.retain(|node, list| put_all(list, states, Some(some.get(node).unwrap_or(&everyone))));
        }
        drop(slots);
        let mut of_all = lock(&self.of_all);
        if !of_all.is_empty() && entries.iter().any(|dirty| !dirty.is_empty()) {
            put_all(&mut of_all, states, Some(&entries.iter().flat_map(|dirty| &dirty.keys).copied().collect()));
        }
        drop(of_all);
        advance(&mut lock(&self.delivered), state);
    }

    /// Tells everybody that the whole state was replaced.
    pub(crate) fn deliver_everything(&self, state: &State) {
        let before = lock(&self.delivered).clone();
        lock(&self.slots).retain(|_, list| put_all(list, [&before, state], None));
        put_all(&mut lock(&self.of_all), [&before, state], None);
        advance(&mut lock(&self.delivered), state);
    }
}

/// Puts into each living slot; false when none is left.
fn put_all(list: &mut Vec<Weak<Slot>>, states: [&State; 2], keys: Option<&BTreeSet<ObjectKey>>) -> bool {
    list.retain(|weak| weak.upgrade().map(|slot| slot.put(states, keys)).is_some());
    !list.is_empty()
}

#[cfg(test)]
mod tests {
    use rcon_types::Revision;

    use super::*;

    fn node(n: u8) -> NodeId {
        NodeId::from_bytes([n; 16])
    }

    fn at(index: u64) -> State {
        let mut state = State::new();
        state.advance(index).unwrap();
        state
    }

    #[tokio::test]
    async fn only_interested_nodes_are_told_and_changes_add_up() {
        let boxes = Mailboxes::default();
        let (one, two) = (boxes.subscribe(node(1)), boxes.subscribe(node(2)));
        let dirty = |n: u8| Dirty { everyone: false, nodes: [node(1)].into(), keys: [ObjectKey::Node(node(n))].into(), ..Dirty::default() };
        boxes.deliver(&at(5), &[dirty(7)]);
        boxes.deliver(&at(8), &[dirty(8), dirty(9)]);
        one.changed().await;
        assert!(one.quiet().is_none());
        assert_eq!(two.quiet().unwrap().revision(), Revision(8));
        let changes = one.take().unwrap();
        assert_eq!((changes.state.revision(), changes.keys.len(), changes.everything), (Revision(8), 3, false));
        assert!(one.take().is_none() && two.take().is_none());
        boxes.deliver_everything(&at(9));
        assert!(one.take().unwrap().everything && two.take().unwrap().everything);
    }

    #[test]
    fn an_addressed_key_reaches_its_audience_alone_and_the_leader_gets_every_key() {
        let boxes = Mailboxes::default();
        let (one, two, all) = (boxes.subscribe(node(1)), boxes.subscribe(node(2)), boxes.subscribe_to_all());
        let key = |n: u8| ObjectKey::Node(node(n));
        let addressed = [(key(7), Audience::Node(node(2))), (key(8), Audience::Everyone), (key(9), Audience::Nobody)].into();
        boxes.deliver(&at(5), &[Dirty { everyone: false, nodes: [node(1)].into(), keys: [6, 7, 8, 9].map(key).into(), addressed }]);
        assert_eq!(one.take().unwrap().keys, [6, 8].map(key).into());
        assert_eq!(two.take().unwrap().keys, [7, 8].map(key).into());
        assert_eq!(all.take().unwrap().keys, [6, 7, 8, 9].map(key).into());
    }

    #[test]
    fn a_change_for_everyone_comes_with_what_interests_some() {
        let boxes = Mailboxes::default();
        let (one, two) = (boxes.subscribe(node(1)), boxes.subscribe(node(2)));
        let dirty =
            |everyone, n: u8| Dirty { everyone, nodes: [node(1)].into(), keys: [ObjectKey::Node(node(n))].into(), ..Dirty::default() };
        boxes.deliver(&at(5), &[dirty(false, 7), dirty(true, 8)]);
        assert_eq!(one.take().unwrap().keys, [7, 8].map(|n| ObjectKey::Node(node(n))).into());
        assert_eq!(two.take().unwrap().keys, [ObjectKey::Node(node(8))].into());
    }

    #[test]
    fn nobody_is_led_back_by_a_log_that_is_replayed() {
        let boxes = Mailboxes::default();
        let mailbox = boxes.subscribe(node(1));
        let dirty = Dirty { everyone: true, nodes: BTreeSet::new(), keys: [ObjectKey::Cluster].into(), ..Dirty::default() };
        boxes.deliver(&at(9), std::slice::from_ref(&dirty));
        boxes.deliver(&at(5), &[dirty]);
        assert_eq!(mailbox.take().unwrap().state.revision(), Revision(9));
        assert_eq!(mailbox.quiet().unwrap().revision(), Revision(9));
    }

    #[test]
    fn a_mailbox_has_bounded_memory() {
        let boxes = Mailboxes::default();
        let mailbox = boxes.subscribe(node(1));
        for n in 0..=u16::try_from(MAX_KEYS).unwrap() {
            let mut id = [0; 16];
            id[..2].copy_from_slice(&n.to_be_bytes());
            let keys = [ObjectKey::Node(NodeId::from_bytes(id))].into();
            boxes.deliver(&at(1), &[Dirty { everyone: true, nodes: BTreeSet::new(), keys, ..Dirty::default() }]);
        }
        let changes = mailbox.take().unwrap();
        assert!(changes.everything && changes.keys.is_empty());
    }
}
