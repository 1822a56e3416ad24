//! The bound on the memory and the time of planning.
//!
//! A short Dockerfile can copy a long value into every variable, step and stage. So whatever is not proportional to its text is charged.

use std::cell::Cell;

use rcon_types::{ByteSize, Failure};

use crate::{invalid, limits::PLAN_BYTES};

/// What a string costs apart from its bytes.
pub(super) const STRING_BYTES: usize = size_of::<String>();

/// What is left of [`PLAN_BYTES`]; none once that was exceeded.
pub(super) struct Budget(Cell<Option<usize>>);

impl Budget {
    pub fn new() -> Self {
        Self(Cell::new(Some(PLAN_BYTES)))
    }

    /// After one failure, every call fails.
    pub fn charge(&self, bytes: usize) -> Result<(), Failure> {
        self.0.set(self.0.get().and_then(|left| left.checked_sub(bytes)));
        if self.0.get().is_some() {
            return Ok(());
        }
        Err(invalid(format!("the Dockerfile expands to more than {}", ByteSize(PLAN_BYTES as u64)))
            .hint("every step and stage has a copy of the variables; keep large values in files"))
    }

    pub fn charge_strings<'a>(&self, strings: impl IntoIterator<Item = &'a String>) -> Result<(), Failure> {
        self.charge(strings.into_iter().map(|string| STRING_BYTES + string.len()).sum())
    }
}
