//! The record of what a source selects, and its digest.

use rcon_image::Digest;
use ring::digest::{Context, SHA256};
use rustix::fs::FileType;

use crate::{Cancel, Error, Tree, metadata::Metadata, path};

/// The files that one source selects in a [`Tree`].
#[derive(Debug)]
pub struct FileSet {
    pub(crate) tree: Tree,
    /// In the order in which they are copied.
    pub(crate) matches: Vec<Match>,
    /// The source takes no wildcards: a checkout, a download or a mount.
    pub(crate) is_literal: bool,
    pub(crate) warnings: Vec<String>,
}

/// A path that the source names, or that its wildcards match.
#[derive(Debug)]
pub(crate) struct Match {
    /// Its last component before links are followed: the name of a file's copy.
    pub name: Vec<u8>,
    /// Its resolved path in the tree.
    pub location: Vec<u8>,
    /// The file or directory itself.
    pub top: Entry,
    /// Depth first and by name, each directory before its content.
    pub below: Vec<Entry>,
}

#[derive(Debug)]
pub(crate) struct Entry {
    /// Relative to the match.
    pub path: Vec<u8>,
    pub kind: Kind,
    pub metadata: Metadata,
}

#[derive(Debug)]
pub(crate) enum Kind {
    File {
        size: u64,
    },
    /// Another name of an earlier file of the same match.
    HardLink {
        first: Vec<u8>,
    },
    Symlink {
        target: Vec<u8>,
    },
    /// A device, FIFO or socket.
    Special {
        file_type: FileType,
        device: u64,
    },
    Directory {
        /// It is not selected itself, but something below it is.
        is_implied: bool,
    },
}

impl FileSet {
    /// A digest of all that a copy takes from the files, except their times: as in Docker, touching a file invalidates no cache.
    ///
    /// # Errors
    /// When a file cannot be read, or on cancellation.
    pub fn digest(&self, cancel: &Cancel<'_>) -> Result<Digest, Error> {
        let mut hash = Hash(Context::new(&SHA256));
        for Match { name, location, top, below } in &self.matches {
            hash.bytes(name).number(below.len() as u64);
            std::iter::once(top).chain(below).try_for_each(|entry| self.hash_entry(&mut hash, location, entry, cancel))?;
        }
        let mut bytes = [0; 32];
        bytes.copy_from_slice(hash.0.finish().as_ref());
        Ok(Digest::from_bytes(bytes))
    }

    fn hash_entry(&self, hash: &mut Hash, location: &[u8], entry: &Entry, cancel: &Cancel<'_>) -> Result<(), Error> {
        // No `..` in these patterns: a new field must not compile until it is hashed.
        let Entry { path, kind, metadata: Metadata { owner, mode, attributes, modified: _ } } = entry;
        hash.bytes(path).number(owner.uid).number(owner.gid).number(*mode).number(attributes.len() as u64);
        for (name, value) in attributes {
            hash.bytes(name).bytes(value);
        }
        match kind {
            Kind::File { size } => {
                hash.number(b'f').bytes(&self.tree.content_digest(&path::join(location, path), *size, cancel)?.to_bytes());
            }
            Kind::HardLink { first } => _ = hash.number(b'h').bytes(first),
            Kind::Symlink { target } => _ = hash.number(b'l').bytes(target),
            Kind::Special { file_type, device } => _ = hash.number(b's').number(file_type.as_raw_mode()).number(*device),
            Kind::Directory { is_implied } => _ = hash.number(b'd').number(*is_implied),
        }
        Ok(())
    }
}

/// Every field has a fixed width or starts with its length, so different records never give the same bytes.
struct Hash(Context);

impl Hash {
    fn number(&mut self, number: impl Into<u64>) -> &mut Self {
        self.0.update(&number.into().to_le_bytes());
        self
    }

    fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.number(bytes.len() as u64).0.update(bytes);
        self
    }
}
