//! The directories of volumes, and what their names say.
//!
//! | name in `volumes/` | with a record | without |
//! |---|---|---|
//! | `<name>` | the volume | never made by us: left alone |
//! | `.new-<name>` | was about to get its name: it gets it | a volume that never was: removed |
//! | `.gone-<number>-<name>` | a removal or a last check that was interrupted: it gets its name back | a removal that is finished now |
//! | `.kept-<time>-<name>` | | files that a process of the host may have written, and that no copy has: left alone |
//!
//! Only the latest directory of a name belongs to its record. The others are those of removed volumes.

mod hidden;
mod kept;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use rcon_types::VolumeName;

use crate::{
    error::EngineError,
    overlay::unmount,
    remove_tree::remove_tree,
    unrecorded,
    volume::{Marks, VolumeRecord},
};

pub(crate) use hidden::exchange;
use hidden::{is_placeholder, remove_placeholder};
use kept::KEEP;
pub(crate) use kept::spare_covered_files;

const NEW: &str = ".new-";
const GONE: &str = ".gone-";
/// Holds what an empty volume is being filled with; becomes `_data` in one step.
const FILLING: &str = "filling";

/// `<data>/volumes/`, which only root may enter: so is everything in it closed to other processes of the host.
#[derive(Debug)]
pub(crate) struct VolumePaths {
    root: PathBuf,
    /// Tells removals of volumes of one name apart.
    next: AtomicU64,
    /// Where the directories are within [`Self::while_hidden`].
    hidden: BTreeMap<VolumeName, PathBuf>,
}

