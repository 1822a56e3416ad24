//! Binds on `/dev` and on paths below it.
//!
//! libcontainer creates device nodes and links after all mounts. It fails where one exists, and would change a bound directory of the host.
//! So these binds are first mounted in a staging directory, and moved into place when libcontainer is done.

use std::{
    fs,
    path::{Path, PathBuf},
};

use nix::mount::{MsFlags, mount};
use oci_spec::runtime::{Mount, Spec};

use super::{directories, mount_points::bind_source};

const DEV: &str = "/dev";
const STAGING: &str = "/dev/.staging";

/// libcontainer creates nothing in these.
const UNTOUCHED: [&str; 3] = ["/dev/mqueue", "/dev/pts", "/dev/shm"];

/// The destinations of staged binds. Mounts nested in them move along.
#[derive(Debug, Default)]
pub struct DevMounts(Vec<PathBuf>);

impl DevMounts {
    /// Redirects the mounts of `spec` to the staging directory.
    pub fn take(spec: &mut Spec) -> Self {
        let Some(mounts) = spec.mounts_mut() else { return Self::default() };
        let mut staged: Vec<PathBuf> = Vec::new();
        let mut first = Vec::new();
        for wanted in mounts.iter_mut() {
            let destination = wanted.destination().clone();
            if !staged.iter().any(|outer| destination.starts_with(outer)) {
                let conflicts = destination.starts_with(DEV) && !UNTOUCHED.iter().any(|path| destination.starts_with(path));
                let Some(source) = bind_source(wanted).filter(|_| conflicts) else { continue };
                if destination == Path::new(DEV) {
                    first.extend(temporary_dev(source));
                }
                staged.push(destination.clone());
            }
            wanted.set_destination(staging_path(&destination));
        }
        mounts.splice(0..0, first);
        Self(staged)
    }

    /// Moves them into place; to be called in the container.
    pub fn attach(&self) -> Result<(), String> {
        for destination in &self.0 {
            let failed = |error: &dyn std::fmt::Display| format!("could not mount on `{}`: {error}", destination.display());
            let staged = staging_path(destination);
            directories::create(destination.parent().unwrap_or(destination))?;
            if destination.is_symlink() {
                fs::remove_file(destination).map_err(|error| failed(&error))?;
            }
            if staged.is_dir() {
                directories::create(destination)?;
            } else if !destination.exists() {
                fs::File::create_new(destination).map_err(|error| failed(&error))?;
            }
            mount(Some(&staged), destination, None::<&str>, MsFlags::MS_MOVE, None::<&str>).map_err(|error| failed(&error))?;
            if destination != Path::new(DEV) {
                // One entry at a time: what still holds another mount stays.
                for leftover in staged.ancestors().take_while(|path| path.starts_with(STAGING)) {
                    let _ = fs::remove_dir(leftover).or_else(|_| fs::remove_file(leftover));
                }
            }
        }
        Ok(())
    }
}

fn staging_path(destination: &Path) -> PathBuf {
    Path::new(STAGING).join(destination.strip_prefix("/").unwrap_or(destination))
}

/// The `/dev` that libcontainer fills before `source` covers it. A terminal comes from the devpts in `source` if there is one, so that it
/// has a name afterwards.
fn temporary_dev(source: &Path) -> [Mount; 2] {
    let new = |destination: &str, kind: &str, source: PathBuf, options: &[&str]| {
        let mut new = Mount::default();
        let options = options.iter().map(|option| (*option).to_owned()).collect();
        new.set_destination(destination.into()).set_typ(Some(kind.to_owned())).set_source(Some(source)).set_options(Some(options));
        new
    };
    let terminals = if source.join("pts/ptmx").exists() {
        new("/dev/pts", "bind", source.join("pts"), &["bind"])
    } else {
        new("/dev/pts", "devpts", "devpts".into(), &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"])
    };
    [new(DEV, "tmpfs", "tmpfs".into(), &["nosuid", "mode=755"]), terminals]
}
