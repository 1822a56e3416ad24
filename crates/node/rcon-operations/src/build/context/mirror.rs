//! The node's copy of a client's directory, while it is brought up to date. Blocks.
//!
//! No path leads through a link: a [`Listing`] is a tree, what it lacks is removed first, and every entry is created exclusively.

use std::{
    collections::VecDeque,
    ffi::OsStr,
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::{ffi::OsStrExt, fs::PermissionsExt},
    path::{Path, PathBuf},
};

use rcon_build::transfer::{Action, Changes, Kind, Listing, Record, too_large};
use rcon_build_files::KnownDigests;
use rcon_image::{Digest, DigestWriter};
use rcon_proto::{Bytes, v1};
use rcon_types::Failure;
use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid, chmodat, chownat, linkat, makedev, mkdirat, mknodat, openat,
    symlinkat, unlinkat, utimensat,
};

use super::{index, unexpected};
use crate::build::file_error;

/// An update in progress. If it is dropped, the next one reuses the files that have arrived.
pub struct Mirror {
    index: PathBuf,
    path: PathBuf,
    root: File,
    changes: Changes,
    /// The indices of the files that the client has yet to send.
    awaited: VecDeque<usize>,
    /// The first of them, once a part of it has arrived.
    current: Option<DigestWriter<File>>,
    /// Of the files that are up to date. They are counted again, as a file may have grown since it was listed.
    content_bytes: u64,
    limit_bytes: u64,
    totals: Totals,
}

/// The regular files of a directory, and those that had to be sent.
#[derive(Default)]
pub struct Totals {
    pub files: u64,
    pub sent_files: u64,
    pub sent_bytes: u64,
}

impl Mirror {
    /// Applies all that needs no file's content. `directory` is empty or has an earlier mirror, and nothing else uses it.
    pub fn open(directory: &Path, listing: Listing, limit_bytes: u64) -> Result<Self, Failure> {
        let (index, path) = (directory.join("index.v1"), directory.join("files"));
        let changes = Changes::new(existing(&index, &path).map_err(file_error("create", &path))?, listing);
        if !changes.is_empty() {
            rcon_disk::ignore_missing(fs::remove_file(&index)).map_err(file_error("remove", &index))?;
        }
        let root = File::open(&path).map_err(file_error("open", &path))?;
        for entry in &changes.removals {
            let flags = if Kind::of(entry) == Kind::Directory { AtFlags::REMOVEDIR } else { AtFlags::empty() };
            unlinkat(&root, &entry.path[..], flags).map_err(failed(entry))?;
        }
        let (mut awaited, mut content_bytes) = (VecDeque::new(), 0);
        for (position, (Record { entry, .. }, action)) in changes.records.iter().zip(&changes.actions).enumerate() {
            match action {
                Action::Fetch | Action::Compare => awaited.push_back(position),
                Action::Create if Kind::of(entry) != Kind::HardLink => create(&root, entry).map_err(failed(entry))?,
                _ => content_bytes += entry.size_bytes,
            }
        }
        Ok(Self { index, path, root, changes, awaited, current: None, content_bytes, limit_bytes, totals: Totals::default() })
    }

    /// The files that the client must send or confirm.
    pub fn requests(&self) -> Vec<v1::BuildFileRequest> {
        let digest = |index: usize| match self.changes.actions[index] {
            Action::Compare => Bytes::copy_from_slice(&self.changes.records[index].digest),
            _ => Bytes::new(),
        };
        self.awaited.iter().map(|&index| v1::BuildFileRequest { index: index as u32, digest: digest(index) }).collect()
    }

    pub fn is_complete(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Takes the next chunk of the requested files.
    pub fn write(&mut self, chunk: &v1::BuildChunk) -> Result<(), Failure> {
        let index = *self.awaited.front().ok_or_else(unexpected)?;
        let (Record { entry, digest }, exists) = (&mut self.changes.records[index], self.changes.actions[index] == Action::Compare);
        if chunk.is_unchanged && !(exists && chunk.is_last && self.current.is_none()) {
            return Err(unexpected());
        }
        self.content_bytes += if chunk.is_unchanged { entry.size_bytes } else { chunk.data.len() as u64 };
        if self.content_bytes > self.limit_bytes {
            return Err(too_large(self.limit_bytes));
        }
        if !chunk.is_unchanged {
            let mut file = match self.current.take() {
                Some(file) => file,
                None => DigestWriter::new(create_file(&self.root, &entry.path, exists).map_err(failed(entry))?),
            };
            file.write_all(&chunk.data).map_err(failed(entry))?;
            if !chunk.is_last {
                self.current = Some(file);
                return Ok(());
            }
            let (_, written, size_bytes) = file.finish();
            (*digest, entry.size_bytes) = (written.to_bytes(), size_bytes);
            self.totals.sent_files += 1;
            self.totals.sent_bytes += size_bytes;
        }
        if chunk.is_fingerprint_stale {
            entry.fingerprint.clear();
        }
        self.awaited.pop_front();
        Ok(())
    }

    /// Ends a complete update. Returns the root of the files, and their digests.
    pub fn finish(self) -> Result<(PathBuf, KnownDigests, Totals), Failure> {
        let Self { index, path, root, changes, mut totals, .. } = self;
        let mut digests = KnownDigests::with_capacity(changes.records.len());
        for Record { entry, digest } in &changes.records {
            if Kind::of(entry) == Kind::File {
                digests.insert(entry.path.to_vec(), Digest::from_bytes(*digest));
                totals.files += 1;
            } else if Kind::of(entry) == Kind::HardLink {
                create(&root, entry).map_err(failed(entry))?;
                digests.insert(entry.path.to_vec(), digests[&entry.link[..]]);
            }
        }
        for (Record { entry, .. }, action) in changes.records.iter().zip(&changes.actions) {
            if *action != Action::Keep && Kind::of(entry) != Kind::HardLink {
                set_metadata(&root, entry).map_err(failed(entry))?;
            }
        }
        if !changes.is_empty() {
            index::write(&index, changes.records).map_err(file_error("write", &index))?;
        }
        Ok((path, digests, totals))
    }
}

/// What is at `path`. If that cannot be established, it starts empty.
fn existing(index: &Path, path: &Path) -> io::Result<Vec<Record>> {
    if let Some(records) = index::read(index).filter(|_| path.is_dir()).or_else(|| index::rebuild(path).ok()) {
        return Ok(records);
    }
    rcon_disk::ignore_missing(fs::remove_file(index))?;
    rcon_engine::remove_directory(path)?;
    fs::create_dir(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o755)).map(|()| Vec::new())
}

