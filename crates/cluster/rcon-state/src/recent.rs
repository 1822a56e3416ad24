//! The ring of recent outcomes, by which a transaction that is proposed twice takes effect once.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use rcon_proto::{Message, v1};

use crate::{State, TxnId, limits::RECENT_TXNS};

/// The latest [`RECENT_TXNS`] transactions with their outcomes, oldest first.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recent {
    order: Vector<TxnId>,
    /// Encoded: a decoded one takes as much memory as the largest kind of object, for each object in it.
    outcomes: OrdMap<TxnId, Arc<[u8]>>,
}

impl State {
    /// The same objects without the outcomes of transactions, for a state that is only read. Every transaction changes the outcomes, so
    /// each state that is kept with them holds its own copy of a part of them.
    #[must_use]
    pub fn without_outcomes(self) -> Self {
        Self { recent: Recent::default(), ..self }
    }
}

impl Recent {
    pub(crate) fn get(&self, id: TxnId) -> Option<v1::TxnOutcome> {
        // They are bytes that `push` has encoded.
        self.outcomes.get(&id).map(|encoded| v1::TxnOutcome::decode(&encoded[..]).unwrap_or_default())
    }

    /// Remembers an outcome and forgets the oldest one when there are too many.
    pub(crate) fn push(&mut self, id: TxnId, outcome: &v1::TxnOutcome) {
        if self.outcomes.insert(id, outcome.encode_to_vec().into()).is_none() {
            self.order.push_back(id);
        }
        while self.order.len() > RECENT_TXNS {
            if let Some(oldest) = self.order.pop_front() {
                self.outcomes.remove(&oldest);
            }
        }
    }

    /// The outcomes, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (TxnId, v1::TxnOutcome)> {
        self.order.iter().filter_map(|id| self.get(*id).map(|outcome| (*id, outcome)))
    }
}
