//! What a backup reads. rustic's own walk goes by path, so a container could lead it out of a volume, and it omits the root.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::{fd::AsFd, fd::AsRawFd, unix::ffi::OsStrExt, unix::fs::MetadataExt};
use std::path::{Path, PathBuf};
use std::{ffi::OsString, iter, sync::Arc, sync::Mutex};

use base64::{Engine, prelude::BASE64_STANDARD};
use rcon_types::MutexExt;
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustic_core::{ErrorKind, ReadSource, ReadSourceEntry, RusticError, RusticResult, jiff::Timestamp};
use rustix::fs::{FileType, Mode, OFlags, openat};

use crate::Error;

/// Writes through a mapping change no time until the kernel has written the page back, which takes about half as long.
const SETTLED_SECONDS: i64 = 60;

type Reader = Box<dyn Read + Send>;
type Entries = Box<dyn Iterator<Item = RusticResult<ReadSourceEntry<Reader>>> + Send>;
/// A directory, a name in it, and the path of that in the snapshot.
type Pending = (Arc<File>, OsString, PathBuf);

pub(crate) struct Source(Mutex<Option<Entries>>);

impl Source {
    pub fn directory(directory: &Path, root: &Path) -> io::Result<Self> {
        let mut pending: Vec<Pending> = vec![(Arc::new(File::open(directory.join("."))?), ".".into(), root.into())];
        let entries = iter::from_fn(move || {
            let next = pending.pop()?;
            let unreadable = |error: Error| RusticError::with_source(ErrorKind::InputOutput, next.2.display().to_string(), error);
            Some(read_entry(&next, &mut pending).map_err(unreadable))
        });
        Ok(Self(Mutex::new(Some(Box::new(entries.filter_map(Result::transpose))))))
    }

    pub fn stream(data: Reader, root: &Path) -> Self {
        // The size is needed before it is known. restic restores all data unless it is 0.
        let meta = Metadata { mode: Some(0o644), mtime: Some(Timestamp::now()), size: 1, ..Metadata::default() };
        let node = Node::new_node("dump".as_ref(), NodeType::File, meta);
        Self(Mutex::new(Some(Box::new(iter::once(Ok(ReadSourceEntry { path: root.join("dump"), node, open: Some(data) }))))))
    }
}

impl ReadSource for Source {
    type Open = Reader;
    type Iter = Entries;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Entries {
        self.0.locked().take().expect("rustic walks once")
    }
}

/// Adds the names in a directory to `pending`. None for a socket.
fn read_entry((parent, name, path): &Pending, pending: &mut Vec<Pending>) -> Result<Option<ReadSourceEntry<Reader>>, Error> {
    let by_descriptor = |file: &File| PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    let handle = Arc::new(File::from(openat(parent, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?));
    let status = handle.metadata()?;
    // The bits are those of Go's `fs.FileMode`.
    let (node_type, type_bits) = match FileType::from_raw_mode(status.mode()) {
        FileType::RegularFile => (NodeType::File, 0),
        FileType::Directory => (NodeType::Dir, 1 << 31),
        FileType::Symlink => (NodeType::from_link(&fs::read_link(by_descriptor(parent).join(name))?), 1 << 27),
        FileType::BlockDevice => (NodeType::Dev { device: status.rdev() }, 1 << 26),
        FileType::CharacterDevice => (NodeType::Chardev { device: status.rdev() }, (1 << 26) | (1 << 21)),
        FileType::Fifo => (NodeType::Fifo, 1 << 25),
        _ => return Ok(None),
    };
    let mut node = Node::new_node(path.file_name().unwrap_or_default(), node_type, metadata(&status, type_bits));
    for (name, value) in rcon_image::read_attributes(parent.as_fd(), name.as_bytes())? {
        let attribute = serde_json::json!({"name": String::from_utf8(name)?, "value": BASE64_STANDARD.encode(value)});
        node.meta.extended_attributes.push(serde_json::from_value(attribute)?);
    }
    if status.is_dir() {
        let mut names = fs::read_dir(by_descriptor(&handle))?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        names.sort();
        pending.extend(names.iter().rev().map(|name| (handle.clone(), name.clone(), path.join(name))));
    }
    let open = if status.is_file() { Some(Box::new(File::open(by_descriptor(&handle))?) as Reader) } else { None };
    Ok(Some(ReadSourceEntry { path: path.clone(), node, open }))
}

fn metadata(status: &fs::Metadata, type_bits: u32) -> Metadata {
    let (mode, now) = (status.mode(), Timestamp::now());
    let time = |seconds: i64, nanoseconds: i64| Timestamp::new(seconds, nanoseconds.try_into().ok()?).ok();
    let (mtime, is_linked) = (time(status.mtime(), status.mtime_nsec()), status.nlink() > 1 && !status.is_dir());
    // A time that the file never has makes the next backup read it again.
    let is_settled = !status.is_file() || status.ctime() < now.as_second() - SETTLED_SECONDS;
    Metadata {
        mode: Some(type_bits | (mode & 0o777) | ((mode & 0o6000) << 12) | ((mode & 0o1000) << 11)),
        mtime,
        atime: mtime,
        ctime: if is_settled { time(status.ctime(), status.ctime_nsec()) } else { Some(now) },
        uid: Some(status.uid()),
        gid: Some(status.gid()),
        inode: status.ino(),
        device_id: if is_linked { status.dev() } else { 0 },
        size: if status.is_file() { status.len() } else { 0 },
        links: status.nlink(),
        ..Metadata::default()
    }
}
