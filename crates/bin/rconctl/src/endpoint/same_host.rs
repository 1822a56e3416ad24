//! Whether the daemon behind a socket sees the files that this process sees.

use std::{fs, path::Path};

use tokio::net::UnixStream;

use crate::os::Os;

/// False for a socket that another program forwards, and from inside a container that has the socket mounted.
pub async fn is_daemon_here(socket: &Path) -> bool {
    let peer = UnixStream::connect(socket).await.and_then(|stream| stream.peer_cred());
    // A process outside this PID namespace has the id 0.
    let peer = peer.ok().and_then(|peer| Some((peer.pid().filter(|pid| *pid > 0)?, peer.uid())));
    let Some((pid, uid)) = peer.filter(|_| Os::CURRENT == Os::Linux) else { return false };
    // With `hidepid`, the processes of root cannot be examined.
    let Ok(name) = fs::read_to_string(format!("/proc/{pid}/comm")) else { return uid == 0 };
    // Unlike `/proc/PID/root`, this is readable for every user.
    let [own, daemons] = ["self".to_owned(), pid.to_string()].map(|pid| fs::read(format!("/proc/{pid}/mountinfo")).unwrap_or_default());
    name.trim_end() == "rcond" && root_mount(&String::from_utf8_lossy(&own)) == root_mount(&String::from_utf8_lossy(&daemons))
}

/// The device of the file system at `/`, and which of its directories that is (`proc_pid_mountinfo(5)`).
fn root_mount(mountinfo: &str) -> Option<(&str, &str)> {
    mountinfo.lines().rev().find_map(|line| {
        let mut fields = line.split(' ').skip(2);
        let (device, root, point) = (fields.next()?, fields.next()?, fields.next()?);
        (point == "/").then_some((device, root))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_mount_is_found_among_others() {
        let mounts = "22 1 8:1 /@ / rw shared:1 - btrfs /dev/sda1 rw\n23 22 0:5 / /proc rw - proc proc rw\n";
        assert_eq!(root_mount(mounts), Some(("8:1", "/@")));
    }

    #[tokio::test]
    async fn a_socket_of_another_program_is_not_the_daemons() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("rcond.sock");
        let _listener = tokio::net::UnixListener::bind(&socket).unwrap();
        assert!(!is_daemon_here(&socket).await);
    }
}
