//! What to send next on a session. Pure: the state as it is in, a message, or none, out.
//!
//! At most the state that was sent last is remembered, and not even that while the feed has nothing for the node. A receiver that is
//! slow gets one larger change.

use rcon_proto::{
    assignments::{apply_delta, delta, is_empty, parts::expand},
    fingerprint::fingerprint,
    v1::{self, session_down::Down},
};
use rcon_state::State;
use rcon_types::NodeId;

use crate::{
    assignments::assignments,
    change::compare,
    fanout::{Batch, Subscription, View},
};

/// The memory of one session.
#[derive(Debug)]
pub struct Outbox {
    node: NodeId,
    sent: Option<Sent>,
    /// Whether the node may confirm the last message with its next heartbeat.
    is_deferred: bool,
    /// The latest revision whose confirmation something may wait for.
    awaited: u64,
}

/// What the node has.
#[derive(Debug)]
struct Sent {
    /// The revision of its set: the next delta starts there.
    revision: u64,
    /// The epoch and revision of the latest state in which the node's set is this one.
    latest: (u64, u64),
    /// That state, unless the feed will bring it, or a later one with the same set, with the next changes.
    state: Option<View>,
}

impl Sent {
    fn new(revision: u64, state: View) -> Self {
        Self { revision, latest: (state.epoch(), state.revision().0), state: Some(state) }
    }
}

impl Outbox {
    /// The memory of a session of `node`.
    #[must_use]
    pub const fn new(node: NodeId) -> Self {
        Self { node, sent: None, is_deferred: false, awaited: 0 }
    }

    /// Continues from this state if the hello shows that the node has its set, whoever sent it.
    pub fn resume(&mut self, hello: &v1::Hello, state: State) {
        if follows(hello, self.node, &state) {
            self.sent = Some(Sent::new(state.revision().0, state.into()));
        }
    }

    /// What the node must be sent so that it has its set of the batch's state. `applied` is the last revision that it has confirmed.
    pub fn next(&mut self, batch: &Batch, subscription: &Subscription<'_>, applied: u64) -> Option<v1::SessionDown> {
        if let Some(before) = &batch.before {
            self.quiet_until(before.clone());
        }
        let (node, mut is_awaited) = (self.node, true);
        // In a small cluster nodes confirm every delta at once.
        let may_defer = subscription.is_large();
        let is_unconfirmed = self.is_deferred && self.sent.as_ref().is_some_and(|sent| applied < sent.revision);
        let message = self.advance(&batch.after, |before| {
            let mut change = subscription.delta(before, batch).or_else(|| compare(node, before, &batch.after))?;
            is_awaited = !std::mem::take(&mut change.confirm_with_heartbeat);
            // A client that has removed an allow list also waits for the nodes of new tasks.
            is_awaited |= !may_defer && !change.templates.is_empty();
            // So every cluster of a test is a test of this, too.
            debug_assert!(is_exact(&change, node, before, &batch.after), "{change:?} is not {:?}", compare(node, before, &batch.after));
            // An empty delta makes the node confirm the earlier ones now.
            let is_needed = !is_empty(&change) || (is_awaited && is_unconfirmed);
            change.confirm_with_heartbeat = may_defer && !is_awaited;
            Some(is_needed.then_some(change))
        });
        if message.is_some() {
            self.is_deferred = may_defer && !is_awaited;
        }
        if is_awaited {
            self.awaited = self.complete();
        }
        message
    }

    /// The latest revision whose confirmation something may wait for.
    #[must_use]
    pub const fn awaited(&self) -> u64 {
        self.awaited
    }

