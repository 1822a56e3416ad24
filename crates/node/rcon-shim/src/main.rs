//! `rcon-shim`: the process beside each container, and the OCI runtime that makes containers.
//!
//! Roles by the first argument: `run` (the shim: lives as long as its container), `oci` (an OCI runtime's command line: lives
//! milliseconds) and `init` (process 1 of a container that was asked to have one). Small, static, one thread; the first two run from a
//! sealed copy of the file in memory, so that no container can reach it (CVE-2019-5736). So does `step`, which supervises a `RUN` step
//! of a build.

mod cgroup;
mod descriptor;
mod init;
mod oci;
mod run;
mod seal;
mod signals;

use std::{ffi::OsString, io::Write, process::ExitCode};

/// The static init that `build.rs` made; empty where this program is static and so is its own init.
const STATIC_INIT: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/init"));

const USAGE: &str = "usage: rcon-shim run --id ID --bundle DIR --run-dir DIR [--log FILE] [--runtime FILE] [--stdin] [--stdin-once]
       rcon-shim step --id ID --bundle DIR --run-dir DIR [--runtime FILE]
       rcon-shim oci [--root DIR] [--log FILE] create|start|state|kill|delete|exec … ID
       rcon-shim init -- COMMAND…
       rcon-shim export-init";

fn main() -> ExitCode {
    let mut args = std::env::args_os().skip(1);
    let role = args.next();
    let rest: Vec<OsString> = args.collect();
    match role.as_ref().and_then(|role| role.to_str()) {
        Some("run") => sealed(|| run::main(rest)),
        Some(rcon_oci::shim::STEP_ROLE) => sealed(|| run::step::main(rest)),
        Some("oci") => sealed(|| oci::main(rest)),
        // As the container's init it is called with `--` and the command, see `rcon_oci::INIT_DESTINATION`.
        Some("init" | "--") => init::main(rest),
        Some(rcon_oci::shim::EXPORT_INIT) => {
            let mut output = std::io::stdout();
            output.write_all(STATIC_INIT).and_then(|()| output.flush()).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
        }
        Some("--version" | "version") => {
            println!("rcon-shim {}, protocol {}", env!("CARGO_PKG_VERSION"), rcon_oci::shim::PROTOCOL_VERSION);
            ExitCode::SUCCESS
        }
        _ => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

/// Continues in a sealed copy first, where this is none yet.
fn sealed(role: impl FnOnce() -> ExitCode) -> ExitCode {
    match seal::ensure_sealed() {
        Ok(()) => {
            // Or `top` shows the number of the descriptor that it was started from. It works under that name, too.
            let _ = nix::sys::prctl::set_name(c"rcon-shim");
            role()
        }
        Err(error) => {
            eprintln!("error: could not run from a sealed copy in memory\n  caused by: {error}");
            ExitCode::FAILURE
        }
    }
}
