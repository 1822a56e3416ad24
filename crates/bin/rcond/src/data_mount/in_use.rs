//! Refuses a copy of the data while containers still run on the original.
//!
//! Containers outlive the daemon and keep their mounts. A daemon that adopted them from a copy would lose what they write at their next
//! start. The copy stays outdated after they have ended, so a file in the data directory identifies it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, SystemTime},
};

use nix::sys::statvfs::statvfs;
use rcon_disk::Replace;
use rcon_engine::{ReplacedFile, find_replaced_files};
use rcon_types::{Failure, FailureKind};

/// Has [`Copies`] as JSON. Entries stay when the original is put back, in case the copy returns.
const OUTDATED: &str = "@outdated-copy";

/// How long to wait for the search's next finding or its end. It can reach a container's NFS or FUSE mount.
const DEADLINE: Duration = Duration::from_secs(10);

/// The files of refused copies, by their paths in the data directory.
type Copies = BTreeMap<PathBuf, Identity>;

/// The file system's id, which tells snapshots apart, the inode number and the birth time.
type Identity = (Option<u64>, u64, Option<SystemTime>);

pub fn refuse_outdated_copy(data_dir: &Path, run_dir: &Path) -> anyhow::Result<()> {
    let list = data_dir.join(OUTDATED);
    let mut copies: Copies = fs::read(&list).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
    let replaced = find_with_deadline(data_dir, run_dir)?;
    if let Some(directory) = outermost(data_dir, replaced.iter().map(|file| &file.path)) {
        // If the original is gone, the copy is the best that is left.
        let outdated = replaced.iter().filter(|file| !file.is_original_deleted);
        copies.extend(outdated.filter_map(|file| Some((file.path.clone(), identify(&data_dir.join(&file.path))?))));
        // The refusal is the more useful error.
        let _ = Replace::file(&list).write(&serde_json::to_vec(&copies)?);
        let names: BTreeSet<&str> = replaced.iter().map(|file| file.container.as_str()).collect();
        let or_set = if directory == data_dir { " or set data_dir to it" } else { "" };
        let (directory, names) = (directory.display(), Vec::from_iter(names).join(", "));
        let message = format!("`{directory}` was moved or replaced, but running containers ({names}) still write to the original");
        let hint = format!(
            "put the original back{or_set}, start rcond, stop the containers and rcond, and copy again; if the original is lost, reboot"
        );
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into());
    }
    copies.retain(|path, copy| identify(&data_dir.join(path)) == Some(*copy));
    let Some(copy) = outermost(data_dir, copies.keys()) else { return Ok(()) };
    let message = format!("`{}` is a copy that lacks what containers wrote to the original afterwards", copy.display());
    let hint = format!("copy the original again unless it is lost, and then run `rm {}`", shlex::try_quote(&list.to_string_lossy())?);
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into())
}

/// Returns what was found until the search ended or hung. A system call cannot be cancelled, so it has its own thread.
fn find_with_deadline(data_dir: &Path, run_dir: &Path) -> anyhow::Result<Vec<ReplacedFile>> {
    let (data_dir, run_dir) = (data_dir.to_owned(), run_dir.to_owned());
    let (sender, receiver) = mpsc::sync_channel(0);
    thread::Builder::new().spawn(move || find_replaced_files(&data_dir, &run_dir, |file| drop(sender.send(file))))?;
    let mut found = Vec::new();
    loop {
        match receiver.recv_timeout(DEADLINE) {
            Ok(file) => found.push(file),
            Err(RecvTimeoutError::Disconnected) => return Ok(found),
            Err(RecvTimeoutError::Timeout) => {
                tracing::warn!("a file system of a running container does not answer; not all containers were checked for moved data");
                return Ok(found);
            }
        }
    }
}

/// The directory to name in an error: that of one volume, `volumes`, or the data directory. `None` without paths.
fn outermost<'a>(data_dir: &Path, paths: impl Iterator<Item = &'a PathBuf>) -> Option<PathBuf> {
    let volumes: BTreeSet<Option<&Path>> = paths.map(|path| path.ancestors().find(|up| up.parent() == Some("volumes".as_ref()))).collect();
    Some(match *volumes.first()? {
        None => data_dir.to_owned(),
        Some(volume) if volumes.len() == 1 => data_dir.join(volume),
        Some(_) => data_dir.join("volumes"),
    })
}

fn identify(path: &Path) -> Option<Identity> {
    let file = fs::metadata(path).ok()?;
    // The id of XFS is its device number, which may change with a reboot.
    let file_system = Some(statvfs(path).ok()?.filesystem_id()).filter(|&id| id != file.dev());
    Some((file_system, file.ino(), file.created().ok()))
}
