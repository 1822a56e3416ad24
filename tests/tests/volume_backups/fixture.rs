//! A repository that all hosts of a lab reach, and that outlives them.

use std::{fs, path::PathBuf};

use anyhow::ensure;
use rcon_lab::Minio;
use rcon_tests::{Cluster, eventually_within, machine_can};

pub use crate::manual::script::shell;

const PASSWORD: &str = "choose-a-long-password";

/// A place for a repository, and its `restic.env`. It is empty until [`Repository::set`].
pub struct Repository {
    /// The absolute path of its `restic.env`.
    pub env_file: PathBuf,
    /// Its files. In MinIO, each object is a directory.
    pub directory: PathBuf,
    _server: Option<Minio>,
}

impl Repository {
    /// A bucket of MinIO, which stops when this is dropped; another call starts it with the same objects. Ask [`has_s3`] first.
    pub fn s3(cluster: &Cluster) -> Self {
        let server = Minio::start(&cluster.lab, &["backups"]).unwrap();
        let env_file = cluster.lab.directory().join("s3.env");
        fs::write(&env_file, Minio::restic_env("backups", PASSWORD)).unwrap();
        Self { env_file, directory: cluster.lab.directory().join("minio/data/backups"), _server: Some(server) }
    }

    /// A directory that all hosts share.
    pub fn directory(cluster: &Cluster) -> Self {
        let (env_file, directory) = (cluster.lab.directory().join("directory.env"), cluster.lab.directory().join("repository"));
        fs::create_dir_all(&directory).unwrap();
        fs::write(&env_file, format!("RESTIC_REPOSITORY={}\nRESTIC_PASSWORD={PASSWORD}\n", directory.display())).unwrap();
        Self { env_file, directory, _server: None }
    }

    /// The flag of `swarm update` and `swarm restore`, with its value.
    pub fn flag(&self) -> String {
        format!("--backup-repo @{}", self.env_file.display())
    }

    /// Makes it the cluster's repository, through h1.
    pub fn set(&self, cluster: &Cluster) {
        shell(cluster, "h1", &format!("rconctl swarm update {}", self.flag())).unwrap();
    }
}

/// Whether this machine can run a cluster and MinIO; says why not.
pub fn has_s3() -> bool {
    machine_can() && Minio::find().inspect_err(|error| eprintln!("SKIPPED: {error}")).is_ok()
}

/// The program restic, or a `SKIPPED` line.
pub fn find_restic() -> Option<PathBuf> {
    rcon_lab::find_restic().inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()
}

/// Powers a host off unless it is, and boots it with an empty disk.
pub fn replace_disk(cluster: &Cluster, host: &str) {
    let status = cluster.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap();
    if status.pid.is_some() {
        cluster.lab.off(host).unwrap();
    }
    // The lab formats a new one for a host with a disk of its own.
    let disk = status.data_dir.with_file_name("disk.img");
    if disk.exists() {
        fs::remove_file(disk).unwrap();
    }
    fs::remove_dir_all(status.data_dir).unwrap();
    cluster.lab.on(host).unwrap();
}

/// Waits until `rconctl status` on h1 lists no problem. The hosts need `Cluster::own_disks`.
#[track_caller]
pub fn wait_for_clean_status(cluster: &Cluster) {
    eventually_within(crate::manual::script::DEADLINE, "the cluster has no problem", || {
        let status = cluster.rconctl("h1").finish(&["status"])?;
        ensure!(status.status.success(), "{}{}", status.stdout, status.stderr);
        Ok(())
    });
}
