//! The format of the replicated state and of the protocol between nodes. Messages carry it as `feature_level`.
//!
//! Only `rcon_state::migrate`, the filter for outdated nodes and the check of clients compare it.

/// The format of this build.
pub const CURRENT: u32 = 8;
/// The format of the previous release, from which a running cluster is upgraded.
pub const PREVIOUS: u32 = 7;
