//! Compares two exports of a volume by their entries. Their bytes may differ for the same files: whether a preallocated range is stored as
//! a hole depends on the page cache.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    io::Read,
};

use super::{archive::Archive, entry::Entry, error::UnpackError, source::Source};
use crate::limits::UnpackLimits;

/// A hash of the names, sizes, times and other metadata in a volume's archive, valid within one process. It writes nothing.
///
/// # Errors
/// When the archive is malformed or truncated.
pub fn hash_listing(input: impl Read) -> Result<u64, UnpackError> {
    let mut archive = Archive::new(Source::new(input, UnpackLimits::NONE)?, &UnpackLimits::NONE);
    archive.is_backup = true;
    let mut hasher = DefaultHasher::new();
    while let Some(Entry { kind, path, link, mode, uid, gid, modified, size, device, attributes, sparse }) = archive.next_entry()? {
        let size = sparse.map_or(size, |sparse| sparse.size);
        (kind as u8, path, link, mode, uid, gid, modified.tv_sec, modified.tv_nsec, size, device, attributes).hash(&mut hasher);
    }
    Ok(hasher.finish())
}

#[cfg(test)]
mod tests {
    use std::{
        fs::File,
        os::{fd::AsFd, unix::fs::FileExt},
        time::UNIX_EPOCH,
    };

    use super::*;
    use crate::{PackStyle, Packer};

    #[test]
    fn the_hash_follows_the_metadata_but_not_the_holes() {
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join("rows")).unwrap();
        let export = || {
            let mut packer = Packer::new(Vec::new(), PackStyle::Exact);
            packer.add_directory(File::open(dir.path()).unwrap().as_fd(), b".").unwrap();
            packer.finish().unwrap()
        };
        file.set_len(1 << 20).and_then(|()| file.set_modified(UNIX_EPOCH)).unwrap();
        let sparse = export();
        file.write_all_at(&vec![0; 1 << 20], 0).unwrap();
        let written = export();
        file.set_modified(UNIX_EPOCH).unwrap();
        let filled = export();
        assert_eq!(hash_listing(&sparse[..]).unwrap(), hash_listing(&filled[..]).unwrap());
        assert_ne!(hash_listing(&sparse[..]).unwrap(), hash_listing(&written[..]).unwrap());
        assert!(hash_listing(&filled[..filled.len() / 2]).is_err());
    }
}
