//! The first delta of a session that resumes from a recent state, without the node's whole sets.
//!
//! When a manager is lost, most of its nodes follow the same state. Their new sessions share one comparison with the current state.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use rcon_raft::Changes;
use rcon_state::{ObjectKey, State};
use rcon_types::{NodeId, Revision};

use super::{Batch, View, diff::Diff, step::Step, view::position};
use crate::shared::Shared;

/// What sessions share that resume from one state.
pub(super) struct Resumed {
    before: View,
    /// Each node's own objects that have changed since.
    own: BTreeMap<NodeId, BTreeSet<ObjectKey>>,
}

/// Equal on two managers only if both compute the same assignments for this revision. `None` unless its state is remembered.
pub fn resume_token(shared: &Shared, epoch: u64, revision: u64) -> Option<u64> {
    let time_ms = shared.replica.consensus().time_as_of(Revision(revision))?;
    Some(BuildHasherDefault::<DefaultHasher>::default().hash_one((shared.build.get()?, epoch, revision, time_ms)).max(1))
}

impl Batch {
    /// Lets the first batch of a session begin at `state`. `changed` gives the objects that differ from the batch's state, if they are known.
    pub fn resume_from(&mut self, node: NodeId, state: State, changed: impl FnOnce() -> Option<BTreeSet<ObjectKey>>) {
        let (after, start) = (&self.after, position(&state));
        if state.epoch() != after.epoch() || start >= after.position() {
            return;
        }
        let resumed = after.resumed_from(start, || {
            let changes = Changes { before: state.clone(), state: State::clone(after), keys: changed()?, everything: false };
            let before = View::from(state);
            let step = Step::new(&before, changes);
            let steps = [Arc::new(step.changed?)];
            after.diff_since(&before, || Some(Diff::new([&before, after], &steps)));
            Some(Resumed { before, own: step.audience.own })
        });
        if let Some(resumed) = &*resumed {
            // With the node among them, it confirms the delta at once.
            self.own = Some(resumed.own.get(&node).into_iter().flatten().copied().chain([ObjectKey::Node(node)]).collect());
            self.before = Some(resumed.before.clone());
        }
    }
}
