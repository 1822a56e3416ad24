//! Network policy in the verbs of services, stacks and containers: flags, and the wait for enforcement.

mod edits;
mod flags;
pub mod wait;

pub use edits::PolicyEdits;
pub use flags::PolicyFlags;
