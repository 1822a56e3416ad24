//! Optimistic concurrency for clients that read, modify and write an object.

use rcon_types::{Failure, FailureKind};

/// Refuses a change that is based on another version than the stored one. `based_on` is 0 where any version will do.
pub fn require(noun: &str, based_on: u64, stored: u64) -> Result<(), Failure> {
    if [0, stored].contains(&based_on) {
        return Ok(());
    }
    Err(Failure::new(FailureKind::Conflict, format!("the {noun} was modified concurrently")).hint("read it again and retry"))
}
