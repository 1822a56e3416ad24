//! The part of a node that other nodes speak to: 2377/tcp on every node, and a manager behind it where the node is one.
//!
//! Implements what the agent asks of the process around it ([`ClusterSide`]). One change at a time; a change that fails leaves
//! nothing serving, and the caller decides what that means.

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use rcon_agent::{NodeContainersService, NodeVolumesService};
use rcon_diagnostics::doctor::DiagnosisService;
use rcon_identity::{Identity, IdentityStore, Lock, Membership, PeerIdentity, RequestedKey, UnlockKey};
use rcon_manager::{
    Founding, Manager, ManagerGate,
    authorise::{Origin, classify, table::CallerClass},
    initial_transaction,
};
use rcon_membership::{
    cluster_side::{Backup, ClusterSide, Entry, Founded},
    recall::RecallService,
    settings::NodeSettings,
};
use rcon_peers::blobs::BlobsService;
use rcon_proto::{convert, v1};
use rcon_raft::{Consensus, Planted, RaftError, RaftGate, RaftOptions, Timing};
use rcon_rpc::{
    Channel, Routes, tonic,
    v1::{
        blobs_server::BlobsServer, denial_tally_server::DenialTallyServer, diagnosis_server::DiagnosisServer,
        node_volumes_server::NodeVolumesServer, recall_server::RecallServer, standby_server::StandbyServer,
    },
};
use rcon_session::link::LocalManager;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::{
    net::TcpListener,
    sync::{Mutex, Notify, broadcast},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use crate::{config::Config, locking::Locked};

/// Events of the cluster that may wait for the agent.
const CLUSTER_EVENTS: usize = 1_024;

/// What every node serves to the other members of its cluster.
#[derive(Clone)]
pub struct ForMembers {
    /// Its images.
    pub blobs: BlobsService,
    /// What it knows of its networks.
    pub diagnosis: DiagnosisService,
    /// Its volumes, for managers alone.
    pub volumes: NodeVolumesService,
    /// Its containers, for managers alone.
    pub containers: NodeContainersService,
    /// Where managers say that they have moved.
    pub recall: RecallService,
}

/// The node's server and manager.
pub struct Node {
    config: Config,
    store: Arc<IdentityStore>,
    for_members: ForMembers,
    running: Mutex<Option<Running>>,
    /// The way to the manager of this process and its id in Raft, while there is one.
    manager: Arc<ArcSwapOption<(Channel, u64)>>,
    /// Told when that manager has stopped because the cluster goes on without it.
    manager_lost: Arc<Notify>,
    /// From each manager that this process has in its life, to the agent.
    cluster_events: broadcast::Sender<v1::HostEvent>,
}

/// What serves now.
struct Running {
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
    gates: Gates,
    identity: Arc<Identity>,
    manager: Option<Manager>,
}

impl Running {
    /// Whether its manager has stopped because its disk was restored from an older snapshot.
    fn is_rolled_back(&self) -> bool {
        self.manager
            .as_ref()
            .is_some_and(|manager| matches!(manager.consensus().stopped().borrow().as_deref(), Some(RaftError::RolledBack)))
    }
}

impl Drop for Running {
    /// Whoever began to serve may be cancelled at it, by `swarm leave` for one: the port must not stay taken.
    fn drop(&mut self) {
        self.stop.cancel();
        for task in &self.tasks {
            task.abort();
        }
    }
}

/// What knocks on 2377/tcp meets: services that answer "not a manager" until somebody is behind them.
#[derive(Clone, Default)]
struct Gates {
    raft: RaftGate,
    manager: ManagerGate,
}

impl Gates {
    fn routes(&self, for_members: &ForMembers) -> Routes {
        let ForMembers { blobs, diagnosis, volumes, containers, recall } = for_members.clone();
        let routes = self.manager.routes(&self.raft).add_service(BlobsServer::new(blobs));
        let routes = routes.add_service(DenialTallyServer::new(diagnosis.clone())).add_service(DiagnosisServer::new(diagnosis));
        let routes = routes.add_service(StandbyServer::new(volumes.standby()));
        containers.add_to(routes).add_service(NodeVolumesServer::new(volumes)).add_service(RecallServer::new(recall))
    }
}

impl Node {
    /// A node that serves nobody yet.
    #[must_use]
    pub fn new(config: Config, store: Arc<IdentityStore>, for_members: ForMembers) -> Self {
        let cluster_events = broadcast::Sender::new(CLUSTER_EVENTS);
        Self {
            config,
            store,
            for_members,
            running: Mutex::new(None),
            manager: Arc::default(),
            manager_lost: Arc::default(),
            cluster_events,
        }
    }

    fn raft_directory(&self) -> PathBuf {
        self.config.data_dir.join("raft")
    }

    /// Waits until what this manager keeps on disk is locked as the state says: whoever asked for that may take the power away now. What fails is
    /// said, and tried again, by the manager itself.
    pub async fn follow_lock(&self) {
        let consensus = self.running.lock().await.as_ref().and_then(|running| Some(running.manager.as_ref()?.consensus().clone()));
        if let Some(consensus) = consensus {
            let _ = self.locked().follow_once(&consensus).await;
        }
    }

    fn locked(&self) -> Arc<Locked> {
        Arc::new(Locked { store: self.store.clone(), raft: self.raft_directory() })
    }

    fn raft_options(&self, identity: &Identity, settings: &NodeSettings) -> RaftOptions {
        let [heartbeat_ms, election_min_ms, election_max_ms] = self.config.raft_timing_ms;
        let mut options = RaftOptions::new(self.raft_directory(), identity.own().node_id, settings.advertised.to_string());
        options.timing = Timing { heartbeat_ms, election_min_ms, election_max_ms, ..Timing::default() };
        options.planted = planted_bug();
        options.lock = self.store.lock().clone();
        options
    }

    /// Opens 2377/tcp with nobody behind it.
    async fn open(&self, identity: Arc<Identity>, listen: SocketAddr) -> Result<Running, Failure> {
        let listener = listen_at(listen).await?;
        let stop = CancellationToken::new();
        let gates = Gates::default();
        let passed = crate::shared_port::connections(&self.config.run_dir, listen.ip());
        let server =
            rcon_rpc::serve_also(listener, passed, identity.clone(), gates.routes(&self.for_members), stop.clone().cancelled_owned());
        let server = rcon_spawn::task(async move {
            if let Err(failure) = server.await {
                error!(%failure, "the server for other nodes stopped");
            }
        });
        info!(%listen, "serving other nodes");
        Ok(Running { stop, tasks: vec![server], gates, identity, manager: None })
    }

    /// Puts a manager behind the gates, and lets this process reach it. What it keeps on disk is locked, where it is to be, when this returns.
    async fn lead(&self, running: &mut Running, consensus: Consensus) {
        let locked = self.locked();
        if let Err(failure) = locked.follow_once(&consensus).await {
            error!(%failure, "could not apply the cluster's autolock setting to this manager's data; retrying");
        }
        let (following, until) = (locked.follow(consensus.clone()), running.stop.clone());
        running.tasks.push(rcon_spawn::task(async move { until.run_until_cancelled(following).await.unwrap_or(()) }));
        let raft_id = consensus.raft_id();
        let mut stopped = consensus.stopped();
        let mut manager = Manager::new(consensus, running.identity.clone(), &running.gates.manager);
        manager.set_build(rcon_version::VERSION);
        manager.set_daemon_socket(self.config.run_dir.join("rcond.sock"));
        manager.observe(self.cluster_events.clone());
        let nodes = self.for_members.containers.clone();
        manager.back_up_to(Box::new(move |node, name, file| nodes.clone().store_backup(node, name, file)));
        let nodes = self.for_members.containers.clone();
        manager.run_data_tasks_with(Box::new(move |node, task| {
            let nodes = nodes.clone();
            Box::pin(async move { nodes.data_tasks()?.run_on(Some(node), task).await })
        }));
        let reachable = running.stop.child_token();
        let (channel, server) =
            rcon_rpc::in_process(running.identity.clone(), running.gates.routes(&self.for_members), reachable.clone().cancelled_owned());
        self.manager.store(Some(Arc::new((channel, raft_id))));
        let (slot, stop, lost, gate) =
            (self.manager.clone(), running.stop.clone(), self.manager_lost.clone(), running.gates.manager.clone());
        running.tasks.push(rcon_spawn::task(async move {
            let left_behind = stopped.wait_for(|why| matches!(why.as_deref(), Some(RaftError::LeftBehind { .. } | RaftError::RolledBack)));
            if matches!(stop.run_until_cancelled(left_behind).await, Some(Ok(_))) {
                // The agent turns to the others, and hears from them what this node is now.
                slot.store(None);
                gate.set(None);
                reachable.cancel();
                lost.notify_one();
            }
        }));
        running.tasks.push(rcon_spawn::task(async move {
            if let Err(failure) = server.await {
                error!(%failure, "the in-process server stopped");
            }
        }));
        running.manager = Some(manager);
    }

    async fn end(&self, slot: &mut Option<Running>) {
        self.manager.store(None);
        let Some(mut running) = slot.take() else { return };
        if let Some(manager) = running.manager.take() {
            manager.shutdown().await;
        }
        running.stop.cancel();
        for task in std::mem::take(&mut running.tasks) {
            // A task that panicked has been logged.
            let _ = task.await;
        }
    }

    fn founding(request: &v1::SwarmInitRequest, settings: &NodeSettings, description: v1::NodeDescription) -> Result<Founding, Failure> {
        let malformed = |e: convert::Malformed| Failure::from_error(FailureKind::InvalidArgument, &e);
        let mut founding = Founding::new(description, settings.advertised.to_string());
        founding.availability = convert::availability(request.availability);
        if !request.default_address_pools.is_empty() {
            let pools = request.default_address_pools.iter().map(|pool| convert::prefix("default-addr-pool", pool));
            founding.default_address_pools = pools.collect::<Result<_, _>>().map_err(malformed)?;
        }
        if let Some(pool) = &request.vtep_pool {
            founding.vtep_pool = convert::prefix("vtep-pool", pool).map_err(malformed)?;
        }
        let port = |wire: u32, name: &str| {
            u16::try_from(wire).map_err(|_| Failure::new(FailureKind::InvalidArgument, format!("{name}: {wire} is not a port")))
        };
        if request.data_path_port != 0 {
            founding.data_path_port = port(request.data_path_port, "data-path-port")?;
        }
        if request.encrypted_port != 0 {
            founding.encrypted_port = port(request.encrypted_port, "encrypted-port")?;
        }
        founding.relay_port = port(request.relay_port, "relay-port")?;
        if request.subnet_length != 0 {
            founding.subnet_length = u8::try_from(request.subnet_length)
                .map_err(|_| Failure::new(FailureKind::InvalidArgument, "default-addr-pool-mask-length: longer than an address"))?;
        }
        if request.certificate_life_s != 0 {
            founding.certificate_life = Duration::from_secs(request.certificate_life_s);
        }
        founding.task_history_limit = request.task_history_limit;
        if request.autolock {
            founding.unlock_key = Some(UnlockKey::generate()?);
        }
        Ok(founding)
    }
}

/// The deliberate bug that the environment asks for, with which tests prove that they would find it. Release builds have none.
fn planted_bug() -> Planted {
    if !Planted::COMPILED_IN {
        return Planted::default();
    }
    let bug = std::env::var("RCON_PLANTED_BUG").unwrap_or_default();
    if !bug.is_empty() {
        error!(bug, "fault injection is enabled in this daemon (RCON_PLANTED_BUG): it loses data or serves stale reads");
    }
    Planted { acknowledge_before_fsync: bug == "acknowledge-before-fsync", read_without_quorum: bug == "read-without-quorum" }
}

/// Binds 2377/tcp, with an error that says what to do about a busy port.
async fn listen_at(address: SocketAddr) -> Result<TcpListener, Failure> {
    let mut bound = TcpListener::bind(address).await;
    // IPv6 has been turned off since the node joined.
    if address.ip().is_unspecified() && bound.as_ref().is_err_and(|error| error.raw_os_error() == Some(nix::libc::EAFNOSUPPORT)) {
        bound = TcpListener::bind((std::net::Ipv4Addr::UNSPECIFIED, address.port())).await;
    }
    bound.map_err(|error| {
        Failure::new(FailureKind::FailedPrecondition, error.to_string())
            .during(format!("could not listen on {address}"))
            .hint("another process may be using the port (`ss -ltnp`); choose another with --listen-addr")
    })
}

/// Makes the Raft directory of a cluster's only manager; returns where the one of before is kept.
async fn plant(directory: PathBuf, node: NodeId, lock: Arc<Lock>, state: State) -> Result<String, Failure> {
    let planted = rcon_spawn::blocking(move || rcon_raft::plant(&directory, node, &lock, &state)).await;
    let kept = planted.map_err(|error| Failure::from_error(FailureKind::Internal, &error))??;
    Ok(kept.map(|path| path.display().to_string()).unwrap_or_default())
}

impl LocalManager for Node {
    fn channel(&self) -> Option<Channel> {
        self.manager.load().as_ref().map(|manager| manager.0.clone())
    }

    fn is_member(&self, peer: &PeerIdentity) -> Option<bool> {
        let slot = self.running.try_lock().ok()?;
        let running = slot.as_ref()?;
        let class = classify(&Origin::Remote(Some(peer.clone())), running.identity.cluster_id(), &running.manager.as_ref()?.state());
        Some(matches!(class, CallerClass::Worker | CallerClass::Manager | CallerClass::RetiringManager))
    }
}

#[tonic::async_trait]
impl ClusterSide for Node {
    async fn found(
        &self,
        request: &v1::SwarmInitRequest,
        settings: &NodeSettings,
        description: v1::NodeDescription,
    ) -> Result<Founded, Failure> {
        let mut slot = self.running.lock().await;
        self.end(&mut slot).await;
        // What an interrupted founding left.
        self.locked().remove()?;
        let key = self.store.node_key()?;
        let proven = RequestedKey::from_request(&key.certificate_request()?)?;
        let founding = Self::founding(request, settings, description)?;
        let founded = initial_transaction(&founding, &proven, std::time::SystemTime::now())?;
        let membership = Membership { key, certificate: founded.certificate.clone(), roots: founded.roots.clone() };
        let identity = Arc::new(Identity::new(membership)?);
        let mut running = self.open(identity.clone(), settings.listen).await?;
        let options = self.raft_options(&identity, settings);
        let begun = Consensus::bootstrap(options, identity.clone(), &running.gates.raft, founded.txn).await;
        let begun = begun.map_err(Failure::from).and_then(|consensus| {
            // From here on the cluster exists: a restart finds both, or neither.
            self.store.install(&founded.certificate, &founded.roots)?;
            Ok(consensus)
        });
        match begun {
            Ok(consensus) => self.lead(&mut running, consensus).await,
            Err(failure) => {
                self.end(&mut Some(running)).await;
                return Err(failure);
            }
        }
        *slot = Some(running);
        let unlock_key = founding.unlock_key.as_ref().map(UnlockKey::reveal).unwrap_or_default();
        Ok(Founded { identity, worker_token: founded.worker_token.reveal(), unlock_key })
    }

    async fn serve(&self, identity: Arc<Identity>, settings: &NodeSettings, entry: Entry) -> Result<(), Failure> {
        let mut slot = self.running.lock().await;
        let rejoins = matches!(entry, Entry::NewManager { .. }) && slot.as_ref().is_some_and(Running::is_rolled_back);
        self.end(&mut slot).await;
        if rejoins {
            // The others have just renewed its certificate, so they have a quorum without this log.
            info!("this manager's Raft log was rolled back; it joins again under a new Raft id");
            self.locked().remove()?;
        }
        let mut running = self.open(identity.clone(), settings.listen).await?;
        let options = self.raft_options(&identity, settings);
        let exists = Consensus::exists(&self.raft_directory());
        let consensus = match entry {
            Entry::Worker => {
                *slot = Some(running);
                // A manager that was demoted while it was down, or a moment ago.
                return self.locked().remove();
            }
            Entry::Manager | Entry::NewManager { .. } if exists => Consensus::open(options, identity, &running.gates.raft).await,
            Entry::NewManager { managers } if !managers.is_empty() => {
                Consensus::join(options, identity, &running.gates.raft, &managers).await
            }
            Entry::Manager | Entry::NewManager { .. } => {
                self.end(&mut Some(running)).await;
                return Err(Failure::new(FailureKind::FailedPrecondition, "this node is a manager, but its Raft log is missing").hint(
                    "remove the node on another manager (`rconctl node rm --force`), `rconctl swarm leave --force` here, and join again",
                ));
            }
        };
        match consensus {
            Ok(consensus) => self.lead(&mut running, consensus).await,
            Err(error) => {
                self.end(&mut Some(running)).await;
                return Err(error.into());
            }
        }
        *slot = Some(running);
        Ok(())
    }

    fn cluster_events(&self) -> Option<broadcast::Receiver<v1::HostEvent>> {
        Some(self.cluster_events.subscribe())
    }

    fn manager_metrics(&self) -> String {
        self.running.try_lock().ok().and_then(|slot| Some(slot.as_ref()?.manager.as_ref()?.metrics())).unwrap_or_default()
    }

    fn manager_trouble(&self) -> Option<Failure> {
        // Held while the node becomes something else, which is said elsewhere.
        let slot = self.running.try_lock().ok()?;
        let consensus = slot.as_ref()?.manager.as_ref()?.consensus();
        if let Some(stopped) = consensus.stopped().borrow().as_ref() {
            return Some(stopped.failure());
        }
        let missing = consensus.missing_for_quorum()?;
        let refused = Failure::new(FailureKind::Unavailable, format!("the managers have no quorum: {} do not answer", missing.join(", ")));
        Some(refused.hint("bring them back, or run `rconctl swarm recover` if they are permanently lost"))
    }

    async fn manager_lost(&self) {
        self.manager_lost.notified().await;
    }

    fn raft_id(&self) -> Option<u64> {
        self.manager.load().as_ref().map(|manager| manager.1)
    }

    async fn recover(&self, identity: Arc<Identity>, settings: &NodeSettings) -> Result<String, Failure> {
        let mut slot = self.running.lock().await;
        let nodes_epoch = slot.as_ref().and_then(|running| running.gates.manager.epoch_of_nodes_ahead());
        if let Some(running @ Running { manager: Some(manager), .. }) = slot.as_ref()
            && manager.consensus().missing_for_quorum().is_none()
            && nodes_epoch.is_none()
            && !running.is_rolled_back()
        {
            return Err(Failure::new(FailureKind::FailedPrecondition, "the cluster still has a quorum, and needs no recovery")
                .hint("`rconctl node demote` and `rconctl node rm --force` remove a lost manager"));
        }
        self.end(&mut slot).await;
        let (directory, node, address) = (self.raft_directory(), identity.own().node_id, settings.advertised.to_string());
        let planted = async {
            let lock = self.store.lock();
            let state = rcon_raft::salvage(&directory, node, lock).await?;
            let mut state = rcon_manager::alone(&state, node, &address, std::time::SystemTime::now())?;
            // Each call raises the epoch by one, and nodes follow only a higher one than theirs.
            while Some(state.epoch()) <= nodes_epoch {
                state = rcon_manager::alone(&state, node, &address, std::time::SystemTime::now())?;
            }
            plant(directory, node, lock.clone(), state).await
        };
        let planted = planted.await;
        drop(slot);
        // Where it failed, as what it was before.
        self.serve(identity, settings, Entry::Manager).await?;
        planted
    }

    async fn backup(&self, unencrypted: bool) -> Result<Option<Vec<u8>>, Failure> {
        let consensus = match self.running.lock().await.as_ref() {
            Some(Running { manager: Some(manager), .. }) => manager.consensus().clone(),
            _ => return Ok(None),
        };
        Ok(Some(rcon_manager::manual_backup(&consensus.read().await?, unencrypted)?))
    }

    async fn restore(
        &self,
        backup: Backup,
        unlock_key: Option<UnlockKey>,
        settings: &NodeSettings,
        description: v1::NodeDescription,
    ) -> Result<Arc<Identity>, Failure> {
        let mut state = rcon_manager::unpack(&backup.bytes, unlock_key.as_ref())?;
        let key = self.store.node_key()?;
        let proven = RequestedKey::from_request(&key.certificate_request()?)?;
        let address = settings.advertised.to_string();
        if let Some(source) = backup.repository {
            state = rcon_manager::from_repository(&state, &description, &address, source, std::time::SystemTime::now())?;
        }
        let restored = rcon_manager::on_new_host(&state, description, &address, &proven, std::time::SystemTime::now())?;
        let mut slot = self.running.lock().await;
        self.end(&mut slot).await;
        self.locked().remove()?;
        plant(self.raft_directory(), restored.node_id, self.store.lock().clone(), restored.state).await?;
        drop(slot);
        self.store.install(&restored.certificate, &restored.roots)?;
        let identity = Arc::new(Identity::new(Membership { key, certificate: restored.certificate, roots: restored.roots })?);
        self.serve(identity.clone(), settings, Entry::Manager).await?;
        Ok(identity)
    }

    async fn stop(&self, forget: bool) -> Result<(), Failure> {
        let mut slot = self.running.lock().await;
        self.end(&mut slot).await;
        if forget { self.locked().remove() } else { Ok(()) }
    }
}
