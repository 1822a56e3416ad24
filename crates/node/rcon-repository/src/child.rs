//! `rcond repository`. Its standard input has a [`Request`] on one line, and then the stream to back up. Its standard output is
//! the answer as JSON, or the stream that is read. If it fails, its standard error is a [`Failure`] as JSON.

use std::io::{self, Write};
use std::{panic, path::PathBuf, sync::OnceLock};

use rcon_types::Failure;
use rustic_core::repofile::SnapshotFile;
use rustix::process;
use serde::{Deserialize, Serialize};

use crate::{Error, failure, operations::execute};

pub(crate) static FIRST_READ_ERROR: OnceLock<String> = OnceLock::new();

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub parent: u32,
    pub cache: PathBuf,
    /// A `RepositoryAccess`.
    pub access: Vec<u8>,
    pub operation: Operation,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Operation {
    Connect { password: String, may_create: bool },
    List,
    Stage { snapshot: Box<SnapshotFile>, directory: Option<PathBuf>, parent: Option<Staged> },
    Commit(Vec<Staged>),
    Restore { id: String, directory: PathBuf },
    Read { id: String },
    Prune { expired: Vec<String> },
    Check { part: (u32, u32) },
}

/// A snapshot whose data is in the repository, its encrypted file, and why it is incomplete.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Staged {
    pub snapshot: Box<SnapshotFile>,
    pub file: Vec<u8>,
    pub error: Option<String>,
}

/// rustic reports unreadable files, and metadata that it could not restore, only as warnings.
pub(crate) struct Warnings;

impl log::Log for Warnings {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        match record.target() {
            "rustic_core::commands::restore" => panic::panic_any(failure(record.args().to_string())),
            "rustic_core::progress" => drop(FIRST_READ_ERROR.set(record.args().to_string())),
            _ => {}
        }
    }

    fn flush(&self) {}
}

/// Runs one operation and exits. A panic on any thread ends it at once; its payload may be the [`Failure`].
pub fn main() -> ! {
    panic::set_hook(Box::new(|panic| {
        let reason = panic.payload().downcast_ref::<Failure>().cloned();
        let reason = reason.unwrap_or_else(|| failure(unwrapped_error(panic.payload_as_str().unwrap_or_default())));
        // It stays locked, so that no other thread adds a second reason.
        let mut stderr = io::stderr().lock();
        let _ = serde_json::to_writer(&mut stderr, &reason);
        std::process::exit(1)
    }));
    serve().unwrap_or_else(|error| panic::panic_any(failure(error)));
    std::process::exit(0)
}

/// rustic unwraps errors while it restores. These are the quoted texts of such an error, or else the panic's whole message.
pub(crate) fn unwrapped_error(message: &str) -> String {
    let quoted = Vec::from_iter(message.split("backtrace:").take(1).flat_map(|error| error.split('"').skip(1).step_by(2)));
    if quoted.is_empty() { message.to_owned() } else { quoted.join(": ") }
}

fn serve() -> Result<(), Error> {
    process::set_parent_process_death_signal(Some(process::Signal::KILL))?;
    // The kernel derives the I/O priority from it.
    process::nice(10)?;
    process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    log::set_logger(&Warnings).map_err(|error| error.to_string())?;
    log::set_max_level(log::LevelFilter::Warn);
    let request: Request = serde_json::from_str(&io::stdin().lines().next().ok_or("there is no request")??)?;
    assert_eq!(std::os::unix::process::parent_id(), request.parent, "rcond has exited");
    execute(request, Box::new(io::stdin()), &mut io::stdout())?;
    Ok(io::stdout().flush()?)
}
