//! Which paths of a host and of a container hold data.

use std::path::{Component, Path, PathBuf};

use rcon_types::api_socket::ApiSocket;

pub use rcon_types::mount::is_scratch;

use crate::v1;

/// The longest path that is tracked.
pub const MAX_PATH_BYTES: usize = 1_024;
/// The most slots of one service whose paths nodes report before a task has used them.
const MAX_REPORTED_SLOTS: u64 = 256;

/// Directories of the operating system. A bind of one of them, or of anything in [`KERNEL_DIRECTORIES`], is about the node itself.
const SYSTEM_DIRECTORIES: [&str; 14] = [
    "/",
    "/bin",
    "/boot",
    "/etc",
    "/lib",
    "/lib/modules",
    "/lib64",
    "/sbin",
    "/usr",
    "/usr/lib/modules",
    "/usr/src",
    "/var",
    "/var/lib",
    "/var/log",
];
const KERNEL_DIRECTORIES: [&str; 3] = ["/dev", "/proc", "/sys"];
/// What programs share below these, such as the directory of a socket, groups its services like data.
const RUNTIME_DIRECTORIES: [&str; 4] = ["/run", "/tmp", "/var/run", "/var/tmp"];

/// Whether this name of a volume in the cluster's state is a path of a host.
#[must_use]
pub fn is_path(name: &str) -> bool {
    name.starts_with('/')
}

/// The name of a bind's source in the cluster's state: the path without `.` and needless slashes. None for a system directory,
/// and for a socket that the daemon provides.
#[must_use]
pub fn tracked_path(source: &str) -> Option<String> {
    let path: PathBuf = Path::new(source).components().filter(|part| *part != Component::CurDir).collect();
    let is_system = SYSTEM_DIRECTORIES.iter().chain(&RUNTIME_DIRECTORIES).any(|system| path == Path::new(system))
        || KERNEL_DIRECTORIES.iter().any(|system| path.starts_with(system));
    let is_tracked = is_path(source) && source.len() <= MAX_PATH_BYTES && !is_system && ApiSocket::of_source(source).is_none();
    is_tracked.then(|| path.to_string_lossy().into_owned())
}

/// Whether a reboot may remove this path of a host.
#[must_use]
pub fn is_runtime_path(path: &str) -> bool {
    RUNTIME_DIRECTORIES.iter().any(|runtime| Path::new(path).starts_with(runtime))
}

impl v1::BindMount {
    /// Its [`tracked_path`] in a numbered slot. None if it has other placeholders than those of the slot and of the service's name.
    #[must_use]
    pub fn path_in_slot(&self, service: &str, slot: u64) -> Option<String> {
        let mut parts = self.source.split("{{");
        let mut source = parts.next()?.to_owned();
        for part in parts {
            let (placeholder, rest) = part.split_once("}}")?;
            match placeholder.trim() {
                ".Task.Slot" => source += &slot.to_string(),
                ".Service.Name" => source += service,
                _ => return None,
            }
            source += rest;
        }
        tracked_path(&source)
    }
}

impl v1::ServiceSpec {
    /// The tracked paths that its numbered slots bind, each with whether the mount is read-only.
    pub fn bound_paths(&self) -> impl Iterator<Item = (String, bool)> {
        self.task.iter().filter(move |_| !self.mode().is_global()).flat_map(v1::TaskSpec::binds).flat_map(move |(mount, bind)| {
            let slots = if bind.source.contains("{{") { self.replicas.unwrap_or(1).clamp(1, MAX_REPORTED_SLOTS) } else { 1 };
            (1..=slots).filter_map(move |slot| Some((bind.path_in_slot(&self.name, slot)?, mount.read_only)))
        })
    }
}

impl v1::Task {
    /// The anonymous volumes in its stored status.
    #[must_use]
    pub fn anonymous_volumes(&self) -> &[v1::AnonymousVolume] {
        self.status.as_ref().map_or(&[][..], |status| &status.anonymous_volumes)
    }

    /// Those of them that it has changed.
    pub fn changed_volumes(&self) -> impl Iterator<Item = &v1::AnonymousVolume> {
        self.anonymous_volumes().iter().filter(|volume| volume.is_changed)
    }
}

impl v1::TaskSpec {
    /// Whether it has a named volume, a bind or a tmpfs at this path of its container, and so no anonymous volume.
    #[must_use]
    pub fn has_other_mount_at(&self, target: &str) -> bool {
        let is_anonymous = |mount: &v1::Mount| matches!(&mount.source, Some(v1::mount::Source::Volume(volume)) if volume.name.is_empty());
        let mut mounts = self.container.iter().flat_map(|container| &container.mounts);
        mounts.any(|mount| Path::new(&mount.target) == Path::new(target) && !is_anonymous(mount))
    }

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
    fn a_directory_below_a_temporary_one_is_tracked_but_may_vanish() {
        assert!(["/tmp/a", "/var/tmp/a", "/run/a"].iter().all(|path| tracked_path(path).is_some() && is_runtime_path(path)));
        assert!(tracked_path("/tmp").is_none() && tracked_path("/var/tmp").is_none() && !is_runtime_path("/tmpdata"));
    }

    #[test]
    fn a_path_is_tracked_if_all_tasks_of_a_slot_have_the_same() {
        for (source, expected) in [
            ("/srv/{{.Service.Name}}/{{ .Task.Slot }}/", Some("/srv/db/2")),
            ("/srv/{{.Task.ID}}", None),
            ("/srv/{{.Task.Slot", None),
            ("/var/run/docker.sock", None),
        ] {
            assert_eq!(v1::BindMount { source: source.into(), ..Default::default() }.path_in_slot("db", 2).as_deref(), expected);
        }
    }

    #[test]
    fn everything_below_a_scratch_directory_is_scratch() {
        assert!(is_scratch("/tmp") && is_scratch("/var/cache/nginx") && !is_scratch("/tmpdata") && !is_scratch("/var/lib/mysql"));
    }
}
