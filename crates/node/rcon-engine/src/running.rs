//! Which containers of a data directory are running, found without opening it.

use std::{fs, path::Path};

use rcon_oci::shim::RunDirectory;
use rcon_types::ContainerId;

use crate::{paths::containers, shim::is_running};

/// The containers that have a directory in `data_dir` and a running shim in `run_dir`. Changes nothing. Blocks.
#[must_use]
pub fn running_containers(data_dir: &Path, run_dir: &Path) -> Vec<ContainerId> {
    let entries = fs::read_dir(containers(data_dir)).into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<ContainerId>().ok());
    ids.filter(|id| is_running(&RunDirectory::of_container(run_dir, &id.to_string()))).collect()
}
