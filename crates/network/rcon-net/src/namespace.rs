//! Network namespaces kept by a file: made, entered and dropped. Never by fork, and never by moving a thread of the runtime:
//! each entry is a short-lived thread of its own.

use std::{
    fs::{self, File},
    io,
    path::Path,
    thread,
};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
    sys::statfs::statfs,
};

use crate::{NetError, link_up, sysctl, user_namespace};

/// `NSFS_MAGIC` in `include/uapi/linux/magic.h`.
const NSFS_MAGIC: i64 = 0x6e73_6673;

/// What a namespace is for, which decides how its interfaces behave before anything else is said about them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose<'path> {
    /// All overlays.
    Overlay,
    /// One container.
    Container {
        /// The user namespace that it belongs to; absent: the host's.
        users: Option<&'path Path>,
    },
}

/// Settings that interfaces inherit at birth in a container: addresses are handed out, never discovered; nobody asks for routers.
/// As in Docker, whoever runs inside may listen on any port and send pings: in a namespace of its own that harms nobody.
/// TCP tries smaller segments where large ones vanish (RFC 4821): between hosts that let no ping through, nothing else finds a narrow path.
const CONTAINER_DEFAULTS: [(&str, &str); 9] = [
    ("net/ipv4/ip_forward", "0"),
    ("net/ipv4/ip_unprivileged_port_start", "0"),
    ("net/ipv4/ping_group_range", "0 2147483647"),
    ("net/ipv4/tcp_mtu_probing", "1"),
    ("net/ipv6/conf/all/forwarding", "0"),
    ("net/ipv6/conf/default/accept_ra", "0"),
    ("net/ipv6/conf/default/accept_dad", "0"),
    ("net/ipv6/conf/default/dad_transmits", "0"),
    ("net/ipv6/conf/default/router_solicitations", "0"),
];

/// Makes a namespace and binds it to `path`, with its loopback up; there already: does nothing.
pub(crate) fn create(path: &Path, purpose: Purpose<'_>) -> Result<(), NetError> {
    if exists(path) {
        return Ok(());
    }
    let failed = |source| NetError::CreateNamespace { path: path.to_path_buf(), source };
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).map_err(failed)?;
    }
    File::create(path).map_err(failed)?;
    in_own_thread(|| {
        match purpose {
            Purpose::Container { users: Some(users) } => setns(user_namespace::network_namespace_of(users)?, CloneFlags::CLONE_NEWNET)?,
            _ => unshare(CloneFlags::CLONE_NEWNET)?,
        }
        if matches!(purpose, Purpose::Container { .. }) {
            let mut settings = sysctl::Batch::default();
            for (key, value) in CONTAINER_DEFAULTS {
                settings.write_if_present(key, value)?;
            }
        }
        link_up::loopback()?;
        // Last, so that a namespace that can be found is complete.
        mount(Some("/proc/thread-self/ns/net"), path, None::<&str>, MsFlags::MS_BIND, None::<&str>).map_err(io::Error::from)
    })
    .map_err(failed)
}

/// Drops the file and the namespace with it; not there: does nothing.
pub(crate) fn remove(path: &Path) -> Result<(), NetError> {
    let failed = |source| NetError::RemoveNamespace { path: path.to_path_buf(), source };
    // A crash may have left several mounts on one file.
    while exists(path) {
        umount2(path, MntFlags::MNT_DETACH).map_err(|errno| failed(errno.into()))?;
    }
    rcon_disk::ignore_missing(fs::remove_file(path)).map_err(failed)
}

/// Whether `path` holds a namespace.
pub(crate) fn exists(path: &Path) -> bool {
    statfs(path).is_ok_and(|stat| stat.filesystem_type().0 == NSFS_MAGIC)
}

/// Runs `work` in the namespace of `file`, in a thread of its own.
pub(crate) fn enter<T: Send>(file: &File, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    in_own_thread(|| {
        setns(file, CloneFlags::CLONE_NEWNET)?;
        work()
    })
}

/// Runs `work` in a new thread that ends with it, so that whatever it does to its namespaces is nobody else's.
pub(crate) fn in_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let spawned = thread::Builder::new().name("rcon-netns".into()).spawn_scoped(scope, work)?;
        spawned.join().unwrap_or_else(|_| Err(io::Error::other("a namespace's thread panicked")))
    })
}
