//! Starting a container: its file system, its shim, its process, and the watch over it.

use std::{
    collections::HashSet,
    fs,
    os::unix::fs::{DirBuilderExt, chown},
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_oci::{
    HostFacts, UserNamespace,
    log::JOURNAL_SOCKET,
    runtime_spec,
    shim::{JournalOptions, LogTarget, Request, Response, RunDirectory, ShimOptions},
    user::resolve_user,
};
use rcon_spawn::BoxFuture;
use rcon_types::{ContainerId, VolumeName};

use crate::{
    apparmor,
    cdi::CdiDirs,
    confine::{Joined, confine},
    docker_layout,
    engine::{
        Engine, Inner, blocking,
        container::Container,
        mount_sources::{bind_sources, mount_sources},
        mounts::runtime_mounts,
        now_ms,
        streams::{stream_set, window},
        volumes::Volumes,
    },
    error::EngineError,
    event::EventKind,
    files,
    idmapped::Remap,
    layout,
    limits::ACCOUNT_FILE_BYTES,
    log::{LogDriver, journal_fields},
    mounts::{MountPoint, MountPointSource},
    paths::ContainerPaths,
    plan,
    private_mounts::with_private_mounts,
    record::{ContainerRecord, Exit},
    request::{NetworkFiles, NetworkNamespace},
    restart::RestartPolicy,
    root::ContainerRoot,
    rootfs::RootFs,
    shim::{ShimConnection, ShimError, StartFailure},
};

/// Everything that preparing a start needs, to be done where one may block.
struct Preparation {
    record: Arc<ContainerRecord>,
    mounts: Vec<MountPoint>,
    own: ContainerRoot,
    run: RunDirectory,
    namespace: PathBuf,
    files: NetworkFiles,
    volumes: Arc<Volumes>,
    cgroup_parent: PathBuf,
    /// The program that a container with `init` has first.
    init: Option<PathBuf>,
    joined: Joined,
    host: HostFacts,
    cdi_dirs: CdiDirs,
    /// Whose numbers its users get on the host; none: their own.
    remap: Option<Remap>,
}

/// What the agent has made of a container's networks.
struct Networked {
    namespace: NetworkNamespace,
    files: NetworkFiles,
}

impl Engine {
    /// Starts a container in the network namespace that the agent has made for it.
    /// Who has attached before receives its output from the first byte.
    ///
    /// # Errors
    /// When it runs already, or cannot be started; [`EngineError::Start`] carries the exit code, and the container is
    /// then exited with that code (and gone, when it is to be removed automatically).
    pub fn start(&self, id: ContainerId, namespace: NetworkNamespace, files: NetworkFiles) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move { self.begin(id, Networked { namespace, files }, false).await })
    }

    /// The same for a container whose restart policy wants it to run ([`crate::Restarts::pending`]).
    ///
    /// # Errors
    /// The same, and when somebody has stopped it in the meantime.
    pub fn start_again(&self, id: ContainerId, namespace: NetworkNamespace, files: NetworkFiles) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move { self.begin(id, Networked { namespace, files }, true).await })
    }

    async fn begin(&self, id: ContainerId, networked: Networked, by_policy: bool) -> Result<(), EngineError> {
        let inner = self.inner.clone();
        let container = inner.container(id)?;
        // Goes on when the caller gives up: a start is not left half done.
        let started = inner.tasks.clone().spawn(async move { inner.start(&container, networked, by_policy).await });
        started.await.unwrap_or(Err(EngineError::ShuttingDown))
    }
}

impl Inner {
    async fn start(self: &Arc<Self>, container: &Arc<Container>, networked: Networked, by_policy: bool) -> Result<(), EngineError> {
        let work = container.work.lock().await;
        if self.stopping.is_cancelled() || self.host_stopping.is_cancelled() {
            return Err(EngineError::ShuttingDown);
        }
        let record = container.change(|record| record.starting(by_policy))?;
        let in_hosts_network = networked.files.of_host;
        let preparation = Preparation {
            mounts: self.resolved_mounts(&record),
            own: ContainerRoot { fleeting: record.auto_remove, ..self.root(&record) },
            run: self.run_directory(record.id),
            namespace: networked.namespace.path,
            files: networked.files,
            volumes: self.volumes.clone(),
            cgroup_parent: self.options.cgroup_parent.clone(),
            init: None,
            joined: Joined::default(),
            host: self.host.clone(),
            cdi_dirs: self.options.cdi_dirs.clone(),
            // Nobody else's root may use the host's network.
            remap: self.remap(&record).filter(|_| !in_hosts_network),
            record,
        };
        match self.launch(container, preparation).await {
            Ok((pid, unused)) => {
                let record = container.change(|record| record.running(pid, now_ms()))?;
                if let Err(error) = self.mark_volumes_used(unused).await {
                    tracing::warn!(container = %record.name, error = %error.failure(), "could not record that a volume is used");
                }
                self.tell(container, EventKind::Started);
                self.watch(container.clone());
                self.watch_health(container);
                if record.restarts.policy == RestartPolicy::No {
                    // That it ran is on disk some time later: until then the shim's directory says it.
                    self.note_later(record);
                } else if let Err(error) = self.note(container).await {
                    // Only a power-off in its first run would matter: it would not come back by itself.
                    tracing::warn!(container = %record.name, %error, "could not record that the container is running");
                }
                Ok(())
            }
            Err(failure) => {
                // Who attached for this start has nothing to wait for.
                drop(container.take_pending());
                let StartFailure { reason, exit_code, cause } = failure;
                let error = EngineError::Start { container: container.name(), reason: reason.clone(), exit_code, cause };
                let exit = Exit { code: exit_code, error: reason, oom_killed: false, finished_ms: now_ms() };
                self.clear_up(container, exit, work).await;
                Err(error)
            }
        }
    }

