//! Paths in a container, as the archive routes describe them.

use std::path::Path;

use base64::{Engine, engine::general_purpose::STANDARD};
use rcon_proto::v1;
use rcon_types::mount::clean_target;
use serde_json::json;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// The name that a path has in its archive: its last component, `.` if it ends in `/.`, and `/` for the root.
#[must_use]
pub fn archive_name(path: &str) -> String {
    if path.trim_end_matches('/').rsplit('/').next() == Some(".") {
        return ".".to_owned();
    }
    clean_target(&format!("/{path}")).ok().and_then(|path| path.rsplit('/').next().map(str::to_owned)).unwrap_or_else(|| "/".to_owned())
}

/// The value of the header `X-Docker-Container-Path-Stat`.
#[must_use]
pub fn path_stat(path: &str, file: &v1::FileView) -> String {
    let modified = OffsetDateTime::from_unix_timestamp_nanos(file.modified_ns.into()).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let stat = json!({
        "name": archive_name(path),
        "size": file.size_bytes,
        "mode": go_file_mode(file.mode),
        "mtime": modified.format(&Rfc3339).unwrap_or_default(),
        "linkTarget": if file.kind() == v1::FileKind::Symlink { file.link_target.as_str() } else { "" },
    });
    STANDARD.encode(stat.to_string())
}

/// `st_mode` as the bits of Go's `io/fs.FileMode`.
fn go_file_mode(mode: u32) -> u32 {
    let kind = match mode & 0o170_000 {
        0o040_000 => 1 << 31,
        0o120_000 => 1 << 27,
        0o060_000 => 1 << 26,
        0o020_000 => (1 << 26) | (1 << 21),
        0o010_000 => 1 << 25,
        0o140_000 => 1 << 24,
        _ => 0,
    };
    let special = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
    special.iter().filter(|(bit, _)| mode & bit != 0).fold(kind | (mode & 0o777), |bits, (_, flag)| bits | flag)
}

/// Why nothing may be written into a directory of a container, if that is so.
#[must_use]
pub fn write_refusal(container: &v1::ContainerView, directory: &str) -> Option<&'static str> {
    let directory = clean_target(&format!("/{directory}")).unwrap_or_else(|_| "/".to_owned());
    let around = container.mounts.iter().filter(|mount| mount.r#type != "tmpfs" && Path::new(&directory).starts_with(&mount.destination));
    match around.max_by_key(|mount| mount.destination.len()) {
        Some(mount) => mount.read_only.then_some("mounted volume is marked read-only"),
        None => container.security.as_ref().is_some_and(|security| security.read_only).then_some("container rootfs is marked read-only"),
    }
}
