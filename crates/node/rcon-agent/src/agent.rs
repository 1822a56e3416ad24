//! The agent as one value: its parts, wired.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use rcon_diagnostics::{
    denials::{Collector, DenialsService},
    doctor::{DiagnosisParts, DiagnosisService, DoctorService},
    figures::{self, Figures},
    health::Health,
    limits,
    paths::PathReporter,
    sample::Sampler,
};
use rcon_engine::Engine;
use rcon_identity::IdentityStore;
use rcon_image::Transfers;
use rcon_logdriver::LogForwarder;
use rcon_membership::{
    cluster_side::ClusterSide,
    control::Control,
    host::{Attributes, Facts},
    members::Members,
    membership::Membership,
    parts::Parts,
    recall::RecallService,
    service_volumes::ServiceVolumes,
    volume_inventory::VolumeInventory,
};
use rcon_net::{Capabilities, HostNet};
use rcon_networking::{
    attachments::Attachments,
    cni::Plugs,
    fences::Fences,
    helpers::Supervisor,
    ingress::Ingress,
    lingering::Lingering,
    local::{BridgeMtu, LocalNetworks},
    names::NameServer,
    networking::{Networking, NetworkingParts},
    plugin::Journal,
    policies::{self, PolicyCache},
    ports::Ports,
    reconcile::{Pass, Reconciler, TunnelWish},
    relays::{PathsControl, RelayHelpers},
    tunnel_watch::TunnelWatch,
};
use rcon_operations::{
    BuildParts, BuildSettings, Builds, Containers, HostNetworks, ImageCollection, Images, Networks, Operations, SetLogFilter, System,
    Volumes, backups::Backups, caretaker::Caretaker, starter::Starter,
};
use rcon_peers::{
    blobs::{BlobsService, ClusterImages, ImageCopies},
    client::Peers,
    recall, reverse,
    volumes::ClusterVolumes,
};
use rcon_proto::v1;
use rcon_rpc::{
    Routes,
    v1::{
        denial_tally_server::DenialTallyServer, denials_server::DenialsServer, diagnosis_server::DiagnosisServer,
        doctor_server::DoctorServer,
    },
};
use rcon_session::{
    events::{EventLog, follow_cluster},
    file,
    ledger::Ledger,
    reports::Statuses,
    withdrawals::{Scope, Withdrawal, Withdrawals},
};
use rcon_spawn::BoxFuture;
use rcon_types::{ContainerId, Failure, FailureKind, Revision};
use tokio::{sync::watch, task::JoinHandle, time::timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use crate::{
    api::{self, NodeContainersService, NodeVolumesService},
    data::{Calls, DataTasks},
    limits::{SHUTDOWN_ANNOUNCEMENT, SHUTDOWN_REPORTS},
    standby,
    tasks::{Runner, SecretFiles, StartMarkers, TaskFiles},
};

/// What an agent is made of.
pub struct AgentOptions {
    /// The version of `rcond`, with its commit.
    pub version: &'static str,
    /// What survives a reboot.
    pub data_dir: PathBuf,
    /// What does not.
    pub run_dir: PathBuf,
    /// Containers and images; already open, so the data directory is this process's.
    pub engine: Engine,
    /// The hands of the host's network.
    pub net: HostNet,
    /// What they can do here.
    pub capabilities: Capabilities,
    /// What serves other nodes.
    pub side: Arc<dyn ClusterSide>,
    /// Keys and certificate.
    pub store: Arc<IdentityStore>,
    /// `1`, `2` or `hybrid`, for people.
    pub cgroup_version: String,
    /// Pulls and pushes.
    pub transfers: Transfers,
    /// What other nodes are given of this one's images.
    pub blobs: BlobsService,
    /// What other nodes are told of this one's networks.
    pub diagnosis: DiagnosisService,
    /// What managers may do with this one's volumes.
    pub volumes: NodeVolumesService,
    /// What managers may do with this one's containers.
    pub containers: NodeContainersService,
    /// Where managers say that they have moved.
    pub recall: RecallService,
    /// Where ports are published for which no address is asked; none: at all addresses.
    pub publish_address: Option<IpAddr>,
    /// The MTU of bridge networks that set none; `None` follows the host's default route.
    pub bridge_mtu: Option<BridgeMtu>,
    /// Where Prometheus reads the figures; none: nowhere.
    pub metrics_address: Option<SocketAddr>,
    /// Whether the tunnel may seal several packets at once with our own code, where the processor can.
    pub batch_cipher: bool,
    /// Whether the proxy for routes writes an access log.
    pub access_log: bool,
    /// When old images of tasks are removed.
    pub image_collection: ImageCollection,
    /// The limits of builds.
    pub builds: BuildSettings,
    /// The host's labels and generic resources.
    pub attributes: Attributes,
    /// What `info` shows of the host's kernel and of the daemon's configuration.
    pub details: rcon_proto::v1::HostDetails,
    /// Changes what this process logs.
    pub set_log_filter: SetLogFilter,
}

/// A running agent.
pub struct Agent {
    leases: Arc<standby::Leases>,
    ingress: Arc<Ingress>,
    membership: Arc<Membership>,
    ledger: Arc<Ledger>,
    operations: Operations,
    routes: Routes,
    stop: CancellationToken,
    /// Ends the restarts of containers by their policies.
    stop_restarts: CancellationToken,
    peers: Peers,
    tasks: Vec<JoinHandle<()>>,
    log_forwarder: LogForwarder,
}

impl Agent {
    /// Starts the agent: repairs, resumes its place in the cluster, and reconciles from then on.
    ///
    /// # Errors
    /// When its files cannot be read, or it cannot serve where it must.
    pub fn start(options: AgentOptions) -> BoxFuture<'static, Result<Self, Failure>> {
        Box::pin(async move {
            let facts = Facts::read().map_err(|e| internal("could not read the hostname", &e))?;
            file::make_directory(&options.data_dir.join("agent")).map_err(|e| internal("could not create the agent's directory", &e))?;
            let ledger = Ledger::open(options.data_dir.join("agent/ledger")).map_err(|e| Failure::from_error(FailureKind::Internal, &e))?;
            let (ledger, events) = (Arc::new(ledger), Arc::<EventLog>::default());
            options.engine.record_events(events.clone());
            let (networking, reconciler) = open_network(&options, &ledger, &events)?;
            let markers = StartMarkers::open(options.data_dir.join("agent/started-tasks"), options.run_dir.join("started-tasks"));
            let markers = markers.map_err(|e| internal("could not read which tasks were started", &e))?;
            let statuses = watch::Sender::<Statuses>::default();
            let membership = Membership::new(Parts {
                version: options.version,
                data_dir: options.data_dir.clone(),
                store: options.store.clone(),
                ledger: ledger.clone(),
                networking: networking.clone(),
                side: options.side.clone(),
                applied: networking.ingress.applied(),
                net: options.net.clone(),
                attributes: options.attributes.clone(),
                statuses: statuses.subscribe(),
                withdrawals: Withdrawals::default(),
            });
            let peers = Peers::new(Members::new(membership.clone()));
            let fences = Fences::open(options.data_dir.join("agent/fences"), options.engine.clone(), options.net.clone(), ledger.clone());
            let fences = Arc::new(fences.map_err(|e| internal("could not read which volumes are fenced", &e))?);
            let leases = Arc::new(standby::Leases::new(options.engine.clone(), ledger.clone(), peers.clone(), fences.clone()));
            let starter = Starter::new(options.engine.clone(), networking.clone(), fences);
            let inventory = VolumeInventory::new(options.engine.clone(), membership.clone(), ledger.clone());
            let log_forwarder = LogForwarder::start(options.engine.clone());
            let copies = ImageCopies::new(peers.clone(), Members::new(membership.clone()), options.transfers.clone(), ledger.clone());
            let denials = Arc::new(Collector::new(options.net.clone(), networking.clone()));
            let wiring = Wiring {
                leases,
                options,
                denials,
                copies,
                log_forwarder,
                facts,
                ledger,
                events,
                networking,
                membership,
                peers,
                starter,
                inventory,
            };

            let stop = CancellationToken::new();
            let mut tasks = wiring.spawn_loops(reconciler, &stop);
            let operations = wiring.operations();
            wiring.serve_peers(&operations, &stop);
            tasks.extend(wiring.serve_metrics(&stop).await);
            wiring.membership.resume().await;
            // Not earlier: what it starts may be on networks of the cluster.
            let stop_restarts = stop.child_token();
            tasks.push(until(&stop_restarts, Caretaker::new(wiring.options.engine.clone(), wiring.starter.clone()).run()));
            tasks.extend(wiring.spawn_image_loops(&operations, &stop));
            let files = TaskFiles { markers, secrets: SecretFiles::new(wiring.options.run_dir.join("secrets")) };
            let runner = Runner::new(operations.clone(), wiring.membership.clone(), wiring.ledger.clone(), files, statuses);
            tasks.push(until(&stop, runner.run()));
            tasks.push(wiring.spawn_standby(&operations, &stop));
            let (engine, images) = (wiring.options.engine.clone(), operations.images.clone());
            tasks.push(until(&stop, standby::Verifier { engine, ledger: wiring.ledger.clone(), images }.run()));
            tasks.push(until(&stop, wiring.sampler(&operations).announce_conditions()));
            let routes = wiring.local_routes(&operations);
            Ok(Self {
                ingress: wiring.networking.ingress.clone(),
                leases: wiring.leases,
                membership: wiring.membership,
                ledger: wiring.ledger,
                operations,
                routes,
                stop,
                stop_restarts,
                peers: wiring.peers,
                tasks,
                log_forwarder: wiring.log_forwarder,
            })
        })
    }

    /// The operations of this host, for front ends beside gRPC.
    #[must_use]
    pub fn operations(&self) -> Operations {
        self.operations.clone()
    }

    /// What the agent serves on the local socket.
    #[must_use]
    pub fn routes(&self) -> Routes {
        self.routes.clone()
    }

    /// Tells why nobody on this host administers the cluster, and who does. Ask where this process has no manager.
    pub fn no_manager_here(&self) -> Box<dyn Fn() -> Failure + Send + Sync> {
        let membership = self.membership.clone();
        Box::new(move || membership.no_manager_here())
    }

    /// Takes this node's tasks out of DNS, VIPs and the routing mesh, and lets them drain. They stay out while the result is held.
    /// The health check of the proxy for routes fails from now on.
    pub async fn withdraw_tasks(&self) -> Withdrawal {
        let _ = timeout(SHUTDOWN_ANNOUNCEMENT, self.announce_shutdown()).await;
        let withdrawal = self.membership.withdrawals().request(Scope::Node);
        tokio::join!(self.ingress.announce_host_shutdown(), withdrawal.wait(rcon_operations::limits::STOP_DRAIN));
        // Not earlier: the move breaks the connections that came in at the address.
        self.membership.floating().hand_over().await;
        withdrawal
    }

    /// Returns when the managers assign no more tasks to this node, and take no withdrawal of its tasks for a failure.
    async fn announce_shutdown(&self) {
        self.membership.announce_host_shutdown().await;
        if self.membership.view().is_some_and(|view| view.link.current().is_some()) {
            let _ = self.ledger.watch().wait_for(|set| is_announced(set)).await;
        }
    }

    /// Stops all containers, because the host goes down. The session and the standbys keep running.
    pub async fn stop_containers(&self) {
        self.stop_restarts.cancel();
        rcon_operations::stop_containers(&self.operations.system.engine).await;
    }

    /// After [`Agent::stop_containers`]: sends the last snapshots to the standbys, and waits for the managers to store the ends of the tasks.
    pub async fn hand_over(&self) {
        let report = async {
            let mut sets = self.ledger.watch();
            let stored = sets.wait_for(|set| !is_announced(set) || !set.tasks.iter().any(v1::Task::is_active));
            if timeout(SHUTDOWN_REPORTS, stored).await.is_err() {
                warn!("no manager has confirmed the end of this node's tasks");
            }
        };
        let last =
            standby::LastSnapshots { engine: &self.operations.system.engine, peers: &self.peers, orders: self.ledger.replica_orders() };
        tokio::join!(report, Box::pin(last.send_all()));
    }

    /// Before a planned stop: has the volumes with `failover: auto` disarmed, so that their containers keep their network.
    pub async fn disarm_for_stop(&self, with_host: bool) {
        self.leases.disarm_for_stop(if with_host { standby::Stopping::Host } else { standby::Stopping::Daemon }).await;
    }

    /// Stops the agent; containers, networks, tunnel and names go on.
    pub async fn shut_down(self) {
        self.membership.shut_down().await;
        self.stop.cancel();
        for task in self.tasks {
            task.abort();
            // Cancelled, or panicked and logged.
            let _ = task.await;
        }
        self.ledger.flush().await;
        self.log_forwarder.shut_down().await;
    }
}

