//! The mounts that this process sees.

use std::{fs, io, path::PathBuf};

/// A line of the mount table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// The device, or what the file system has in its place.
    pub source: String,
    /// Where it is mounted.
    pub point: PathBuf,
    /// The type of the file system.
    pub kind: String,
}

/// The current mounts, the oldest first. Blocks.
///
/// # Errors
/// If `/proc` is not mounted.
pub fn read() -> io::Result<Vec<Mount>> {
    Ok(parse(&String::from_utf8_lossy(&fs::read("/proc/self/mounts")?)))
}

/// `table` is in the format of fstab(5), as the kernel writes it.
#[must_use]
pub fn parse(table: &str) -> Vec<Mount> {
    let lines = table.lines().map(|line| line.split(' ').map(unescape));
    lines.filter_map(|mut fields| Some(Mount { source: fields.next()?, point: fields.next()?.into(), kind: fields.next()? })).collect()
}

/// Decodes a field of a mount table, also of `mountinfo`.
#[must_use]
pub fn unescape(field: &str) -> String {
    field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", "\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_escape_is_decoded_once() {
        let mount = Mount { source: "my pool".into(), point: "/a\tb\nc\\040".into(), kind: "zfs".into() };
        assert_eq!(parse(r"my\040pool /a\011b\012c\134040 zfs rw 0 0"), [mount]);
    }
}
