//! Whether this host can hold volumes with a standby, and what their images take.

use std::{fs, path::Path};

use super::judge::{Finding, Verdict};

/// A warning only on a host that has images and cannot use them.
pub fn finding(data_dir: &Path) -> Finding {
    let directory = data_dir.join("replicas");
    let files = fs::read_dir(&directory).into_iter().flatten().flatten().filter_map(|entry| entry.metadata().ok());
    let mebibytes = files.filter(fs::Metadata::is_file).map(|file| file.len()).sum::<u64>() >> 20;
    match (rcon_engine::replica_support(data_dir), mebibytes) {
        (Ok(()), 0) => Finding::ok("standby", "this host can hold volumes with a standby"),
        (Ok(()), _) => Finding::ok("standby", format!("replicated volumes and standbys take {mebibytes} MiB in `{}`", directory.display())),
        (Err(reason), 0) => Finding::ok("standby", format!("this host cannot hold volumes with a standby: {reason}")),
        (Err(reason), _) => {
            let fix = "install btrfs-progs, and use a kernel with the modules btrfs and loop";
            Finding::bad("standby", Verdict::Warning, format!("this host has replicated volumes, but {reason}"), fix)
        }
    }
}
