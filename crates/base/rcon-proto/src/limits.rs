//! Sizes that both sides of a request keep to.

/// Endpoints that one `DetachRequest` may give back.
pub const DETACH_BATCH: usize = 500;
