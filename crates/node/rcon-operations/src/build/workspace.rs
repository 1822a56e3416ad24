//! The temporary directory of one build. It goes with its last handle, or at the next start of the daemon.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_engine::{Engine, remove_directory};
use rcon_types::{ContainerId, Failure, FailureKind};
use tracing::warn;

use super::{file_error, storage::Storage};

/// A handle of a workspace.
#[derive(Clone)]
pub struct Workspace(Arc<Directory>);

struct Directory {
    id: ContainerId,
    path: PathBuf,
    engine: Engine,
}

impl Workspace {
    pub fn create(storage: &Storage, engine: Engine) -> Result<Self, Failure> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map_err(|error| Failure::new(FailureKind::Internal, format!("no random numbers: {error}")))?;
        let id = ContainerId::from_bytes(bytes);
        let workspace = Self(Arc::new(Directory { id, path: storage.work().join(id.short()), engine }));
        let (scratch, context) = (workspace.scratch(), workspace.context());
        // Contexts have setuid files of any owner.
        DirBuilder::new().recursive(true).mode(0o700).create(&scratch).map_err(file_error("create", &scratch))?;
        fs::create_dir(&context).map_err(file_error("create", &context))?;
        Ok(workspace)
    }

    /// The id of the build.
    pub fn id(&self) -> ContainerId {
        self.0.id
    }

    pub fn engine(&self) -> &Engine {
        &self.0.engine
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path.join(name)
    }

    /// For a context that arrives as an archive.
    pub fn context(&self) -> PathBuf {
        self.path("context")
    }

    /// For the mount points and runtime files of steps.
    pub fn scratch(&self) -> PathBuf {
        self.path("tmp")
    }

    /// Removes it now, instead of in the background. Blocks.
    pub fn remove(self) {
        remove(&self.0.engine, &self.0.path);
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current()
            && self.path.exists()
        {
            let (engine, path) = (self.engine.clone(), self.path.clone());
            runtime.spawn_blocking(move || remove(&engine, &path));
        }
    }
}

/// Removes the workspaces that exist now, in the background.
pub fn remove_all(storage: &Storage, engine: Engine) {
    let paths: Vec<PathBuf> = fs::read_dir(storage.work()).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    if !paths.is_empty() {
        drop(rcon_spawn::blocking(move || paths.iter().for_each(|path| remove(&engine, path))));
    }
}

/// The directory goes last, as its name is the only record of the cgroup.
fn remove(engine: &Engine, path: &Path) {
    let build = path.file_name().unwrap_or_default().to_string_lossy();
    if let Err(error) = engine.remove_build_cgroup(&build).and_then(|()| remove_directory(path)) {
        warn!(%build, %error, "could not remove what a build has left; the next start of rcond tries again");
    }
}
