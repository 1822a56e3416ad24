//! The archives of `ADD`. The image store's sandboxed unpacker extracts them.

use std::{
    fs::File,
    io::{self, Seek},
    os::fd::OwnedFd,
    path::Path,
    thread,
};

use rcon_image::{Purpose, UnpackLimits, Unpacker, unpack::is_archive};

use crate::{
    Cancel, Error, Tree, cancel,
    file_set::{Kind, Match},
    owner::Owner,
    path,
};

/// A tar archive, plain or compressed.
pub struct Archive<'a> {
    file: File,
    size: u64,
    path: &'a [u8],
}

impl<'a> Archive<'a> {
    /// Returns `None` if the match is something else. The content decides, not the name.
    pub fn open(tree: &Tree, found: &'a Match) -> Result<Option<Self>, Error> {
        let Kind::File { size } = found.top.kind else { return Ok(None) };
        let mut file = tree.file(&found.location)?;
        if !is_archive(&file) {
            return Ok(None);
        }
        file.rewind().map_err(Error::io("read", &found.location))?;
        Ok(Some(Self { file, size, path: &found.location }))
    }

    /// As in Docker, the archive's paths and the links on them are resolved as if `directory` were `/`.
    pub fn extract(&self, directory: &Path, owner: Option<Owner>, unpacker: &Unpacker, cancel: &Cancel<'_>) -> Result<(), Error> {
        let purpose = Purpose::Add { owner: owner.map(|owner| (owner.uid, owner.gid)) };
        // Closing the pipe is what stops the unpacker of a cancelled build.
        let (reader, mut writer) = io::pipe().map_err(Error::io("extract", self.path))?;
        thread::scope(|scope| {
            let feeding = thread::Builder::new().spawn_scoped(scope, move || cancel::copy(&self.file, &mut writer, self.size, cancel));
            let feeding = feeding.map_err(Error::io("extract", self.path))?;
            let unpacked = unpacker.unpack_for(purpose, OwnedFd::from(reader).into(), directory, &UnpackLimits::default());
            match feeding.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
                // This comes first: to the unpacker, a stream that ends between two entries looks complete.
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(Error::io("read", self.path)(error)),
                _ => unpacked.map(drop).map_err(|source| Error::Extract { path: path::display(self.path), source }),
            }
        })
    }
}