    /// `change` is given the sent state. It returns `Some(None)` if there is nothing to send, and `None` if a state lacks the node.
    fn advance(&mut self, state: &View, change: impl FnOnce(&View) -> Option<Option<v1::AssignmentsDelta>>) -> Option<v1::SessionDown> {
        let (epoch, revision) = (state.epoch(), state.revision().0);
        let down = match &mut self.sent {
            Some(sent) if sent.latest.0 == epoch && revision <= sent.latest.1 => return None,
            Some(Sent { revision: from_revision, latest, state: Some(before) }) if latest.0 == epoch => {
                let Some(change) = change(before)? else {
                    // The node keeps the revision that it has.
                    (*latest, *before) = ((epoch, revision), state.clone());
                    return None;
                };
                Down::Delta(v1::AssignmentsDelta { epoch, revision, from_revision: *from_revision, ..change })
            }
            _ => Down::Full(assignments(state, self.node)?),
        };
        self.sent = Some(Sent::new(revision, state.clone()));
        Some(v1::SessionDown { down: Some(down) })
    }

    /// Nothing of interest has happened up to this state.
    fn quiet_until(&mut self, state: View) {
        if let Some(sent) = &mut self.sent
            && sent.latest.0 == state.epoch()
            && sent.latest.1 <= state.revision().0
        {
            *sent = Sent::new(sent.revision, state);
        }
    }

    /// The feed is empty at this state. Forgets the sent state if the feed is not behind it: [`Outbox::quiet_until`] is then called
    /// with the state before the next changes.
    pub fn release(&mut self, delivered: &State) {
        if let Some(sent) = &mut self.sent
            && sent.latest.0 == delivered.epoch()
            && sent.latest.1 <= delivered.revision().0
        {
            (sent.latest.1, sent.state) = (delivered.revision().0, None);
        }
    }

    /// Up to which revision the sent set is complete.
    #[must_use]
    pub fn complete(&self) -> u64 {
        self.sent.as_ref().map_or(0, |sent| sent.latest.1)
    }

    /// Up to which revision the node follows the state, when it has applied the message of revision `applied`: what does not concern it
    /// is not sent to it, and it is not behind for that.
    #[must_use]
    pub fn follows(&self, applied: u64) -> u64 {
        match &self.sent {
            Some(sent) if applied >= sent.revision => sent.latest.1,
            _ => applied,
        }
    }
}

/// Whether the node has its set of this state. After the managers were rolled back, one revision may stand for two different sets.
fn follows(hello: &v1::Hello, node: NodeId, state: &State) -> bool {
    let is_same_set = || hello.fingerprint == 0 || assignments(state, node).is_some_and(|set| fingerprint(&set) == hello.fingerprint);
    (state.epoch(), state.revision().0) == (hello.epoch, hello.last_revision) && state.node(node).is_some() && is_same_set()
}

