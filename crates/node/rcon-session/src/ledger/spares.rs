//! Earlier sets of assignments. One whose readers have moved on is brought up to date with the deltas since, which is cheaper than a copy.

use std::{collections::VecDeque, sync::Arc};

use rcon_proto::{
    assignments::apply_delta,
    v1::{Assignments, AssignmentsDelta},
};

/// Readers skip deltas that do not concern them, so the last set or two are often still in use.
const REMEMBERED: usize = 4;

/// The last deltas in order, each with the set that it was applied to unless that was reused.
#[derive(Default)]
pub(super) struct Spares(VecDeque<(Option<Arc<Assignments>>, AssignmentsDelta)>);

impl Spares {
    /// Notes that `delta` has led from `set` to the current one.
    pub(super) fn push(&mut self, set: Arc<Assignments>, delta: AssignmentsDelta) {
        self.0.push_back((Some(set), delta));
        self.0.drain(..self.0.len().saturating_sub(REMEMBERED));
    }

    /// A copy of the current set, made of the newest one that nobody reads.
    pub(super) fn take(&mut self) -> Option<Assignments> {
        let position = self.0.iter().rposition(|(set, _)| set.as_ref().is_some_and(|set| Arc::strong_count(set) == 1))?;
        let set = Arc::into_inner(self.0[position].0.take()?)?;
        self.0.range(position..).try_fold(set, |set, (_, delta)| apply_delta(set, delta.clone()).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_is_reused_once_its_readers_have_moved_on() {
        let at = |revision| Arc::new(Assignments { revision, ..Default::default() });
        let (mut spares, mut read) = (Spares::default(), Vec::from([1, 2, 3].map(at)));
        for set in &read {
            spares
                .push(Arc::clone(set), AssignmentsDelta { from_revision: set.revision, revision: set.revision + 1, ..Default::default() });
        }
        assert_eq!(spares.take(), None);
        read.remove(0);
        assert_eq!(spares.take().as_ref(), Some(&*at(4)));
        assert_eq!(spares.take(), None);
    }
}
