//! The directory and the cgroup of one build. They go with its last handle, or at the next start of the daemon.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::{DirBuilderExt, symlink},
    path::PathBuf,
    sync::Arc,
};

use rcon_engine::{Engine, remove_directory};
use rcon_types::{ContainerId, Failure, FailureKind};
use tracing::warn;

use super::{file_error, storage::Storage};

/// Locked by the sandbox's first process for as long as Buildah has working containers.
pub const BUSY: &str = "busy";

/// A handle of a workspace.
#[derive(Clone)]
pub struct Workspace(Arc<Directory>);

struct Directory {
    id: ContainerId,
    storage: Storage,
    engine: Engine,
}

impl Workspace {
    pub fn create(storage: &Storage, engine: Engine) -> Result<Self, Failure> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map_err(|error| Failure::new(FailureKind::Internal, format!("no random numbers: {error}")))?;
        let workspace = Self(Arc::new(Directory { id: ContainerId::from_bytes(bytes), storage: storage.clone(), engine }));
        // Contexts and layers have setuid files of any owner.
        let temporary = workspace.path("tmp");
        DirBuilder::new().recursive(true).mode(0o700).create(&temporary).map_err(file_error("create", &temporary))?;
        for directory in [workspace.context(), workspace.path("private")] {
            fs::create_dir(&directory).map_err(file_error("create", &directory))?;
        }
        // Buildah keeps cache mounts in its temporary directory, under one of these names.
        for link in ["buildah-cache", "buildah-cache-0"].map(|name| temporary.join(name)) {
            symlink(storage.mounts(), &link).map_err(file_error("create", &link))?;
        }
        Ok(workspace)
    }

    /// The id under which the build is on its network.
    pub fn id(&self) -> ContainerId {
        self.0.id
    }

    pub fn storage(&self) -> &Storage {
        &self.0.storage
    }

    pub fn engine(&self) -> &Engine {
        &self.0.engine
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.storage.work().join(self.0.id.short()).join(name)
    }

    pub fn context(&self) -> PathBuf {
        self.path("context")
    }

    pub fn cgroup(&self) -> PathBuf {
        self.0.engine.build_cgroup(&self.0.id.short())
    }

    /// Removes it now, instead of in the background.
    pub async fn remove(self) {
        let (storage, engine, name) = (self.0.storage.clone(), self.0.engine.clone(), self.0.id.short());
        // A panic there has been logged.
        let _ = rcon_spawn::blocking(move || remove(&storage, &engine, &name)).await;
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let (storage, engine, name) = (self.storage.clone(), self.engine.clone(), self.id.short());
        // A daemon that is stopping leaves it to its successor: the sandbox may still be cleaning up.
        if let Ok(runtime) = tokio::runtime::Handle::try_current()
            && !storage.work().join(&name).join(BUSY).exists()
        {
            runtime.spawn_blocking(move || remove(&storage, &engine, &name));
        }
    }
}

/// Removes a workspace whose sandbox has ended. Blocks.
pub fn remove(storage: &Storage, engine: &Engine, name: &str) {
    let directory = storage.work().join(name);
    // It is there only if the sandbox was killed, or the host went down.
    let _ = fs::rename(directory.join(BUSY), storage.damage_marker());
    if let Err(error) = engine.remove_build_cgroup(name).and_then(|()| remove_directory(&directory)) {
        warn!(build = name, %error, "could not remove what a build has left; the next start of rcond tries again");
    }
}
