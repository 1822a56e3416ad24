//! Reads a backup. Any node can write to the repository, so its trees are not trusted.

use std::path::{Path, PathBuf};
use std::{fs, io::Write, iter};

use rustic_core::repofile::{Node, SnapshotFile};
use rustic_core::{
    ErrorKind, Id, IndexedFullStatus, LocalDestination, LsOptions, OpenStatus, Repository, RestoreOptions, RusticError, RusticResult,
};

use crate::{Error, snapshot};

pub(crate) fn directory(repository: Repository<OpenStatus>, id: &str, directory: &Path) -> Result<(), Error> {
    let ((snapshot, repository), everything) = (open_whole(repository, id)?, LsOptions::default());
    let root = repository.node_from_path(snapshot.tree, &snapshot::root(&snapshot))?;
    if !root.is_dir() || fs::read_dir(directory)?.next().is_some() {
        return Err(format!("the backup is no directory, or `{}` is not empty", directory.display()).into());
    }
    let below = repository.ls(&root, &everything)?.scan(PathBuf::new(), |last, entry| Some(entry.and_then(|entry| check(last, entry))));
    let nodes = iter::once((PathBuf::new(), root.clone())).map(Ok).chain(below);
    let mut options = RestoreOptions::default().numeric_id(true);
    // rustic does not export its type.
    options.sparse = serde_json::from_str("\"ByContent\"")?;
    let destination = LocalDestination::new(&directory.to_string_lossy(), false, false)?;
    // Opened first, so that the sync reports each write that fails from here on.
    let opened = fs::File::open(directory)?;
    repository.restore(repository.prepare_restore(&options, nodes.clone(), &destination, false)?, &options, nodes, &destination)?;
    Ok(rustix::fs::syncfs(opened)?)
}

pub(crate) fn stream(repository: Repository<OpenStatus>, id: &str, output: &mut impl Write) -> RusticResult<()> {
    let (snapshot, repository) = open_whole(repository, id)?;
    repository.dump(&repository.node_from_path(snapshot.tree, &snapshot::root(&snapshot).join("dump"))?, output)
}

/// Refuses a backup that lacks data. `restic repair snapshots` cuts lost parts out of files, and keeps the tags.
fn open_whole(repository: Repository<OpenStatus>, id: &str) -> RusticResult<(SnapshotFile, Repository<IndexedFullStatus>)> {
    let (snapshot, repository) = (repository.get_file::<SnapshotFile>(&id.parse::<Id>()?.into())?, repository.to_indexed()?);
    let (stored, mut found) = (snapshot::to_backup(&snapshot).map_or(0, |backup| backup.size_bytes), 0);
    for entry in repository.ls(&repository.node_from_path(snapshot.tree, Path::new(""))?, &LsOptions::default())? {
        for blob in entry?.1.content.iter().flatten() {
            found += u64::from(repository.get_index_entry(blob)?.data_length());
        }
    }
    if found < stored {
        return Err(RusticError::new(ErrorKind::Verification, format!("the backup has only {found} of its {stored} bytes")));
    }
    Ok((snapshot, repository))
}

/// No path leads through a link if each name is one component, no path comes twice, and only directories have children.
pub(crate) fn check(last: &mut PathBuf, (path, node): (PathBuf, Node)) -> RusticResult<(PathBuf, Node)> {
    if path.file_name() != Some(&*node.name()) || path <= *last || node.is_dir() != node.subtree.is_some() {
        return Err(RusticError::new(ErrorKind::Verification, format!("the backup has a forged entry `{}`", path.display())));
    }
    last.clone_from(&path);
    Ok((path, node))
}
