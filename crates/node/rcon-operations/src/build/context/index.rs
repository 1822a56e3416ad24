//! What a mirror contains. The index file exists only while it is exact; without it, the files themselves are read.
//!
//! Format: the number of records (8 bytes, little-endian), their digests, and their entries as one `BuildEntries`.

use std::{
    fs::{self, File},
    io,
    os::unix::{ffi::OsStringExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use rcon_build::transfer::Record;
use rcon_disk::Replace;
use rcon_image::DigestWriter;
use rcon_proto::{Bytes, Message, v1};

/// `None` if the file is missing or malformed.
pub fn read(path: &Path) -> Option<Vec<Record>> {
    let bytes = Bytes::from(fs::read(path).ok()?);
    let (count, rest) = bytes.split_first_chunk()?;
    let count = usize::try_from(u64::from_le_bytes(*count)).ok()?;
    let (digests, rest) = rest.split_at_checked(count.checked_mul(32)?)?;
    let list = v1::BuildEntries::decode(bytes.slice_ref(rest)).ok().filter(|list| list.is_last && list.entries.len() == count)?;
    Some(list.entries.into_iter().zip(digests.as_chunks::<32>().0).map(|(entry, &digest)| Record { entry, digest }).collect())
}

/// Does not sync: after a crash, the build cache discards every directory that it had not flushed.
pub fn write(path: &Path, records: Vec<Record>) -> io::Result<()> {
    let mut bytes = (records.len() as u64).to_le_bytes().to_vec();
    records.iter().for_each(|record| bytes.extend_from_slice(&record.digest));
    bytes.extend(v1::BuildEntries { entries: records.into_iter().map(|record| record.entry).collect(), is_last: true }.encode_to_vec());
    Replace::file(path).synced(false).write(&bytes)
}

/// The records of a tree whose update was interrupted. They have no fingerprints, and a time that no listing has.
pub fn rebuild(root: &Path) -> io::Result<Vec<Record>> {
    let children = |directory: &Path| -> io::Result<Vec<PathBuf>> {
        let names = fs::read_dir(root.join(directory))?.map(|entry| Ok(directory.join(entry?.file_name())));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort_unstable_by(|a, b| b.cmp(a));
        Ok(names)
    };
    let (mut records, mut waiting) = (Vec::new(), children(Path::new(""))?);
    while let Some(name) = waiting.pop() {
        let (found, mut hash) = (root.join(&name).symlink_metadata()?, DigestWriter::new(io::sink()));
        let mode = if found.is_dir() {
            waiting.extend(children(&name)?);
            found.mode()
        } else if found.is_file() && found.nlink() == 1 {
            io::copy(&mut File::open(root.join(&name))?, &mut hash)?;
            found.mode()
        } else {
            // Of no type, so it is replaced.
            0
        };
        let ((_, digest, size_bytes), path) = (hash.finish(), name.into_os_string().into_vec().into());
        let entry = v1::BuildEntry { path, mode, size_bytes, modified_ns: u32::MAX, ..Default::default() };
        records.push(Record { entry, digest: digest.to_bytes() });
    }
    Ok(records)
}
