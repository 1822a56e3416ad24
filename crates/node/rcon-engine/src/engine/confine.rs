//! Confinement as the engine keeps it: checked when a container is made, and joined to others when it starts.

use std::path::{Path, PathBuf};

use rcon_oci::{CgroupNamespace, IpcNamespace, PidNamespace, SHM_SIZE_BYTES, Security, log::JOURNAL_SOCKET};
use rcon_types::{ContainerId, IdMap};

use crate::{
    apparmor,
    confine::{Joined, cgroup},
    engine::{Engine, Inner, blocking},
    error::EngineError,
    host::CGROUP_ROOT,
    idmapped::Remap,
    late_limits,
    log::LogDriver,
    quota,
    record::{ContainerRecord, ContainerState},
    request::CreateRequest,
    root::StorageDriver,
    shared_memory,
};

impl Engine {
    /// Which cgroups a container with these settings sees on this host.
    #[must_use]
    pub fn cgroup_namespace(&self, security: &Security) -> CgroupNamespace {
        security.cgroup_namespace.unwrap_or(CgroupNamespace::default_for(self.inner.host.cgroup))
    }

    /// The AppArmor profile of a container with these settings; none if the kernel has no AppArmor.
    #[must_use]
    pub fn apparmor_profile<'a>(&'a self, security: &'a Security) -> Option<&'a str> {
        let host = &self.inner.host;
        let default = host.apparmor_profile.as_deref().filter(|_| !security.privileged);
        host.apparmor.then(|| security.apparmor.as_deref().or(default).unwrap_or("unconfined"))
    }
}

impl Inner {
    /// The request as this host can fulfil it, and what it cannot, for the user.
    pub(super) fn confinable(&self, mut request: CreateRequest) -> Result<(CreateRequest, Vec<String>), EngineError> {
        let (resources, mut warnings) = request.resources.checked(&self.host)?;
        request.resources = resources;
        request.security.check(&self.host)?;
        warnings.extend(request.security.warnings());
        late_limits::writes(&request.resources, self.host.cgroup)?;
        self.check_runtime(&request.security.runtime)?;
        if request.log.driver == LogDriver::Journald && !Path::new(JOURNAL_SOCKET).exists() {
            return Err(EngineError::Journal { reason: format!("nothing listens on {JOURNAL_SOCKET}") });
        }
        if let Some(profile) = request.security.needed_apparmor().filter(|profile| !apparmor::is_loaded(profile)) {
            let reason = format!("the profile `{profile}` is not loaded; `apparmor_parser --replace FILE` loads it");
            return Err(EngineError::Invalid { what: "AppArmor profile", reason });
        }
        if request.size_bytes.is_some() && self.options.storage == StorageDriver::Overlayfs && !quota::is_counted(&self.options.data_dir) {
            let reason = format!(
                "`{}` does not support size limits: overlayfs needs XFS or ext4 with project quotas (mount option `prjquota`) and Linux 5.14; btrfs also supports them",
                self.options.data_dir.display()
            );
            return Err(EngineError::Invalid { what: "storage option `size`", reason });
        }
        if self.options.remap.is_some() {
            check_users(&request.security, request.host_network)?;
        }
        if let IpcNamespace::Container(donor) = &request.security.ipc {
            self.donor(*donor)?;
        }
        if request.security.uts_host {
            let own = nix::unistd::gethostname().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            // Inspect shows the host's name, and `--network host` sets it too.
            if !request.hostname.is_empty() && request.hostname != own {
                let reason = "with --uts host the container uses the host's hostname".to_owned();
                return Err(EngineError::Invalid { what: "host name", reason });
            }
            request.hostname = own;
        }
        Ok((request, warnings))
    }

    /// A daemon has one OCI runtime. Docker's names for its default one stand for that, too.
    fn check_runtime(&self, wanted: &str) -> Result<(), EngineError> {
        let own = self.options.runtime.as_deref().and_then(Path::file_name).map_or("rcon-shim".into(), |name| name.to_string_lossy());
        if ["", "runc", "io.containerd.runc.v2", &*own].contains(&wanted) {
            return Ok(());
        }
        let reason =
            format!("`{wanted}` is not available: all containers of this host run under `{own}`, which `runtime` in rcond.toml sets");
        Err(EngineError::Invalid { what: "runtime", reason })
    }

