//! Warns of bound paths and volumes that were moved or replaced while running containers have them mounted.
//!
//! It refuses nothing, because a deploy that swaps a directory on purpose looks the same as a mistake.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_types::{Failure, FailureKind, list::abridged};

use crate::{
    engine::{Engine, Inner},
    limits::{BIND_CHECK_INTERVAL, BIND_REPORT, BIND_WARNINGS},
    record::ContainerState,
    running::BindSources,
};

/// The names of the containers that still have the original, by its path.
pub(super) type ReplacedBinds = BTreeMap<PathBuf, BTreeSet<String>>;

impl Engine {
    /// A warning for each bound file or directory that was moved or replaced under running containers, up to a limit.
    pub async fn replaced_binds(&self) -> Vec<Failure> {
        let replaced = self.inner.find_replaced_binds().await;
        let mut warnings: Vec<Failure> = replaced.iter().take(BIND_WARNINGS).map(|(path, users)| warning(path, users)).collect();
        if replaced.len() > BIND_WARNINGS {
            let message = format!("{} more bound paths were moved, replaced or deleted", replaced.len() - BIND_WARNINGS);
            warnings.push(Failure::new(FailureKind::FailedPrecondition, message).hint("`journalctl -u rcond` lists them within a minute"));
        }
        warnings
    }
}

impl Inner {
    /// Logs each replaced bind once, until the engine is closed.
    pub(super) fn watch_binds(self: &Arc<Self>) {
        let inner = self.clone();
        let watch = async move {
            let mut logged = ReplacedBinds::new();
            loop {
                let replaced = inner.find_replaced_binds().await;
                for (path, users) in replaced.iter().filter(|(path, _)| !logged.contains_key(*path)) {
                    tracing::warn!("{}", warning(path, users).to_string().replace('\n', ";"));
                }
                logged = replaced;
                tokio::time::sleep(BIND_CHECK_INTERVAL).await;
            }
        };
        let stopping = self.stopping.clone();
        self.tasks.spawn(rcon_spawn::boxed(async move {
            stopping.run_until_cancelled(watch).await;
        }));
    }

    /// Repeats the last result if a file system does not answer.
    async fn find_replaced_binds(&self) -> ReplacedBinds {
        let containers = self.table().all();
        let records = containers.iter().map(|container| container.record());
        let running = records.filter(|record| record.state == ContainerState::Running && !record.mounts.is_empty());
        let running: Vec<_> = running.map(|record| (record.name.to_string(), self.run_directory(record.id))).collect();
        let (data_dir, run_dir) = (self.options.data_dir.clone(), self.options.run_dir.clone());
        let find = move || {
            let mut replaced = ReplacedBinds::new();
            for (name, run) in running {
                for path in BindSources::read(&run).replaced(&data_dir, &run_dir) {
                    replaced.entry(path).or_default().insert(name.clone());
                }
            }
            replaced
        };
        if let Err(error) = self.replaced_binds.read_with(find, BIND_REPORT).await {
            tracing::warn!(%error, "could not check whether a bound directory was replaced");
        }
        self.replaced_binds.last()
    }
}

fn warning(path: &Path, users: &BTreeSet<String>) -> Failure {
    let users = abridged(&Vec::from_iter(users.iter().map(String::as_str)), BIND_WARNINGS);
    let path = path.to_string_lossy().replace(char::is_control, "?");
    let message = format!("`{path}` was moved, replaced or deleted, but running containers ({users}) still use the original");
    // A deleted original is gone once they have stopped, and a volume is mounted anew only when nothing uses it.
    let hint = "first save any data that they have written since, with `rconctl exec`; then stop them all, and start them again";
    Failure::new(FailureKind::FailedPrecondition, message).hint(hint)
}
