//! Image builds, with Debian's Buildah and a current one.

mod clients;
mod command;
mod daemon;
mod stacks;

use std::path::PathBuf;

use rcon_lab::{Binaries, Daemon, HostOptions};
use rcon_tests::machine_can;

/// The two releases that `./dev test` installs.
#[derive(Debug, Clone, Copy)]
enum Buildah {
    Debian,
    Current,
}

impl Buildah {
    /// A host that builds with it, and whose daemon has these further arguments. Prints `SKIPPED` if there can be none.
    fn host(self, arguments: &[&str]) -> Option<HostOptions> {
        if !machine_can() {
            return None;
        }
        let program = match self {
            Self::Debian => PathBuf::from("/usr/bin/buildah"),
            Self::Current => {
                Binaries::find().inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()?.directory().with_file_name("buildah/bin/buildah")
            }
        };
        if !program.is_file() {
            eprintln!("SKIPPED: `{}` is not installed; `./dev test` does that", program.display());
            return None;
        }
        let arguments = arguments.iter().map(ToString::to_string).chain([format!("--builder={}", program.display())]).collect();
        Some(HostOptions { daemon: Daemon::Rcond { arguments }, ..HostOptions::default() })
    }
}
