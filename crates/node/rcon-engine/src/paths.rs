//! Where everything of a container is.

use std::path::{Path, PathBuf};

use rcon_types::ContainerId;

/// Where the parts of a container are that others may want to look at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerFiles {
    /// The log that is being written.
    pub log: PathBuf,
    /// Its `/etc/hosts`.
    pub hosts: PathBuf,
    /// Its `/etc/hostname`.
    pub hostname: PathBuf,
    /// Its `/etc/resolv.conf`.
    pub resolv_conf: PathBuf,
    /// Its root file system, mounted while it runs.
    pub merged: PathBuf,
    /// What it has written there.
    pub upper: PathBuf,
    /// overlayfs' own.
    pub work: PathBuf,
}

/// `<data>/containers/<id>/`: what is a container's own on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ContainerPaths(PathBuf);

impl ContainerPaths {
    /// Of a container below a data directory.
    pub(crate) fn new(data_dir: &Path, id: ContainerId) -> Self {
        Self(containers(data_dir).join(id.to_string()))
    }

    /// What `inspect` names.
    pub(crate) fn files(&self) -> ContainerFiles {
        ContainerFiles {
            log: self.log(),
            hosts: self.hosts(),
            hostname: self.hostname(),
            resolv_conf: self.resolv_conf(),
            merged: self.merged(),
            upper: self.upper(),
            work: self.work(),
        }
    }

    /// All of it.
    pub(crate) fn dir(&self) -> &Path {
        &self.0
    }

    /// What the container has written.
    pub(crate) fn upper(&self) -> PathBuf {
        self.0.join("upper")
    }

    /// overlayfs' own.
    pub(crate) fn work(&self) -> PathBuf {
        self.0.join("work")
    }

    /// Where its root file system is mounted while it runs.
    pub(crate) fn merged(&self) -> PathBuf {
        self.0.join("merged")
    }

    /// Directories of volumes, bound here while it runs, so that nobody can put a link in their place.
    pub(crate) fn subpaths(&self) -> PathBuf {
        self.0.join("subpaths")
    }

    /// Where `/dev/shm` is mounted while it runs, where others share it.
    pub(crate) fn shm(&self) -> PathBuf {
        self.0.join("shm")
    }

    /// The OCI bundle: `config.json` and the files of `/etc`.
    pub(crate) fn config(&self) -> PathBuf {
        self.0.join("config")
    }

    /// The runtime's specification.
    pub(crate) fn specification(&self) -> PathBuf {
        self.config().join("config.json")
    }

    /// Bound over `/etc/hosts`.
    pub(crate) fn hosts(&self) -> PathBuf {
        self.config().join("hosts")
    }

    /// Bound over `/etc/hostname`.
    pub(crate) fn hostname(&self) -> PathBuf {
        self.config().join("hostname")
    }

    /// Bound over `/etc/resolv.conf`.
    pub(crate) fn resolv_conf(&self) -> PathBuf {
        self.config().join("resolv.conf")
    }

    /// What each entry of it in the host's journal says, where its log is there.
    pub(crate) fn journal_fields(&self) -> PathBuf {
        self.config().join("journal")
    }

    /// Its name and dependencies, for the case that its record is lost.
    pub(crate) fn summary(&self) -> PathBuf {
        self.0.join("summary.json")
    }

    /// The summary while the container is being created.
    pub(crate) fn creation_marker(&self) -> PathBuf {
        self.0.join("creating.json")
    }

    /// The directory of the log and its rotated files.
    pub(crate) fn log_dir(&self) -> PathBuf {
        self.0.join("log")
    }

    /// The log that is being written.
    pub(crate) fn log(&self) -> PathBuf {
        self.log_dir().join("container.log")
    }
}

/// Where all containers are.
pub(crate) fn containers(data_dir: &Path) -> PathBuf {
    data_dir.join("containers")
}

/// Where the files of a container wait for their removal.
pub(crate) fn trash(data_dir: &Path, id: ContainerId) -> PathBuf {
    containers(data_dir).join(format!("{TRASH}{id}"))
}

/// How the names of directories begin that wait for their removal.
pub(crate) const TRASH: &str = "removed-";