impl VolumePaths {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { root: data_dir.join("volumes"), next: AtomicU64::new(0), hidden: BTreeMap::new() }
    }

    /// All that a volume has on disk.
    pub(crate) fn dir(&self, name: &VolumeName) -> PathBuf {
        self.hidden.get(name).cloned().unwrap_or_else(|| self.root.join(name.as_str()))
    }

    /// The volumes with the mark of a replica, also those that are set aside. Blocks.
    pub(crate) fn marked_for(&self, replica: u64) -> Result<BTreeSet<VolumeName>, EngineError> {
        let listed = unrecorded::names(&self.root)?.into_iter().filter_map(|name| name.parse::<VolumeName>().ok());
        Ok(listed.chain(self.hidden.keys().cloned()).filter(|name| self.marks(name).replica() == Some(replica)).collect())
    }

    /// What containers see.
    pub(crate) fn data(&self, name: &VolumeName) -> PathBuf {
        self.dir(name).join("_data")
    }

    /// What is noted beside a volume's files.
    pub(crate) fn marks(&self, name: &VolumeName) -> Marks {
        Marks::new(self.dir(name))
    }

    /// The directory of all volumes.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Where a volume comes to be before it has its name.
    pub(crate) fn new_data(&self, name: &VolumeName) -> PathBuf {
        self.new_dir(name).join("_data")
    }

    fn new_dir(&self, name: &VolumeName) -> PathBuf {
        self.root.join(format!("{NEW}{name}"))
    }

    /// Makes the directories of a volume that has no name yet.
    pub(crate) fn prepare(&self, name: &VolumeName) -> Result<(), EngineError> {
        self.discard(name)?;
        make_data(&self.new_dir(name))
    }

    /// Gives a prepared volume the mark of a replica, and syncs the mark.
    pub(crate) fn mark_prepared(&self, name: &VolumeName, replica: u64) -> Result<(), EngineError> {
        Marks::new(self.new_dir(name)).set_replica(Some(replica))
    }

    /// Has the names of all volumes' directories on disk. The commit of a record does not do that.
    pub(crate) fn sync_root(&self) -> Result<(), EngineError> {
        rcon_disk::sync_directory(&self.root).map_err(EngineError::io("sync", &self.root))
    }

    /// Fails if a volume's files are in an image that is not mounted.
    pub(crate) fn check_image(&self, name: &VolumeName) -> Result<(), EngineError> {
        if self.marks(name).lacks_image() {
            return Err(EngineError::replica(format!("the image with the files of volume `{name}` is not mounted; rcond's log says why")));
        }
        Ok(())
    }

    /// Takes back what [`Self::prepare`] made.
    pub(crate) fn discard(&self, name: &VolumeName) -> Result<(), EngineError> {
        remove(&self.new_dir(name))
    }

    /// Gives a prepared volume its name; its record is on disk.
    pub(crate) fn publish(&self, name: &VolumeName) -> Result<(), EngineError> {
        let dir = self.dir(name);
        fs::rename(self.new_dir(name), &dir).map_err(EngineError::io("rename the volume", dir))
    }

    /// An empty directory beside a volume's files, to become them.
    pub(crate) fn begin_filling(&self, name: &VolumeName) -> Result<PathBuf, EngineError> {
        let filling = self.dir(name).join(FILLING);
        remove(&filling)?;
        fs::create_dir(&filling).map_err(EngineError::io("make", &filling))?;
        Ok(filling)
    }

    /// Deletes the directory of [`Self::begin_filling`].
    pub(crate) fn abandon_filling(&self, name: &VolumeName) -> Result<(), EngineError> {
        remove(&self.dir(name).join(FILLING))
    }

    /// Makes what was filled the volume's files; they were none before.
    pub(crate) fn finish_filling(&self, name: &VolumeName) -> Result<(), EngineError> {
        let data = self.data(name);
        fs::rename(self.dir(name).join(FILLING), &data).map_err(EngineError::io("populate the volume", data))?;
        self.sync(name)
    }

    /// Has the names that lead to a volume's files on disk. A program that syncs its files inside cannot do that.
    pub(crate) fn sync(&self, name: &VolumeName) -> Result<(), EngineError> {
        let sync = |dir: &Path| fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(EngineError::io("sync", dir));
        sync(&self.dir(name)).and_then(|()| sync(&self.root))
    }

    /// Takes a volume's name from its directory; returns where it waits for its removal.
    pub(crate) fn doom(&self, name: &VolumeName) -> Result<PathBuf, EngineError> {
        unmount(&self.data(name))?;
        self.rename_for_removal(name)
    }

    fn next_gone(&self, name: &VolumeName) -> PathBuf {
        self.root.join(format!("{GONE}{}-{name}", self.next.fetch_add(1, Ordering::Relaxed)))
    }

    fn rename_for_removal(&self, name: &VolumeName) -> Result<PathBuf, EngineError> {
        let dir = self.dir(name);
        // What a failed creation has left would pass for the latest directory.
        self.discard(name)?;
        loop {
            let doomed = self.next_gone(name);
            match fs::rename(&dir, &doomed) {
                // What an earlier process could not remove.
                Err(error) if matches!(error.kind(), io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::AlreadyExists) => {}
                // Somebody removed it by hand.
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(doomed),
                other => return other.map(|()| doomed).map_err(EngineError::io("remove", dir)),
            }
        }
    }

    /// Undoes [`Self::doom`] or [`Self::hide`].
    pub(crate) fn restore(&self, name: &VolumeName, doomed: &Path) -> Result<(), EngineError> {
        let dir = self.dir(name);
        let _ = fs::remove_file(doomed.join(KEEP));
        if is_placeholder(&dir) && exchange(doomed, &dir).is_ok() {
            return remove_placeholder(doomed);
        }
        remove_placeholder(&dir)?;
        // The next start would take a directory that somebody has made meanwhile for the volume, and delete the real one.
        if dir.exists() && doomed.exists() {
            self.keep(name.as_str(), &dir)?;
        }
        fs::rename(doomed, &dir).map_err(EngineError::io("restore", dir))
    }

    /// Finishes or undoes what was going on when the daemon ended. Blocks.
    pub(crate) fn repair(&self, records: &[VolumeRecord]) -> Result<(), EngineError> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.root).map_err(EngineError::io("make", &self.root))?;
        let entries = fs::read_dir(&self.root).map_err(EngineError::io("read", &self.root))?;
        let mut leftovers: Vec<Leftover> = entries.flatten().filter_map(|entry| Leftover::at(entry.path())).collect();
        leftovers.sort_by_key(|leftover| Reverse(leftover.order));
        for Leftover { name, path, .. } in leftovers {
            match records.iter().find(|record| record.name.as_str() == name).filter(|record| !self.dir(&record.name).exists()) {
                _ if is_placeholder(&path) => remove_placeholder(&path)?,
                Some(record) => self.restore(&record.name, &path)?,
                None => {
                    if path.join(KEEP).exists() && path.join("_data").exists() {
                        self.keep(&name, &path.join("_data"))?;
                    }
                    remove(&path)?;
                }
            }
        }
        for record in records {
            let dir = self.dir(&record.name);
            remove_placeholder(&dir)?;
            remove(&dir.join(FILLING))?;
            // What is mounted there may be broken; that is not a reason to make another directory.
            if fs::symlink_metadata(dir.join("_data")).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                tracing::error!(volume = %record.name, "the files of a volume are missing; it is empty now");
                make_data(&dir)?;
                self.marks(&record.name).set_lost();
            }
        }
        Ok(())
    }
}

