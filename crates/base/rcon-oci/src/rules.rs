//! Rules for a container's process and mounts that hold on every host. The engine applies them to containers, and managers to services.

use std::collections::BTreeSet;

use rcon_types::{Failure, FailureKind};
use thiserror::Error;

/// The most bytes of arguments and environment together: half of the shim's longest message.
pub const COMMAND_BYTES: usize = 512 * 1024;
/// The longest host name (sethostname(2): `HOST_NAME_MAX`).
pub const HOSTNAME_BYTES: usize = 64;
/// The most mounts of one container.
pub const MOUNTS: usize = 1024;

/// A value that breaks a rule.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invalid {what}: {reason}")]
pub struct Invalid {
    /// The name of the setting.
    pub what: &'static str,
    /// The rule that it breaks.
    pub reason: String,
}

impl From<Invalid> for Failure {
    fn from(error: Invalid) -> Self {
        Self::from_error(FailureKind::InvalidArgument, &error)
    }
}

/// Checks a host name.
///
/// # Errors
/// When it is too long, or has whitespace or control characters, which would add entries to `/etc/hosts`.
pub fn check_hostname(name: &str) -> Result<(), Invalid> {
    let is_valid = name.len() <= HOSTNAME_BYTES && !name.contains(|c: char| c.is_whitespace() || c.is_control());
    require(is_valid, "host name", || "it must have at most 64 bytes, and no whitespace or control characters".to_owned())
}

/// Checks an NIS domain name.
///
/// # Errors
/// When it is too long, or has whitespace.
pub fn check_domainname(name: &str) -> Result<(), Invalid> {
    let is_valid = name.len() <= HOSTNAME_BYTES && !name.contains(char::is_whitespace);
    require(is_valid, "domain name", || "it must have at most 64 characters and no whitespace".to_owned())
}

/// Checks a working directory.
///
/// # Errors
/// When it is no absolute path.
pub fn check_workdir(path: &str) -> Result<(), Invalid> {
    require(path.starts_with('/') && !path.contains('\0'), "working directory", || "it must be an absolute path".to_owned())
}

/// Checks the words of a command, which an error calls `what`.
///
/// # Errors
/// When one has a NUL byte.
pub fn check_words(what: &'static str, words: &[String]) -> Result<(), Invalid> {
    require(!words.iter().any(|word| word.contains('\0')), what, || "it contains a NUL byte".to_owned())
}

/// Checks `KEY=VALUE` or `KEY`.
///
/// # Errors
/// When the key is empty, or there is a NUL byte.
pub fn check_variable(text: &str) -> Result<(), Invalid> {
    let is_valid = !text.is_empty() && !text.starts_with('=') && !text.contains('\0');
    require(is_valid, "environment", || format!("`{}` is not KEY=VALUE", text.escape_debug()))
}

/// Checks the size of a process's arguments and environment.
///
/// # Errors
/// When they exceed [`COMMAND_BYTES`].
pub fn check_command_size(args: &[String], env: &[String]) -> Result<(), Invalid> {
    let bytes: usize = args.iter().chain(env).map(String::len).sum();
    require(bytes <= COMMAND_BYTES, "command", || {
        format!("arguments and environment are too long together: {bytes} bytes, at most {COMMAND_BYTES}; mount a file for large values")
    })
}

/// Checks the number of a container's mounts.
///
/// # Errors
/// When it exceeds [`MOUNTS`].
pub fn check_mount_count(count: usize) -> Result<(), Invalid> {
    require(count <= MOUNTS, "mounts", || format!("a container has at most {MOUNTS}"))
}

/// Checks the cleaned targets of a container's mounts.
///
/// # Errors
/// When two are equal.
pub fn check_mount_targets<'a>(targets: impl IntoIterator<Item = &'a str>) -> Result<(), Invalid> {
    let mut seen = BTreeSet::new();
    targets.into_iter().try_for_each(|target| require(seen.insert(target), "mount", || format!("Duplicate mount point: {target}")))
}

fn require(holds: bool, what: &'static str, reason: impl FnOnce() -> String) -> Result<(), Invalid> {
    if holds { Ok(()) } else { Err(Invalid { what, reason: reason() }) }
}
