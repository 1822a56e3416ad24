//! Backups in a restic repository. For each operation, a [`Client`] runs rustic in the child process `rcond repository`.

mod backend;
mod child;
mod client;
mod operations;
mod restore;
mod server;
mod snapshot;
mod source;

pub use child::main;
pub use client::{Client, Launcher};
use rcon_types::{Failure, FailureKind};

type Error = Box<dyn std::error::Error + Send + Sync>;

fn failure(error: impl Into<Error>) -> Failure {
    let error: Error = error.into();
    let text = error.downcast_ref::<Box<rustic_core::RusticError>>().map_or_else(|| error.to_string(), |error| error.display_log());
    error.downcast::<Failure>().map_or_else(|_| Failure::new(FailureKind::FailedPrecondition, text), |failure| *failure)
}

#[cfg(test)]
mod tests;
