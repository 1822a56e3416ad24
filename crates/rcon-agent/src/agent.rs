//! The agent as one value: its parts, wired.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use rcon_engine::Engine;
use rcon_identity::IdentityStore;
use rcon_image::Transfers;
use rcon_net::{Capabilities, HostNet};
use rcon_rpc::{
    Routes,
    v1::{
        containers_server::ContainersServer, diagnosis_server::DiagnosisServer, disk_usage_server::DiskUsageServer,
        doctor_server::DoctorServer, files_server::FilesServer, host_networks_server::HostNetworksServer, images_server::ImagesServer,
        swarm_server::SwarmServer, system_server::SystemServer, volumes_server::VolumesServer,
    },
};
use rcon_types::{ContainerId, Failure, FailureKind, Revision};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tracing::error;

use crate::{
    api::{
        ContainersService, DiskUsageService, FilesService, HostNetworksService, ImagesService, NodeVolumesService, SetLogFilter,
        SwarmService, SystemService, VolumesService,
    },
    cluster::{
        cluster_side::ClusterSide,
        members::Members,
        membership::Membership,
        parts::Parts,
        recall::{self, RecallService},
    },
    events::{EventLog, follow_containers, follow_volumes},
    file,
    host::Facts,
    limits,
    network::{
        attachments::Attachments,
        cni::Plugs,
        helpers::tunnel_helper,
        lingering::Lingering,
        local::LocalNetworks,
        names::NameServer,
        networking::{Networking, NetworkingParts},
        ports::Ports,
        reconcile::{Pass, Reconciler, TunnelWish},
        tunnel_watch::TunnelWatch,
    },
    observe::{
        doctor::{DiagnosisParts, DiagnosisService, DoctorService},
        figures::{self, Figures},
        health::Health,
    },
    operations::{caretaker::Caretaker, starter::Starter},
    peers::{
        blobs::{BlobsService, ClusterImages},
        volumes::ClusterVolumes,
    },
    session::ledger::Ledger,
};

/// What an agent is made of.
pub struct AgentOptions {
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
    /// Where managers say that they have moved.
    pub recall: RecallService,
    /// Where ports are published for which no address is asked; none: at all addresses.
    pub publish_address: Option<IpAddr>,
    /// Where Prometheus reads the figures; none: nowhere.
    pub metrics_address: Option<SocketAddr>,
    /// Whether the tunnel may seal several packets at once with our own code, where the processor can.
    pub batch_cipher: bool,
    /// Changes what this process logs.
    pub set_log_filter: SetLogFilter,
}

/// A running agent.
pub struct Agent {
    membership: Arc<Membership>,
    routes: Routes,
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
}