    /// From the file system to the running process; returns its pid, and the volumes whose first writer it is.
    async fn launch(&self, container: &Container, mut preparation: Preparation) -> Result<(u32, Vec<VolumeName>), StartFailure> {
        let record = preparation.record.clone();
        let (run, paths) = (preparation.run.clone(), preparation.own.paths.clone());
        if record.args.first().is_some_and(String::is_empty) {
            return Err(StartFailure { reason: "exec: \"\": executable file not found in $PATH".to_owned(), exit_code: 127, cause: None });
        }
        preparation.joined = self.joined(&record).await.map_err(|error| failure_of(&error))?;
        if record.init {
            preparation.init = Some(self.init.path(&self.shim).await.map_err(|error| failure_of(&error))?);
        }
        let unused = self.mount_volumes(&record).await.map_err(|error| failure_of(&error))?;
        // Before the cgroup exists: cAdvisor looks when that appears.
        self.write_mount_id(record.id).await;
        blocking(move || preparation.prepare()).await.map_err(|error| failure_of(&error))?;
        let options = ShimOptions {
            id: record.id.to_string(),
            bundle: paths.config(),
            run_dir: run.path().to_owned(),
            log: match record.log.driver {
                LogDriver::None => LogTarget::Nowhere,
                LogDriver::JsonFile | LogDriver::Syslog | LogDriver::Gelf | LogDriver::Fluentd => LogTarget::File(paths.log()),
                LogDriver::Journald => LogTarget::Journal(JournalOptions { fields: paths.journal_fields(), socket: JOURNAL_SOCKET.into() }),
            },
            rotation: record.log.rotation,
            log_buffer_bytes: record.log.buffer_bytes,
            log_sequence: self.first_log_sequence(&record).await.map_err(|error| failure_of(&error))?,
            runtime: self.options.runtime.clone(),
            stdin: record.open_stdin,
            stdin_once: record.stdin_once,
        };
        let pid = self.shim.create(&options).await?;
        self.apply_late_limits(&record).await.map_err(|error| failure_of(&error))?;
        for pending in container.take_pending() {
            let mut connection = ShimConnection::open(&run).await.map_err(refused)?;
            if let Some(size) = pending.request.size.filter(|_| record.tty) {
                connection.ask(&Request::Resize { size: window(size) }).await.map_err(refused)?;
            }
            let streams = stream_set(&pending.request, &record);
            connection.ask(&Request::Attach { streams }).await.map_err(refused)?;
            connection.run_session(pending.input, pending.output, Box::pin(container.stopped(record.run)));
        }
        match ShimConnection::ask_once(&run, &Request::Start).await.map_err(refused)? {
            Response::Done => Ok((pid, unused)),
            other => Err(StartFailure::new(format!("the shim answered {other:?}"))),
        }
    }

    pub(super) async fn write_mount_id(&self, id: ContainerId) {
        let (data_dir, driver) = (self.options.data_dir.clone(), self.options.storage);
        docker_layout::warn_if_failed(id, blocking(move || docker_layout::write_mount_id(&data_dir, driver, id)).await);
    }

    /// Writes a record in the background.
    fn note_later(self: &Arc<Self>, record: Arc<ContainerRecord>) {
        let inner = self.clone();
        self.tasks.spawn(rcon_spawn::boxed(async move {
            let Ok(container) = inner.container(record.id) else { return };
            let _noting = container.noting.lock().await;
            let now = container.record();
            // An end that was quicker has been written, or makes the record superfluous.
            if now.run == record.run
                && now.is_alive()
                && let Err(error) = inner.put(&now).await
            {
                tracing::warn!(container = %record.name, %error, "could not record that the container is running");
            }
        }));
    }
}

fn refused(error: ShimError) -> StartFailure {
    match error {
        ShimError::Refused { failure, exit_code } => StartFailure::refused(&failure, exit_code),
        other => StartFailure::new(other),
    }
}

fn failure_of(error: &EngineError) -> StartFailure {
    StartFailure::refused(&error.failure(), None)
}

