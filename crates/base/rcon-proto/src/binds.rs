//! Which paths of a host and of a container hold data.

use std::path::{Component, Path, PathBuf};

use crate::v1;

/// Directories of the operating system. A bind of one of them, or of anything in [`KERNEL_DIRECTORIES`], is about the node itself.
const SYSTEM_DIRECTORIES: [&str; 16] = [
    "/",
    "/bin",
    "/boot",
    "/etc",
    "/lib",
    "/lib/modules",
    "/lib64",
    "/sbin",
    "/tmp",
    "/usr",
    "/usr/lib/modules",
    "/usr/src",
    "/var",
    "/var/lib",
    "/var/log",
    "/var/tmp",
];
const KERNEL_DIRECTORIES: [&str; 3] = ["/dev", "/proc", "/sys"];
/// What programs share below these, such as the directory of a socket, groups its services like data.
const RUNTIME_DIRECTORIES: [&str; 2] = ["/run", "/var/run"];
/// A container's programs do not expect files below these to last.
const SCRATCH_DIRECTORIES: [&str; 7] = ["/dev/shm", "/run", "/tmp", "/var/cache", "/var/log", "/var/run", "/var/tmp"];

/// Whether this name of a volume in the cluster's state is a path of a host.
#[must_use]
pub fn is_path(name: &str) -> bool {
    name.starts_with('/')
}

/// The name of a bind's source in the cluster's state: the path without `.` and needless slashes. None for a system directory.
#[must_use]
pub fn tracked_path(source: &str) -> Option<String> {
    let path: PathBuf = Path::new(source).components().filter(|part| *part != Component::CurDir).collect();
    let is_system = SYSTEM_DIRECTORIES.iter().chain(&RUNTIME_DIRECTORIES).any(|system| path == Path::new(system))
        || KERNEL_DIRECTORIES.iter().any(|system| path.starts_with(system));
    (is_path(source) && !is_system).then(|| path.to_string_lossy().into_owned())
}

/// Whether an anonymous volume at this path of a container is never kept.
#[must_use]
pub fn is_scratch(target: &str) -> bool {
    SCRATCH_DIRECTORIES.iter().any(|scratch| Path::new(target).starts_with(scratch))
}

impl v1::TaskSpec {
    /// Its binds, before placeholders are replaced.
    pub fn binds(&self) -> impl Iterator<Item = (&v1::Mount, &v1::BindMount)> {
        self.container.iter().flat_map(|container| &container.mounts).filter_map(|mount| match &mount.source {
            Some(v1::mount::Source::Bind(bind)) => Some((mount, bind)),
            _ => None,
        })
    }

    /// What fills the volume at this path of its container in place of the image.
    #[must_use]
    pub fn seed(&self, target: &str) -> Option<&v1::VolumeSeed> {
        self.seeds.iter().find(|seed| seed.target == target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_below_a_system_directory_is_tracked_under_one_name() {
        for source in ["/srv/db", "/srv//db/", "/srv/./db"] {
            assert_eq!(tracked_path(source).as_deref(), Some("/srv/db"));
        }
        assert!(["/tmp/db", "/var/log/app", "/var/lib/mysql"].iter().all(|source| tracked_path(source).is_some()));
        assert!(["/", "/run/", "/var/log", "/dev/bus/usb", "/sys/fs/cgroup", "db"].iter().all(|source| tracked_path(source).is_none()));
    }

    #[test]
    fn everything_below_a_scratch_directory_is_scratch() {
        assert!(is_scratch("/tmp") && is_scratch("/var/cache/nginx") && !is_scratch("/tmpdata") && !is_scratch("/var/lib/mysql"));
    }
}
