//! The agent's process: directories, wiring, the local socket, signals, and an orderly end.

use std::{fs, os::unix::fs::DirBuilderExt, path::Path, sync::Arc};

use anyhow::{Context, bail};
use rcon_agent::{Agent, AgentOptions, NodeContainersService, NodeVolumesService};
use rcon_diagnostics::doctor::DiagnosisService;
use rcon_engine::{Engine, EngineOptions, Remap, StorageDriver};
use rcon_identity::IdentityStore;
use rcon_image::{Transfers, Unpacker};
use rcon_membership::recall::RecallService;
use rcon_net::HostNet;
use rcon_operations::SetLogFilter;
use rcon_peers::blobs::BlobsService;
use rcon_rpc::{
    LocalSocket, Named,
    v1::{
        alerts_server::AlertsServer, certificates_server::CertificatesServer, control_server::ControlServer,
        repository_server::RepositoryServer, secrets_server::SecretsServer, stacks_server::StacksServer,
    },
};
use rcon_types::Failure;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{
    config::{Config, StorageSetting},
    data_mount::{DataMount, SavedRecord, refuse_outdated_copy},
    docker_sockets::DockerSockets,
    host_details,
    local_services::LocalServices,
    migrate,
    node::{ForMembers, Node},
    remap,
    shutdown::{self, Ending},
    supervisor,
};

/// Runs the agent until SIGTERM, SIGINT or SIGPWR.
///
/// # Errors
/// When it cannot start; what it needs is in the error.
pub fn run(config: Config, set_log_filter: SetLogFilter) -> anyhow::Result<()> {
    if !nix::unistd::geteuid().is_root() {
        bail!("rcond must run as root: it creates namespaces, mounts and network devices");
    }
    // Registries are spoken to by a library that takes whatever the process uses.
    if rcon_identity::crypto_provider().install_default().is_err() {
        bail!("another cryptographic provider is already installed");
    }
    #[cfg(target_env = "gnu")]
    crate::heap::configure();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("could not start the runtime")?;
    #[cfg(target_env = "gnu")]
    runtime.spawn(crate::heap::trim_periodically());
    runtime.block_on(serve(config, set_log_filter))
}

async fn serve(config: Config, set_log_filter: SetLogFilter) -> anyhow::Result<()> {
    let engine = open_engine(&config).await?;
    migrate::running_containers(&engine).await;
    let group = config.socket_group.as_deref().map(|name| group_id(name, "socket_group")).transpose()?;
    // Before the agent starts containers, which may mount them.
    let docker_sockets = open_docker_sockets(&config, group, &engine)?;
    let store = Arc::new(IdentityStore::open(&config.data_dir).map_err(Failure::from)?);
    let capabilities = rcon_spawn::blocking(rcon_net::probe).await?;
    for missing in &capabilities.missing {
        warn!(what = missing.what, failure = %missing.failure, "this host lacks a feature; networks that need it will report an error");
    }
    let net = HostNet::open(rcon_net::Options {
        run_dir: config.run_dir.clone(),
        private_key_file: config.data_dir.join("identity/wireguard.key"),
    })
    .map_err(|error| error.failure())?;
    let transfers = Transfers::new(engine.images(), config.registries.clone());
    let blobs = BlobsService::new(transfers.clone());
    let diagnosis = DiagnosisService::default();
    let volumes = NodeVolumesService::default();
    let containers = NodeContainersService::default();
    let recall = RecallService::default();
    let for_members = ForMembers {
        blobs: blobs.clone(),
        diagnosis: diagnosis.clone(),
        volumes: volumes.clone(),
        containers: containers.clone(),
        recall: recall.clone(),
    };
    let node = Arc::new(Node::new(config.clone(), store.clone(), for_members));
    let agent = Agent::start(AgentOptions {
        version: rcon_version::VERSION,
        data_dir: config.data_dir.clone(),
        run_dir: config.run_dir.clone(),
        engine: engine.clone(),
        net,
        capabilities,
        side: node.clone(),
        store,
        cgroup_version: cgroup_version().to_owned(),
        transfers,
        blobs,
        diagnosis,
        volumes,
        containers,
        recall,
        bridge_mtu: config.bridge_mtu,
        publish_address: config.publish_address,
        set_log_filter,
        metrics_address: config.metrics_address,
        batch_cipher: config.batch_cipher,
        access_log: config.access_log,
        builds: config.builds.clone(),
        image_collection: config.image_collection,
        attributes: config.attributes.clone(),
        details: host_details::describe(&config, &engine),
    })
    .await?;
    let services = LocalServices { node: node.clone(), refusal: agent.no_manager_here().into() };
    let routes = agent
        .routes()
        .add_service(Named::<ControlServer<()>, _>::new(services.clone()))
        .add_service(Named::<AlertsServer<()>, _>::new(services.clone()))
        .add_service(Named::<StacksServer<()>, _>::new(services.clone()))
        .add_service(Named::<SecretsServer<()>, _>::new(services.clone()))
        .add_service(Named::<CertificatesServer<()>, _>::new(services.clone()))
        .add_service(Named::<RepositoryServer<()>, _>::new(services.clone()))
        .add_service(services);
    let stop = CancellationToken::new();
    let socket = LocalSocket { path: config.run_dir.join("rcond.sock"), group };
    let listener = socket.listen()?;
    let attended = rcon_spawn::task(supervisor::attend(socket.path.clone()));
    let local = rcon_spawn::task(rcon_rpc::serve_listener(listener, group, routes, stop.clone().cancelled_owned()));
    let docker = docker_sockets.serve(&agent.operations(), &socket.path, &stop);
    engine.refresh_socket_mounts().await;
    info!(version = rcon_version::VERSION, data_dir = %config.data_dir.display(), "rcond is up");
    let ending = shutdown::requested().await?;
    if ending == Ending::Daemon {
        info!("stopping; containers, networks and DNS keep running");
    }
    attended.abort();
    supervisor::stopping();
    agent.disarm_for_stop(ending == Ending::Host).await;
    // While the session, and this node's manager, still run.
    let _withdrawal = match ending {
        Ending::Host => Some(shutdown::keeping_systemd_waiting("withdrawing tasks", agent.withdraw_tasks()).await),
        Ending::Daemon => None,
    };
    stop.cancel();
    if ending == Ending::Host {
        shutdown::keeping_systemd_waiting("stopping containers", Box::pin(agent.stop_containers())).await;
        shutdown::keeping_systemd_waiting("handing over tasks and volumes", Box::pin(agent.hand_over())).await;
    }
    tokio::join!(agent.shut_down(), docker.join_all());
    engine.close().await;
    local.await?.context("the local socket failed")
}

