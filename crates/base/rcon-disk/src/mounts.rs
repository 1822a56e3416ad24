//! Mount tables in the format of `proc_pid_mountinfo(5)`.

use std::{
    fs::File,
    io::{self, Read},
    path::PathBuf,
};

/// A line of a mount table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// As `statx` gives it.
    pub id: u64,
    /// The id of the mount that it is on.
    pub parent: u64,
    /// `MAJOR:MINOR` of its file system, which all subvolumes of btrfs share.
    pub device: String,
    /// The path within the file system. It ends with `//deleted` once that is removed.
    pub root: String,
    /// Where it is mounted.
    pub point: PathBuf,
    /// Whether the mount allows writes, whatever its file system does.
    pub is_writable: bool,
    /// The type of the file system.
    pub kind: String,
    /// The device's path, or what the file system has in its place.
    pub source: String,
    /// The options of the file system, separated by commas.
    pub options: String,
}

/// The mounts that this process sees, the oldest first. Blocks.
///
/// # Errors
/// If `/proc` is not mounted.
pub fn read() -> io::Result<Vec<Mount>> {
    read_from(File::open("/proc/self/mountinfo")?)
}

/// The mounts in the `mountinfo` of any process. Blocks.
///
/// # Errors
/// If the file cannot be read, as when its process has ended.
pub fn read_from(mut table: File) -> io::Result<Vec<Mount>> {
    let mut bytes = Vec::new();
    table.read_to_end(&mut bytes)?;
    Ok(parse(&String::from_utf8_lossy(&bytes)))
}

/// Skips malformed lines.
#[must_use]
pub fn parse(table: &str) -> Vec<Mount> {
    table.lines().filter_map(parse_line).collect()
}

fn parse_line(line: &str) -> Option<Mount> {
    let (mount, file_system) = line.split_once(" - ")?;
    let [id, parent, device, root, point, flags, ..] = mount.split(' ').collect::<Vec<_>>()[..] else { return None };
    let [kind, source, options, ..] = file_system.split(' ').collect::<Vec<_>>()[..] else { return None };
    Some(Mount {
        id: id.parse().ok()?,
        parent: parent.parse().ok()?,
        device: device.to_owned(),
        root: unescape(root),
        point: unescape(point).into(),
        is_writable: flags.starts_with("rw"),
        kind: unescape(kind),
        source: unescape(source),
        options: options.to_owned(),
    })
}

fn unescape(field: &str) -> String {
    field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", "\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_escape_is_decoded_once() {
        let mount = parse_line(r"2 1 0:4 / /a\011b\012c\134040 rw - zfs my\040pool rw").unwrap();
        assert_eq!((mount.source, mount.point, mount.kind), ("my pool".into(), "/a\tb\nc\\040".into(), "zfs".into()));
    }

    #[test]
    fn a_line_gives_a_mount_with_its_parent() {
        let [device, root, kind, source, options] = ["0:52", "/my data/db/_data//deleted", "tmpfs", "var", "rw,size=4k"].map(str::to_owned);
        let mount = Mount { id: 71, parent: 64, device, root, point: "/data".into(), is_writable: true, kind, source, options };
        assert_eq!(parse(r"71 64 0:52 /my\040data/db/_data//deleted /data rw master:3 - tmpfs var rw,size=4k"), [mount]);
        assert!(parse("71 64 0:52 /").is_empty());
    }
}