/// The parts that the layers are made from.
struct Wiring {
    leases: Arc<standby::Leases>,
    options: AgentOptions,
    facts: Facts,
    ledger: Arc<Ledger>,
    events: Arc<EventLog>,
    networking: Arc<Networking>,
    membership: Arc<Membership>,
    peers: Peers,
    copies: ImageCopies,
    denials: Arc<Collector>,
    starter: Starter,
    inventory: VolumeInventory,
    log_forwarder: LogForwarder,
}

impl Wiring {
    fn spawn_loops(&self, reconciler: Reconciler, stop: &CancellationToken) -> Vec<JoinHandle<()>> {
        let engine = &self.options.engine;
        // With a list of its own: asking all the time, it would leave everybody else an old one.
        let recall = recall::call_missing(self.peers.clone(), Members::not_ready(self.membership.clone()), self.ledger.clone());
        let relay = self.networking.tunnel.relays.clone().follow_assignments(self.ledger.clone(), reconciler.attachments.clone());
        let ingress = self.networking.ingress.clone().run(reconciler.applied.subscribe(), self.ledger.validity());
        let resets = rcon_networking::resets::Resets::new(&reconciler).run(reconciler.passes.subscribe());
        let denials = self.denials.clone().run(reconciler.attachments.clone());
        vec![
            rcon_spawn::task(self.ledger.clone().persist()),
            rcon_spawn::task(reconciler.run(stop.clone())),
            until(stop, follow_cluster(self.options.side.cluster_events(), self.events.clone())),
            until(stop, tidy(engine.clone(), self.networking.clone())),
            until(stop, self.networking.helpers.clone().watch()),
            until(stop, relay),
            until(stop, ingress),
            until(stop, self.membership.floating().clone().run()),
            until(stop, self.networking.tunnel.relays.clone().resolve_proxy(self.ledger.clone())),
            until(stop, recall),
            until(stop, denials),
            until(stop, resets),
            until(stop, self.inventory.clone().run()),
            until(stop, reverse::offer_connections(self.membership.clone())),
            until(stop, self.peers.clone().close_idle()),
        ]
    }

