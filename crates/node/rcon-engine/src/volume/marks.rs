//! Two files beside a volume's `_data` that say what its files alone cannot. Without them a volume counts as what it looks like, so a
//! mark that could not be written loses no data.
//!
//! | file | meaning |
//! |---|---|
//! | `unused` | It was prepared for a task that has not started. It holds while `_data` is as it was when the mark was written. |
//! | `lost` | `_data` had disappeared, and was created again. It holds while that is empty, until a container uses it with files. |

use std::{fs, io, os::unix::fs::MetadataExt, path::PathBuf};

use super::{VolumeContent, is_empty};
use crate::error::EngineError;

const UNUSED: &str = "unused";
const LOST: &str = "lost";

/// The marks of one volume that is a directory of this host. Its methods block.
pub(crate) struct Marks {
    dir: PathBuf,
}

impl Marks {
    pub(crate) const fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// What the files and the marks say. A directory that cannot be read may have data.
    pub(crate) fn content(&self) -> VolumeContent {
        let data = self.dir.join("_data");
        if fs::symlink_metadata(&data).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            return VolumeContent::Lost;
        }
        let is_empty = is_empty(&data).unwrap_or(false);
        if is_empty && self.dir.join(LOST).exists() {
            VolumeContent::Lost
        } else if fs::read_to_string(self.dir.join(UNUSED)).is_ok_and(|stamp| self.stamp().is_ok_and(|now| now == stamp)) {
            VolumeContent::Unused
        } else if is_empty {
            VolumeContent::Empty
        } else {
            VolumeContent::Data
        }
    }

    pub(crate) fn set_unused(&self) {
        let _ = self.stamp().and_then(|stamp| fs::write(self.dir.join(UNUSED), stamp));
    }

    pub(crate) fn set_lost(&self) {
        let _ = fs::write(self.dir.join(LOST), "");
    }

    /// Notes that a container may write to the volume; on disk when this returns.
    pub(crate) fn set_used(&self) -> Result<(), EngineError> {
        if self.dir.join(LOST).exists() && self.content() != VolumeContent::Lost {
            let _ = fs::remove_file(self.dir.join(LOST));
        }
        let path = self.dir.join(UNUSED);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| fs::File::open(&self.dir)?.sync_all()).map_err(EngineError::io("remove", path)),
        }
    }

    /// Changes when an entry is added to `_data` or removed from it, and when it is replaced.
    fn stamp(&self) -> io::Result<String> {
        let data = fs::symlink_metadata(self.dir.join("_data"))?;
        Ok(format!("{} {}.{}\n", data.ino(), data.mtime(), data.mtime_nsec()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn a_mark_holds_only_until_the_volume_gets_files_or_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let (marks, data) = (Marks::new(dir.path().to_owned()), dir.path().join("_data"));
        assert_eq!(marks.content(), VolumeContent::Lost);
        fs::create_dir(&data).unwrap();
        assert_eq!(marks.content(), VolumeContent::Empty);
        marks.set_lost();
        assert_eq!(marks.content(), VolumeContent::Lost);

        fs::write(data.join("from-the-image"), "").unwrap();
        fs::File::open(&data).unwrap().set_modified(SystemTime::now() - Duration::from_secs(1)).unwrap();
        marks.set_unused();
        assert_eq!(marks.content(), VolumeContent::Unused);
        fs::write(data.join("copied-on-the-host"), "").unwrap();
        assert_eq!(marks.content(), VolumeContent::Data);

        marks.set_unused();
        marks.set_used().unwrap();
        assert_eq!(marks.content(), VolumeContent::Data);
        ["from-the-image", "copied-on-the-host"].into_iter().for_each(|file| fs::remove_file(data.join(file)).unwrap());
        assert_eq!(marks.content(), VolumeContent::Empty);
    }
}
