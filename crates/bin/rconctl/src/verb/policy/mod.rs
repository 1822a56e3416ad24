//! Network policy in the verbs of services, stacks and containers: flags, checks of the daemon, and the wait for enforcement.

mod edits;
mod flags;
pub mod support;
pub mod wait;

pub use edits::PolicyEdits;
pub use flags::PolicyFlags;
