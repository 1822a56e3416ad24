//! Where the cgroups of a process are: pure but for two files of `/proc`.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
};

/// The directory of a process' cgroup for a controller; with version 2 the same for all, and that of none. None where nobody controls that.
pub fn directory(pid: i32, controller: &str) -> Option<PathBuf> {
    let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    // Read only up to the match: the mounts of all containers follow, and the kernel formats each line on demand.
    let mounts = BufReader::with_capacity(1024, File::open("/proc/self/mountinfo").ok()?).split(b'\n');
    mounts.map_while(Result::ok).find_map(|line| locate(&cgroups, &String::from_utf8_lossy(&line), controller))
}

/// From `/proc/<pid>/cgroup` and mountinfo: the hierarchy of version 1 that has the controller, else version 2.
fn locate(cgroups: &str, mounts: &str, controller: &str) -> Option<PathBuf> {
    let path_of = |wanted: &str| {
        cgroups.lines().find_map(|line| {
            let mut fields = line.splitn(3, ':').skip(1);
            let controllers = fields.next()?;
            controllers.split(',').any(|name| name == wanted).then(|| fields.next()).flatten()
        })
    };
    match path_of(controller).filter(|_| !controller.is_empty()) {
        Some(path) => mounted(mounts, "cgroup", controller, path),
        None => mounted(mounts, "cgroup2", "", path_of("")?),
    }
}

/// Where a cgroup is mounted.
fn mounted(mounts: &str, kind: &str, controller: &str, path: &str) -> Option<PathBuf> {
    let has_controller = |options: &str| controller.is_empty() || options.split(',').any(|option| option == controller);
    let mut fitting = rcon_disk::mounts::parse(mounts).into_iter().filter(|mount| mount.kind == kind && has_controller(&mount.options));
    fitting.find_map(|mount| Some(mount.point.join(Path::new(path).strip_prefix(&mount.root).ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "31 25 0:27 / /sys/fs/cgroup/cpu rw shared:9 - cgroup cgroup rw,cpu\n\
        32 25 0:28 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
        33 25 0:29 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";

    #[test]
    fn a_cgroup_is_where_its_controller_is() {
        let hybrid = "4:memory:/rcon/x\n1:cpu:/rcon/x\n0::/\n";
        assert_eq!(locate(hybrid, MOUNTS, "memory"), Some("/sys/fs/cgroup/memory/rcon/x".into()));
        let unified = "0::/rcon/x\n";
        let mounts = "33 25 0:29 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n";
        for controller in ["memory", ""] {
            assert_eq!(locate(unified, mounts, controller), Some("/sys/fs/cgroup/rcon/x".into()));
        }
        let inside = "32 25 0:28 /rcon /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n";
        assert_eq!(locate(hybrid, inside, "memory"), Some("/sys/fs/cgroup/memory/x".into()));
        assert_eq!(locate(hybrid, "", "memory"), None);
    }
}
