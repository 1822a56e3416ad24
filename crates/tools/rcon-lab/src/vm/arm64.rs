//! What differs for an ARM64 machine. It can run none of this machine's programs, so it always boots a Debian of its own, which
//! `./dev test --only arm64` puts beside the programs of the build, with kernels, the package and the lab's program.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::kernel;
use crate::binaries::Binaries;
use crate::error::LabError;
use crate::lab::Locked;
use crate::{command, registry_guard};

/// Installs the package on standard input, once systemd can start its service. `$0` is the settings.
const INSTALL: &str = "[ ! -e /usr/bin/rcond ] || exit 0
    cat >/root/rcon.deb
    until systemctl is-system-running --wait | grep -qE 'running|degraded'; do sleep 1; done
    mkdir -p /etc/rcond
    printf '%s\\n' \"$0\" >/etc/rcond/rcond.toml
    dpkg --force-confold --install /root/rcon.deb
    sync";

/// One of the prepared directories.
pub(super) fn prepared(binaries: &Path, name: &str) -> Result<PathBuf, LabError> {
    let path = binaries.with_file_name("arm64").join(name);
    if path.exists() {
        return Ok(path);
    }
    Err(LabError::Unsupported { reason: format!("there is no `{}`", path.display()), hint: "`./dev test --only arm64` makes it" })
}

/// The Debian package for ARM64 machines.
///
/// # Errors
/// When it has not been built.
pub fn arm64_package(binaries: &Binaries) -> Result<PathBuf, LabError> {
    kernel::find(&prepared(binaries.directory(), "package")?, |name| name.ends_with(".deb"))
}

/// Makes a system disk with nothing of rcon on it.
pub(super) fn make_disk(binaries: &Path, disk: &Path) -> Result<(), LabError> {
    let (tree, draft) = (prepared(binaries, "debian")?, disk.with_extension("draft"));
    registry_guard::install(&tree)?;
    command::run(Command::new("/sbin/mkfs.ext4").args(["-q", "-m", "0", "-d"]).arg(tree).arg(&draft).arg("4G"))?;
    fs::rename(&draft, disk).map_err(|error| LabError::file("rename", &draft, error))
}

/// Installs a package at the first boot: its scripts cannot run outside.
pub(super) fn install(locked: &Locked, host: &str, package: &Path, settings: &str) -> Result<(), LabError> {
    let file = File::open(package).map_err(|error| LabError::file("open", package, error))?;
    let deadline = crate::limits::MACHINE_DAEMON_DEADLINE.as_secs().to_string();
    let mut shell = super::reaching(locked, host, false)?;
    shell.args(["timeout", &deadline, "sh", "-ec", INSTALL, settings]).env("PATH", "/usr/sbin:/usr/bin").stdin(file);
    let command = format!("dpkg --install on {host}");
    let ended = shell.output().map_err(|source| LabError::Spawn { command: command.clone(), source })?;
    if ended.status.success() {
        return Ok(());
    }
    Err(LabError::Command { command, status: ended.status.to_string(), output: String::from_utf8_lossy(&ended.stderr).into_owned() })
}
