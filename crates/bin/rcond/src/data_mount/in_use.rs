//! Refuses a copy of the data while containers still run on the original.
//!
//! Containers outlive the daemon and keep their mounts. A daemon that adopted them from a copy would lose what they write at their next
//! start. The run directory notes which directories the last daemon used, so the note ends with the containers at a reboot.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::Context;
use rcon_types::{Failure, FailureKind};

use super::{DataMount, record};

/// The note. It has a line for each of [`DataMount::all`], with its device and inode.
pub struct InUse<'a> {
    run_dir: &'a Path,
}

impl<'a> InUse<'a> {
    pub fn of(run_dir: &'a Path) -> Self {
        Self { run_dir }
    }

    pub fn check(&self, mounts: &[DataMount; 2]) -> anyhow::Result<()> {
        let noted = fs::read_to_string(self.path()).unwrap_or_default();
        let is_replaced = |(mount, line): &(&DataMount, &str)| identify(&mount.directory).ok().as_deref() != Some(line);
        let Some((replaced, _)) = mounts.iter().zip(noted.lines()).find(is_replaced) else { return Ok(()) };
        let count = rcon_engine::running_containers(&mounts[0].directory, self.run_dir).len();
        if count == 0 {
            return Ok(());
        }
        let directory = replaced.directory.display();
        let message = format!("`{directory}` was moved or replaced, but running containers ({count}) still write to the original");
        let hint = "put the original back, start rcond, stop the containers and rcond, and copy again; if the original is lost, reboot";
        Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into())
    }

    /// The caller must hold the data directory's lock.
    pub fn update(&self, mounts: &[DataMount; 2]) -> anyhow::Result<()> {
        let path = self.path();
        // If the write fails, an outdated note must not stay.
        record::remove(&path)?;
        let watches = mounts.iter().map_while(|mount| mount.watch.as_ref());
        let lines: io::Result<Vec<String>> = watches.map(|watch| identify(&watch.original_path())).collect();
        let written = lines.and_then(|lines| rcon_disk::Replace::file(&path).synced(false).write(lines.join("\n").as_bytes()));
        written.with_context(|| format!("could not write `{}`", path.display()))
    }

    fn path(&self) -> PathBuf {
        self.run_dir.join("directories-in-use")
    }
}

fn identify(directory: &Path) -> io::Result<String> {
    fs::metadata(directory).map(|found| format!("{}:{}", found.dev(), found.ino()))
}