/// The directory of a creation or a removal that was interrupted.
struct Leftover {
    name: String,
    /// Of several with one name, the highest is the latest.
    order: u64,
    path: PathBuf,
}

impl Leftover {
    fn at(path: PathBuf) -> Option<Self> {
        let file_name = path.file_name()?.to_str()?;
        let (order, name) = match file_name.strip_prefix(GONE) {
            Some(rest) => rest.split_once('-').map(|(number, name)| (number.parse().unwrap_or(0), name))?,
            None => (u64::MAX, file_name.strip_prefix(NEW)?),
        };
        Some(Self { name: name.to_owned(), order, path })
    }
}

fn make_data(dir: &Path) -> Result<(), EngineError> {
    let data = dir.join("_data");
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(EngineError::io("make", dir))?;
    fs::create_dir(&data).map_err(EngineError::io("make", &data))?;
    // Set apart from making it, for the umask.
    fs::set_permissions(&data, fs::Permissions::from_mode(0o755)).map_err(EngineError::io("set the mode of", data))
}

/// Removes a directory of volumes' with all in it, but for what is only mounted there.
pub(crate) fn remove(dir: &Path) -> Result<(), EngineError> {
    unmount(&dir.join("_data"))?;
    rcon_disk::ignore_missing(remove_tree(dir)).map_err(EngineError::io("remove", dir))
}

