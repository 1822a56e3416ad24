//! The decisions of an image build: which images a Dockerfile needs, how Buildah is called, and what its output means.
//!
//! Pure: text and messages in, text and messages out. `rcon-agent` runs the program.

pub mod cache;
mod cache_key;
pub mod command;
pub mod configuration;
mod expand;
pub mod limits;
mod output;
mod plan;
mod platform;
mod request;
pub mod steps;
mod version;

pub use output::Output;
pub use plan::{BaseImage, Plan};
pub use platform::emulator;
use rcon_types::{Failure, FailureKind};
pub use request::{check, is_ignored};
pub use version::Version;

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
