//! Writes a tree of this host as a tar stream, with hard links, FIFOs and devices. Sockets are left out, since tar has none.

use std::{
    collections::HashMap,
    fs::{self, File, Metadata},
    io::{self, Read, Write},
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use tar::{Builder, EntryType, Header};

use crate::os::device_numbers;

/// Packs `source` and everything below it under `name`. Follows no link.
pub fn pack_tree(source: &Path, name: &Path, output: impl Write) -> io::Result<()> {
    if fs::symlink_metadata(source)?.file_type().is_socket() {
        return Err(io::Error::other("it is a socket"));
    }
    let mut packer = Packer::new(output);
    let mut waiting = vec![(source.to_owned(), name.to_owned())];
    while let Some((path, name)) = waiting.pop() {
        let mut add = || -> io::Result<()> {
            let metadata = fs::symlink_metadata(&path)?;
            packer.add(&path, &name, &metadata)?;
            if metadata.is_dir() {
                for entry in fs::read_dir(&path)? {
                    let entry = entry?;
                    waiting.push((entry.path(), name.join(entry.file_name())));
                }
            }
            Ok(())
        };
        add().map_err(|error| io::Error::new(error.kind(), format!("`{}`: {error}", path.display())))?;
    }
    packer.finish()
}

/// Writes the entries of a tar stream.
pub struct Packer<W: Write> {
    archive: Builder<W>,
    /// The names of files with several links, by device and inode.
    first_names: HashMap<(u64, u64), PathBuf>,
}

impl<W: Write> Packer<W> {
    /// Writes nothing yet.
    pub fn new(output: W) -> Self {
        Self { archive: Builder::new(output), first_names: HashMap::new() }
    }

    /// Ends the archive.
    pub fn finish(self) -> io::Result<()> {
        self.archive.into_inner()?.flush()
    }

    /// Adds a directory that this host does not have, as root would create it.
    pub fn add_new_directory(&mut self, name: &Path) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Directory);
        header.set_mode(0o755);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(0);
        header.set_mtime(rcon_clock::now_ms() / 1000);
        self.archive.append_data(&mut header, name, io::empty())
    }

    /// Adds the file at `path` as `name`; of a directory, only the directory itself.
    pub fn add(&mut self, path: &Path, name: &Path, metadata: &Metadata) -> io::Result<()> {
        let kind = metadata.file_type();
        let mut header = Header::new_gnu();
        header.set_metadata(metadata);
        if kind.is_socket() {
            return Ok(());
        }
        if kind.is_symlink() {
            return self.archive.append_link(&mut header, name, fs::read_link(path)?);
        }
        if !kind.is_file() {
            let (major, minor) = device_numbers(metadata);
            header.set_device_major(major)?;
            header.set_device_minor(minor)?;
            return self.archive.append_data(&mut header, name, io::empty());
        }
        if metadata.nlink() > 1 {
            let first = self.first_names.entry((metadata.dev(), metadata.ino())).or_insert_with(|| name.to_owned());
            if first.as_path() != name {
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                return self.archive.append_link(&mut header, name, first.as_path());
            }
        }
        // Exactly the size in the header, also of a file that grows or shrinks meanwhile.
        self.archive.append_data(&mut header, name, File::open(path)?.chain(io::repeat(0)).take(metadata.len()))
    }
}
