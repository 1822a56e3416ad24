//! A directory to copy from, and the digests of its files.

use std::{
    collections::HashMap,
    fs::File,
    io,
    path::Path,
    sync::{Arc, Mutex},
};

use rcon_image::{Digest, DigestWriter};
use rcon_types::MutexExt;
use rustix::fs::OFlags;

use crate::{Cancel, Error, cancel, directory::Directory};

/// The SHA-256 of the content of regular files, by their path from the root, such as `src/main.rs`.
pub type KnownDigests = HashMap<Vec<u8>, Digest>;

/// A context, stage, image or checkout. Its files must not change while it, a clone or a [`crate::FileSet`] of it exists.
///
/// It holds the directory open, and so can still be read after its file system is detached.
#[derive(Debug, Clone)]
pub struct Tree {
    pub(crate) directory: Arc<Directory>,
    pub(crate) known: Arc<KnownDigests>,
    computed: Arc<Mutex<KnownDigests>>,
}

impl Tree {
    /// Opens a directory of the node.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn open(path: &Path) -> Result<Self, Error> {
        Ok(Self { directory: Arc::new(Directory::new(path)?), known: Arc::default(), computed: Arc::default() })
    }

    /// Trusts these digests. Their files are opened only to be copied, and are taken to have no extended attributes.
    #[must_use]
    pub fn with_digests(self, known: KnownDigests) -> Self {
        Self { known: Arc::new(known), ..self }
    }

    /// Opens the regular file at a resolved path.
    pub(crate) fn file(&self, path: &[u8]) -> Result<File, Error> {
        self.directory.open(path, OFlags::RDONLY).map(File::from).map_err(Error::io("read", path))
    }

    pub(crate) fn content_digest(&self, path: &[u8], size: u64, cancel: &Cancel<'_>) -> Result<Digest, Error> {
        if let Some(digest) = self.known.get(path).copied().or_else(|| self.computed.locked().get(path).copied()) {
            return Ok(digest);
        }
        let mut writer = DigestWriter::new(io::sink());
        cancel::copy(&self.file(path)?, &mut writer, size, cancel).map_err(Error::io("read", path))?;
        let digest = writer.finish().1;
        self.computed.locked().insert(path.to_vec(), digest);
        Ok(digest)
    }
}
