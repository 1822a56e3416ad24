//! Compares two exports of a volume by their files. Their bytes may differ for the same files: whether a preallocated range is stored as
//! a hole depends on the page cache.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    io::Read,
};

use super::{archive::Archive, entry::Entry, error::UnpackError, source::Source};
use crate::limits::UnpackLimits;

/// Holes start and end at multiples of this on any file system.
const SECTOR: usize = 512;

/// A hash of the metadata and the content of the files in a volume's archive, valid within one process. It writes nothing.
///
/// # Errors
/// When the archive is malformed or truncated.
pub fn hash_files(input: impl Read) -> Result<u64, UnpackError> {
    let mut archive = Archive::new(Source::new(input, UnpackLimits::NONE)?, &UnpackLimits::NONE);
    archive.is_backup = true;
    let mut hasher = DefaultHasher::new();
    while let Some(Entry { kind, path, link, mode, uid, gid, modified, size, device, attributes, sparse }) = archive.next_entry()? {
        let extents = match &sparse {
            Some(sparse) => sparse.extents(&mut archive)?,
            None => vec![(0, archive.unread_bytes())],
        };
        let size = sparse.map_or(size, |sparse| sparse.size);
        (kind as u8, path, link, mode, uid, gid, modified.tv_sec, modified.tv_nsec, size, device, attributes).hash(&mut hasher);
        extents.into_iter().try_for_each(|extent| hash_extent(&mut archive, extent, &mut hasher))?;
    }
    Ok(hasher.finish())
}

/// Skips sectors of zeros, which another export may store as holes.
fn hash_extent(archive: &mut Archive<'_>, (begin, length): (u64, u64), hasher: &mut DefaultHasher) -> Result<(), UnpackError> {
    for offset in (0..length).step_by(SECTOR) {
        let (mut sector, mut filled) = ([0; SECTOR], 0);
        let wanted = usize::try_from(length - offset).map_or(SECTOR, |rest| rest.min(SECTOR));
        while let read @ 1.. = archive.read(&mut sector[filled..wanted])? {
            filled += read;
        }
        if sector != [0; SECTOR] {
            (begin.wrapping_add(offset), sector).hash(hasher);
        }
    }
    Ok(())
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
    fn the_hash_follows_the_metadata_and_the_content_but_not_the_holes() {
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join("rows")).unwrap();
        let export = || {
            let mut packer = Packer::new(Vec::new(), PackStyle::Exact);
            packer.add_directory(File::open(dir.path()).unwrap().as_fd(), b".").unwrap();
            packer.finish().unwrap()
        };
        let write_row = |offset| file.write_all_at(b"row", offset).and_then(|()| file.set_modified(UNIX_EPOCH)).unwrap();
        file.set_len(1 << 20).unwrap();
        write_row(500_000);
        let sparse = export();
        file.write_all_at(&vec![0; 1 << 20], 0).unwrap();
        file.write_all_at(b"row", 500_000).unwrap();
        let written = export();
        write_row(500_000);
        let filled = export();
        write_row(500_001);
        assert_ne!(hash_files(&filled[..]).unwrap(), hash_files(&export()[..]).unwrap());
        assert_eq!(hash_files(&sparse[..]).unwrap(), hash_files(&filled[..]).unwrap());
        assert_ne!(hash_files(&sparse[..]).unwrap(), hash_files(&written[..]).unwrap());
        assert!(hash_files(&filled[..filled.len() / 2]).is_err());
    }
}
