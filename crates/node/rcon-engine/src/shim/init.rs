//! The file that a container with `--init` runs as process 1. It must be static, since the image may have no C library.
//!
//! A static shim is that file itself. A dynamically linked one carries a static init, which is written to the data directory on first use;
//! the run directory is usually mounted `noexec`.

use std::{
    fs::{self, Permissions},
    io::Write,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use rcon_disk::Replace;
use rcon_oci::shim::EXPORT_INIT;
use tokio::{sync::OnceCell, time::timeout};

use crate::{error::EngineError, limits::SHIM_DEADLINE, shim::ShimProgram};

/// The exit code of a shim that does not know a role.
const USAGE_ERROR: i32 = 2;

/// Finds the init of containers once.
#[derive(Debug)]
pub(crate) struct InitProgram {
    shim_binary: PathBuf,
    exported: PathBuf,
    found: OnceCell<PathBuf>,
}

impl InitProgram {
    pub(crate) fn new(shim_binary: &Path, data_dir: &Path) -> Self {
        Self { shim_binary: shim_binary.to_owned(), exported: data_dir.join("container-init"), found: OnceCell::new() }
    }

    /// The file to mount into a container.
    pub(crate) async fn path(&self, shim: &ShimProgram) -> Result<PathBuf, EngineError> {
        self.found.get_or_try_init(|| self.find(shim)).await.cloned()
    }

    async fn find(&self, shim: &ShimProgram) -> Result<PathBuf, EngineError> {
        let failed = |error| EngineError::io("read the container init program from", &self.shim_binary)(error);
        let output = timeout(SHIM_DEADLINE, shim.command().arg(EXPORT_INIT).kill_on_drop(true).output()).await;
        let output = output.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(failed)?;
        if !matches!(output.status.code(), Some(0 | USAGE_ERROR)) {
            return Err(failed(std::io::Error::other(output.status.to_string())));
        }
        if output.stdout.is_empty() {
            return Ok(self.shim_binary.clone());
        }
        let path = self.exported.clone();
        let written = rcon_spawn::blocking(move || install(&path, &output.stdout)).await.map_err(|_| EngineError::ShuttingDown)?;
        written.map_err(EngineError::io("write the container init program to", &self.exported))?;
        Ok(self.exported.clone())
    }
}

/// Replaces the file by a rename, since containers may be running the old one. Every daemon compares it, so it needs no sync.
fn install(path: &Path, program: &[u8]) -> std::io::Result<()> {
    if fs::read(path).is_ok_and(|present| present == program) {
        return Ok(());
    }
    Replace::file(path).synced(false).write_with(&mut |file| {
        file.write_all(program)?;
        file.set_permissions(Permissions::from_mode(0o755))
    })
}
