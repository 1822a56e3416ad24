//! Keeps the setuid and setgid bits of files in an incremental stream (the format of the kernel's fs/btrfs/send.h).
//!
//! The kernel sends a new owner without the mode if that is unchanged, and the receiver's chown(2) clears those bits. Paths in a stream
//! may be temporary, so the modes are set again at its end. File capabilities need nothing: the kernel sends them after each change.

use std::{
    fs, io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

/// The magic string and the version.
pub(super) const STREAM_HEADER_BYTES: usize = 17;
/// The length of a command's attributes, its kind and its checksum.
pub(super) const COMMAND_HEADER_BYTES: usize = 10;

pub(super) const END: u16 = 21;
const SYMLINK: u16 = 8;
const CHMOD: u16 = 18;
const CHOWN: u16 = 19;
const MODE_ATTRIBUTE: u16 = 5;
const PATH_ATTRIBUTE: u16 = 15;
const SET_ID_BITS: u32 = 0o6000;
/// The reversed polynomial of CRC-32C.
const CASTAGNOLI: u32 = 0x82f6_3b78;

/// Finds a change of an owner that no mode follows.
#[derive(Default)]
pub(super) struct OwnerChanges {
    pub(super) may_clear_bits: bool,
    awaits_mode: bool,
    /// A new symbolic link gets an owner, and has no mode.
    is_in_link: bool,
}

impl OwnerChanges {
    /// Takes the kind of the stream's next command.
    pub(super) fn follow(&mut self, kind: u16) {
        self.may_clear_bits |= self.awaits_mode && kind != CHMOD;
        self.awaits_mode = kind == CHOWN && !self.is_in_link;
        self.is_in_link = kind == SYMLINK || (self.is_in_link && kind != CHOWN);
    }
}

/// The commands that give each setuid or setgid file of a snapshot its mode. Blocks.
pub(super) fn restoring_commands(snapshot: &Path) -> io::Result<Vec<u8>> {
    let (mut commands, mut directories) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(snapshot.join(&directory))? {
            let entry = entry?;
            let (path, found) = (directory.join(entry.file_name()), entry.metadata()?);
            if found.is_dir() {
                directories.push(path);
            } else if found.mode() & SET_ID_BITS != 0 {
                commands.extend(chmod(&path, found.mode() & 0o7777)?);
            }
        }
    }
    Ok(commands)
}

fn chmod(path: &Path, mode: u32) -> io::Result<Vec<u8>> {
    let (mut attributes, mode) = (Vec::new(), u64::from(mode).to_le_bytes());
    for (kind, value) in [(PATH_ATTRIBUTE, path.as_os_str().as_bytes()), (MODE_ATTRIBUTE, mode.as_slice())] {
        attributes.extend(kind.to_le_bytes());
        attributes.extend(u16::try_from(value.len()).map_err(io::Error::other)?.to_le_bytes());
        attributes.extend_from_slice(value);
    }
    let length = u32::try_from(attributes.len()).map_err(io::Error::other)?.to_le_bytes();
    let mut command = [length.as_slice(), CHMOD.to_le_bytes().as_slice(), [0_u8; 4].as_slice(), attributes.as_slice()].concat();
    let shift = |crc: u32, _| (crc >> 1) ^ (CASTAGNOLI * (crc & 1));
    let checksum = command.iter().fold(0_u32, |crc, byte| (0..8_u8).fold(crc ^ u32::from(*byte), shift));
    command[6..COMMAND_HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_owner_without_a_mode_may_clear_bits() {
        let cases: [(&[u16], bool); 4] = [
            (&[CHOWN, CHMOD, END], false),
            (&[SYMLINK, 9, CHOWN, END], false),
            (&[CHOWN, 20, END], true),
            (&[SYMLINK, CHOWN, CHOWN, END], true),
        ];
        for (kinds, expected) in cases {
            let mut changes = OwnerChanges::default();
            kinds.iter().for_each(|kind| changes.follow(*kind));
            assert_eq!(changes.may_clear_bits, expected, "{kinds:?}");
        }
    }

    #[test]
    fn a_command_has_the_checksum_that_btrfs_receive_accepts() {
        let expected = [19_u8, 0, 0, 0, 18, 0, 143, 65, 101, 14, 15, 0, 3, 0, 101, 47, 116, 5, 0, 8, 0, 237, 13, 0, 0, 0, 0, 0, 0];
        assert_eq!(chmod(Path::new("e/t"), 0o6755).unwrap(), expected);
    }
}
