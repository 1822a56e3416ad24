//! Tells whether a volume still has the files that it was filled with. All functions block.
//!
//! The file `baseline.json` beside its `_data` describes them. Owners, modes, directories, sockets, PID files and the empty files that a
//! runtime creates as mount points do not count. No time is compared with the clock: a write that keeps a file's size and modification
//! time is found in its content, which is read only when the [`Stamp`] differs, as it also does after a `chown`.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use rcon_disk::Replace;
use rcon_image::{Digest, DigestWriter};
use rustix::{
    fs::{FileType, Mode, OFlags, openat, readlinkat},
    io::Errno,
};
use serde::{Deserialize, Serialize};

use super::{
    directory::is_runtime_file,
    stamp::{Entry, Stamp, walk},
};
use crate::error::EngineError;

const FILE: &str = "baseline.json";

/// The files of a tree, as sums of the hashes of its entries. The default is a tree without files.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Baseline {
    /// Of the links and of the files that are not empty: their paths, targets, sizes and modification times.
    shape: u64,
    /// Of the contents of those files.
    content: u64,
    /// Their [`Stamp`] when they were last seen to have that content.
    stamp: u64,
    /// The hashes of the paths of empty files.
    empty: BTreeSet<u64>,
}

impl Baseline {
    /// That of a directory to which nobody writes.
    pub(crate) fn of(data: &Path) -> Result<Self, EngineError> {
        let (found, stamp) = Self::without_content(data)?;
        Ok(Self { content: content(data, &stamp)?, ..found })
    }

    /// That of the volume in `dir`. None if it has none that can be read.
    pub(crate) fn read(dir: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(dir.join(FILE)).ok()?).ok()
    }

    /// On disk when this returns.
    pub(crate) fn write(&self, dir: &Path) -> Result<(), EngineError> {
        let path = dir.join(FILE);
        let written = serde_json::to_vec(self).map_err(io::Error::from).and_then(|bytes| Replace::file(&path).write(&bytes));
        written.map_err(EngineError::io("write to", path))
    }

    /// Spares later checks of a volume that has changed.
    pub(crate) fn remove(dir: &Path) {
        let _ = fs::remove_file(dir.join(FILE));
    }

    /// Whether the volume in `dir` has these files. `mount_points` gives the paths in it on which containers mount something.
    pub(crate) fn holds(&self, dir: &Path, mount_points: impl FnOnce() -> Vec<PathBuf>) -> Result<bool, EngineError> {
        let data = dir.join("_data");
        let (found, stamp) = Self::without_content(&data)?;
        let allowed: BTreeSet<u64> = mount_points().iter().map(|path| hash(path, b"")).collect();
        if found.shape != self.shape
            || !found.empty.is_superset(&self.empty)
            || found.empty.difference(&self.empty).any(|new| !allowed.contains(new))
            || (found.stamp != self.stamp && content(&data, &stamp)? != self.content)
        {
            return Ok(false);
        }
        let found = Self { content: self.content, ..found };
        if found != *self {
            // Mount points outlast their containers. After a failure, the next check only has more to read.
            let _ = found.write(dir);
        }
        Ok(true)
    }

    fn without_content(data: &Path) -> Result<(Self, Stamp), EngineError> {
        let (mut found, mut stamp) = (Self::default(), Stamp::default());
        walk(data, &mut |entry| {
            let &Entry { parent, name, path, stat } = entry;
            let shape = match FileType::from_raw_mode(stat.st_mode) {
                _ if is_cache(entry) => return Ok(()),
                FileType::Symlink => readlinkat(parent, name, Vec::new())?.into_bytes(),
                _ if !is_file(entry) => return Ok(()),
                _ if stat.st_size == 0 => {
                    found.empty.insert(hash(path, b""));
                    return Ok(());
                }
                _ => format!("\0{} {}.{}", stat.st_size, stat.st_mtime, stat.st_mtime_nsec).into_bytes(),
            };
            found.shape = found.shape.wrapping_add(hash(path, &shape));
            stamp.add(entry);
            Ok(())
        })?;
        Ok((Self { stamp: stamp.sum, ..found }, stamp))
    }
}

