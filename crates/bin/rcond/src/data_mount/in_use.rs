//! Refuses a copy of the data while containers still run on the original.
//!
//! Containers outlive the daemon and keep their mounts. A daemon that adopted them from a copy would lose what they write at their next
//! start.

use std::path::Path;

use rcon_disk::Replace;
use rcon_engine::{ReplacedFiles, find_replaced_files};
use rcon_types::{Failure, FailureKind};

use super::DataMount;

/// Marks a refused copy, which stays outdated after the containers have ended. No volume can have this name.
const OUTDATED: &str = "@outdated-copy";

/// `mounts` are those of [`DataMount::all`].
pub fn refuse_outdated_copy(mounts: &[DataMount; 2], run_dir: &Path) -> anyhow::Result<()> {
    let [data_dir, volumes] = mounts.each_ref().map(|mount| mount.directory.as_path());
    let replaced = find_replaced_files(data_dir, run_dir);
    if let users @ 1.. = replaced.len() {
        let directory = if replaced.contains(&ReplacedFiles::Container) { data_dir } else { volumes };
        // The refusal is the more useful error.
        let _ = Replace::file(&directory.join(OUTDATED)).write(b"");
        let directory = directory.display();
        let message =
            format!("files in `{directory}` were moved or replaced, but running containers ({users}) still write to the originals");
        let hint = "put the originals back, start rcond, stop the containers and rcond, and copy again; if the originals are lost, reboot";
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into());
    }
    let Some(copy) = [data_dir, volumes].into_iter().find(|path| path.join(OUTDATED).exists()) else { return Ok(()) };
    let message = format!("`{}` is a copy that lacks what containers wrote to the original afterwards", copy.display());
    let marker = copy.join(OUTDATED);
    let hint = format!("copy the original again unless it is lost, and then run `rm {}`", shlex::try_quote(&marker.to_string_lossy())?);
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into())
}