/// Whether a directory has nothing in it.
pub(crate) fn is_empty(dir: &Path) -> Result<bool, EngineError> {
    Ok(fs::read_dir(dir).map_err(EngineError::io("read", dir))?.next().is_none())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::{hidden::PLACEHOLDER, *};
    use crate::volume::tests::volume;

    fn here() -> (tempfile::TempDir, VolumePaths) {
        let dir = tempfile::tempdir().unwrap();
        let paths = VolumePaths::new(dir.path());
        paths.repair(&[]).unwrap();
        (dir, paths)
    }

    fn names(paths: &VolumePaths) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(&paths.root).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn other_processes_of_the_host_cannot_enter_volumes() {
        let (_dir, paths) = here();
        assert_eq!(fs::metadata(&paths.root).unwrap().permissions().mode() & 0o7777, 0o700);
    }

    #[test]
    fn a_volume_whose_making_was_interrupted_is_whole_or_was_never_there() {
        let (_dir, paths) = here();
        let [kept, lost] = ["kept", "lost"].map(volume);
        for volume in [&kept, &lost] {
            paths.prepare(&volume.name).unwrap();
        }
        paths.repair(std::slice::from_ref(&kept)).unwrap();
        assert_eq!(names(&paths), ["kept"]);
        assert!(paths.data(&kept.name).is_dir());
    }

    #[test]
    fn a_removal_that_was_interrupted_is_undone_or_finished_and_no_file_is_lost() {
        let (_dir, paths) = here();
        let [kept, lost] = ["kept-one", "lost"].map(volume);
        for volume in [&kept, &lost] {
            paths.prepare(&volume.name).unwrap();
            paths.publish(&volume.name).unwrap();
            fs::write(paths.data(&volume.name).join("file"), "text").unwrap();
            paths.doom(&volume.name).unwrap();
        }
        paths.repair(std::slice::from_ref(&kept)).unwrap();
        assert_eq!(names(&paths), ["kept-one"]);
        assert_eq!(fs::read_to_string(paths.data(&kept.name).join("file")).unwrap(), "text");
    }

    #[test]
    fn nobody_takes_the_name_of_a_hidden_volume_and_a_restart_gives_it_back() {
        let (_dir, paths) = here();
        let volume = volume("data");
        paths.prepare(&volume.name).unwrap();
        paths.publish(&volume.name).unwrap();
        let data = paths.data(&volume.name);
        fs::write(data.join("file"), "text").unwrap();
        paths.hide(&volume.name).unwrap();
        assert!(!data.exists() && fs::create_dir_all(&data).is_err());
        // As if the daemon had ended before an exchange.
        symlink(PLACEHOLDER, paths.next_gone(&volume.name)).unwrap();
        paths.repair(std::slice::from_ref(&volume)).unwrap();
        assert_eq!(names(&paths), ["data"]);
        assert_eq!(fs::read_to_string(data.join("file")).unwrap(), "text");
    }

    #[test]
    fn a_directory_that_has_taken_the_name_of_a_volume_is_kept_beside_it() {
        let (_dir, paths) = here();
        let name = volume("data").name;
        make_data(&paths.dir(&name)).unwrap();
        fs::write(paths.data(&name).join("real"), "").unwrap();
        let doomed = paths.doom(&name).unwrap();
        fs::create_dir_all(paths.data(&name).join("stray")).unwrap();
        paths.restore(&name, &doomed).unwrap();
        assert!(paths.data(&name).join("real").exists() && paths.root.join(&names(&paths)[0]).join("_data/stray").exists());
    }

    #[test]
    fn the_files_that_a_removal_has_spared_are_kept_after_a_crash() {
        let (_dir, paths) = here();
        let name = volume("data").name;
        make_data(&paths.dir(&name)).unwrap();
        paths.marks(&name).set_replica(Some(7)).unwrap();
        fs::write(paths.data(&name).join("file"), "text").unwrap();
        assert!(spare_covered_files(&paths.doom(&name).unwrap()));
        paths.repair(&[]).unwrap();
        let [kept] = &names(&paths)[..] else { panic!("{:?}", names(&paths)) };
        assert_eq!(paths.kept().unwrap(), [paths.root.join(kept)]);
        assert!(paths.root.join(kept).join("file").exists());
    }

    #[test]
    fn a_placeholder_whose_directory_was_deleted_does_not_stop_a_start() {
        let (_dir, paths) = here();
        let volume = volume("data");
        symlink(PLACEHOLDER, paths.dir(&volume.name)).unwrap();
        paths.repair(std::slice::from_ref(&volume)).unwrap();
        assert!(paths.data(&volume.name).is_dir());
    }

    #[test]
    fn a_volume_never_gets_the_files_of_a_removed_one_of_its_name() {
        for is_being_removed in [false, true] {
            let (_dir, paths) = here();
            let volume = volume("data");
            for file in (0..12).map(|number| format!("removed-{number}")).chain(["current".to_owned()]) {
                paths.prepare(&volume.name).unwrap();
                fs::write(paths.new_data(&volume.name).join(&file), "").unwrap();
                if file != "current" || is_being_removed {
                    paths.publish(&volume.name).unwrap();
                    make_data(&paths.new_dir(&volume.name)).unwrap();
                    paths.doom(&volume.name).unwrap();
                }
            }
            paths.repair(std::slice::from_ref(&volume)).unwrap();
            assert_eq!(names(&paths), ["data"]);
            assert!(paths.data(&volume.name).join("current").exists());
        }
    }

    #[test]
    fn a_half_filled_volume_is_empty_again() {
        let (_dir, paths) = here();
        let volume = volume("data");
        paths.prepare(&volume.name).unwrap();
        paths.publish(&volume.name).unwrap();
        fs::write(paths.begin_filling(&volume.name).unwrap().join("half"), "").unwrap();
        paths.repair(std::slice::from_ref(&volume)).unwrap();
        assert_eq!(fs::read_dir(paths.dir(&volume.name)).unwrap().count(), 1);
        fs::write(paths.begin_filling(&volume.name).unwrap().join("whole"), "").unwrap();
        paths.finish_filling(&volume.name).unwrap();
        assert!(paths.data(&volume.name).join("whole").exists());
    }

    #[test]
    fn directories_that_nobody_knows_are_left_alone() {
        let (_dir, paths) = here();
        fs::create_dir_all(paths.root.join("precious/_data")).unwrap();
        paths.repair(&[]).unwrap();
        assert_eq!(names(&paths), ["precious"]);
    }
}
