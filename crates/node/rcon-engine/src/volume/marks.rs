//! Small files beside a volume's `_data` that say what its files alone cannot.
//!
//! | file | meaning |
//! |---|---|
//! | `unused` | It was prepared for a task, and no writer has started. It holds while `_data` is as it was when the mark was written. |
//! | `lost` | `_data` had disappeared, and was created again. It holds while that is empty, until a container uses it with files. |
//! | `publishing` | An import was moving its files into place. It holds while the staging directory of that import exists. |
//! | `copy-id` | The id that the cluster has issued for this copy, in hexadecimal; or `imported` from an import until it gets one. |
//! | `may-be-empty` | Its service empties it, so it is not lost without files. |
//! | `needs-files` | It has no copy id, as with a global service, but is lost without its files all the same. |
//! | `replica` | The id of the image that has its files, in hexadecimal. It is lost if that does not exist. |
//! | `had-files` | A service's files were seen in it. Holds the mount point of their file system, unless the mark is below that too. |

use std::{fs, io, path::PathBuf};

use rcon_disk::{Replace, ignore_missing, sync_directory};

use super::{
    VolumeContent,
    bind::Snapshot,
    directory::{Listing, Location},
    uses,
};
use crate::{
    error::EngineError,
    replica::{has_image, is_mounted},
};

const UNUSED: &str = "unused";
const LOST: &str = "lost";
const PUBLISHING: &str = "publishing";
const COPY_ID: &str = "copy-id";
const HAD_FILES: &str = "had-files";
const MAY_BE_EMPTY: &str = "may-be-empty";
const NEEDS_FILES: &str = "needs-files";
const REPLICA: &str = "replica";
const IMPORTED: &str = "imported";

/// The marks of one volume that is a directory of this host. Its methods block.
pub(crate) struct Marks {
    dir: PathBuf,
    /// The directory that the volume binds. Without one, `_data` is read when it is needed.
    bound: Option<Snapshot>,
}