fn create(root: &File, entry: &v1::BuildEntry) -> rustix::io::Result<()> {
    let (path, link) = (&entry.path[..], &entry.link[..]);
    match Kind::of(entry) {
        Kind::Directory => mkdirat(root, path, Mode::RWXU),
        Kind::Symlink => symlinkat(link, root, path),
        Kind::HardLink => linkat(root, link, root, path, AtFlags::empty()),
        _ => mknodat(root, path, FileType::from_raw_mode(entry.mode), Mode::empty(), makedev(entry.device_major, entry.device_minor)),
    }
}

fn create_file(root: &File, path: &[u8], exists: bool) -> rustix::io::Result<File> {
    if exists {
        unlinkat(root, path, AtFlags::empty())?;
    }
    openat(root, path, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC, Mode::RUSR).map(File::from)
}

fn set_metadata(root: &File, entry: &v1::BuildEntry) -> rustix::io::Result<()> {
    let (path, time) = (&entry.path[..], Timespec { tv_sec: entry.modified_s, tv_nsec: entry.modified_ns.into() });
    // The daemon's group need not be root's. This clears setuid bits, so the mode follows.
    chownat(root, path, Some(Uid::ROOT), Some(Gid::ROOT), AtFlags::SYMLINK_NOFOLLOW)?;
    if Kind::of(entry) != Kind::Symlink {
        chmodat(root, path, Mode::from_raw_mode(entry.mode), AtFlags::empty())?;
    }
    utimensat(root, path, &Timestamps { last_access: time, last_modification: time }, AtFlags::SYMLINK_NOFOLLOW)
}

fn failed<E: Into<io::Error>>(entry: &v1::BuildEntry) -> impl FnOnce(E) -> Failure {
    move |error| file_error("store the context's", Path::new(OsStr::from_bytes(&entry.path)))(error.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Opens an update to the files `a` and `b` of three bytes, with a limit of eight.
    fn open(directory: &Path, fingerprint: &'static str) -> Mirror {
        let mut listing = Listing::new(8);
        for path in ["a", "b"].map(Bytes::from) {
            listing
                .push(v1::BuildEntry { path, mode: 0o100_644, size_bytes: 3, fingerprint: fingerprint.into(), ..Default::default() })
                .unwrap();
        }
        Mirror::open(directory, listing, 8).unwrap()
    }

    fn whole(data: &'static str) -> v1::BuildChunk {
        v1::BuildChunk { data: data.into(), is_last: true, ..Default::default() }
    }

    #[test]
    fn no_fingerprint_is_trusted_after_an_interrupted_update_or_a_change_during_the_upload() {
        if !rustix::process::geteuid().is_root() {
            return eprintln!("SKIPPED: only root can give files to root");
        }
        let directory = tempfile::tempdir().unwrap();
        let requested = || open(directory.path(), "1").requests().into_iter().map(|request| request.digest.to_vec()).collect::<Vec<_>>();
        let fill = |is_fingerprint_stale| {
            let mut mirror = open(directory.path(), "1");
            mirror.write(&whole("one")).unwrap();
            mirror.write(&v1::BuildChunk { is_fingerprint_stale, ..whole("two") }).unwrap();
            assert_eq!(mirror.finish().unwrap().1[&b"b"[..]], Digest::of(b"two"));
        };
        fill(false);
        assert!(requested().is_empty());
        open(directory.path(), "2").write(&whole("new")).unwrap();
        assert_eq!(requested(), [Digest::of(b"new").to_bytes(), Digest::of(b"two").to_bytes()]);
        fill(true);
        assert_eq!(requested(), [Digest::of(b"two").to_bytes()]);
    }

    #[test]
    fn a_file_cannot_grow_beyond_the_limit_or_be_confirmed_without_a_copy() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(open(directory.path(), "").write(&whole("123456789")), Err(too_large(8)));
        assert_eq!(open(directory.path(), "").write(&v1::BuildChunk { is_unchanged: true, ..whole("") }), Err(unexpected()));
    }
}