    /// Only after the membership has resumed: until then, no service seems to need any image.
    fn spawn_image_loops(&self, operations: &Operations, stop: &CancellationToken) -> [JoinHandle<()>; 3] {
        let AgentOptions { data_dir, side, image_collection, .. } = &self.options;
        [
            until(stop, self.copies.clone().run(side.cluster_events())),
            until(stop, operations.builds.clone().collect_by_disk_use(data_dir.clone(), *image_collection)),
            until(stop, operations.images.clone().collect_by_disk_use(data_dir.clone(), *image_collection)),
        ]
    }

    fn spawn_standby(&self, operations: &Operations, stop: &CancellationToken) -> JoinHandle<()> {
        let (engine, ledger) = (self.options.engine.clone(), self.ledger.clone());
        let receiver = standby::Receiver { engine, ledger };
        self.options.volumes.standby().fill(receiver, self.peers.members().clone(), self.leases.clone());
        until(stop, standby::run(self.leases.clone(), operations.volumes.clone(), self.inventory.clone()))
    }

    fn operations(&self) -> Operations {
        let Self { options, events, networking, .. } = self;
        let engine = &options.engine;
        let host_networks = HostNetworks::new(engine.clone(), networking.clone(), options.capabilities.backend);
        let control = Control::new(self.membership.clone(), options.side.clone());
        let service_volumes = ServiceVolumes::new(engine.clone(), self.membership.clone(), control.clone());
        let cluster_volumes = ClusterVolumes::new(self.peers.clone(), control.clone());
        let images = Images::new(engine.clone(), options.transfers.clone(), events.clone(), self.membership.clone(), self.copies.clone());
        let parts = BuildParts {
            engine: engine.clone(),
            images: images.clone(),
            copies: self.copies.clone(),
            transfers: options.transfers.clone(),
            networking: networking.clone(),
            events: events.clone(),
        };
        Operations {
            containers: Containers::new(
                engine.clone(),
                networking.clone(),
                self.starter.clone(),
                events.clone(),
                self.inventory.clone(),
                service_volumes.clone(),
                self.membership.withdrawals().clone(),
            ),
            images,
            builds: Builds::new(parts, options.builds.clone(), &options.data_dir),
            volumes: Volumes::new(
                engine.clone(),
                events.clone(),
                cluster_volumes,
                self.facts.hostname.clone(),
                self.inventory.clone(),
                service_volumes,
            ),
            networks: Networks::new(host_networks, control),
            system: System {
                backups: Backups::new(&options.data_dir),
                version: options.version,
                facts: self.facts.clone(),
                data_dir: options.data_dir.clone(),
                engine: engine.clone(),
                membership: self.membership.clone(),
                ledger: self.ledger.clone(),
                passes: networking.passes.clone(),
                cgroup_version: options.cgroup_version.clone(),
                details: options.details.clone(),
                events: events.clone(),
                set_log_filter: options.set_log_filter.clone(),
            },
        }
    }

