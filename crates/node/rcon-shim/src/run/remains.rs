//! Processes that outlive their container's first one: those of a PID namespace that is not its own.

use std::{
    fs,
    path::{Path, PathBuf},
};

use nix::{
    poll::{PollTimeout, poll},
    sys::signal::{Signal, kill},
    unistd::Pid,
};

/// How often is looked whether all have gone; a killed process takes a moment, and may have made others.
const ROUNDS: u32 = 100;

/// Pause between two looks.
const PAUSE_MS: u8 = 1;

/// Kills all that is in a container's cgroup. Of a container with processes of its own the kernel has done that already.
pub fn kill_all(id: &str, cgroup: &Path) {
    // Where memory is not controlled, what was found is the cgroup of whoever started us.
    if !cgroup.ends_with(id) {
        return;
    }
    for _ in 0..ROUNDS {
        let left = processes(cgroup);
        if left.is_empty() {
            return;
        }
        for pid in left {
            let _ = kill(pid, Signal::SIGKILL);
        }
        let _ = poll(&mut [], PollTimeout::from(PAUSE_MS));
    }
}

/// Those of the cgroups below it, too: a container may make some.
fn processes(cgroup: &Path) -> Vec<Pid> {
    let text = fs::read_to_string(cgroup.join("cgroup.procs")).unwrap_or_default();
    // 0 is a process that we cannot name, and to kill(2) it is ourselves.
    let own = text.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid > 1).map(Pid::from_raw);
    let below = fs::read_dir(cgroup).into_iter().flatten().flatten();
    let below: Vec<PathBuf> = below.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect();
    own.chain(below.iter().flat_map(|cgroup| processes(cgroup))).collect()
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command};

    use super::*;

    fn lives(child: &mut Child) -> bool {
        child.try_wait().unwrap().is_none()
    }

    #[test]
    fn only_a_containers_own_cgroup_is_cleared() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = Command::new("sleep").arg("1000").spawn().unwrap();
        let cgroup = |name: &str| {
            let cgroup = dir.path().join(name);
            fs::create_dir(&cgroup).unwrap();
            fs::write(cgroup.join("cgroup.procs"), format!("{}\n", child.id())).unwrap();
            cgroup
        };
        let [daemons, own] = ["daemon", "0123abcd"].map(cgroup);
        kill_all("0123abcd", &daemons);
        assert!(lives(&mut child));
        kill_all("0123abcd", &own);
        assert!(!child.wait().unwrap().success());
    }
}
