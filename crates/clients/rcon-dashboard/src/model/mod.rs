//! What the page shows, as pure functions of the daemon's answers. `web/types.d.ts` declares the same types for the scripts.
//!
//! Ids are text, and times are milliseconds since 1970. Environment variables and secrets are in none of these types.

pub mod doctor;
pub mod events;
pub mod links;
pub mod logs;
pub mod policy;
pub mod storage;
