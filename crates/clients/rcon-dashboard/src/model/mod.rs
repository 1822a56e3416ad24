//! What the page shows, as pure functions of the daemon's answers. `web/types.d.ts` declares the same types for the scripts.
//!
//! Ids are text, and times are milliseconds since 1970. Environment variables and secrets are in none of these types.

pub mod cluster;
pub mod doctor;
pub mod events;
pub mod links;
pub mod logs;
pub mod network;
pub mod policy;
pub mod problems;
pub mod route;
pub mod service;
pub mod settings;
pub mod standalone;
pub mod state;
pub mod storage;
pub mod usage;

use rcon_types::Failure;
use serde::Serialize;

/// An error for people.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Message {
    /// What failed, and why.
    pub text: String,
    pub hint: String,
}

impl Message {
    fn new(message: String, causes: Vec<String>, hint: String) -> Self {
        Self { text: [vec![message], causes].concat().join(": "), hint }
    }
}

impl From<Failure> for Message {
    fn from(failure: Failure) -> Self {
        Self::new(failure.message, failure.causes, failure.hint.unwrap_or_default())
    }
}

/// How much a counter has grown for each unit of another. `None` if the first was reset, or the second has not advanced.
fn rate([before, now]: [u64; 2], [start, end]: [u64; 2]) -> Option<f64> {
    Some(now.checked_sub(before)? as f64 / end.checked_sub(start).filter(|elapsed| *elapsed > 0)? as f64)
}