impl Preparation {
    /// Mounts the root file system and writes what the runtime reads. Syncs nothing: after a power-off nothing runs.
    fn prepare(self) -> Result<(), EngineError> {
        let Self { record, mounts, own, run, namespace, files, volumes, cgroup_parent, init, joined, host, cdi_dirs, remap } = self;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(run.path()).map_err(EngineError::io("make", run.path()))?;
        let (paths, merged) = (&own.paths, own.paths.merged());
        let mount_root = || own.mount().and_then(|()| layout::prepare_root(&merged, &record));
        match &remap {
            None => mount_root()?,
            Some(remap) => {
                own.mount_dataset()?;
                // Nothing new can be the host's root's where that one has no number.
                with_private_mounts(mount_root)?;
                own.mount_for(remap)?;
            }
        }
        let root = RootFs::open(&merged).map_err(EngineError::io("open", &merged))?;
        let mut user = root.user(&record.user)?;
        if let Some(home) = mounted_home(&record, user.user.uid) {
            user.home = home;
        }
        let hostname = paths.hostname();
        files::write_in_place(&hostname, &format!("{}\n", record.hostname)).map_err(EngineError::io("write", &hostname))?;
        write_network_files(paths, &files)?;
        let (user_id, group_id) = remap.as_ref().map_or((0, 0), |remap| (remap.ids.users.first, remap.ids.groups.first));
        for file in [hostname, paths.hosts(), paths.resolv_conf()] {
            chown(&file, Some(user_id), Some(group_id)).map_err(EngineError::io("change the owner of", file))?;
        }
        let mut specification = plan::specification(&record, paths, &user, &namespace, &cgroup_parent);
        let own_keys: HashSet<&str> = specification.env.iter().map(|text| plan::env_key(text)).collect();
        let told: Vec<String> = files.env.iter().filter(|text| !own_keys.contains(plan::env_key(text))).cloned().collect();
        specification.env.splice(0..0, told);
        specification.init = init;
        specification.mounts = runtime_mounts(&mounts, paths, &volumes, remap.as_ref())?;
        mount_sources(record.id, paths, &mounts, &specification.mounts, &volumes).write(&run)?;
        bind_sources(&mounts, &specification.mounts, &volumes).write(&run)?;
        layout::fit_etc_files(&mut specification);
        docker_layout::warn_if_failed(record.id, docker_layout::link_etc_files(paths, &mut specification.etc_files));
        specification.users = remap.map(|Remap { ids, namespace }| UserNamespace { path: namespace, ids });
        confine(&mut specification, &record, &joined, &root)?;
        if host.apparmor_profile.is_some() {
            apparmor::restore_default()?;
        }
        let mut runtime = runtime_spec(&specification, &host)?;
        cdi_dirs.inject(&mut runtime, &record.security.device_requests)?;
        let text = serde_json::to_vec(&runtime).map_err(|error| invalid("container", &error))?;
        if record.log.driver == LogDriver::Journald {
            let path = paths.journal_fields();
            fs::write(&path, journal_fields(&record)).map_err(EngineError::io("write", path))?;
        }
        let path = paths.specification();
        fs::write(&path, text).map_err(EngineError::io("write", path))
    }
}

/// The home directory of a user in a file of the host that is mounted on `/etc/passwd`. Names and groups are the image's, as in Docker.
fn mounted_home(record: &ContainerRecord, uid: u32) -> Option<String> {
    let point = record.mounts.iter().find(|point| point.target == "/etc/passwd")?;
    let MountPointSource::Bind(bind) = &point.source else { return None };
    let passwd = RootFs::open(Path::new("/")).ok()?.read_text(&bind.source, ACCOUNT_FILE_BYTES).ok()?;
    resolve_user(&uid.to_string(), &passwd, "").ok().map(|found| found.home)
}

/// Writes `/etc/hosts` and `/etc/resolv.conf` of a container.
pub(super) fn write_network_files(paths: &ContainerPaths, network: &NetworkFiles) -> Result<(), EngineError> {
    let (hosts, resolvers) = files::network_texts(network);
    for (path, text) in [(paths.hosts(), hosts), (paths.resolv_conf(), resolvers)] {
        files::write_in_place(&path, &text).map_err(EngineError::io("write", path))?;
    }
    Ok(())
}

/// Applies a change of networks or links to these files, and keeps what the container has written into them.
pub(super) fn update_network_files(paths: &ContainerPaths, network: &NetworkFiles) -> Result<(), EngineError> {
    let Some(current) = files::read(&paths.hosts()) else { return write_network_files(paths, network) };
    files::write_in_place(&paths.hosts(), &files::updated_hosts(network, &current)).map_err(EngineError::io("write", paths.hosts()))?;
    if network.keep_resolv_conf {
        return Ok(());
    }
    let resolvers = files::resolv_conf(network, &files::read("/etc/resolv.conf".as_ref()).unwrap_or_default());
    files::write_in_place(&paths.resolv_conf(), &resolvers).map_err(EngineError::io("write", paths.resolv_conf()))
}

fn invalid(what: &'static str, error: &dyn std::fmt::Display) -> EngineError {
    EngineError::Invalid { what, reason: error.to_string() }
}