    /// Activates the services on the control port, and lets pulls use the other nodes.
    fn serve_peers(&self, operations: &Operations, stop: &CancellationToken) {
        let (options, members) = (&self.options, self.peers.members());
        options.recall.fill(self.membership.clone());
        options.blobs.admit_members(members.clone());
        let diagnosis = DiagnosisParts {
            engine: options.engine.clone(),
            networking: self.networking.clone(),
            net: options.net.clone(),
            membership: self.membership.clone(),
            members: members.clone(),
            hostname: self.facts.hostname.clone(),
            paths: self.paths(),
        };
        options.diagnosis.fill_with_policy(diagnosis, self.denials.clone());
        options.volumes.fill(operations.volumes.clone(), members.clone(), self.ledger.clone());
        let data = DataTasks {
            engine: options.engine.clone(),
            launcher: rcon_repository::Launcher { program: "/proc/self/exe".into(), data_dir: options.data_dir.clone() },
            peers: self.peers.clone(),
            ledger: self.ledger.clone(),
            inventory: self.inventory.clone(),
            calls: Calls::default(),
            stop: stop.clone(),
        };
        options.containers.fill(operations, self.sampler(operations), data);
        let images = ClusterImages::new(self.peers.clone(), options.blobs.clone(), options.transfers.duties().clone());
        options.transfers.ask_peers(Arc::new(images.with_managers(self.ledger.clone())));
    }

