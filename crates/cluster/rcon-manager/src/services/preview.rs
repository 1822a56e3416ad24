//! Applies operations to a copy of the state, to learn what the state machine would say. Nothing is proposed.

use std::time::SystemTime;

use rcon_proto::v1;
use rcon_state::{State, rejected_failure};
use rcon_types::Failure;

use crate::{
    random::{self, RandomError},
    transaction::{op, transaction},
};

/// The state as it would be after some operations.
pub struct Preview {
    /// The copy.
    pub state: State,
}

impl Preview {
    /// Begins with a state as it is.
    pub fn of(state: &State) -> Self {
        Self { state: state.clone() }
    }

    /// Applies one operation, or returns why it would be refused.
    pub fn apply(&mut self, operation: v1::op::Op) -> Result<(), Failure> {
        let txn = transaction(random::id().map_err(RandomError::failure)?, SystemTime::now(), vec![op(operation)]);
        let outcome = self.state.apply(self.state.revision().0 + 1, &txn).map_err(|error| error.failure())?;
        outcome.result.map(drop).map_err(|rejected| rejected_failure(&rejected))
    }
}
