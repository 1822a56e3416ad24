//! Blobs, named by their digest.
//!
//! A blob is written below `tmp/`, digested on the way, synced, and only then given its name: what has a name is whole. What comes
//! over a network is written below `partial/` instead, where an interrupted transfer goes on later.

use std::{
    collections::BTreeSet,
    fs::{self, File, OpenOptions, Permissions},
    io::{self, BufReader, Read, Write},
    os::{fd::AsRawFd, unix::fs::PermissionsExt},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::SystemTime,
};

use rustix::fs::{AtFlags, CWD, linkat};

use crate::{
    digest::{Digest, DigestWriter},
    disk::{clear_dir, make_private_dir, sync_dir},
    error::ImageError,
    limits::{COPY_BYTES, DOCUMENT_BYTES, PARTIAL_LIFE},
    room::Room,
};

/// The blobs of this host: `<root>/sha256/<hex>`.
#[derive(Debug)]
pub struct ContentStore {
    blobs: PathBuf,
    temporary: PathBuf,
    partial: PathBuf,
    next: AtomicU64,
}

impl ContentStore {
    /// Opens the store in `root`, and clears what interrupted writes left.
    ///
    /// # Errors
    /// When its directories cannot be made or cleared.
    pub fn open(root: &Path) -> Result<Self, ImageError> {
        let store = Self::at(root);
        let Self { blobs, temporary, partial, .. } = &store;
        for dir in [blobs, temporary, partial] {
            make_private_dir(dir).map_err(ImageError::io("make", dir))?;
        }
        clear_dir(temporary).map_err(ImageError::io("clear", temporary))?;
        remove_old(partial).map_err(ImageError::io("clear", partial))?;
        Ok(store)
    }

    /// The store in `root` as it is, for reading.
    pub(crate) fn at(root: &Path) -> Self {
        Self { blobs: root.join("sha256"), temporary: root.join("tmp"), partial: root.join("partial"), next: AtomicU64::new(0) }
    }

    /// Begins a blob; nobody sees it before it has its name.
    pub(crate) fn writer(&self) -> Result<BlobWriter<'_>, ImageError> {
        let path = self.temporary.join(self.next.fetch_add(1, Ordering::Relaxed).to_string());
        let file = File::create_new(&path).map_err(ImageError::io("make", &path))?;
        Ok(BlobWriter { store: self, path, stays: false, inner: DigestWriter::new(file), room: Room::default() })
    }

    /// Goes on with a blob whose transfer was interrupted, or begins it. One at a time for each digest: the caller sees to that.
    pub(crate) fn resume(&self, digest: &Digest) -> Result<BlobWriter<'_>, ImageError> {
        let path = self.partial.join(digest.hex());
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
        self.reopen(file.map_err(ImageError::io("make", &path))?, path, true)
    }

    /// Takes an open file of the same file system as a blob. Its other names must go, for its content may not change any more.
    pub(crate) fn adopt(&self, file: File) -> Result<BlobWriter<'_>, ImageError> {
        let path = self.temporary.join(self.next.fetch_add(1, Ordering::Relaxed).to_string());
        // Named by its descriptor: no path is resolved a second time.
        let source = format!("/proc/self/fd/{}", file.as_raw_fd());
        let linked = linkat(CWD, source, CWD, &path, AtFlags::SYMLINK_FOLLOW);
        linked.map_err(|error| ImageError::io("hard-link", &path)(error.into()))?;
        let owned = std::os::unix::fs::fchown(&file, Some(0), Some(0)).and_then(|()| file.set_permissions(Permissions::from_mode(0o600)));
        owned.map_err(ImageError::io("hard-link", &path))?;
        self.reopen(file, path, false)
    }

    /// Digests what a file has, to go on behind it.
    fn reopen(&self, mut file: File, path: PathBuf, stays: bool) -> Result<BlobWriter<'_>, ImageError> {
        let mut known = DigestWriter::new(io::sink());
        io::copy(&mut BufReader::with_capacity(COPY_BYTES, &mut file), &mut known).map_err(ImageError::io("read", &path))?;
        Ok(BlobWriter { store: self, path, stays, inner: known.onto(file), room: Room::default() })
    }

    /// Names several blobs durably, with one sync of the directory. The caller has pinned their digests.
    pub(crate) fn name_all(&self, blobs: Vec<BlobWriter<'_>>) -> Result<(), ImageError> {
        if blobs.is_empty() {
            return Ok(());
        }
        for blob in blobs.into_iter().map(BlobWriter::sync).collect::<Result<Vec<_>, _>>()? {
            let path = self.path(&blob.digest);
            fs::rename(&blob.path, &path).map_err(ImageError::io("name", path))?;
        }
        sync_dir(&self.blobs).map_err(ImageError::io("sync", &self.blobs))
    }

    /// Opens a blob.
    ///
    /// # Errors
    /// When it is not there.
    pub fn open_blob(&self, digest: &Digest) -> Result<File, ImageError> {
        let path = self.path(digest);
        File::open(&path).map_err(ImageError::io("open", path))
    }

    /// The bytes of a small blob, checked against its digest.
    ///
    /// # Errors
    /// When it is not there, too large for a document, or damaged.
    pub fn document(&self, digest: &Digest) -> Result<Vec<u8>, ImageError> {
        let mut bytes = Vec::new();
        let file = self.open_blob(digest)?;
        file.take(DOCUMENT_BYTES + 1).read_to_end(&mut bytes).map_err(ImageError::io("read", self.path(digest)))?;
        if bytes.len() as u64 > DOCUMENT_BYTES {
            return Err(ImageError::io("read", self.path(digest))(io::ErrorKind::FileTooLarge.into()));
        }
        let found = Digest::of(&bytes);
        if found != *digest {
            return Err(ImageError::Digest { expected: *digest, found });
        }
        Ok(bytes)
    }

    /// Whether a blob is there.
    #[must_use]
    pub fn contains(&self, digest: &Digest) -> bool {
        self.path(digest).is_file()
    }

    /// Removes a blob; one that is not there is no error.
    ///
    /// # Errors
    /// When it cannot be removed.
    pub fn remove(&self, digest: &Digest) -> Result<(), ImageError> {
        let path = self.path(digest);
        rcon_disk::ignore_missing(fs::remove_file(&path)).map_err(ImageError::io("remove", path))
    }

    /// All blobs, in no order.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn list(&self) -> Result<Vec<Digest>, ImageError> {
        let entries = fs::read_dir(&self.blobs).map_err(ImageError::io("read", &self.blobs))?;
        let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
        Ok(names.filter_map(|name| Digest::from_hex(&name).ok()).collect())
    }

    /// Removes what interrupted transfers left, but for those of `under_way`; gives the bytes that they had.
    pub(crate) fn remove_partial(&self, under_way: &BTreeSet<Digest>) -> Result<u64, ImageError> {
        let mut bytes = 0;
        for entry in fs::read_dir(&self.partial).map_err(ImageError::io("read", &self.partial))?.flatten() {
            if entry.file_name().to_str().and_then(|name| Digest::from_hex(name).ok()).is_some_and(|digest| under_way.contains(&digest)) {
                continue;
            }
            bytes += entry.metadata().map_or(0, |metadata| metadata.len());
            fs::remove_file(entry.path()).map_err(ImageError::io("remove", entry.path()))?;
        }
        Ok(bytes)
    }

    /// Bytes of a blob.
    ///
    /// # Errors
    /// When it is not there.
    pub fn size(&self, digest: &Digest) -> Result<u64, ImageError> {
        let path = self.path(digest);
        Ok(fs::metadata(&path).map_err(ImageError::io("stat", path))?.len())
    }

    /// Where a blob is, or would be.
    #[must_use]
    pub fn path(&self, digest: &Digest) -> PathBuf {
        self.blobs.join(digest.hex())
    }
}

