//! Refuses a copy of the data while containers still run on the original.
//!
//! Containers outlive the daemon and keep their mounts. A daemon that adopted them from a copy would lose what they write at their next
//! start. A file in the run directory has the device and inode of each directory that the last daemon used. A reboot removes it.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::Context;
use rcon_disk::Replace;
use rcon_types::{Failure, FailureKind};

use super::{DataMount, record};

/// Marks a refused copy, which stays outdated after the containers have ended. No volume can have this name.
const OUTDATED: &str = "@outdated-copy";

/// That file. It has a line for each of [`DataMount::all`].
pub struct InUse<'a> {
    run_dir: &'a Path,
}

impl<'a> InUse<'a> {
    pub fn of(run_dir: &'a Path) -> Self {
        Self { run_dir }
    }

    pub fn check(&self, mounts: &[DataMount; 2]) -> anyhow::Result<()> {
        if let Some((directory, users @ 1..)) = self.find_replaced(mounts) {
            // The refusal is the more useful error.
            let _ = Replace::file(&directory.join(OUTDATED)).write(b"");
            let directory = directory.display();
            let message = format!("`{directory}` was moved or replaced, but running containers ({users}) still write to the original");
            let hint = "put the original back, start rcond, stop the containers and rcond, and copy again; if the original is lost, reboot";
            return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into());
        }
        let Some(copy) = mounts.iter().map(|mount| &mount.directory).find(|path| path.join(OUTDATED).exists()) else { return Ok(()) };
        let message = format!("`{}` is a copy that lacks what containers wrote to the original afterwards", copy.display());
        let marker = copy.join(OUTDATED);
        let hint = format!("copy the original again unless it is lost, and then run `rm {}`", shlex::try_quote(&marker.to_string_lossy())?);
        Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into())
    }

    /// The outermost directory that is not the one of the last daemon, and the number of containers that use the original.
    fn find_replaced<'m>(&self, mounts: &'m [DataMount; 2]) -> Option<(&'m Path, usize)> {
        let used = fs::read_to_string(self.path()).ok()?;
        let (replaced, _) =
            mounts.iter().zip(used.lines()).find(|(mount, line)| identify(&mount.directory).ok().as_deref() != Some(line))?;
        let data_dir = &mounts[0].directory;
        let running = rcon_engine::running_containers(data_dir, self.run_dir);
        Some((&replaced.directory, running.iter().filter(|container| container.has_volumes || replaced.directory == *data_dir).count()))
    }

    /// The caller must hold the data directory's lock.
    pub fn update(&self, mounts: &[DataMount; 2]) -> anyhow::Result<()> {
        let path = self.path();
        // If the write fails, an outdated note must not stay.
        record::remove(&path)?;
        let watches = mounts.iter().map_while(|mount| mount.watch.as_ref());
        let lines: io::Result<Vec<String>> = watches.map(|watch| identify(&watch.original_path())).collect();
        let written = lines.and_then(|lines| Replace::file(&path).synced(false).write(lines.join("\n").as_bytes()));
        written.with_context(|| format!("could not write `{}`", path.display()))
    }

    fn path(&self) -> PathBuf {
        self.run_dir.join("directories-in-use")
    }
}

fn identify(directory: &Path) -> io::Result<String> {
    fs::metadata(directory).map(|found| format!("{}:{}", found.dev(), found.ino()))
}
