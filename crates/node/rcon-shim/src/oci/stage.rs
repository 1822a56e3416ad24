//! Containers whose root is nobody on the host: bringing what they are made of within that one's reach, and joining them later.
//!
//! libcontainer sets a container up as the container's own root, and the way to its files leads through directories that only the host's
//! root may enter. So they are bound to places that everybody can reach, in a mount namespace of this very process: nobody else sees them
//! there, and they go with it.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, setns, unshare},
    sys::prctl,
};
use oci_spec::runtime::{LinuxNamespace, LinuxNamespaceType, Spec};

/// An empty directory of the host; only those who set containers up see more in it.
const STAGE: &str = "/run/rcon-stage";

/// Whether a container's root is not the host's.
pub fn is_needed(spec: &Spec) -> bool {
    namespaces(spec).iter().any(|namespace| namespace.typ() == LinuxNamespaceType::User)
}

fn namespaces(spec: &Spec) -> Vec<LinuxNamespace> {
    spec.linux().as_ref().and_then(|linux| linux.namespaces().clone()).unwrap_or_default()
}

/// Has a specification name places that the container's root can reach. Returns such a place for `bundle` if there are hooks, which read it.
pub fn bring_within_reach(spec: &mut Spec, bundle: &Path) -> Result<Option<PathBuf>, String> {
    let mut namespaces = namespaces(spec);
    let mut stage = Stage::open().map_err(|error| format!("could not create `{STAGE}`: {error}"))?;
    if let Some(root) = spec.root_mut() {
        root.set_path(stage.show(root.path(), true)?);
    }
    for wanted in spec.mounts_mut().iter_mut().flatten() {
        let has = |option: &str| wanted.options().iter().flatten().any(|given| given == option);
        let (bind, recursive) = (has("bind") || has("rbind"), has("rbind"));
        if let Some(source) = wanted.source().clone().filter(|_| bind) {
            wanted.set_source(Some(stage.show(&source, recursive)?));
        }
    }
    // That of the users is entered first, as the host's root.
    for namespace in namespaces.iter_mut().filter(|namespace| namespace.typ() != LinuxNamespaceType::User) {
        if let Some(path) = namespace.path().clone() {
            namespace.set_path(Some(stage.show(&path, false)?));
        }
    }
    if let Some(linux) = spec.linux_mut() {
        linux.set_namespaces(Some(namespaces));
    }
    spec.hooks().as_ref().map(|_| stage.show(bundle, false)).transpose()
}

/// Makes this process one of a container's users, whose first process is `pid`: libcontainer has a later process join all of the container's
/// namespaces but this one. It goes on as the host's root by its number alone, and nobody in the container may look into it.
pub fn join_users(pid: i32) -> io::Result<()> {
    prctl::set_dumpable(false)?;
    Ok(setns(File::open(format!("/proc/{pid}/ns/user"))?, CloneFlags::CLONE_NEWUSER)?)
}

struct Stage {
    places: usize,
}

impl Stage {
    fn open() -> io::Result<Self> {
        fs::create_dir_all(STAGE)?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        let none = None::<&str>;
        // What the host mounts later still comes, and nothing of ours goes there.
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)?;
        mount(Some("stage"), STAGE, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))?;
        Ok(Self { places: 0 })
    }

    /// Binds a file or directory to the next place.
    fn show(&mut self, source: &Path, recursive: bool) -> Result<PathBuf, String> {
        let place = Path::new(STAGE).join(self.places.to_string());
        self.places += 1;
        let bound = || -> io::Result<()> {
            if fs::metadata(source)?.is_dir() {
                fs::create_dir(&place)?
            } else {
                File::create(&place).map(drop)?
            }
            let none = None::<&str>;
            let flags = if recursive { MsFlags::MS_BIND | MsFlags::MS_REC } else { MsFlags::MS_BIND };
            Ok(mount(Some(source), &place, none, flags, none)?)
        };
        bound()
            .map(|()| place.clone())
            .map_err(|error| format!("could not stage `{}` for the container's user namespace: {error}", source.display()))
    }
}
