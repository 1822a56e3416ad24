//! Files with holes, in GNU's format 1.0 (GNU tar's manual, "Storing Sparse Files"): PAX records say so, and the entry's data begins with a
//! map. Older formats are refused by name.

use crate::unpack::{archive::Archive, error::UnpackError, pax::decimal};

/// Most extents of one file; a file of 64 GiB with a hole in every 64 KiB has as many.
const EXTENTS: u64 = 1 << 20;
/// Largest size of a file: what ext4 holds (Documentation/filesystems/ext4).
const FILE_BYTES: u64 = 16 << 40;

/// A file with holes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sparse {
    /// With its holes, bytes.
    pub(super) size: u64,
}

/// The records that say that a file has holes.
#[derive(Debug, Default)]
pub(super) struct Records {
    is_there: bool,
    major: u64,
    name: Option<Vec<u8>>,
    size: Option<u64>,
}

impl Records {
    pub(super) fn take(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        self.is_there = true;
        match key {
            b"GNU.sparse.major" => self.major = decimal(value)?,
            b"GNU.sparse.name" => self.name = Some(value.to_vec()),
            b"GNU.sparse.realsize" => self.size = Some(decimal(value)?),
            _ => {}
        }
        Ok(())
    }

    /// The file's real name, and what it is; none where no record was there.
    pub(super) fn finish(self) -> Result<Option<(Vec<u8>, Sparse)>, &'static str> {
        match self {
            Self { is_there: false, .. } => Ok(None),
            Self { major: 1, name: Some(name), size: Some(size), .. } if size <= FILE_BYTES => Ok(Some((name, Sparse { size }))),
            _ => Err("it is a sparse file in an old format; create the archive with `tar --format=posix --sparse`"),
        }
    }
}

impl Sparse {
    /// Reads the map: begin and length of each extent, in order and within the file.
    pub(super) fn extents(&self, archive: &mut Archive<'_>) -> Result<Vec<(u64, u64)>, UnpackError> {
        let mut map = Map { archive, block: [0; 512], at: 512 };
        let count = map.number()?;
        if count > EXTENTS {
            return Err(UnpackError::Limit { what: "extents of a file".into(), limit: EXTENTS });
        }
        let mut extents = Vec::new();
        let mut end = 0;
        for _ in 0..count {
            let (begin, length) = (map.number()?, map.number()?);
            if begin < end || begin.checked_add(length).is_none_or(|end| end > self.size) {
                return Err(malformed("the map of a sparse file is out of order or exceeds the file's size"));
            }
            end = begin + length;
            extents.push((begin, length));
        }
        Ok(extents)
    }
}

/// The map as it is read, block by block: what follows its last block is data.
struct Map<'archive, 'input> {
    archive: &'archive mut Archive<'input>,
    block: [u8; 512],
    at: usize,
}

impl Map<'_, '_> {
    fn number(&mut self) -> Result<u64, UnpackError> {
        let mut digits = Vec::new();
        loop {
            match self.byte()? {
                b'\n' => return decimal(&digits).map_err(malformed),
                _ if digits.len() > 20 => return Err(malformed("a number in the map of a sparse file is too long")),
                digit => digits.push(digit),
            }
        }
    }

    fn byte(&mut self) -> Result<u8, UnpackError> {
        if self.at == self.block.len() {
            let mut filled = 0;
            while filled < self.block.len() {
                match self.archive.read(&mut self.block[filled..])? {
                    0 => return Err(malformed("the map of a sparse file is truncated")),
                    read => filled += read,
                }
            }
            self.at = 0;
        }
        self.at += 1;
        Ok(self.block[self.at - 1])
    }
}

fn malformed(reason: &str) -> UnpackError {
    UnpackError::Malformed { reason: reason.to_owned(), offset: 0 }
}