impl Agent {
    /// Starts the agent: repairs, resumes its place in the cluster, and reconciles from then on.
    ///
    /// # Errors
    /// When its files cannot be read, or it cannot serve where it must.
    pub async fn start(options: AgentOptions) -> Result<Self, Failure> {
        let AgentOptions { data_dir, run_dir, engine, net, capabilities, side, store, cgroup_version, transfers, .. } = options;
        let (blobs, diagnosis, node_volumes, publish_address) =
            (options.blobs, options.diagnosis, options.volumes, options.publish_address);
        let internal =
            |what: &str, error: &dyn std::fmt::Display| Failure::new(FailureKind::Internal, error.to_string()).during(what.to_owned());
        let facts = Facts::read().map_err(|e| internal("could not ask the kernel for the host's name", &e))?;
        file::make_directory(&data_dir.join("agent")).map_err(|e| internal("could not make the agent's directory", &e))?;
        let ledger = Ledger::open(data_dir.join("agent/ledger")).map_err(|e| Failure::from_error(FailureKind::Internal, &e))?;
        let ledger = Arc::new(ledger);
        let attachments =
            Attachments::open(run_dir.join("endpoints")).map_err(|e| internal("could not read the containers' endpoints", &e))?;
        let attachments = Arc::new(attachments);
        let locals = LocalNetworks::open(data_dir.join("agent/networks.json"));
        let locals = Arc::new(locals.map_err(|e| internal("could not read this host's networks", &e))?);
        let plugs = Plugs::open(data_dir.join("agent/cni")).map_err(|e| internal("could not read what CNI plugins have made", &e))?;
        let tunnel = Arc::new(tunnel_helper(&data_dir, &run_dir, options.batch_cipher));
        let names = Arc::new(NameServer::new(&data_dir, &run_dir));
        let ports = Arc::new(Ports::new(&run_dir, attachments.clone(), publish_address));
        let (passes, applied) = (watch::Sender::new(Pass::default()), watch::Sender::new(Revision(0)));
        let tunnel_wish = Arc::<TunnelWish>::default();
        let tunnel_watch = TunnelWatch::new(tunnel.clone(), net.clone(), capabilities.backend);
        let events = Arc::<EventLog>::default();
        let networking = Arc::new(Networking::new(NetworkingParts {
            net: net.clone(),
            ledger: ledger.clone(),
            locals: locals.clone(),
            attachments: attachments.clone(),
            plugs: Arc::new(plugs),
            passes: passes.subscribe(),
            tunnel: tunnel_watch,
            tunnel_wish: tunnel_wish.clone(),
            events: events.clone(),
            ports: ports.clone(),
        }));
        let membership = Membership::new(Parts {
            data_dir: data_dir.clone(),
            store,
            ledger: ledger.clone(),
            networking: networking.clone(),
            side,
            applied: applied.subscribe(),
            net: net.clone(),
        });

        let stop = CancellationToken::new();
        let backend = capabilities.backend;
        let reconciler = Reconciler {
            net: net.clone(),
            capabilities,
            ledger: ledger.clone(),
            locals,
            attachments,
            tunnel,
            private_key_file: data_dir.join("identity/wireguard.key"),
            names,
            ports,
            passes: passes.clone(),
            applied,
            tunnel_wish,
            tunnel_needed: None,
            lingering: Lingering::default(),
            mended: 0,
        };
        let starter = Starter::new(engine.clone(), networking.clone());
        let figures_net = net.clone();
        let mut tasks = vec![
            tokio::spawn(ledger.clone().persist()),
            tokio::spawn(reconciler.run(stop.clone())),
            until(&stop, follow_containers(engine.clone(), events.clone())),
            until(&stop, follow_volumes(engine.clone(), events.clone())),
            until(&stop, tidy(engine.clone(), networking.clone())),
        ];
        let members = Members::new(membership.clone());
        options.recall.fill(membership.clone());
        // With a list of its own: asking all the time, it would leave everybody else an old one.
        tasks.push(until(&stop, recall::call_missing(Members::new(membership.clone()), ledger.clone())));
        blobs.admit_members(members.clone());
        diagnosis.fill(DiagnosisParts {
            engine: engine.clone(),
            networking: networking.clone(),
            net,
            membership: membership.clone(),
            members: members.clone(),
            hostname: facts.hostname.clone(),
        });
        let volumes = VolumesService::new(engine.clone(), events.clone(), ClusterVolumes::new(members.clone()), facts.hostname.clone());
        node_volumes.fill(volumes.clone(), members.clone(), ledger.clone());
        let figures = Figures { net: figures_net, networking: networking.clone(), engine: engine.clone() };
        if let Some(address) = options.metrics_address {
            match figures::listen(address).await {
                Ok(listener) => {
                    let health = Health { membership: membership.clone(), passes: passes.subscribe() };
                    tasks.push(until(&stop, figures::serve(listener, figures.clone(), health)));
                }
                // No reason to leave the containers alone.
                Err(failure) => error!(%failure, "there are no metrics, and nobody is told of this host's health"),
            }
        }
        let doctor = DoctorService::new(members.clone(), run_dir.join("rcond.sock"), figures);
        transfers.ask_peers(Arc::new(ClusterImages::new(members, blobs, transfers.duties().clone())));
        membership.resume().await;
        // Not earlier: what it starts may be on networks of the cluster.
        tasks.push(until(&stop, Caretaker::new(engine.clone(), starter.clone()).run()));
        let routes = Routes::new(SystemServer::new(SystemService {
            facts,
            data_dir,
            engine: engine.clone(),
            membership: membership.clone(),
            ledger,
            passes: passes.subscribe(),
            cgroup_version,
            events: events.clone(),
            set_log_filter: options.set_log_filter,
        }))
        .add_service(DoctorServer::new(doctor))
        .add_service(DiagnosisServer::new(diagnosis))
        .add_service(SwarmServer::new(SwarmService::new(membership.clone())))
        .add_service(ImagesServer::new(ImagesService::new(engine.clone(), transfers, events.clone())))
        .add_service(VolumesServer::new(volumes))
        .add_service(FilesServer::new(FilesService::new(engine.clone())))
        .add_service(DiskUsageServer::new(DiskUsageService::new(engine.clone())))
        .add_service(ContainersServer::new(ContainersService::new(engine.clone(), networking.clone(), starter, events)))
        .add_service(HostNetworksServer::new(HostNetworksService::new(engine, networking, backend)));
        Ok(Self { membership, routes, stop, tasks })
    }

    /// What the agent serves on the local socket.
    #[must_use]
    pub fn routes(&self) -> Routes {
        self.routes.clone()
    }

    /// Tells why nobody on this host administers the cluster, and who does. Ask where this process has no manager.
    #[must_use]
    pub fn no_manager_here(&self) -> Box<dyn Fn() -> Failure + Send + Sync> {
        let membership = self.membership.clone();
        Box::new(move || membership.no_manager_here())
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
    }
}

fn until(stop: &CancellationToken, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let stop = stop.clone();
    tokio::spawn(async move { stop.run_until_cancelled_owned(task).await.unwrap_or(()) })
}

/// Now and then, and first of all after a start: what belongs to no living container goes.
async fn tidy(engine: Engine, networking: Arc<Networking>) {
    let alive = |container: &ContainerId| engine.inspect(*container).is_ok_and(|record| record.is_alive());
    tokio::join!(networking.tidy(alive, limits::TIDY), networking.tidy_plugs(limits::TIDY));
}
