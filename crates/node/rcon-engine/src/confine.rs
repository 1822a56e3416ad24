//! From what was asked of a container's confinement to what the runtime is told, on this host and now.

use std::path::{Path, PathBuf};

use rcon_oci::{ContainerSpec, IpcNamespace, Namespace, PidNamespace, SharedMemory, user::resolve_group};

use crate::{device, error::EngineError, limits::ACCOUNT_FILE_BYTES, record::ContainerRecord, rootfs::RootFs};

/// What a container shares with others that run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Joined {
    /// The first process of the container whose processes it sees.
    pub(crate) pid: Option<u32>,
    /// The first process of the container whose IPC namespace it joins.
    pub(crate) ipc: Option<u32>,
    /// The file system that is `/dev/shm` of several.
    pub(crate) shm: Option<PathBuf>,
}

/// Puts a record's confinement into its specification.
pub(crate) fn confine(
    specification: &mut ContainerSpec,
    record: &ContainerRecord,
    joined: &Joined,
    root: &RootFs,
) -> Result<(), EngineError> {
    let wanted = &record.security;
    let of_process = |pid: Option<u32>, name: &str| match pid {
        Some(pid) => Namespace::Path(format!("/proc/{pid}/ns/{name}").into()),
        None => Namespace::New,
    };
    specification.pid = if wanted.pid == PidNamespace::Host { Namespace::Host } else { of_process(joined.pid, "pid") };
    specification.ipc = if wanted.ipc == IpcNamespace::Host { Namespace::Host } else { of_process(joined.ipc, "ipc") };
    specification.uts = if wanted.uts_host { Namespace::Host } else { Namespace::New };
    specification.cgroup_namespace = wanted.cgroup_namespace;
    specification.labels.extend(wanted.annotations.clone());
    specification.shm = match (&wanted.ipc, &joined.shm) {
        (IpcNamespace::None, _) => SharedMemory::None,
        (_, Some(path)) => SharedMemory::Shared(path.clone()),
        (_, None) => SharedMemory::Own { size_bytes: wanted.shm_size_bytes },
    };
    specification.user.additional_gids.extend(groups(root, &wanted.group_add)?);
    specification.root.read_only = wanted.read_only;
    specification.privileged = wanted.privileged;
    specification.capabilities = wanted.capabilities.clone();
    specification.no_new_privileges = wanted.no_new_privileges;
    specification.seccomp = wanted.seccomp.clone();
    specification.apparmor.clone_from(&wanted.apparmor);
    specification.system_paths_unconfined = wanted.system_paths_unconfined;
    specification.oom_score_adj = wanted.oom_score_adj;
    specification.umask = wanted.umask;
    specification.limits.clone_from(&wanted.limits);
    specification.sysctls.clone_from(&wanted.sysctls);
    specification.device_rules.clone_from(&wanted.device_rules);
    device::add_to(specification, wanted)?;
    specification.resources = record.resources.clone();
    Ok(())
}

/// The numbers of further groups, by the image's `/etc/group`.
pub(crate) fn groups(root: &RootFs, wanted: &[String]) -> Result<Vec<u32>, EngineError> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let text = root.read_text("etc/group", ACCOUNT_FILE_BYTES).map_err(EngineError::io("read the image's", "etc/group"))?;
    let number =
        |name: &String| resolve_group(name, &text).map_err(|error| EngineError::Invalid { what: "group", reason: error.to_string() });
    wanted.iter().map(number).collect()
}

/// The cgroup of a container: below its own parent, which is below the daemon's unless it begins at the root.
pub(crate) fn cgroup(record: &ContainerRecord, daemons: &Path) -> PathBuf {
    // Joining an absolute path takes it alone.
    let parent = record.security.cgroup_parent.as_ref().map_or_else(|| daemons.to_owned(), |own| daemons.join(own));
    parent.join(record.id.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn a_cgroup_is_below_the_daemons_or_wherever_it_is_to_be() {
        let mut record = record(7, "c");
        let id = record.id.to_string();
        for (own, expected) in [(None, "/rcon/"), (Some("batch"), "/rcon/batch/"), (Some("/batch"), "/batch/")] {
            record.security.cgroup_parent = own.map(PathBuf::from);
            assert_eq!(cgroup(&record, Path::new("/rcon")), Path::new(&format!("{expected}{id}")));
        }
    }

    #[test]
    fn groups_are_named_by_the_image_or_by_number() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("etc")).unwrap();
        std::fs::write(dir.path().join("etc/group"), "audio:x:29:\n").unwrap();
        let root = RootFs::open(dir.path()).unwrap();
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        assert_eq!(groups(&root, &names(&["audio", "4242"])).unwrap(), [29, 4242]);
        assert!(groups(&root, &names(&["video"])).is_err());
    }
}
