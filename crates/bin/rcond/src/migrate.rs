//! Brings a data directory of any release up to date. No other module of a node converts what a release has stored.
//!
//! No step leaves a mark: each looks at what is there, so all run at every start, and a crash at any point is harmless. A field that old
//! records lack has a default in its type. The replicated state has its own migrations, in `rcon_state::migrate`.

use std::{fs, io, path::Path, thread};

use rcon_engine::{Engine, remove_directory};
use rcon_types::Failure;
use tracing::warn;

/// Runs before anything opens the directory. Blocks.
///
/// # Errors
/// When another daemon has the directory, or it cannot be changed.
pub fn stored_files(data_dir: &Path) -> Result<(), Failure> {
    // First, as it fails beside a daemon that may still use what is removed below.
    rcon_engine::migrate::restrict_files(data_dir).map_err(|error| error.failure())?;
    let build = data_dir.join("build");
    // It can take minutes, and nothing else uses these names.
    thread::spawn(move || {
        if let Err(error) = remove_buildah_cache(&build) {
            warn!(%error, directory = %build.display(), "could not remove Buildah's build cache; the next start tries again");
        }
    });
    Ok(())
}

/// Runs when the engine has adopted the running containers, and before the agent can start or stop any.
pub async fn running_containers(engine: &Engine) {
    rcon_engine::migrate::record_mount_sources(engine).await;
}

/// Release 0.2.0 built images with Buildah. Those are in the image store, and stay.
fn remove_buildah_cache(build: &Path) -> io::Result<()> {
    ["storage", "mounts", "used"].iter().try_for_each(|name| remove_directory(&build.join(name)))?;
    rcon_disk::ignore_missing(fs::remove_file(build.join("damaged")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cache_of_buildah_is_removed_however_often_that_runs() {
        let build = tempfile::tempdir().unwrap();
        for directory in ["storage/overlay", "used", "steps"] {
            fs::create_dir_all(build.path().join(directory)).unwrap();
        }
        fs::write(build.path().join("damaged"), "").unwrap();
        for _ in 0..2 {
            remove_buildah_cache(build.path()).unwrap();
            let left: Vec<_> = fs::read_dir(build.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
            assert_eq!(left, ["steps"]);
        }
    }
}
