//! Paths inside a container, made plain.

use super::MountError;

/// An absolute path without `.`, `..`, doubled slashes or one at its end.
///
/// # Errors
/// When it is relative, or the root itself.
pub fn clean_target(path: &str) -> Result<String, MountError> {
    let refused = |reason| Err(MountError::Target { path: path.to_owned(), reason });
    if !path.starts_with('/') {
        return refused("mount path must be absolute");
    }
    if path.contains('\0') {
        return refused("mount path must not contain a NUL");
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            // As the kernel has it: above the root is the root.
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    if parts.is_empty() {
        return refused("destination can't be '/'");
    }
    Ok(format!("/{}", parts.join("/")))
}

/// A container's programs do not expect files below these to last.
const SCRATCH_DIRECTORIES: [&str; 7] = ["/dev/shm", "/run", "/tmp", "/var/cache", "/var/log", "/var/run", "/var/tmp"];

/// Whether an anonymous volume at this path of a container is never kept.
#[must_use]
pub fn is_scratch(target: &str) -> bool {
    SCRATCH_DIRECTORIES.iter().any(|scratch| std::path::Path::new(target).starts_with(scratch))
}
