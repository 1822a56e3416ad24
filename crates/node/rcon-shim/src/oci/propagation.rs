//! How mounts that are made later travel between a container and its host.
//!
//! libcontainer 0.7 makes all mounts slaves of the host's and then leaves the propagation that a mount asks for out: what the host mounts
//! below the source of a bind would appear in the container. So it is set here, from inside, where every path is the container's.
//! What is shared both ways has to be taken before, while the mount is still the host's equal ([`SharedMounts`]).

use std::path::{Path, PathBuf};

use libcontainer::syscall::linux::MOUNT_ATTR_RDONLY;
use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
};
use oci_spec::runtime::{Mount, Spec};

use super::taken_mount::{TakenMount, Wanted};

/// The flags of a mount option (mount(8)); `rslave` and `slave` are what libcontainer leaves.
fn flags(option: &str) -> Option<MsFlags> {
    Some(match option {
        "rprivate" => MsFlags::MS_PRIVATE | MsFlags::MS_REC,
        "private" => MsFlags::MS_PRIVATE,
        "runbindable" => MsFlags::MS_UNBINDABLE | MsFlags::MS_REC,
        "unbindable" => MsFlags::MS_UNBINDABLE,
        _ => return None,
    })
}

/// Sets the propagation of each mount that asks for one.
pub fn apply(spec: &Spec) -> Result<(), String> {
    for wanted in spec.mounts().iter().flatten() {
        let asked = wanted.options().iter().flatten().find_map(|option| flags(option));
        if let Some(flags) = asked {
            match set(wanted.destination(), flags) {
                // Another mount covers it: nobody can reach it.
                Err(Errno::EINVAL | Errno::ENOENT | Errno::ENOTDIR) => {}
                other => {
                    other.map_err(|error| format!("could not set the propagation of `{}`: {error}", wanted.destination().display()))?
                }
            }
        }
    }
    Ok(())
}

fn set(destination: &Path, flags: MsFlags) -> nix::Result<()> {
    mount(None::<&str>, destination, None::<&str>, flags, None::<&str>)
}

/// Mounts of the host that pass later mounts both ways, not attached anywhere yet.
#[derive(Debug, Default)]
pub struct SharedMounts(Vec<SharedMount>);

#[derive(Debug)]
struct SharedMount {
    mount: TakenMount,
    /// Destinations of the container's other mounts directly inside it.
    nested: Vec<PathBuf>,
}

impl SharedMounts {
    /// Takes them; to be called in the host's mount namespace.
    pub fn take(spec: &Spec) -> Result<Self, String> {
        let mut taken = Vec::new();
        let mounts = spec.mounts().as_deref().unwrap_or_default();
        for (position, mount) in mounts.iter().enumerate() {
            let has = |option: &str| mount.options().iter().flatten().any(|given| given == option);
            let Some(source) = mount.source().as_ref().filter(|_| has("rshared") || has("shared")) else { continue };
            let wanted = Wanted {
                recursive: has("rbind"),
                attributes: if has("ro") { MOUNT_ATTR_RDONLY } else { 0 },
                attributes_below: has("rro"),
                propagation: 0,
            };
            let nested = nested_in(mount.destination(), &mounts[position + 1..]);
            taken.push(SharedMount { mount: TakenMount::take(source, mount.destination().clone(), wanted)?, nested });
        }
        Ok(Self(taken))
    }

    /// Puts them over the copies that libcontainer has made; to be called in the container.
    pub fn attach(&self) -> Result<(), String> {
        for SharedMount { mount, nested } in &self.0 {
            // Taken before they are covered, and put back on top.
            let take = |path: &PathBuf| TakenMount::take(path, path.clone(), Wanted { recursive: true, ..Wanted::default() });
            let nested = nested.iter().map(take).collect::<Result<Vec<_>, _>>()?;
            mount.attach()?;
            nested.iter().try_for_each(TakenMount::attach)?;
        }
        Ok(())
    }
}

/// The outermost destinations below `outer`.
fn nested_in(outer: &Path, later: &[Mount]) -> Vec<PathBuf> {
    let mut nested: Vec<PathBuf> = Vec::new();
    for destination in later.iter().map(Mount::destination) {
        if destination.starts_with(outer) && !nested.iter().any(|known| destination.starts_with(known)) {
            nested.push(destination.clone());
        }
    }
    nested
}