impl Marks {
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self { dir, bound: None }
    }

    /// The same marks for a volume that binds a directory, which they never access themselves.
    pub(crate) fn bound_to(self, directory: Snapshot) -> Self {
        Self { bound: Some(directory), ..self }
    }

    /// What the files and the marks say. A directory that cannot be read may have data.
    pub(crate) fn content(&self) -> VolumeContent {
        if self.bound.as_ref().is_some_and(Snapshot::is_shared) {
            return VolumeContent::External;
        }
        if self.replica().is_some_and(|id| self.lacks_image() && has_image(&self.dir, id)) {
            // Its files are in the image, which the engine keeps trying to mount.
            return if self.had_files() { VolumeContent::Data } else { VolumeContent::InUse };
        }
        let Listing { is_gone, is_empty, has_staging, stamp } = self.listing();
        if is_gone || self.missing_mount().is_some() || (has_staging && self.dir.join(PUBLISHING).exists()) {
            return VolumeContent::Lost;
        }
        let needs_files =
            || (self.had_files() && (self.copy_id().is_some() || self.dir.join(NEEDS_FILES).exists())) || self.dir.join(LOST).exists();
        if is_empty && needs_files() && !self.dir.join(MAY_BE_EMPTY).exists() {
            VolumeContent::Lost
        } else if stamp.is_some() && stamp == self.read(UNUSED) {
            VolumeContent::Unused
        } else if is_empty {
            VolumeContent::Empty
        } else {
            VolumeContent::Data
        }
    }

    /// The mount point of the volume's files, if nothing is mounted there now. Whatever the directory shows then is not its data.
    pub(crate) fn missing_mount(&self) -> Option<PathBuf> {
        if self.lacks_image() {
            return Some(self.dir.join("_data"));
        }
        let recorded = PathBuf::from(self.read(HAD_FILES).filter(|point| !point.is_empty())?);
        let Location { path, file_system } = self.location()?;
        (path.starts_with(&recorded) && !file_system.mount_point.starts_with(&recorded)).then_some(recorded)
    }

    pub(crate) fn replica(&self) -> Option<u64> {
        u64::from_str_radix(&self.read(REPLICA)?, 16).ok()
    }

    pub(crate) fn set_replica(&self, id: Option<u64>) -> Result<(), EngineError> {
        id.map_or_else(|| self.remove(&[REPLICA]), |id| self.write(REPLICA, &format!("{id:016x}")))
    }

    /// Whether its files are in an image that is not mounted.
    pub(crate) fn lacks_image(&self) -> bool {
        self.dir.join(REPLICA).exists() && !is_mounted(&self.dir.join("_data"))
    }

    /// Before the volume is emptied on purpose, so that it does not count as lost.
    pub(crate) fn forget_files(&self) -> Result<(), EngineError> {
        self.remove(&[HAD_FILES, LOST])
    }

    pub(crate) fn had_files(&self) -> bool {
        self.dir.join(HAD_FILES).exists()
    }

    /// Notes that the volume has files, and on which file system, if it has any.
    pub(crate) fn record_files(&self) -> Result<(), EngineError> {
        if !matches!(self.content(), VolumeContent::Data | VolumeContent::External) {
            return Ok(());
        }
        // The data directory may be moved to another disk as a whole.
        let own = self.dir.canonicalize().map_err(EngineError::io("resolve", &self.dir))?;
        // Without a location it could not be read, and only may have files.
        let Some(location) = self.location() else { return Ok(()) };
        let point = Some(location.file_system.mount_point).filter(|point| !own.starts_with(point) && self.replica().is_none());
        self.write(HAD_FILES, &point.unwrap_or_default().to_string_lossy())
    }

    pub(crate) fn copy_id(&self) -> Option<u64> {
        u64::from_str_radix(&self.read(COPY_ID)?, 16).ok()
    }

    pub(crate) fn set_copy_id(&self, id: u64) -> Result<(), EngineError> {
        self.write(COPY_ID, &format!("{id:016x}"))
    }

    pub(crate) fn set_needs_files(&self) -> Result<(), EngineError> {
        self.write(NEEDS_FILES, "")
    }

    pub(crate) fn set_may_be_empty(&self, may_be_empty: bool) -> Result<(), EngineError> {
        match (may_be_empty, self.dir.join(MAY_BE_EMPTY).exists()) {
            (true, false) => self.write(MAY_BE_EMPTY, ""),
            (false, true) => self.remove(&[MAY_BE_EMPTY]),
            _ => Ok(()),
        }
    }

    /// Before a writer gets the volume: if it has lost its files, it gets another id, so that new files do not pass for those.
    pub(crate) fn admit_writer(&self) -> Result<(), EngineError> {
        let (id, was_lost) = (self.copy_id(), self.dir.join(LOST).exists());
        let is_lost = (id.is_some() || was_lost) && self.content() == VolumeContent::Lost;
        if was_lost && !is_lost {
            let _ = fs::remove_file(self.dir.join(LOST));
        }
        match id {
            Some(id) if is_lost && !self.listing().is_gone && self.missing_mount().is_none() => self.set_copy_id(id.wrapping_add(1).max(1)),
            _ => Ok(()),
        }
    }

    pub(crate) fn is_imported(&self) -> bool {
        self.read(COPY_ID).is_some_and(|text| text == IMPORTED)
    }

    /// Notes that the volume will have only a part of an import's files for a moment.
    pub(crate) fn set_publishing(&self) -> Result<(), EngineError> {
        self.write(PUBLISHING, "")
    }

    /// Notes that an import or a clone has filled the volume, which ends its history.
    pub(crate) fn set_imported(&self) -> Result<(), EngineError> {
        self.write(COPY_ID, IMPORTED)?;
        self.remove(&[uses::FILE, HAD_FILES, LOST, PUBLISHING, UNUSED])
    }

    /// Lets a volume that has lost its files count as a new, empty one.
    pub(crate) fn reset(&self) -> Result<(), EngineError> {
        self.remove(&[COPY_ID, uses::FILE, HAD_FILES, LOST, NEEDS_FILES])
    }

    /// Whether its directory has files, be they the volume's or not.
    pub(crate) fn shows_files(&self) -> bool {
        !self.listing().is_empty
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.listing().is_gone
    }

    pub(crate) fn set_unused(&self) {
        let _ = self.listing().stamp.map(|stamp| fs::write(self.dir.join(UNUSED), stamp));
    }

    pub(crate) fn is_marked_unused(&self) -> bool {
        self.dir.join(UNUSED).exists()
    }

    pub(crate) fn set_lost(&self) {
        let _ = fs::write(self.dir.join(LOST), "");
    }

    /// Notes that a container may write to the volume; on disk when this returns.
    pub(crate) fn set_used(&self) -> Result<(), EngineError> {
        let path = self.dir.join(UNUSED);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| fs::File::open(&self.dir)?.sync_all()).map_err(EngineError::io("remove", path)),
        }
    }

    fn read(&self, mark: &str) -> Option<String> {
        fs::read_to_string(self.dir.join(mark)).ok()
    }

    /// On disk when this returns. An unchanged mark needs no room.
    fn write(&self, mark: &str, text: &str) -> Result<(), EngineError> {
        if self.read(mark).as_deref() == Some(text) {
            return Ok(());
        }
        let path = self.dir.join(mark);
        Replace::file(&path).write(text.as_bytes()).map_err(EngineError::io("write to", &path))
    }

    fn remove(&self, marks: &[&str]) -> Result<(), EngineError> {
        let removed = marks.iter().try_for_each(|mark| ignore_missing(fs::remove_file(self.dir.join(mark))));
        removed.and_then(|()| sync_directory(&self.dir)).map_err(EngineError::io("write to", &self.dir))
    }

    fn listing(&self) -> Listing {
        self.bound.as_ref().map_or_else(|| Listing::of(&self.dir.join("_data")), |bound| bound.listing.clone())
    }

    fn location(&self) -> Option<Location> {
        self.bound.as_ref().map_or_else(|| Location::of(&self.dir.join("_data")), |bound| bound.location.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn a_directory_that_had_files_is_lost_without_them_until_it_is_reset() {
        let (dir, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (marks, rows) = (|| Marks::new(dir.path().to_owned()).bound_to(Snapshot::of(data.path())), data.path().join("rows"));
        fs::create_dir(data.path().join("lost+found")).unwrap();
        [".s.PGSQL.5432.lock", "mysqld.sock.lock", "mysqld.pid"].iter().for_each(|file| fs::write(data.path().join(file), "").unwrap());
        nix::unistd::mkfifo(&data.path().join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        marks().set_copy_id(7).unwrap();
        marks().record_files().unwrap();
        assert_eq!(marks().content(), VolumeContent::Empty);
        fs::write(&rows, "").unwrap();
        marks().record_files().unwrap();
        fs::remove_file(&rows).unwrap();
        marks().set_used().unwrap();
        assert_eq!((marks().content(), marks().copy_id()), (VolumeContent::Lost, Some(7)));
        marks().set_may_be_empty(true).unwrap();
        marks().admit_writer().unwrap();
        assert_eq!((marks().content(), marks().copy_id()), (VolumeContent::Empty, Some(7)));
        marks().set_may_be_empty(false).unwrap();
        marks().admit_writer().unwrap();
        assert_eq!((marks().content(), marks().copy_id()), (VolumeContent::Lost, Some(8)));
        marks().reset().unwrap();
        assert_eq!((marks().content(), marks().copy_id()), (VolumeContent::Empty, None));
    }

    #[test]
    fn a_volume_is_imported_until_it_gets_an_id() {
        let dir = tempfile::tempdir().unwrap();
        let marks = Marks::new(dir.path().to_owned());
        marks.set_copy_id(7).unwrap();
        marks.set_imported().unwrap();
        assert_eq!((marks.is_imported(), marks.copy_id()), (true, None));
        marks.set_copy_id(u64::MAX).unwrap();
        assert_eq!((marks.is_imported(), marks.copy_id()), (false, Some(u64::MAX)));
    }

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
        marks.admit_writer().unwrap();
        marks.set_used().unwrap();
        assert_eq!(marks.content(), VolumeContent::Data);
        ["from-the-image", "copied-on-the-host"].into_iter().for_each(|file| fs::remove_file(data.join(file)).unwrap());
        assert_eq!(marks.content(), VolumeContent::Empty);
    }
}