/// A blob being written. Dropped without a name, nothing is left of it, but for a transfer that can go on.
pub(crate) struct BlobWriter<'store> {
    store: &'store ContentStore,
    path: PathBuf,
    /// Whether the file outlives this writer without a name.
    stays: bool,
    inner: DigestWriter<File>,
    room: Room,
}

/// A blob whose bytes are on disk, and which nobody can find yet.
pub(crate) struct SyncedBlob<'store> {
    store: &'store ContentStore,
    path: PathBuf,
    digest: Digest,
    bytes: u64,
}

impl<'store> BlobWriter<'store> {
    /// Bytes that are there.
    pub(crate) fn bytes(&self) -> u64 {
        self.inner.bytes()
    }

    /// The digest of the bytes written so far.
    pub(crate) fn digest(&self) -> Digest {
        self.inner.digest().0
    }

    /// Puts the bytes on disk.
    pub(crate) fn sync(mut self) -> Result<SyncedBlob<'store>, ImageError> {
        self.inner.get_ref().sync_all().map_err(ImageError::io("sync", &self.path))?;
        let (digest, bytes) = self.inner.digest();
        // From here on the other value removes it.
        self.stays = true;
        Ok(SyncedBlob { store: self.store, path: self.path.clone(), digest, bytes })
    }

    /// Leaves nothing behind, also of a transfer that could go on.
    pub(crate) fn discard(mut self) {
        self.stays = false;
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for BlobWriter<'_> {
    fn drop(&mut self) {
        if !self.stays {
            let _ = fs::remove_file(&self.path);
        }
    }
}

impl SyncedBlob<'_> {
    pub(crate) fn digest(&self) -> Digest {
        self.digest
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Gives the blob its name, durably: its digest, which must be `expected` if that is given. Returns it and the size.
    pub(crate) fn name(self, expected: Option<Digest>) -> Result<(Digest, u64), ImageError> {
        if let Some(expected) = expected.filter(|expected| *expected != self.digest) {
            return Err(ImageError::Digest { expected, found: self.digest });
        }
        let path = self.store.path(&self.digest);
        fs::rename(&self.path, &path).map_err(ImageError::io("name", &path))?;
        sync_dir(&self.store.blobs).map_err(ImageError::io("sync", &self.store.blobs))?;
        Ok((self.digest, self.bytes))
    }
}

