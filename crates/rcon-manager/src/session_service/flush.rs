//! What to send next on a session. Pure: the state as it is in, a message, or none, out.
//!
//! At most the state that was sent last is remembered, and not even that while the mailbox has nothing for the node. A receiver that is
//! slow gets one larger change.

use std::collections::BTreeSet;

use rcon_proto::{
    assignments::{delta, is_empty},
    v1::{self, session_down::Down},
};
use rcon_state::{ObjectKey, State};
use rcon_types::NodeId;

use crate::{assignments::assignments, change::change};

/// The memory of one session.
#[derive(Debug)]
pub struct Outbox {
    node: NodeId,
    /// What the node says that it has.
    claimed: (u64, u64),
    sent: Option<Sent>,
}

/// What the node has.
#[derive(Debug)]
struct Sent {
    /// The revision of its set: the next delta starts there.
    revision: u64,
    /// The epoch and revision of the latest state in which the node's set is this one.
    latest: (u64, u64),
    /// That state, unless the mailbox will bring it, or a later one with the same set, with the next changes.
    state: Option<State>,
}

impl Sent {
    fn new(revision: u64, state: State) -> Self {
        Self { revision, latest: (state.epoch(), state.revision().0), state: Some(state) }
    }
}

impl Outbox {
    /// The memory of a session of `node` that begins so.
    #[must_use]
    pub const fn new(node: NodeId, hello: &v1::Hello) -> Self {
        Self { node, claimed: (hello.epoch, hello.last_revision), sent: None }
    }

    /// The node has the set of this state, whoever sent it.
    pub fn resume(&mut self, state: State) {
        self.sent = Some(Sent::new(state.revision().0, state));
    }

    /// What the node must be sent so that it has its set of this state, which has the node. `changed` has all objects that interest the node
    /// and changed since the last call; where that is not known, everything is compared.
    pub fn next(&mut self, state: State, changed: Option<&BTreeSet<ObjectKey>>) -> Option<v1::SessionDown> {
        let (epoch, revision) = (state.epoch(), state.revision().0);
        let down = match &mut self.sent {
            // A set is a function of its revision: what the node has is what we would send.
            None if self.claimed == (epoch, revision) => None,
            Some(sent) if sent.latest.0 == epoch && revision <= sent.latest.1 => return None,
            Some(Sent { revision: from_revision, latest, state: Some(before) }) if latest.0 == epoch => {
                let compared = || Some(delta(&assignments(before, self.node)?, &assignments(&state, self.node)?));
                let change = match changed {
                    Some(keys) => change(self.node, before, &state, keys),
                    None => compared()?,
                };
                // So every cluster of a test is a test of this, too.
                debug_assert_eq!(Some(&change), compared().as_ref(), "a change is missing of {changed:?}");
                if is_empty(&change) {
                    // The node keeps the revision that it has.
                    (*latest, *before) = ((epoch, revision), state);
                    return None;
                }
                Some(Down::Delta(v1::AssignmentsDelta { from_revision: *from_revision, ..change }))
            }
            _ => Some(Down::Full(assignments(&state, self.node)?)),
        };
        self.sent = Some(Sent::new(revision, state));
        down.map(|down| v1::SessionDown { down: Some(down) })
    }

    /// Nothing of interest has happened up to this state.
    pub fn quiet_until(&mut self, state: State) {
        if let Some(sent) = &mut self.sent
            && sent.latest.0 == state.epoch()
            && sent.latest.1 <= state.revision().0
        {
            *sent = Sent::new(sent.revision, state);
        }
    }

    /// The mailbox is empty at this state. Forgets the sent state if the mailbox is not behind it: [`Outbox::quiet_until`] is then called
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

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::Fixture;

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
            Outbox::new(self.node, &v1::Hello { epoch, last_revision, ..Default::default() })
        }

        fn state(&self) -> State {
            self.fixture.state.clone()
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
        assert!(matches!(outbox.next(scene.state(), None).unwrap().down, Some(Down::Full(full)) if full.revision == first));
        scene.fixture.add_network("quiet", false);
        assert_eq!(outbox.next(scene.state(), None), None);
        scene.change();
        let Some(Down::Delta(change)) = outbox.next(scene.state(), None).unwrap().down else { panic!("no delta") };
        assert_eq!((change.from_revision, change.revision), (first, first + 2));
        assert_eq!(outbox.next(scene.state(), None), None, "it has that");
    }

    #[test]
    fn a_node_that_has_it_all_is_sent_nothing_until_something_changes() {
        let mut scene = Scene::new();
        let claimed = scene.revision();
        let mut outbox = scene.hello(1, claimed);
        assert_eq!(outbox.next(scene.state(), None), None);
        scene.change();
        let Some(Down::Delta(change)) = outbox.next(scene.state(), None).unwrap().down else { panic!("no delta") };
        assert_eq!(change.from_revision, claimed);
    }

    #[test]
    fn a_node_whose_set_is_remembered_is_sent_what_has_changed_since() {
        let mut scene = Scene::new();
        let claimed = scene.revision();
        let mut outbox = scene.hello(1, claimed);
        outbox.resume(scene.state());
        assert_eq!(outbox.follows(claimed), claimed);
        scene.change();
        let Some(Down::Delta(change)) = outbox.next(scene.state(), None).unwrap().down else { panic!("no delta") };
        assert_eq!((change.from_revision, change.revision), (claimed, claimed + 1));
    }

    #[test]
    fn another_epoch_or_revision_asks_for_the_whole() {
        let mut scene = Scene::new();
        let claimed = scene.revision();
        for (epoch, revision) in [(2, claimed), (1, claimed - 1), (0, 0)] {
            assert!(
                matches!(scene.hello(epoch, revision).next(scene.state(), None).unwrap().down, Some(Down::Full(_))),
                "{epoch} {revision}"
            );
        }
        let mut outbox = scene.hello(1, 0);
        outbox.next(scene.state(), None);
        let later = v1::Cluster { epoch: 2, ..scene.fixture.state.cluster().unwrap().clone() };
        scene.fixture.apply(vec![v1::op::Op::PutCluster(later)]);
        assert!(matches!(outbox.next(scene.state(), None).unwrap().down, Some(Down::Full(_))));
    }

    #[test]
    fn a_node_is_not_behind_for_what_does_not_concern_it() {
        let mut scene = Scene::new();
        let mut outbox = scene.hello(1, 0);
        let first = scene.revision();
        outbox.next(scene.state(), None);
        for number in 0..9 {
            scene.fixture.add_network(&format!("n{number}"), false);
        }
        outbox.quiet_until(scene.state());
        assert_eq!((outbox.follows(first - 1), outbox.follows(first)), (first - 1, first + 9));
        scene.change();
        let keys = [ObjectKey::Node(scene.node)].into();
        let Some(Down::Delta(change)) = outbox.next(scene.state(), Some(&keys)).unwrap().down else { panic!("no delta") };
        assert_eq!((change.from_revision, change.revision), (first, first + 10), "the node knows no revision in between");
        assert_eq!((outbox.follows(first), outbox.follows(first + 10)), (first, first + 10));
    }
}