    async fn serve_metrics(&self, stop: &CancellationToken) -> Option<JoinHandle<()>> {
        let listener = figures::listen(self.options.metrics_address?).await;
        // No reason to leave the containers alone.
        let listener = listener.inspect_err(|failure| error!(%failure, "metrics and health endpoints are unavailable")).ok()?;
        Some(until(stop, figures::serve(listener, self.figures(), self.health())))
    }

    fn local_routes(&self, operations: &Operations) -> Routes {
        let socket = self.options.run_dir.join("rcond.sock");
        let doctor = DoctorService::new(self.peers.clone(), socket.clone(), self.figures());
        let denials = DenialsService { peers: self.peers.clone(), socket, hostname: self.facts.hostname.clone() };
        let routes = api::local_routes(operations, self.membership.clone(), self.peers.clone(), self.options.containers.clone());
        let routes = api::with_node_volumes(routes, &self.options.volumes, &self.peers);
        api::with_monitoring(routes, self.sampler(operations), &self.peers)
            .add_service(DoctorServer::new(doctor))
            .add_service(DenialsServer::new(denials))
            .add_service(DenialTallyServer::new(self.options.diagnosis.clone()))
            .add_service(DiagnosisServer::new(self.options.diagnosis.clone()))
    }

    fn health(&self) -> Health {
        Health { membership: self.membership.clone(), passes: self.networking.passes.clone() }
    }

    fn sampler(&self, operations: &Operations) -> Sampler {
        Sampler {
            containers: operations.containers.clone(),
            engine: self.options.engine.clone(),
            figures: self.figures(),
            health: self.health(),
            data_dir: self.options.data_dir.clone(),
        }
    }

    fn paths(&self) -> PathReporter {
        PathReporter { networking: self.networking.clone(), membership: self.membership.clone(), peers: self.peers.clone() }
    }