impl Drop for SyncedBlob<'_> {
    fn drop(&mut self) {
        // Gone already once it has its name.
        let _ = fs::remove_file(&self.path);
    }
}

impl Write for BlobWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.room.take(self.inner.get_ref(), bytes.len() as u64)?;
        self.inner.write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Removes transfers that nobody has taken up again for long.
fn remove_old(partial: &Path) -> io::Result<()> {
    for entry in fs::read_dir(partial)? {
        let entry = entry?;
        let age = SystemTime::now().duration_since(entry.metadata()?.modified()?).unwrap_or_default();
        if age > PARTIAL_LIFE {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(store: &ContentStore, bytes: &[u8]) -> Digest {
        let mut writer = store.writer().unwrap();
        writer.write_all(bytes).unwrap();
        writer.sync().unwrap().name(None).unwrap().0
    }

    fn files(dir: &Path) -> usize {
        fs::read_dir(dir).unwrap().count()
    }

    #[test]
    fn only_whole_content_has_a_name() {
        let dir = tempfile::tempdir().unwrap();
        let store = ContentStore::open(dir.path()).unwrap();
        let digest = put(&store, b"hello");
        assert_eq!(digest, Digest::of(b"hello"));
        assert_eq!((store.document(&digest).unwrap(), store.size(&digest).unwrap()), (b"hello".to_vec(), 5));

        let mut dropped = store.writer().unwrap();
        dropped.write_all(b"half").unwrap();
        drop(dropped);
        let mut wrong = store.writer().unwrap();
        wrong.write_all(b"other").unwrap();
        assert!(matches!(wrong.sync().unwrap().name(Some(digest)), Err(ImageError::Digest { .. })));
        assert_eq!(store.list().unwrap(), [digest]);
        assert_eq!(files(&dir.path().join("tmp")), 0);
    }

    #[test]
    fn damaged_content_is_not_handed_out() {
        let dir = tempfile::tempdir().unwrap();
        let store = ContentStore::open(dir.path()).unwrap();
        let digest = put(&store, b"hello");
        fs::write(dir.path().join("sha256").join(digest.hex()), b"hellO").unwrap();
        assert!(matches!(store.document(&digest), Err(ImageError::Digest { .. })));
    }

    #[test]
    fn what_an_interrupted_write_left_is_cleared_at_the_next_opening() {
        let dir = tempfile::tempdir().unwrap();
        let store = ContentStore::open(dir.path()).unwrap();
        let mut half = store.writer().unwrap();
        half.write_all(b"half").unwrap();
        std::mem::forget(half);
        let store = ContentStore::open(dir.path()).unwrap();
        assert!(store.list().unwrap().is_empty());
        assert_eq!(files(&dir.path().join("tmp")), 0);
    }

    #[test]
    fn an_interrupted_transfer_goes_on_where_it_ended_and_a_wrong_one_begins_anew() {
        let dir = tempfile::tempdir().unwrap();
        let digest = Digest::of(b"hello, world");
        ContentStore::open(dir.path()).unwrap().resume(&digest).unwrap().write_all(b"hello").unwrap();
        let store = ContentStore::open(dir.path()).unwrap();
        let mut second = store.resume(&digest).unwrap();
        assert_eq!(second.bytes(), 5);
        second.write_all(b", world").unwrap();
        assert_eq!(second.sync().unwrap().name(Some(digest)).unwrap(), (digest, 12));
        let other = Digest::of(b"other");
        store.resume(&other).unwrap().write_all(b"otheR").unwrap();
        assert!(store.resume(&other).unwrap().sync().unwrap().name(Some(other)).is_err());
        assert_eq!(store.resume(&other).unwrap().bytes(), 0);
        store.resume(&other).unwrap().discard();
        assert_eq!(files(&dir.path().join("partial")), 0);
    }

    #[test]
    fn what_interrupted_transfers_left_can_be_pruned_but_not_what_is_on_its_way() {
        let dir = tempfile::tempdir().unwrap();
        let store = ContentStore::open(dir.path()).unwrap();
        let (left, coming) = (Digest::of(b"left"), Digest::of(b"coming"));
        store.resume(&left).unwrap().write_all(b"le").unwrap();
        store.resume(&coming).unwrap().write_all(b"com").unwrap();
        assert_eq!(store.remove_partial(&BTreeSet::from([coming])).unwrap(), 2);
        assert_eq!((store.resume(&left).unwrap().bytes(), store.resume(&coming).unwrap().bytes()), (0, 3));
    }

    #[test]
    fn a_file_that_is_there_becomes_a_blob_without_a_copy() {
        if !nix::unistd::geteuid().is_root() {
            eprintln!("SKIPPED: taking a file over changes its owner, which needs root");
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let store = ContentStore::open(dir.path()).unwrap();
        let path = dir.path().join("file");
        fs::write(&path, b"hello").unwrap();
        let blob = store.adopt(File::open(&path).unwrap()).unwrap();
        fs::remove_file(&path).unwrap();
        let (digest, _) = blob.sync().unwrap().name(None).unwrap();
        assert_eq!(store.document(&digest).unwrap(), b"hello");
    }
}