    /// Sets the limits that the runtime has not, for a container that is created and not yet started.
    pub(super) async fn apply_late_limits(&self, record: &ContainerRecord) -> Result<(), EngineError> {
        let version = self.host.cgroup;
        let writes = late_limits::writes(&record.resources, version)?;
        if writes.is_empty() {
            return Ok(());
        }
        let path = self.cgroup(record.id);
        blocking(move || crate::cgroup::apply(Path::new(CGROUP_ROOT), version, &path, &writes)).await
    }

    /// Which numbers a container's users get on the host at its next start. One that was made before containers had other users, and has what
    /// only the host's may have, keeps these.
    pub(super) fn remap(&self, record: &ContainerRecord) -> Option<Remap> {
        let wanted = &record.security;
        self.options.remap.clone().filter(|_| !wanted.users_host && check_users(wanted, false).is_ok())
    }

    /// The same of its run, if it has one: that may have begun under another daemon.
    pub(super) fn users(&self, record: &ContainerRecord) -> Option<IdMap> {
        match record.pid.filter(|_| record.state == ContainerState::Running) {
            Some(pid) => Remap::of_process(pid).map(|remap| remap.ids),
            None => self.remap(record).map(|remap| remap.ids),
        }
    }

    /// What a container shares with others; those must run.
    pub(super) async fn joined(&self, record: &ContainerRecord) -> Result<Joined, EngineError> {
        let wanted = &record.security;
        let mut joined = Joined::default();
        if let PidNamespace::Container(other) = &wanted.pid {
            joined.pid = Some(self.running_process(record, *other)?);
        }
        match &wanted.ipc {
            IpcNamespace::Container(donor) => {
                self.donor(*donor)?;
                joined.ipc = Some(self.running_process(record, *donor)?);
                joined.shm = Some(self.paths(*donor).shm());
            }
            IpcNamespace::Shareable => {
                let (path, size) = (self.paths(record.id).shm(), wanted.shm_size_bytes.unwrap_or(SHM_SIZE_BYTES));
                joined.shm = Some(path.clone());
                blocking(move || shared_memory::mount(&path, size)).await?;
            }
            IpcNamespace::Host => joined.shm = Some("/dev/shm".into()),
            IpcNamespace::Private | IpcNamespace::None => {}
        }
        Ok(joined)
    }

    fn running_process(&self, guest: &ContainerRecord, other: ContainerId) -> Result<u32, EngineError> {
        let record = self.container(other)?.record();
        if self.remap(guest).map(|remap| remap.ids) != self.users(&record) {
            return Err(EngineError::Users { reason: "cannot share the namespaces of a container in a different user namespace" });
        }
        match record.pid.filter(|_| record.state == ContainerState::Running) {
            Some(pid) => Ok(pid),
            None => Err(record.refusal(crate::error::SHARE_NAMESPACES)),
        }
    }

    fn donor(&self, donor: ContainerId) -> Result<(), EngineError> {
        let record = self.container(donor)?.record();
        if record.security.ipc == IpcNamespace::Shareable {
            return Ok(());
        }
        let reason = format!("container `{}` was not created with --ipc shareable", record.name);
        Err(EngineError::Invalid { what: "IPC namespace", reason })
    }

    /// Where the cgroup of a container is; of one without a record, where it would be.
    pub(super) fn cgroup(&self, id: ContainerId) -> PathBuf {
        let usual = || self.options.cgroup_parent.join(id.to_string());
        self.container(id).map_or_else(|_| usual(), |container| cgroup(&container.record(), &self.options.cgroup_parent))
    }
}

/// What a root who is nobody on the host cannot have; Docker's words.
fn check_users(wanted: &Security, host_network: bool) -> Result<(), EngineError> {
    let refused = [
        (wanted.privileged, "privileged mode is incompatible with user namespaces"),
        (host_network, "cannot share the host's network namespace when user namespaces are enabled"),
        (wanted.pid == PidNamespace::Host, "cannot share the host PID namespace when user namespaces are enabled"),
        (wanted.ipc == IpcNamespace::Host, "cannot share the host's IPC namespace when user namespaces are enabled"),
    ];
    match refused.into_iter().find(|(is_wanted, _)| *is_wanted && !wanted.users_host) {
        Some((_, reason)) => Err(EngineError::Users { reason }),
        None => Ok(()),
    }
}
