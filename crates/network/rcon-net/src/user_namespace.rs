//! The user namespace of containers whose root is nobody on the host, kept by a file, and network namespaces that belong to it: only there
//! may a container's root do to its network what it may elsewhere.
//!
//! The kernel lets a process with more than one thread into no other user namespace (setns(2)), so each is made by a child that does
//! nothing else.
#![allow(unsafe_code)]

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::fs::DirBuilderExt,
    },
    path::{Path, PathBuf},
};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
    sys::wait::waitpid,
    unistd::{ForkResult, Pid, fork, pipe2},
};
use rcon_types::id_map::{HostIds, IdMap};

use crate::{NetError, namespace};

/// The namespace with these ids, by the file that holds it; made where it is not there. One of other ids goes, but for the containers in it.
///
/// # Errors
/// When the kernel refuses.
pub fn user_namespace(run_dir: &Path, ids: IdMap) -> Result<PathBuf, NetError> {
    let directory = run_dir.join("userns");
    let path = directory.join(format!("{}.{}.{}", ids.users.first, ids.groups.first, ids.users.count));
    let failed = |source| NetError::CreateNamespace { path: path.clone(), source };
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(failed)?;
    for other in fs::read_dir(&directory).map_err(failed)?.flatten().map(|entry| entry.path()).filter(|other| *other != path) {
        while namespace::exists(&other) {
            umount2(&other, MntFlags::MNT_DETACH).map_err(|errno| failed(errno.into()))?;
        }
        fs::remove_file(&other).map_err(failed)?;
    }
    if !namespace::exists(&path) {
        File::create(&path).map_err(failed)?;
        make(&path, ids).map_err(failed)?;
    }
    Ok(path)
}

fn make(path: &Path, ids: IdMap) -> io::Result<()> {
    in_child(
        || unshare(CloneFlags::CLONE_NEWUSER),
        |child| {
            let line = |ids: HostIds| format!("0 {} {}", ids.first, ids.count);
            fs::write(format!("/proc/{child}/uid_map"), line(ids.users))?;
            fs::write(format!("/proc/{child}/gid_map"), line(ids.groups))?;
            let none = None::<&str>;
            Ok(mount(Some(format!("/proc/{child}/ns/user").as_str()), path, none, MsFlags::MS_BIND, none)?)
        },
    )
}

/// A new network namespace that belongs to a user namespace.
pub(crate) fn network_namespace_of(owner: &Path) -> io::Result<File> {
    let owner = File::open(owner)?;
    in_child(
        || {
            setns(&owner, CloneFlags::CLONE_NEWUSER)?;
            unshare(CloneFlags::CLONE_NEWNET)
        },
        |child| File::open(format!("/proc/{child}/ns/net")),
    )
}

/// Has a child enter namespaces, and works on it while it waits there.
fn in_child<T>(enter: impl Fn() -> nix::Result<()>, work: impl FnOnce(Pid) -> io::Result<T>) -> io::Result<T> {
    let (outcome, told) = pipe2(nix::fcntl::OFlag::O_CLOEXEC)?;
    let (waits, release): (OwnedFd, OwnedFd) = pipe2(nix::fcntl::OFlag::O_CLOEXEC)?;
    // SAFETY: the child makes system calls alone, on what was made before the fork: it takes no lock and no memory, and never returns.
    match unsafe { fork() }? {
        // SAFETY: the descriptors are open, and the buffers as long as is said.
        ForkResult::Child => unsafe {
            // Its own end would keep it from seeing that ours has gone.
            libc::close(release.as_raw_fd());
            let errno = match enter() {
                Ok(()) => 0_u8,
                Err(errno) => errno as i32 as u8,
            };
            libc::write(told.as_raw_fd(), (&raw const errno).cast(), 1);
            libc::read(waits.as_raw_fd(), [0_u8].as_mut_ptr().cast(), 1);
            libc::_exit(0)
        },
        ForkResult::Parent { child } => {
            drop(told);
            let mut errno = [0];
            let entered = File::from(outcome).read_exact(&mut errno).and_then(|()| match errno[0] {
                0 => Ok(()),
                errno => Err(io::Error::from_raw_os_error(errno.into())),
            });
            let worked = entered.and_then(|()| work(child));
            // It may be gone already.
            let _ = File::from(release).write_all(&[0]);
            let _ = waitpid(child, None);
            worked
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn owner_of(network: &File) -> u64 {
        // SAFETY: NS_GET_USERNS (ioctl_ns(2)) has no argument and returns a new descriptor.
        let owner = unsafe { libc::ioctl(network.as_raw_fd(), 0xb701) };
        assert!(owner >= 0, "{}", io::Error::last_os_error());
        let inode = fs::metadata(format!("/proc/self/fd/{owner}")).unwrap().ino();
        // SAFETY: ours, and nobody else has seen it.
        unsafe { libc::close(owner) };
        inode
    }

    #[test]
    fn a_network_belongs_to_the_users_of_its_container() {
        if !nix::unistd::geteuid().is_root() {
            eprintln!("SKIPPED: namespaces with ids of others need root");
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let ids = |first| HostIds { first, count: 65_536 };
        let path = user_namespace(dir.path(), IdMap { users: ids(100_000), groups: ids(200_000) }).unwrap();
        let inode = fs::metadata(&path).unwrap().ino();
        assert_eq!(user_namespace(dir.path(), IdMap { users: ids(100_000), groups: ids(200_000) }).unwrap(), path);
        assert_eq!(fs::metadata(&path).unwrap().ino(), inode, "it is kept");
        assert_eq!(owner_of(&network_namespace_of(&path).unwrap()), inode);
        let other = user_namespace(dir.path(), IdMap { users: ids(300_000), groups: ids(300_000) }).unwrap();
        assert!(!path.exists() && namespace::exists(&other));
        umount2(&other, MntFlags::MNT_DETACH).unwrap();
    }
}
