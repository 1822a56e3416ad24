//! Keeps the mount points that the runtime creates for a step out of its layer.

use std::{
    collections::BTreeSet,
    fs::{File, FileTimes},
    io,
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, FileType, statat, unlinkat},
    io::Errno,
};

use crate::{error::EngineError, rootfs::RootFs};

/// The mount points, and their parents, that a root file system lacks before a step.
pub(super) struct Stubs(BTreeSet<PathBuf>);

impl Stubs {
    pub(super) fn find<'a>(root: &RootFs, targets: impl IntoIterator<Item = &'a Path>) -> Result<Self, EngineError> {
        let mut missing = BTreeSet::new();
        for target in targets {
            missing.extend(root.missing(target).map_err(EngineError::io("resolve the mount point", target))?);
        }
        Ok(Self(missing))
    }

    /// Removes those that are empty, children first. No process of the step may be left.
    pub(super) fn remove(self, root: &RootFs) -> Result<(), EngineError> {
        self.0.iter().rev().try_for_each(|path| remove_if_empty(root, path).map_err(EngineError::io("remove the mount point", path)))
    }
}

fn remove_if_empty(root: &RootFs, path: &Path) -> io::Result<()> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
    let Some(parent) = root.directory(parent)?.map(File::from) else { return Ok(()) };
    let stub = match statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => return Ok(()),
        other => other?,
    };
    let flags = match FileType::from_raw_mode(stub.st_mode) {
        FileType::Directory => AtFlags::REMOVEDIR,
        FileType::RegularFile if stub.st_size == 0 => AtFlags::empty(),
        _ => return Ok(()),
    };
    // A step may have set this time to be reproducible.
    let modified = parent.metadata()?.modified()?;
    match unlinkat(&parent, name, flags) {
        Ok(()) => parent.set_times(FileTimes::new().set_modified(modified)),
        Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink, time::UNIX_EPOCH};

    use super::*;

    #[test]
    fn only_what_was_missing_and_stayed_empty_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let at = |path: &str| directory.path().join(path);
        let root = RootFs::open(directory.path()).unwrap();
        fs::create_dir(at("existing")).unwrap();
        symlink("/run/resolver", at("link")).unwrap();
        let targets = ["/existing", "/link", "/run/secrets/a", "/run/secrets/b", "/home/cache"].map(Path::new);
        let stubs = Stubs::find(&root, targets).unwrap();
        for path in targets.into_iter().chain([Path::new("/home/written")]) {
            root.make_file(path).unwrap();
        }
        File::open(at("home")).unwrap().set_modified(UNIX_EPOCH).unwrap();
        stubs.remove(&root).unwrap();
        for (path, stays) in [("existing", true), ("link", true), ("home/written", true), ("home/cache", false), ("run", false)] {
            assert_eq!(at(path).symlink_metadata().is_ok(), stays, "{path}");
        }
        assert_eq!(at("home").metadata().unwrap().modified().unwrap(), UNIX_EPOCH);
    }

    #[test]
    fn a_parent_that_has_become_a_link_does_not_lead_out_of_the_root() {
        let [inside, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let root = RootFs::open(inside.path()).unwrap();
        let stubs = Stubs::find(&root, [Path::new("/parent/empty")]).unwrap();
        fs::write(outside.path().join("empty"), "").unwrap();
        symlink(outside.path(), inside.path().join("parent")).unwrap();
        stubs.remove(&root).unwrap();
        assert!(outside.path().join("empty").exists() && inside.path().join("parent").is_symlink());
    }
}
