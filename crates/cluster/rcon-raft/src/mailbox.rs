//! Tells subscribers what the applied entries changed.
//!
//! Each subscriber remembers, in bounded memory, which objects changed since it last looked, and the state in which all of these changes
//! are. Nobody waits for a subscriber, and a subscriber that is slow sees one larger change.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, Weak},
};

use rcon_state::{Dirty, ObjectKey, State};
use rcon_types::MutexExt;
use tokio::sync::Notify;

/// The most keys that a mailbox remembers; beyond that it only knows that much has changed.
const MAX_KEYS: usize = 65_536;

/// What changed since a subscriber last looked.
#[derive(Debug, Clone)]
pub struct Changes {
    /// The state before these changes. Up to it, nothing has changed but what was taken earlier.
    pub before: State,
    /// The state after these changes.
    pub state: State,
    /// Written or removed objects, unless `everything`.
    pub keys: BTreeSet<ObjectKey>,
    /// More changed than could be remembered, or a snapshot was installed: compare everything.
    pub everything: bool,
}

/// One subscriber's view of what changed.
#[derive(Debug)]
pub struct Mailbox {
    slot: Arc<Slot>,
    delivered: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct Slot {
    pending: Mutex<Option<Changes>>,
    arrived: Notify,
}

/// All mailboxes of a manager.
#[derive(Debug, Default)]
pub(crate) struct Mailboxes {
    slots: Mutex<Vec<Weak<Slot>>>,
    /// All that changed up to here has been delivered.
    delivered: Arc<Mutex<State>>,
}

/// Moves on to a newer state. An older one comes from a core that was started again and replays its log.
fn advance(known: &mut State, state: &State) {
    if (known.epoch(), known.revision()) < (state.epoch(), state.revision()) {
        *known = state.clone();
    }
}

impl Mailbox {
    /// Waits until something has changed, and leaves it there for [`Mailbox::take`].
    pub async fn changed(&self) {
        loop {
            let arrived = self.slot.arrived.notified();
            if self.slot.pending.locked().is_some() {
                return;
            }
            arrived.await;
        }
    }

    /// Waits until entries have been applied since the last wait, even if they changed nothing but the revision.
    pub async fn advanced(&self) {
        self.slot.arrived.notified().await;
    }

    /// Takes what changed, if anything did.
    pub fn take(&self) -> Option<Changes> {
        self.slot.pending.locked().take()
    }

    /// A recent state up to which nothing has changed but what was taken; none while something waits to be taken.
    #[must_use]
    pub fn quiet(&self) -> Option<State> {
        // In this order: what is delivered in between is newer than this state.
        let delivered = self.delivered.locked().clone();
        self.slot.pending.locked().is_none().then_some(delivered)
    }
}

impl Slot {
    /// Without `entries`, the whole state was replaced.
    fn put(&self, [before, state]: [&State; 2], entries: Option<&[Dirty]>) {
        let mut pending = self.pending.locked();
        if pending.is_none() && !entries.is_some_and(|entries| entries.iter().all(Dirty::is_empty)) {
            *pending = Some(Changes { before: before.clone(), state: state.clone(), keys: BTreeSet::new(), everything: false });
        }
        if let Some(changes) = &mut *pending {
            advance(&mut changes.state, state);
            changes.keys.extend(entries.into_iter().flatten().flat_map(|dirty| &dirty.keys));
            changes.everything |= entries.is_none() || changes.keys.len() > MAX_KEYS;
            if changes.everything {
                changes.keys.clear();
            }
        }
        drop(pending);
        self.arrived.notify_one();
    }
}

impl Mailboxes {
    /// A new mailbox. It is empty: subscribe first, then read the state.
    pub(crate) fn subscribe_to_all(&self) -> Mailbox {
        let slot = Arc::default();
        self.slots.locked().push(Arc::downgrade(&slot));
        Mailbox { slot, delivered: Arc::clone(&self.delivered) }
    }

    /// Tells everybody of applied entries. `state` is that after all of them.
    pub(crate) fn deliver(&self, state: &State, entries: &[Dirty]) {
        self.put_all(state, Some(entries));
    }

    /// Tells everybody that the whole state was replaced.
    pub(crate) fn deliver_everything(&self, state: &State) {
        self.put_all(state, None);
    }

    fn put_all(&self, state: &State, entries: Option<&[Dirty]>) {
        // Held throughout, so that a subscriber which is woken reads the new state.
        let mut delivered = self.delivered.locked();
        self.slots.locked().retain(|weak| weak.upgrade().map(|slot| slot.put([&delivered, state], entries)).is_some());
        advance(&mut delivered, state);
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::{NodeId, Revision};

    use super::*;

    fn dirty(node: usize) -> Dirty {
        Dirty { keys: [ObjectKey::Node(NodeId::from_bytes((node as u128).to_be_bytes()))].into() }
    }

    fn at(index: u64) -> State {
        let mut state = State::new();
        state.advance(index).unwrap();
        state
    }

    #[tokio::test]
    async fn every_subscriber_gets_every_key_and_changes_add_up() {
        let boxes = Mailboxes::default();
        let (one, two) = (boxes.subscribe_to_all(), boxes.subscribe_to_all());
        boxes.deliver(&at(5), &[dirty(7)]);
        boxes.deliver(&at(8), &[dirty(8), dirty(9)]);
        one.changed().await;
        assert!(one.quiet().is_none());
        assert_eq!(two.take().unwrap().keys, (7..=9).flat_map(|node| dirty(node).keys).collect());
        assert_eq!(two.quiet().unwrap().revision(), Revision(8));
        let changes = one.take().unwrap();
        assert_eq!((changes.state.revision(), changes.keys.len(), changes.everything), (Revision(8), 3, false));
        assert!(one.take().is_none() && two.take().is_none());
        boxes.deliver_everything(&at(9));
        assert!(one.take().unwrap().everything && two.take().unwrap().everything);
    }

    #[tokio::test]
    async fn an_entry_without_changes_advances_only_the_revision() {
        let boxes = Mailboxes::default();
        let mailbox = boxes.subscribe_to_all();
        boxes.deliver(&at(1), &[Dirty::default()]);
        mailbox.advanced().await;
        assert_eq!(mailbox.quiet().unwrap().revision(), Revision(1));
        boxes.deliver(&at(2), &[dirty(7)]);
        boxes.deliver(&at(3), &[Dirty::default()]);
        assert_eq!(mailbox.take().unwrap().state.revision(), Revision(3));
    }

    #[test]
    fn nobody_is_led_back_by_a_log_that_is_replayed() {
        let boxes = Mailboxes::default();
        let mailbox = boxes.subscribe_to_all();
        boxes.deliver(&at(9), &[dirty(1)]);
        boxes.deliver(&at(5), &[dirty(1)]);
        assert_eq!(mailbox.take().unwrap().state.revision(), Revision(9));
        assert_eq!(mailbox.quiet().unwrap().revision(), Revision(9));
    }

    #[test]
    fn a_mailbox_has_bounded_memory() {
        let boxes = Mailboxes::default();
        let (mailbox, state) = (boxes.subscribe_to_all(), at(1));
        (0..=MAX_KEYS).for_each(|node| boxes.deliver(&state, &[dirty(node)]));
        let changes = mailbox.take().unwrap();
        assert!(changes.everything && changes.keys.is_empty());
    }
}
