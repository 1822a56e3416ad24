//! What the lab wants to know of a virtual machine's processes, asked inside: they are not in the `/proc` outside.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use crate::command;
use crate::error::LabError;
use crate::lab::Locked;
use crate::limits;
use crate::process::{self, Running};

/// The first argument of `rcon-lab-host` for it.
pub const ROLE: &str = "inside";

/// Answers, in the machine.
pub(crate) fn answer(question: &[String]) -> Result<ExitCode, LabError> {
    match question {
        [verb] if verb == "processes" => {
            let running = process::in_pid_namespace_of(1)?;
            println!("{}", serde_json::to_string(&running).map_err(|error| LabError::Invalid(error.to_string()))?);
        }
        [verb, pids @ ..] if verb == "kill" => {
            pids.iter().filter_map(|pid| pid.parse().ok()).try_for_each(|pid| process::kill_pid(pid, limits::KILL_DEADLINE))?;
        }
        [verb, socket] if verb == "knock" => return Ok(ExitCode::from(u8::from(UnixStream::connect(socket).is_err()))),
        _ => return Err(LabError::Invalid(format!("nobody asks {question:?}"))),
    }
    Ok(ExitCode::SUCCESS)
}

/// The processes of the machine, without those of its containers.
pub(crate) fn processes(locked: &Locked, host: &str) -> Result<Vec<Running>, LabError> {
    let text = command::run(ask(locked, host)?.arg("processes"))?;
    serde_json::from_str(&text).map_err(|error| LabError::Invalid(format!("`{host}` gave no list of processes: {error}")))
}

/// Kills them and waits until they are gone.
pub(crate) fn kill(locked: &Locked, host: &str, pids: &[i32]) -> Result<(), LabError> {
    command::run(ask(locked, host)?.arg("kill").args(pids.iter().map(i32::to_string))).map(drop)
}

/// Whether somebody listens on a socket there.
pub(crate) fn knock(locked: &Locked, host: &str, socket: &Path) -> Result<bool, LabError> {
    let mut command = ask(locked, host)?;
    let status = command.arg("knock").arg(socket).stdin(Stdio::null()).status();
    status.map(|status| status.success()).map_err(|source| LabError::Spawn { command: "rcon-lab-host inside knock".into(), source })
}

fn ask(locked: &Locked, host: &str) -> Result<Command, LabError> {
    let mut command = super::reaching(locked, host, false)?;
    command.arg(locked.record.binaries.join("rcon-lab-host")).arg(ROLE);
    Ok(command)
}
