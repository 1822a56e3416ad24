//! Which tasks this node has started, so that none runs twice.
//!
//! A started task has two empty files that are named after it. The one in the data directory survives a power loss; the one in the run
//! directory does not, which tells a reboot from a restart of the daemon.

use std::{
    fs::{self, File},
    io,
    path::PathBuf,
};

use rcon_session::file;
use rcon_types::TaskId;

/// Whether a task was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Started {
    /// Not by this node.
    Never,
    /// Since the host last booted.
    ThisBoot,
    /// Before that.
    EarlierBoot,
}

/// The markers of started tasks. Its methods block.
#[derive(Debug, Clone)]
pub struct StartMarkers {
    durable: PathBuf,
    volatile: PathBuf,
}

impl StartMarkers {
    /// The markers in a directory that survives a reboot and in one that does not.
    pub fn open(durable: PathBuf, volatile: PathBuf) -> io::Result<Self> {
        file::make_directory(&durable)?;
        fs::create_dir_all(&volatile)?;
        Ok(Self { durable, volatile })
    }

    /// All tasks that have a marker.
    pub fn tasks(&self) -> Vec<TaskId> {
        let entries = fs::read_dir(&self.durable).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
    }

    /// What the markers say of a task.
    pub fn get(&self, task: TaskId) -> Started {
        match self.paths(task).map(|path| path.exists()) {
            [false, _] => Started::Never,
            [true, true] => Started::ThisBoot,
            [true, false] => Started::EarlierBoot,
        }
    }

    /// Marks a task as started; on disk when this returns.
    pub fn set(&self, task: TaskId) -> io::Result<()> {
        let [durable, volatile] = self.paths(task);
        File::create(volatile)?;
        File::create(durable)?;
        File::open(&self.durable)?.sync_all()
    }

    /// Forgets a task.
    pub fn remove(&self, task: TaskId) -> io::Result<()> {
        self.paths(task).iter().try_for_each(|path| file::remove(path))
    }

    fn paths(&self, task: TaskId) -> [PathBuf; 2] {
        [&self.durable, &self.volatile].map(|directory| directory.join(task.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_remembered_across_a_restart_and_a_reboot_until_it_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let open = |run: &str| StartMarkers::open(directory.path().join("data"), directory.path().join(run)).unwrap();
        let task = TaskId::from_bytes([1; 16]);
        assert_eq!(open("run").get(task), Started::Never);
        open("run").set(task).unwrap();
        assert_eq!((open("run").get(task), open("run").tasks()), (Started::ThisBoot, vec![task]));
        assert_eq!(open("run-after-reboot").get(task), Started::EarlierBoot);
        open("run").remove(task).unwrap();
        assert_eq!(open("run").get(task), Started::Never);
    }
}
