//! What is left of a container's cgroups when its shim is gone: processes to kill, directories to remove.

use std::{
    fs, io,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use rcon_oci::{CgroupVersion, CgroupWrite};

use crate::{error::EngineError, limits::FREEZE_LOOK};

/// Directories of a cgroup, one a hierarchy.
pub(crate) fn directories(root: &Path, version: CgroupVersion, cgroup: &Path) -> Vec<PathBuf> {
    let relative = cgroup.strip_prefix("/").unwrap_or(cgroup);
    let hierarchies = match version {
        CgroupVersion::V2 => vec![root.to_owned()],
        CgroupVersion::V1 => fs::read_dir(root).into_iter().flatten().flatten().map(|entry| entry.path()).collect(),
    };
    hierarchies.into_iter().map(|hierarchy| hierarchy.join(relative)).filter(|dir| dir.is_dir()).collect()
}

/// Kills what is in a cgroup and in those below it, in any hierarchy. True when nothing was there.
pub(crate) fn kill_all(directories: &[PathBuf]) -> bool {
    let pids: Vec<i32> = directories.iter().flat_map(|dir| processes(dir)).collect();
    for pid in &pids {
        // 0 is a process of another pid namespace.
        if *pid > 1 {
            let _ = kill(Pid::from_raw(*pid), Signal::SIGKILL);
        }
    }
    pids.is_empty()
}

/// The processes in a cgroup and in those below it, each once.
pub(crate) fn pids(directories: &[PathBuf]) -> Vec<i32> {
    let mut pids: Vec<i32> = directories.iter().flat_map(|dir| processes(dir)).collect();
    pids.sort_unstable();
    pids.dedup();
    pids
}

/// Removes cgroups that nothing is in any more; what is not there is no error.
pub(crate) fn remove(directories: &[PathBuf]) -> io::Result<()> {
    directories.iter().try_for_each(|dir| remove_tree(dir))
}

/// Removes cgroups whose processes are exiting. Blocks.
#[allow(clippy::disallowed_methods, reason = "version 1 has no event for an empty cgroup")]
pub(crate) fn remove_when_empty(directories: &[PathBuf], timeout: Duration) -> io::Result<()> {
    const RETRY: Duration = Duration::from_millis(10);
    let deadline = Instant::now() + timeout;
    loop {
        match remove(directories) {
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy && Instant::now() < deadline => thread::sleep(RETRY),
            outcome => return outcome,
        }
    }
}

/// The file that freezes a cgroup, with its words for frozen and not: version 1 has a hierarchy for that, version 2 a file in each cgroup.
fn freezer(directories: &[PathBuf]) -> Option<(PathBuf, [&'static str; 2])> {
    let file = |name: &str| directories.iter().map(|dir| dir.join(name)).find(|file| file.exists());
    let v1 = file("freezer.state").map(|file| (file, ["THAWED", "FROZEN"]));
    v1.or_else(|| Some((file("cgroup.freeze")?, ["0", "1"])))
}

/// Whether a cgroup's processes are frozen: all of them, and not only told to be.
pub(crate) fn is_frozen(directories: &[PathBuf]) -> bool {
    let Some((file, [_, frozen])) = freezer(directories) else { return false };
    // Version 2 says in its own file only what was asked for (cgroup-v2.rst, "cgroup.events").
    match fs::read_to_string(file.with_file_name("cgroup.events")) {
        Ok(events) if file.ends_with("cgroup.freeze") => events.lines().any(|line| line == "frozen 1"),
        _ => fs::read_to_string(file).is_ok_and(|text| text.trim() == frozen),
    }
}

/// Freezes a cgroup's processes, or lets them go on, and waits until it is so. False when it took too long: then they go on, for half frozen
/// they would hear neither signals nor who thaws them. Blocks.
#[allow(clippy::disallowed_methods, reason = "version 1 tells nobody when it is done")]
pub(crate) fn freeze(directories: &[PathBuf], frozen: bool, patience: Duration) -> io::Result<bool> {
    let deadline = Instant::now() + patience;
    loop {
        set_frozen(directories, frozen)?;
        if is_frozen(directories) == frozen {
            return Ok(true);
        }
        if Instant::now() >= deadline {
            break;
        }
        thread::sleep(FREEZE_LOOK);
    }
    if frozen {
        set_frozen(directories, false)?;
    }
    Ok(false)
}

/// Tells a cgroup's processes to freeze, or to go on.
pub(crate) fn set_frozen(directories: &[PathBuf], frozen: bool) -> io::Result<()> {
    let (file, words) = freezer(directories).ok_or(io::ErrorKind::NotFound)?;
    fs::write(file, words[usize::from(frozen)])
}

/// Writes limits into a cgroup's files, all or none: where the kernel refuses one, those before it are taken back.
pub(crate) fn apply(root: &Path, version: CgroupVersion, cgroup: &Path, writes: &[CgroupWrite]) -> Result<(), EngineError> {
    let relative = cgroup.strip_prefix("/").unwrap_or(cgroup);
    let mut undo: Vec<(PathBuf, String)> = Vec::new();
    for write in writes {
        let dir = match version {
            CgroupVersion::V1 => root.join(write.controller).join(relative),
            CgroupVersion::V2 => root.join(relative),
        };
        let usual = (dir.join(write.file), &write.value);
        let (path, value) = match &write.otherwise {
            Some((file, value)) if !usual.0.exists() => (dir.join(file), value),
            _ => usual,
        };
        let before = fs::read_to_string(&path).unwrap_or_default();
        if let Err(source) = put(&path, value) {
            for (path, before) in undo.iter().rev() {
                // It was accepted a moment ago.
                let _ = put(path, before.trim());
            }
            return Err(EngineError::Limit { file: path, value: value.clone(), source });
        }
        undo.push((path, before));
    }
    Ok(())
}

/// A cgroup's files are there or not; none is made.
fn put(path: &Path, value: &str) -> io::Result<()> {
    io::Write::write_all(&mut fs::OpenOptions::new().write(true).open(path)?, value.as_bytes())
}

fn processes(dir: &Path) -> Vec<i32> {
    let own = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    let own = own.lines().filter_map(|line| line.parse().ok());
    let below = children(dir);
    own.chain(below.iter().flat_map(|child| processes(child))).collect()
}

/// A cgroup is removed by rmdir(2) alone; its files cannot be.
fn remove_tree(dir: &Path) -> io::Result<()> {
    children(dir).iter().try_for_each(|child| remove_tree(child))?;
    rcon_disk::ignore_missing(fs::remove_dir(dir))
}

fn children(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_version_has_its_own_file_for_freezing() {
        let root = tempfile::tempdir().unwrap();
        let directories = [root.path().join("memory"), root.path().join("freezer")];
        directories.iter().for_each(|dir| fs::create_dir(dir).unwrap());
        assert!(set_frozen(&directories, true).is_err() && !is_frozen(&directories));
        for (file, frozen, thawed) in [("memory/cgroup.freeze", "1", "0"), ("freezer/freezer.state", "FROZEN", "THAWED")] {
            let file = root.path().join(file);
            fs::write(&file, "").unwrap();
            set_frozen(&directories, true).unwrap();
            assert_eq!((fs::read_to_string(&file).unwrap().as_str(), is_frozen(&directories)), (frozen, true));
            set_frozen(&directories, false).unwrap();
            assert_eq!((fs::read_to_string(&file).unwrap().as_str(), is_frozen(&directories)), (thawed, false));
        }
    }

    #[test]
    fn what_does_not_freeze_in_time_goes_on() {
        let root = tempfile::tempdir().unwrap();
        let [file, events] = ["cgroup.freeze", "cgroup.events"].map(|name| root.path().join(name));
        fs::write(&file, "0").unwrap();
        let directories = [root.path().to_owned()];
        for (events_say, outcome, left) in [("populated 1\nfrozen 0\n", false, "0"), ("populated 1\nfrozen 1\n", true, "1")] {
            fs::write(&events, events_say).unwrap();
            assert_eq!(freeze(&directories, true, Duration::from_millis(5)).unwrap(), outcome);
            assert_eq!(fs::read_to_string(&file).unwrap(), left);
        }
    }

    #[test]
    fn limits_are_written_all_or_none() {
        let root = tempfile::tempdir().unwrap();
        for (file, value) in [("memory/rcon/a/memory.limit_in_bytes", "100\n"), ("blkio/rcon/a/blkio.weight", "500\n")] {
            fs::create_dir_all(root.path().join(file).parent().unwrap()).unwrap();
            fs::write(root.path().join(file), value).unwrap();
        }
        let write = |controller, file, value: &str| CgroupWrite { controller, file, value: value.into(), otherwise: None };
        let weight = CgroupWrite { otherwise: Some(("blkio.weight", "300".into())), ..write("blkio", "blkio.bfq.weight", "300") };
        let memory = write("memory", "memory.limit_in_bytes", "200");
        let read = |file: &str| fs::read_to_string(root.path().join(file)).unwrap().trim().to_owned();
        let limit = |writes: &[CgroupWrite]| apply(root.path(), CgroupVersion::V1, Path::new("/rcon/a"), writes);
        limit(&[memory.clone(), weight]).unwrap();
        assert_eq!((read("memory/rcon/a/memory.limit_in_bytes"), read("blkio/rcon/a/blkio.weight")), ("200".into(), "300".into()));
        let error = limit(&[write("memory", "memory.limit_in_bytes", "999"), write("pids", "pids.max", "5")]).unwrap_err();
        assert!(error.to_string().contains("pids.max"), "{error}");
        assert_eq!(read("memory/rcon/a/memory.limit_in_bytes"), "200");
    }

    #[test]
    fn a_cgroup_is_found_in_every_hierarchy_and_removed_with_those_below() {
        let root = tempfile::tempdir().unwrap();
        for path in ["memory/rcon/a/inner", "pids/rcon/a", "cpu"] {
            fs::create_dir_all(root.path().join(path)).unwrap();
        }
        let found = directories(root.path(), CgroupVersion::V1, Path::new("/rcon/a"));
        assert_eq!(found.len(), 2);
        assert!(kill_all(&found));
        remove(&found).unwrap();
        remove(&found).unwrap();
        assert!(root.path().join("memory/rcon").is_dir() && !root.path().join("memory/rcon/a").exists());
        assert!(directories(root.path(), CgroupVersion::V2, Path::new("/rcon/a")).is_empty());
    }
}
