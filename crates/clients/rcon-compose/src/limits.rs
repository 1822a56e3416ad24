//! Limits on what is loaded.

use crate::{Position, Problem};

/// The largest Compose, `.env`, label or seccomp file, and the longest value after interpolation.
pub const FILE_BYTES: usize = 1 << 20;
/// The most files that one project reads, counting each time that one is included or extended.
pub const MAX_FILES: usize = 1_000;
/// The deepest nesting of YAML collections.
pub const MAX_DEPTH: usize = 64;
/// The longest chain of `include`, of `extends`, and of defaults within `${…}`.
pub const MAX_CHAIN: usize = 32;
/// The most ports that one entry of `ports` expands to. A service cannot have more.
pub const MAX_PORTS: usize = 1_024;
/// The most items of a list under a known key.
pub const MAX_ITEMS: usize = 10_000;
/// The most services of a stack.
pub const MAX_SERVICES: usize = 1_000;
/// What a value counts for in a [`Budget`], beside its text.
pub const NODE_BYTES: usize = 64;
/// The size of a project with all its aliases, variables, port ranges, `extends` and `include` expanded.
const EXPANDED_BYTES: usize = 32 << 20;

/// Bounds the memory and time that a small file can demand by referring to things many times.
#[derive(Default)]
pub struct Budget {
    spent_bytes: usize,
}

impl Budget {
    pub fn spend(&mut self, bytes: usize, position: &Position) -> Result<(), Problem> {
        self.spent_bytes = self.spent_bytes.saturating_add(bytes);
        if self.spent_bytes <= EXPANDED_BYTES {
            return Ok(());
        }
        let message = format!("the project expands to more than {} MiB", EXPANDED_BYTES >> 20);
        Err(position.problem(message, "look for aliases, variables or `extends` that multiply each other"))
    }
}
