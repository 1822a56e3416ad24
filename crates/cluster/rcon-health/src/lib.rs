//! A cluster as its operator sees it, and what is wrong with it. Pure: the managers' views in, [`problems::find`] out.
//!
//! The leader makes the list of problems with it, and clients their views. Ids are text, and times are milliseconds since 1970.

#![allow(missing_docs, reason = "most fields repeat those of the API's views, which `proto/` documents")]

pub mod cluster;
pub mod last_line;
pub mod limits;
pub mod network;
pub mod problems;
pub mod reports;
pub mod route;
pub mod safeguards;
pub mod service;
pub mod settings;
pub mod stack;
pub mod standalone;
pub mod state;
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
pub fn rate([before, now]: [u64; 2], [start, end]: [u64; 2]) -> Option<f64> {
    Some(now.checked_sub(before)? as f64 / end.checked_sub(start).filter(|elapsed| *elapsed > 0)? as f64)
}
