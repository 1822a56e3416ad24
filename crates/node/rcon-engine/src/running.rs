//! Which containers of a data directory are running, found without opening it.

use std::{fs, path::Path};

use rcon_oci::shim::RunDirectory;
use rcon_types::ContainerId;

use crate::{
    paths::{ContainerPaths, containers},
    shim::is_running,
    summary::Summary,
};

/// A result of [`running_containers`].
#[derive(Debug, Clone, Copy)]
pub struct RunningContainer {
    /// Also true if that is unknown.
    pub has_volumes: bool,
}

/// The containers that have a directory in `data_dir` and a running shim in `run_dir`. Changes nothing. Blocks.
#[must_use]
pub fn running_containers(data_dir: &Path, run_dir: &Path) -> Vec<RunningContainer> {
    let entries = fs::read_dir(containers(data_dir)).into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<ContainerId>().ok());
    let running = ids.filter(|id| is_running(&RunDirectory::of_container(run_dir, &id.to_string())));
    let summaries = running.map(|id| Summary::read(&ContainerPaths::new(data_dir, id)));
    summaries.map(|summary| RunningContainer { has_volumes: summary.is_none_or(|known| !known.volumes.is_empty()) }).collect()
}