fn open_docker_sockets(config: &Config, group: Option<u32>, engine: &Engine) -> anyhow::Result<DockerSockets> {
    if !config.docker_api {
        return DockerSockets::closed(&config.run_dir);
    }
    engine.offer_api_sockets();
    let read_only_group = config.docker_read_only_group.as_deref().map(|name| group_id(name, "docker_read_only_group")).transpose()?;
    DockerSockets::open(&config.run_dir, group, read_only_group)
}

fn group_id(name: &str, setting: &str) -> anyhow::Result<u32> {
    match nix::unistd::Group::from_name(name)? {
        Some(group) => Ok(group.gid.as_raw()),
        None => bail!("there is no group `{name}` on this host ({setting})"),
    }
}

fn make_directory(path: &Path) -> anyhow::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o711)
        .create(path)
        .with_context(|| format!("could not create directory `{}`", path.display()))
}

async fn open_engine(config: &Config) -> anyhow::Result<Engine> {
    let mut mounts = DataMount::all(&config.data_dir);
    // Before the check, so that no change after it is missed, and again after each step that can create a directory.
    DataMount::watch_existing(&mut mounts)?;
    DataMount::check_all(&mounts)?;
    refuse_outdated_copy(&config.data_dir, &config.run_dir)?;
    migrate::stored_files(&config.data_dir)?;
    for directory in [&config.data_dir, &config.run_dir] {
        make_directory(directory)?;
    }
    DataMount::watch_existing(&mut mounts)?;
    let options = engine_options(config)?;
    // `update` tries again, and reports a failure.
    let replaced: Vec<_> = mounts.iter().filter_map(|mount| mount.record_before_use().ok()?).collect();
    let opened = Engine::open(options).await;
    // Also after a failure, which a replaced directory can cause.
    DataMount::watch_existing(&mut mounts)?;
    if opened.is_err() {
        // So that the operator can go back from a copy that does not work.
        replaced.iter().for_each(SavedRecord::restore);
    }
    // As failures, which say how to mend it.
    let engine = opened.map_err(|error| error.failure())?;
    // A disk may be full, and only a running daemon can remove containers to make room.
    for error in mounts.iter().filter_map(|mount| mount.update().err()) {
        warn!(error = format!("{error:#}"), "could not record the data directory's mount point; the next start tries again");
    }
    Ok(engine)
}

fn engine_options(config: &Config) -> anyhow::Result<EngineOptions> {
    let own = std::env::current_exe().context("could not find rcond's own executable")?;
    let shim_binary = own.with_file_name("rcon-shim");
    if !shim_binary.is_file() {
        bail!("`{}` does not exist: install rcon-shim in the same directory as rcond", shim_binary.display());
    }
    Ok(EngineOptions {
        data_dir: config.data_dir.clone(),
        run_dir: config.run_dir.clone(),
        shim_binary,
        runtime: config.runtime.clone(),
        cgroup_parent: config.cgroup_parent.clone(),
        remap: config.userns_remap.as_deref().map(|setting| remapped(config, setting)).transpose()?,
        cdi_dirs: config.attributes.cdi_dirs.clone(),
        storage: match config.storage_driver {
            StorageSetting::Overlayfs => StorageDriver::Overlayfs,
            StorageSetting::Btrfs => StorageDriver::Btrfs,
            StorageSetting::Zfs => StorageDriver::Zfs,
            StorageSetting::Auto => StorageDriver::of(&config.data_dir),
        },
        unpacker: Unpacker::Process { program: "/proc/self/exe".into(), args: vec!["unpack".into()] },
    })
}

/// The users of containers, and the namespace that they live in.
fn remapped(config: &Config, setting: &str) -> anyhow::Result<Remap> {
    let ids = remap::ids(setting).context("userns_remap")?;
    let namespace = rcon_net::user_namespace(&config.run_dir, ids).map_err(|error| error.failure())?;
    Ok(Remap { ids, namespace })
}

/// Which control groups this host has: `2`, or `1` where version 2 is absent or has no controllers.
fn cgroup_version() -> &'static str {
    let unified = fs::read_to_string("/sys/fs/cgroup/cgroup.controllers").is_ok_and(|controllers| controllers.contains("memory"));
    if unified { "2" } else { "1" }
}
