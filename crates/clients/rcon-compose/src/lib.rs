//! Compose files, by the Compose Specification: from YAML to the specifications of a stack, and to the request of a deploy.
//!
//! [`load`] parses, interpolates, checks and merges files into a [`Project`]. [`Project::convert`] makes a [`Stack`] of it, and
//! [`Stack::request`] asks the managers for that. Files and variables come in through [`Host`]; nothing here reads them itself.
//! Each step adds all the errors and warnings that it finds to [`Diagnostics`], each with its file, line and key.

mod build;
mod convert;
mod dotenv;
mod dry_run;
mod interpolate;
mod limits;
mod load;
mod merge;
mod misplaced_routes;
mod node;
mod path;
mod problem;
mod request;
mod schema;
mod stack;
mod variables;
mod yaml;

use std::{io, path::Path};

pub use build::{Build, Building, Dockerfile, build_order, is_remote_context};
pub use dry_run::{describe_changes, noun};
pub use load::{Options, Project, load};
pub use problem::{Diagnostics, Position, Problem};
pub use request::refusal;
pub use stack::{IMAGE_LABEL, Network, STACK_LABEL, Secret, Service, Stack};

/// The files and the environment of the machine on which the user typed the command.
pub trait Host {
    /// The bytes of a file. `path` is absolute, or `-` for standard input.
    ///
    /// # Errors
    /// When the file cannot be read, or has more than `limit_bytes`.
    fn read(&self, path: &Path, limit_bytes: usize) -> io::Result<Vec<u8>>;

    /// The value of an environment variable.
    fn variable(&self, name: &str) -> Option<String>;
}
