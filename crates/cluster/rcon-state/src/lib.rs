//! The replicated state machine: what a transaction does to the cluster's state, and what the state is.
//!
//! Raft entries flow in through [`State::apply`]; what was written ([`Outcome`]) flows out. The
//! state is persistent maps, so a [`Clone`] is a handful of reference counts and a reader never waits for a writer.
//!
//! Nothing here reads a clock, a file, the environment or randomness: ids and times are in the transaction, and
//! everything that is allocated (VNI, subnets, addresses, VTEPs, Raft ids) is a function of the state. Two managers
//! that applied the same entries have the same state, bit for bit; [`State::digest`] is how they check it.

mod allocate;
mod apply;
mod certificates;
mod cursor;
mod dirty;
mod error;
mod index;
mod key;
pub mod limits;
mod logins;
mod lookup;
mod mesh;
pub mod migrate;
mod recent;
mod relays;
mod routes;
mod secrets;
mod snapshot;
mod stacks;
mod state;
mod validate;
mod volumes;
mod workloads;

pub use apply::{Outcome, ReleaseRefusal, image_of};
pub use dirty::Dirty;
pub use error::{ApplyError, SnapshotError, rejected_failure};
pub use key::{ObjectKey, TokenId, TxnId};
pub use mesh::{MeshBackend, MeshFilter};
pub use routes::matching_route;
pub use stacks::{RollbackStep, last_served};
pub use state::State;
pub use volumes::{Claimed, CopyState, Inventory, PathWatch};
pub use workloads::{Slot, TaskCounts};
