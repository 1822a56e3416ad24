//! Builders of transactions. One carries its time, which the leader sets, and a random id, so that `apply` needs neither clock nor randomness.

use std::time::SystemTime;

pub use rcon_clock::milliseconds;
use rcon_proto::{convert, v1};
use rcon_state::{ObjectKey, State, TxnId};

/// A transaction without preconditions.
#[must_use]
pub fn transaction(id: TxnId, now: SystemTime, ops: Vec<v1::Op>) -> v1::Txn {
    v1::Txn { id: convert::id_bytes(id), time_ms: milliseconds(now), preconditions: Vec::new(), ops }
}

/// An operation in its envelope.
#[must_use]
pub const fn op(op: v1::op::Op) -> v1::Op {
    v1::Op { op: Some(op) }
}

/// Holds while the object is as it is in `state`.
#[must_use]
pub fn unchanged(state: &State, key: ObjectKey) -> v1::Precondition {
    v1::Precondition { key: Some(key.to_wire()), version: state.version(key) }
}
