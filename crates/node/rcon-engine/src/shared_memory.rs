//! `/dev/shm` that several containers see: mounted on the host while the one that owns it runs.

use std::{fs, path::Path};

use nix::mount::MsFlags;

use crate::{error::EngineError, overlay::unmount};

/// Mounts an empty one; whatever was mounted there goes first.
pub(crate) fn mount(path: &Path, size_bytes: u64) -> Result<(), EngineError> {
    unmount(path)?;
    fs::create_dir_all(path).map_err(EngineError::io("make", path))?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC | MsFlags::MS_NODEV;
    let options = format!("mode=1777,size={size_bytes}");
    let mounted = nix::mount::mount(Some("shm"), path, Some("tmpfs"), flags, Some(options.as_str()));
    mounted.map_err(|error| EngineError::io("mount shared memory on", path)(error.into()))
}
