//! Network policy in the verbs of services, stacks and containers.

mod edits;
mod flags;

pub use edits::PolicyEdits;
pub use flags::PolicyFlags;