/// Whether a change leads from the node's set in one state to that in another, and is empty if they are the same.
fn is_exact(change: &v1::AssignmentsDelta, node: NodeId, before: &State, after: &State) -> bool {
    let Some((old, new)) = assignments(before, node).zip(assignments(after, node)) else { return true };
    let change = v1::AssignmentsDelta { epoch: new.epoch, revision: new.revision, from_revision: old.revision, ..change.clone() };
    is_empty(&change) == is_empty(&delta(&old, &new)) && expand(change).is_ok_and(|change| apply_delta(old, change) == Ok(new))
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::{fanout::tests::Harness, fixture::Fixture};

    /// A cluster of two, and a session of the second node.
    struct Scene {
        fixture: Fixture,
        node: NodeId,
    }

    impl Scene {
        fn new() -> Self {
            let mut fixture = Fixture::new();
            let node = fixture.add_node(2, Role::Worker);
            Self { fixture, node }
        }

        fn hello(&self, epoch: u64, last_revision: u64) -> Outbox {
            let hello = v1::Hello { epoch, last_revision, ..Default::default() };
            let mut outbox = Outbox::new(self.node);
            outbox.resume(&hello, self.fixture.state.clone());
            outbox
        }

        /// The next message, by comparing the whole sets.
        fn next(&self, outbox: &mut Outbox) -> Option<v1::SessionDown> {
            let harness = Harness::new(&self.fixture);
            let feed = harness.subscribe(&self.fixture, self.node);
            outbox.next(&feed.take().unwrap(), &feed, 0)
        }

        fn revision(&self) -> u64 {
            self.fixture.state.revision().0
        }

        /// Changes something that every node has to know of itself.
        fn change(&mut self) {
            let ready = self.fixture.state.node(self.node).unwrap().state() == v1::NodeState::Ready;
            self.fixture.set_state(self.node, if ready { v1::NodeState::Down } else { v1::NodeState::Ready });
        }
    }

    #[test]
    fn a_full_set_comes_first_and_then_what_changed() {
        let mut scene = Scene::new();
        let mut outbox = scene.hello(1, 0);
        let first = scene.revision();
        assert!(matches!(scene.next(&mut outbox).unwrap().down, Some(Down::Full(full)) if full.revision == first));
        scene.fixture.add_network("quiet", false);
        assert_eq!(scene.next(&mut outbox), None);
        scene.change();
        let Some(Down::Delta(change)) = scene.next(&mut outbox).unwrap().down else { panic!("no delta") };
        assert_eq!((change.from_revision, change.revision), (first, first + 2));
        assert_eq!(scene.next(&mut outbox), None, "it has that");
    }

    #[test]
    fn a_node_that_has_it_all_is_sent_nothing_until_something_changes() {
        let mut scene = Scene::new();
        let claimed = scene.revision();
        let mut outbox = scene.hello(1, claimed);
        assert_eq!(scene.next(&mut outbox), None);
        scene.change();
        let Some(Down::Delta(change)) = scene.next(&mut outbox).unwrap().down else { panic!("no delta") };
        assert_eq!(change.from_revision, claimed);
    }

    #[test]
    fn a_node_whose_set_is_remembered_is_sent_what_has_changed_since() {
        let mut scene = Scene::new();
        let claimed = scene.revision();
        let mut outbox = scene.hello(1, claimed);
        assert_eq!(outbox.follows(claimed), claimed);
        scene.change();
        let Some(Down::Delta(change)) = scene.next(&mut outbox).unwrap().down else { panic!("no delta") };
        assert_eq!((change.from_revision, change.revision), (claimed, claimed + 1));
    }

    #[test]
    fn another_epoch_or_revision_asks_for_the_whole() {
        let mut scene = Scene::new();
        let claimed = scene.revision();
        for (epoch, revision) in [(2, claimed), (1, claimed - 1), (0, 0)] {
            assert!(matches!(scene.next(&mut scene.hello(epoch, revision)).unwrap().down, Some(Down::Full(_))), "{epoch} {revision}");
        }
        let mut outbox = scene.hello(1, 0);
        scene.next(&mut outbox);
        let later = v1::Cluster { epoch: 2, ..scene.fixture.state.cluster().unwrap().clone() };
        scene.fixture.apply(vec![v1::op::Op::PutCluster(later)]);
        assert!(matches!(scene.next(&mut outbox).unwrap().down, Some(Down::Full(_))));
    }

    #[test]
    fn a_node_is_not_behind_for_what_does_not_concern_it() {
        let mut scene = Scene::new();
        let mut outbox = scene.hello(1, 0);
        let first = scene.revision();
        let harness = Harness::new(&scene.fixture);
        let feed = harness.subscribe(&scene.fixture, scene.node);
        outbox.next(&feed.take().unwrap(), &feed, 0);
        for number in 0..9 {
            scene.fixture.add_network(&format!("n{number}"), false);
        }
        harness.step(&scene.fixture);
        outbox.release(&feed.quiet().unwrap());
        assert_eq!((outbox.follows(first - 1), outbox.follows(first)), (first - 1, first + 9));
        scene.change();
        harness.step(&scene.fixture);
        let Some(Down::Delta(change)) = outbox.next(&feed.take().unwrap(), &feed, 0).unwrap().down else { panic!("no delta") };
        assert_eq!((change.from_revision, change.revision), (first, first + 10), "the node knows no revision in between");
        assert_eq!((outbox.follows(first), outbox.follows(first + 10)), (first, first + 10));
    }
}
