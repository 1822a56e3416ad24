//! The decisions of an image build: [`syntax`] reads a Dockerfile, and the [`Planner`] turns it into a [`graph`] of steps with cache keys.
//!
//! Pure: text and messages in, text and messages out. `rcon-operations` runs the steps.

pub mod cache;
mod configuration;
mod failure;
pub mod graph;
pub mod limits;
mod planner;
mod platform;
pub mod progress;
mod request;
pub mod selection;
pub mod syntax;
pub mod transfer;

pub use failure::{BuildFailure, Cause};
pub use planner::{NeededImage, Planned, Planner, git_context};
pub use platform::{architecture, emulator};
use rcon_types::{Failure, FailureKind};
pub use request::{check, is_ignored};

/// The command that does what rcon does not.
const BUILDX: &str = "docker buildx build";

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}

/// The start of a user's text, for a message.
fn excerpt(text: &str) -> String {
    const CHARACTERS: usize = 200;
    let (start, rest) = text.split_at(text.char_indices().nth(CHARACTERS).map_or(text.len(), |(end, _)| end));
    format!("{}{}", rcon_types::text::escape_controls(start), if rest.is_empty() { "" } else { "…" })
}