    fn figures(&self) -> Figures {
        let AgentOptions { net, engine, side, version, .. } = &self.options;
        let logs = self.log_forwarder.counters();
        Figures {
            version,
            logs,
            net: net.clone(),
            networking: self.networking.clone(),
            engine: engine.clone(),
            side: side.clone(),
            paths: self.paths(),
            denials: self.denials.clone(),
        }
    }
}

/// Reads the network state of this host, and makes the two sides that work on it: requests, and the reconcile loop.
fn open_network(options: &AgentOptions, ledger: &Arc<Ledger>, events: &Arc<EventLog>) -> Result<(Arc<Networking>, Reconciler), Failure> {
    let AgentOptions { data_dir, run_dir, net, capabilities, .. } = options;
    let attachments = Attachments::open(run_dir.join("endpoints")).map_err(|e| internal("could not read the containers' endpoints", &e))?;
    let attachments = Arc::new(attachments);
    let locals = LocalNetworks::open(data_dir.join("agent/networks.json"));
    let locals = Arc::new(locals.map_err(|e| internal("could not read this host's networks", &e))?);
    let plugs = Plugs::open(data_dir.join("agent/cni")).map_err(|e| internal("could not read the CNI attachments", &e))?;
    let journal = Journal::open(data_dir.join("agent/network-plugins"));
    let journal = journal.map_err(|e| internal("could not read the records of network plugins", &e))?;
    let helpers = Supervisor::new(data_dir, run_dir, options.batch_cipher, options.access_log);
    let names = Arc::new(NameServer::new(data_dir, helpers.dns.clone(), attachments.clone()));
    let tunnel = helpers.tunnel.clone();
    let relays = Arc::new(RelayHelpers::new(data_dir, &helpers));
    let ports = Arc::new(Ports::new(helpers.relay.clone(), attachments.clone(), options.publish_address));
    let ingress = Arc::new(Ingress::new(helpers.ingress.clone()));
    let passes = watch::Sender::new(Pass::default());
    let tunnel_wish = Arc::<TunnelWish>::default();
    let networking = Networking::new(NetworkingParts {
        net: net.clone(),
        ledger: ledger.clone(),
        locals: locals.clone(),
        attachments: attachments.clone(),
        plugs: Arc::new(plugs),
        passes: passes.subscribe(),
        tunnel: TunnelWatch::new(tunnel.clone(), net.clone(), capabilities.backend, relays.clone()),
        tunnel_wish: tunnel_wish.clone(),
        events: events.clone(),
        ports: ports.clone(),
        ingress: ingress.clone(),
        helpers: Arc::new(helpers),
        names: names.clone(),
        journal,
        bridge_mtu: options.bridge_mtu,
        policy_support: policies::support(),
    });
    let reconciler = Reconciler {
        net: net.clone(),
        capabilities: capabilities.clone(),
        ledger: ledger.clone(),
        locals,
        attachments,
        paths: PathsControl::new(relays, capabilities.backend, run_dir, tunnel.socket()),
        tunnel,
        private_key_file: data_dir.join("identity/wireguard.key"),
        names,
        ports,
        ingress,
        passes,
        applied: watch::Sender::new(Revision(0)),
        tunnel_wish,
        tunnel_needed: None,
        desired: Default::default(),
        policies: PolicyCache::new(policies::support()),
        stored_policies: Default::default(),
        stored_encryptions: Default::default(),
        lingering: Lingering::default(),
        mended: 0,
    };
    Ok((Arc::new(networking), reconciler))
}

fn is_announced(set: &v1::Assignments) -> bool {
    set.node.as_ref().is_some_and(v1::Node::is_shutting_down)
}

fn internal(what: &str, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(FailureKind::Internal, error.to_string()).during(what.to_owned())
}

fn until(stop: &CancellationToken, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let stop = stop.clone();
    rcon_spawn::task(async move { stop.run_until_cancelled_owned(task).await.unwrap_or(()) })
}

/// Now and then, and first of all after a start: what belongs to no living container goes.
async fn tidy(engine: Engine, networking: Arc<Networking>) {
    let alive = |id: &ContainerId| engine.inspect(*id).is_ok_and(|record| record.is_alive()) || engine.is_running_without_record(*id);
    tokio::join!(
        networking.tidy(alive, limits::TIDY),
        networking.tidy_plugs(limits::TIDY),
        networking.tidy_plugins(limits::TIDY),
        networking.restore_leases(limits::TIDY)
    );
}
