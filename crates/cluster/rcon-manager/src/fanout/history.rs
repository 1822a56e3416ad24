//! The shared changes of the latest steps. Pure.

use std::{collections::VecDeque, sync::Arc};

use super::{step::Changed, view::Position};
use crate::limits::HISTORY_OBJECTS;

pub(super) struct History {
    /// All changes after this position are known.
    start: Position,
    /// In order, each with the position that it led to.
    steps: VecDeque<(Position, Arc<Changed>)>,
    objects: usize,
}

impl History {
    pub(super) const fn new(start: Position) -> Self {
        Self { start, steps: VecDeque::new(), objects: 0 }
    }

    pub(super) fn push(&mut self, position: Position, changed: Changed, max_steps: usize) {
        if changed.size() > 0 {
            self.objects += changed.size();
            self.steps.push_back((position, Arc::new(changed)));
        }
        while (self.objects > HISTORY_OBJECTS || self.steps.len() > max_steps)
            && let Some((position, oldest)) = self.steps.pop_front()
        {
            (self.start, self.objects) = (position, self.objects - oldest.size());
        }
    }

    /// `None` if some of them are forgotten.
    pub(super) fn between(&self, positions: [Position; 2]) -> Option<Vec<Arc<Changed>>> {
        let [first, end] = positions.map(|position| self.steps.partition_point(|(step, _)| *step <= position));
        (self.start <= positions[0] && first <= end).then(|| self.steps.range(first..end).map(|(_, step)| Arc::clone(step)).collect())
    }
}

#[cfg(test)]
mod tests {
    use rcon_state::ObjectKey;

    use super::*;
    use crate::limits::HISTORY_STEPS;

    #[test]
    fn a_range_with_a_forgotten_step_is_unknown() {
        let mut history = History::new((1, 0));
        for revision in 1..=HISTORY_STEPS as u64 + 1 {
            history.push((1, revision), Changed { keys: [ObjectKey::Cluster].into(), ..Changed::default() }, HISTORY_STEPS);
        }
        assert_eq!([0, 1, 4].map(|from| history.between([(1, from), (1, 5)]).map(|steps| steps.len())), [None, Some(4), Some(1)]);
    }
}