/// A write is either part of the result, or changes `stamp`.
fn content(data: &Path, stamp: &Stamp) -> Result<u64, EngineError> {
    stamp.settle();
    let mut sum = 0_u64;
    walk(data, &mut |entry| {
        if is_file(entry) && entry.stat.st_size > 0 {
            // Without NONBLOCK, a FIFO that takes its place would block.
            let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
            let file = File::from(openat(entry.parent, entry.name, flags, Mode::empty())?);
            let mut digest = DigestWriter::new(io::sink());
            let copied = io::copy(&mut file.take(entry.stat.st_size.unsigned_abs()), &mut digest);
            copied.map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))?;
            sum = sum.wrapping_add(hash(entry.path, &digest.finish().1.to_bytes()));
        }
        Ok(())
    })?;
    Ok(sum)
}

fn is_file(entry: &Entry<'_>) -> bool {
    let is_regular = FileType::from_raw_mode(entry.stat.st_mode) == FileType::RegularFile;
    is_regular && !is_cache(entry) && !entry.name.to_str().is_ok_and(is_runtime_file)
}

/// Build tools write to `node_modules/.cache`, which must not keep the packages of an earlier image.
fn is_cache(entry: &Entry<'_>) -> bool {
    entry.path.starts_with(".cache")
}

/// The same in all versions.
pub(super) fn hash(path: &Path, detail: &[u8]) -> u64 {
    let digest = Digest::of(&[path.as_os_str().as_bytes(), &[0], detail].concat()).to_bytes();
    u64::from_le_bytes(std::array::from_fn(|index| digest[index]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::stamp::tests::run;

    /// A volume's directory, with the baseline of its files.
    fn filled() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        run(dir.path(), "mkdir -p _data/sub; cd _data; echo old >sub/rows; touch empty; ln -s sub link");
        Baseline::of(&dir.path().join("_data")).unwrap().write(dir.path()).unwrap();
        dir
    }

    fn holds_after(dir: &Path, script: &str, mount_points: &[&str]) -> bool {
        run(&dir.join("_data"), script);
        Baseline::read(dir).unwrap().holds(dir, || mount_points.iter().map(PathBuf::from).collect()).unwrap()
    }

    const SAME_SIZE_AND_TIME: &str = "touch -r sub/rows ../times; echo new >sub/rows; touch -r ../times sub/rows";

    #[test]
    fn only_a_change_of_files_counts() {
        for (script, is_unchanged) in [
            (SAME_SIZE_AND_TIME, false),
            ("echo more >>sub/rows", false),
            ("echo text >empty", false),
            ("touch sub/new", false),
            ("mv sub/rows sub/other", false),
            ("rm empty", false),
            ("rm -r ./*", false),
            ("ln -sfn elsewhere link", false),
            ("echo text >config", false),
            ("touch config", true),
            ("mkdir .cache; echo text >.cache/build; ln -s build .cache/last", true),
            ("chmod -R go= .; cat sub/rows >../copy", true),
            ("mkdir -p new/deep; mkfifo pipe; echo 1 >sub/db.pid; touch gone; rm gone", true),
            ("cd ..; cp -a _data copy; rm -r _data; mv copy _data", true),
        ] {
            assert_eq!(holds_after(filled().path(), script, &["config", "empty"]), is_unchanged, "{script}");
        }
    }

    #[test]
    fn a_check_remembers_mount_points_and_hides_no_later_write() {
        let dir = filled();
        assert!(holds_after(dir.path(), "touch config; chmod 600 sub/rows", &["config"]));
        assert!(holds_after(dir.path(), "true", &[]));
        assert!(!holds_after(dir.path(), SAME_SIZE_AND_TIME, &[]));
    }
}
