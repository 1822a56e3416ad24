//! Runs the `zfs` command, which is the only stable interface of ZFS.

use std::{
    ffi::OsStr,
    io,
    process::{Command, Stdio},
};

/// A dataset as `zfs list` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) name: String,
    /// The dataset of whose snapshot it is a clone.
    pub(super) origin: Option<String>,
}

/// Returns the standard output. The error has the command's own message. Blocks.
pub(super) fn zfs(arguments: &[impl AsRef<OsStr>]) -> io::Result<String> {
    let output =
        Command::new("zfs").args(arguments).env("LC_ALL", "C").stdin(Stdio::null()).output().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::other("the command `zfs` is not installed; Debian's zfsutils-linux has it"),
            _ => error,
        })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let message = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
    Err(io::Error::new(kind_of(&message), message))
}

/// A dataset and all file systems and snapshots below it; none if it does not exist.
pub(super) fn list(root: &str) -> io::Result<Vec<Listed>> {
    match zfs(&["list", "-H", "-o", "name,origin", "-t", "filesystem,snapshot", "-r", root]) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        other => Ok(parse_list(&other?)),
    }
}

/// Whether a dataset or a snapshot exists.
pub(super) fn exists(name: &str) -> io::Result<bool> {
    match zfs(&["get", "-H", "-o", "value", "type", name]) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        other => other.map(|_| true),
    }
}

fn parse_list(text: &str) -> Vec<Listed> {
    let listed = |(name, origin): (&str, &str)| Listed {
        name: name.to_owned(),
        origin: origin.split_once('@').map(|(dataset, _)| dataset.to_owned()),
    };
    text.lines().filter_map(|line| line.split_once('\t')).map(listed).collect()
}

/// The command exits with 1 for every failure, so only its message tells them apart.
fn kind_of(message: &str) -> io::ErrorKind {
    let kinds = [
        ("dataset does not exist", io::ErrorKind::NotFound),
        ("busy", io::ErrorKind::ResourceBusy),
        ("out of space", io::ErrorKind::StorageFull),
    ];
    kinds.into_iter().find(|(text, _)| message.contains(text)).map_or(io::ErrorKind::Other, |(_, kind)| kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clone_is_listed_with_the_dataset_of_its_origin() {
        let listed = parse_list("my pool/r\t-\nmy pool/r/b\tmy pool/r/a@ready\n");
        assert_eq!(listed[0], Listed { name: "my pool/r".into(), origin: None });
        assert_eq!(listed[1].origin.as_deref(), Some("my pool/r/a"));
    }
}
