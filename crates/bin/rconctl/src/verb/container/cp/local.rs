//! This host's side of a copy, done as whoever called.

use std::{
    fs,
    path::{Path, PathBuf},
};

use rcon_spawn::ChunkWriter;
use tokio::{sync::mpsc, task::spawn_blocking};

use super::{
    pack::pack_tree,
    place::{Destination, Source, own_name},
    unpack::unpack_tree,
};
use crate::{
    archive::Pieces,
    report::{Report, local},
};

/// Most links followed in one path (path_resolution(7)).
const MAX_LINKS: usize = 40;
/// Bytes of one message.
const PIECE_BYTES: usize = 256 * 1024;
/// Pieces that may wait.
pub const WAITING: usize = 8;

/// What is to be copied into a container.
pub fn source(path: &str, follow: bool) -> Result<Source, Report> {
    let found = if follow { fs::metadata(path) } else { fs::symlink_metadata(path) };
    let found = found.map_err(|error| local(format!("could not stat `{path}`"), &error))?;
    Ok(Source { name: own_name(path), is_directory: found.is_dir() })
}

/// What is where the copy is to go.
pub fn destination(path: &str) -> Destination {
    Destination::new(path, link_target(path), fs::metadata(path).ok().map(|found| found.is_dir()))
}

/// The end of the chain of links that begins at `path`, whether or not it exists; `None` if that is no link.
fn link_target(path: &str) -> Option<String> {
    let follow = |link: &PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
    let first = follow(&Path::new(path).components().collect());
    std::iter::successors(first, follow).take(MAX_LINKS).last().map(|target| target.display().to_string())
}

/// Packs a file or directory under another name; without one, all that is in the directory.
pub fn pack(path: String, follow: bool, name: String) -> Pieces {
    let (sender, pieces) = mpsc::channel(WAITING);
    spawn_blocking(move || {
        let pack = || {
            // Only the path itself is followed, not the links below it.
            let path = if follow { fs::canonicalize(&path)? } else { PathBuf::from(&path) };
            pack_tree(&path, Path::new(if name.is_empty() { "." } else { &name }), ChunkWriter::<_, _, PIECE_BYTES>::new(sender.clone()))
        };
        if let Err(error) = pack() {
            // Closed: the other side has failed, and says why.
            let _ = sender.blocking_send(Err(local("could not archive the source", &error)));
        }
    });
    pieces
}

/// Unpacks a tar stream into a directory.
pub async fn unpack(directory: String, keep_owners: bool, pieces: Pieces) -> Result<(), Report> {
    let unpacking = spawn_blocking(move || {
        let mut failure = None;
        let mut archive = tar::Archive::new(crate::archive::reader(pieces, &mut failure));
        archive.set_preserve_permissions(true);
        archive.set_preserve_ownerships(keep_owners);
        let unpacked = unpack_tree(&mut archive, Path::new(&directory), keep_owners);
        drop(archive);
        match (failure, unpacked) {
            (Some(report), _) => Err(report),
            (None, outcome) => outcome.map_err(|error| local(format!("could not extract into `{directory}`"), &error)),
        }
    });
    unpacking.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
}
