//! The two locks that `useradd` and `usermod` hold while they change a file in `/etc` (`commonio_lock` in shadow's `lib/commonio.c`).
//!
//! The first is that of lckpwdf(3), a record lock on `.pwd.lock`. The second is `FILE.lock`, which holds its owner's process id, and is
//! created by a hard link so that it is never seen empty.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use nix::{
    errno::Errno,
    fcntl::{FcntlArg, fcntl},
    libc,
    sys::signal::kill,
    unistd::Pid,
};
use rcon_disk::Replace;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Holds both locks until it is dropped.
#[derive(Debug)]
pub struct ShadowLock {
    path: PathBuf,
    _database: File,
}

impl ShadowLock {
    /// Locks `file`, and blocks for up to `timeout` while another process has a lock.
    pub fn acquire(file: &Path, timeout: Duration) -> anyhow::Result<Self> {
        let deadline = Instant::now() + timeout;
        let path = file.with_file_name(".pwd.lock");
        let opened = File::options().write(true).create(true).truncate(false).mode(0o600).open(&path);
        let database = opened.with_context(|| format!("could not open `{}`", path.display()))?;
        wait(&path, deadline, &|| try_record_lock(&database))?;

        let pid = Pid::this();
        let (own, path) = (file.with_added_extension(pid.to_string()), file.with_added_extension("lock"));
        // Synced: shadow never takes over a lock that a power loss has left empty.
        Replace::file(&own).write(format!("{pid}\0").as_bytes()).with_context(|| format!("could not write `{}`", own.display()))?;
        let linked = wait(&path, deadline, &|| try_link(&own, &path));
        drop(fs::remove_file(&own));
        linked.map(|()| Self { path, _database: database })
    }
}

impl Drop for ShadowLock {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.path));
    }
}

#[expect(clippy::disallowed_methods, reason = "neither lock can be awaited with a deadline")]
fn wait(path: &Path, deadline: Instant, attempt: &dyn Fn() -> io::Result<bool>) -> anyhow::Result<()> {
    while !attempt().with_context(|| format!("could not lock `{}`", path.display()))? {
        ensure!(
            Instant::now() < deadline,
            "another program, such as useradd, holds `{}`: start rcond again when it has finished",
            path.display()
        );
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn try_record_lock(file: &File) -> io::Result<bool> {
    let whole = libc::flock { l_type: libc::F_WRLCK as _, l_whence: libc::SEEK_SET as _, l_start: 0, l_len: 0, l_pid: 0 };
    match fcntl(file, FcntlArg::F_OFD_SETLK(&whole)) {
        Ok(_) => Ok(true),
        Err(Errno::EAGAIN | Errno::EACCES) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

fn try_link(own: &Path, lock: &Path) -> io::Result<bool> {
    if let Ok(text) = fs::read_to_string(lock) {
        let owner = text.trim_end_matches(['\0', '\n']).parse().ok().filter(|pid| *pid > 0).map(Pid::from_raw);
        let owner = owner.ok_or_else(|| io::Error::other("it has no process id: remove it if no program is changing the host's users"))?;
        // Under the record lock, this process's own id can only be left from an earlier process.
        if owner == Pid::this() || kill(owner, None) == Err(Errno::ESRCH) {
            drop(fs::remove_file(lock));
        }
    }
    match fs::hard_link(own, lock) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
        linked => linked.map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_in_use_is_respected_and_a_stale_one_is_taken_over() {
        let etc = tempfile::tempdir().unwrap();
        let lock = etc.path().join("subuid.lock");
        let acquire = || ShadowLock::acquire(&etc.path().join("subuid"), Duration::ZERO).map_err(|error| format!("{error:#}"));
        for (owner, message) in [(format!("{}\0", Pid::parent()), "another program"), (String::new(), "no process id")] {
            fs::write(&lock, &owner).unwrap();
            assert!(acquire().unwrap_err().contains(message));
            assert_eq!(fs::read_to_string(&lock).unwrap(), owner);
        }
        for stale in [i32::MAX, Pid::this().as_raw()] {
            fs::write(&lock, format!("{stale}\0")).unwrap();
            let _held = acquire().unwrap();
            assert_eq!(fs::read_to_string(&lock).unwrap(), format!("{}\0", Pid::this()));
            assert!(acquire().unwrap_err().contains(".pwd.lock"));
        }
        assert_eq!(fs::read_dir(etc.path()).unwrap().count(), 1, "only .pwd.lock stays");
    }
}
