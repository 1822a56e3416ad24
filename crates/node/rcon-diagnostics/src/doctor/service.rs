//! The service `Diagnosis`: what this node tells the doctor, whoever runs him. Nothing secret is among it.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use rcon_clock::now_ms;
use rcon_engine::{Engine, ListFilter};
use rcon_membership::{members::Members, membership::Membership};
use rcon_net::{HostNet, NameAnswer, Origin, PROBE_SECRET, ProbeSocket, Problem, TunnelDrop};
use rcon_netplan::{Action, MESH_NETWORK, Scope};
use rcon_networking::{local::Driver, networking::Networking, view::addresses};
use rcon_proto::{convert, v1};
use rcon_rpc::{
    Caller, caller, failure_to_status,
    tonic::{Request, Response, Status},
    v1::diagnosis_server::DiagnosisHandler,
};
use rcon_types::{ContainerId, Failure, FailureKind, NetworkId, NodeId};
use tokio::{
    net::TcpStream,
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tokio_stream::{Stream, wrappers::ReceiverStream};

use super::{
    mesh_probe::{probe_ports, reason},
    party::{is_called, is_on},
    tasks::is_task_of,
    visible::Asker,
};
use crate::paths::PathReporter;

/// Names that are looked for at once.
const NAMES: usize = 4;
/// Containers that are told of.
const CONTAINERS: usize = 256;
/// Ears that are open at a time.
const EARS: usize = 32;
/// An ear that nobody closes hears no longer than this.
const HEARING: Duration = Duration::from_secs(20);
/// Packets in one request, and the size of the largest.
const PACKETS: usize = 64;
const LARGEST: u32 = 65_000;
/// How long a connection back to the caller may take.
const CALL_BACK: Duration = Duration::from_secs(2);
/// Differences of the kernel that are told.
const DIFFERENCES: usize = 16;

/// What the service reads.
pub struct DiagnosisParts {
    /// This host's containers.
    pub engine: Engine,
    /// Their networks.
    pub networking: Arc<Networking>,
    /// The hands.
    pub net: HostNet,
    /// This host's place in a cluster.
    pub membership: Arc<Membership>,
    /// Who may ask.
    pub members: Members,
    /// This host's name.
    pub hostname: String,
    /// Its paths to other nodes.
    pub paths: PathReporter,
}

/// What this node tells of its networks. It answers once the agent has given it the parts.
#[derive(Clone)]
pub struct DiagnosisService {
    parts: Arc<OnceLock<DiagnosisParts>>,
    ears: Arc<Semaphore>,
}

impl Default for DiagnosisService {
    fn default() -> Self {
        Self { parts: Arc::default(), ears: Arc::new(Semaphore::new(EARS)) }
    }
}

/// A container on one of its networks, whom the caller may know of.
struct Subject {
    container: ContainerId,
    network: NetworkId,
    endpoint: v1::EndpointView,
}

fn refused(kind: FailureKind, why: impl Into<String>) -> Status {
    failure_to_status(Failure::new(kind, why))
}

impl DiagnosisService {
    /// Gives it something to tell.
    pub fn fill(&self, parts: DiagnosisParts) {
        // There is one agent a process.
        let _ = self.parts.set(parts);
    }

    async fn admit<T>(&self, request: &Request<T>) -> Result<(&DiagnosisParts, Asker), Status> {
        let parts = self.parts.get().ok_or_else(|| refused(FailureKind::Unavailable, "this node is starting"))?;
        let asker = match caller(request)? {
            Caller::Local => Asker::Administrator,
            Caller::Node(peer) => {
                let set = parts.networking.ledger.current();
                let own_cluster = parts.members.own().map(|own| own.own().cluster_id);
                // Whom the cluster has told this node of is admitted also while no manager answers: that may be what is wrong.
                if own_cluster != Some(peer.cluster_id) || !is_known(&set, peer.node_id) {
                    parts.members.admit(request).await?;
                }
                Asker::of(&peer, &set)
            }
        };
        Ok((parts, asker))
    }
}

impl DiagnosisParts {
    fn sees(&self, asker: Asker, network: &[u8]) -> bool {
        asker.sees(network, &self.networking.ledger.current())
    }

    fn subject(&self, asker: Asker, container: &str, network: &[u8]) -> Result<Subject, Status> {
        let missing = || refused(FailureKind::NotFound, "this node has no such container on that network");
        let id: ContainerId = container.parse().map_err(|_| missing())?;
        let endpoint = self.networking.endpoints(id).into_iter().find(|endpoint| endpoint.network_id[..] == *network);
        let endpoint = endpoint.filter(|_| self.sees(asker, network)).ok_or_else(missing)?;
        Ok(Subject { container: id, network: NetworkId::from_slice(network).map_err(|_| missing())?, endpoint })
    }

    /// A place with what its network is like.
    fn place(&self, endpoint: v1::EndpointView) -> v1::Place {
        let mut place = v1::Place::default();
        let id = NetworkId::from_slice(&endpoint.network_id).ok();
        if let Some(network) = id.and_then(|id| self.networking.locals.current().get(&id).cloned()) {
            place.driver = network.driver.as_str().to_owned();
            if network.driver == Driver::Bridge {
                let bridge = network.bridge(&Default::default());
                (place.mtu, place.silent) = (bridge.mtu.0, !bridge.talking);
            }
        } else if let Some(assignment) = assignment(&self.networking.ledger.current(), &endpoint.network_id) {
            let spec = assignment.network.as_ref().and_then(|network| network.spec.clone()).unwrap_or_default();
            (place.driver, place.encrypted, place.mtu) = (spec.driver, spec.encrypted, assignment.mtu);
        }
        place.endpoint = Some(endpoint);
        place
    }

    /// The containers of these names, of this node or of these networks.
    fn find(&self, asker: Asker, names: &[String]) -> Vec<v1::FoundContainer> {
        let is_here = names.contains(&self.hostname);
        let found = self.engine.list(ListFilter::All).into_iter().filter_map(|record| {
            let places = self.networking.endpoints(record.id).into_iter().filter(|endpoint| self.sees(asker, &endpoint.network_id));
            let places: Vec<v1::Place> = places.map(|endpoint| self.place(endpoint)).collect();
            let running = record.is_alive();
            let container =
                v1::FoundContainer { id: record.id.to_string(), name: record.name.to_string(), running, places, ..Default::default() };
            let is_meant = |name: &String| {
                is_called(&container, name) || is_task_of(&container, name) || container.places.iter().any(|place| is_on(place, name))
            };
            let known = asker == Asker::Administrator || !container.places.is_empty();
            let is_found = known && (is_here || names.iter().any(is_meant));
            is_found.then(|| v1::FoundContainer { service_id: self.service_of(record.id).into(), ..container })
        });
        found.take(CONTAINERS).collect()
    }

    /// The id of the service whose task a container is; empty for any other container.
    fn service_of(&self, container: ContainerId) -> Vec<u8> {
        let Some(id) = container.task() else { return Vec::new() };
        let set = self.networking.ledger.current();
        set.tasks.iter().find(|task| task.id[..] == id.to_bytes()[..]).map(|task| task.service_id.to_vec()).unwrap_or_default()
    }

    /// The addresses of a node. The ledger comes first, as it is there also while no manager answers.
    async fn control_addresses(&self, node: NodeId) -> Option<rcon_rpc::AddressSet> {
        let set = self.networking.ledger.current();
        let peer = set.peers.iter().find(|peer| peer.node_id[..] == node.to_bytes());
        let known = self.members.manager_addresses(node).or_else(|| rcon_rpc::AddressSet::parse(peer?.addresses()));
        if known.is_some() {
            return known;
        }
        self.members.all().await.iter().find(|member| member.id == node)?.addresses()
    }

    /// Containers of these names on other nodes, as far as this one was told.
    fn elsewhere(&self, asker: Asker, names: &[String]) -> Vec<v1::FoundContainer> {
        let set = self.networking.ledger.current();
        let own = set.node.as_ref().map(|node| node.id.clone()).unwrap_or_default();
        let networks = set.networks.iter().filter(|assignment| self.sees(asker, network_id(assignment)));
        let endpoints = networks.flat_map(|assignment| assignment.endpoints.iter().map(move |endpoint| (assignment, endpoint)));
        let others = endpoints.filter(|(_, endpoint)| endpoint.node_id != own).map(|(assignment, endpoint)| {
            let network = assignment.network.clone().unwrap_or_default();
            let view = v1::EndpointView {
                network: network.spec.map(|spec| spec.name).unwrap_or_default(),
                network_id: network.id,
                ipv4: endpoint.ipv4.clone(),
                ipv6: endpoint.ipv6.clone(),
                names: vec![endpoint.name.clone()],
                ..Default::default()
            };
            v1::FoundContainer {
                id: endpoint.container_id.clone(),
                name: endpoint.name.clone(),
                running: true,
                places: vec![self.place(view)],
                node_id: endpoint.node_id.clone(),
                ..Default::default()
            }
        });
        let is_host = |container: &v1::FoundContainer| {
            set.peers.iter().any(|peer| peer.node_id == container.node_id && names.contains(&peer.hostname))
        };
        others
            .filter(|found| is_host(found) || names.iter().any(|name| is_called(found, name) || is_task_of(found, name)))
            .take(CONTAINERS)
            .collect()
    }

    /// What is wrong with a network now: the kernel is looked at and mended once more, for what it said last may be half a minute old.
    async fn troubles(&self, network: NetworkId) -> Vec<v1::Trouble> {
        let before = self.net.watch().borrow().problems.clone();
        let others = self.networking.passes.borrow().problems.clone();
        let fresh = self.net.resync().await.map(|report| report.problems).unwrap_or_default();
        let all = others.iter().filter(|problem| !before.contains(problem)).chain(&fresh);
        let all = all.filter(|problem| problem.network.is_none_or(|id| id == network));
        let told = all.map(|Problem { failure, .. }| v1::Trouble {
            text: failure.to_string().lines().next().unwrap_or_default().to_owned(),
            hint: failure.hint.clone().unwrap_or_else(|| "see the log of rcond there".to_owned()),
        });
        told.collect()
    }

    /// What the kernel lacks that matters to this network.
    async fn differences(&self, network: NetworkId, encrypted: bool) -> Vec<String> {
        let steps = match self.net.differences().await {
            Ok(steps) => steps,
            Err(error) => return vec![format!("unknown: rcond {error}")],
        };
        let matters = |scope: Scope| match scope {
            Scope::Host => true,
            Scope::Encrypted => encrypted,
            Scope::Network(id) | Scope::Endpoint(id, _) => id == network,
            Scope::Container(_) => false,
        };
        // The redirection of the name server is looked at by asking it.
        let steps = steps.iter().filter(|step| matters(step.scope) && step.action != Action::RedirectDns);
        steps.map(ToString::to_string).take(DIFFERENCES).collect()
    }

    /// The datapath's view of the other node; what it dropped is added to the drops.
    async fn tunnel(&self, other: &[u8], drops: &mut BTreeMap<String, u64>) -> Option<v1::TunnelFacts> {
        let other = NodeId::from_slice(other).ok()?;
        let set = self.networking.ledger.current();
        let tunnel = &self.networking.tunnel;
        let peer = tunnel.all(&set).await.into_iter().find(|peer| peer.node == other);
        // Whoever sends too much at once is told, and so are people, by the check of the MTU.
        let dropped = peer.iter().flat_map(|peer| &peer.drops).filter(|(why, _)| **why != TunnelDrop::TooBig.name());
        drops.extend(dropped.map(|(why, count)| (format!("the tunnel, {}", why.replace('_', " ")), *count)));
        let shaken = peer.as_ref().map(|peer| peer.last_handshake_ms).filter(|at| *at > 0);
        Some(v1::TunnelFacts {
            backend: tunnel.backend().to_owned(),
            knows_peer: peer.is_some(),
            handshake_age_ms: shaken.map(|at| now_ms().saturating_sub(at)),
            endpoint: peer.and_then(|peer| peer.endpoint).map(|endpoint| endpoint.to_string()).unwrap_or_default(),
            port: set.cluster.as_ref().map_or(0, |cluster| cluster.encrypted_port),
        })
    }

    async fn look(&self, subject: &Subject, asked: &v1::LookRequest) -> v1::NodeFacts {
        let set = self.networking.ledger.current();
        let pass = self.networking.passes.borrow().clone();
        let assignment = assignment(&set, &asked.network_id);
        let encrypted = assignment.and_then(|a| a.network.as_ref()?.spec.as_ref()).is_some_and(|spec| spec.encrypted);
        let knows = |endpoint: &v1::Endpoint| asked.other_addresses.iter().any(|a| *a == endpoint.ipv4 || *a == endpoint.ipv6);
        let mut facts = v1::NodeFacts {
            in_cluster: assignment.is_some(),
            connected: self.membership.view().is_some_and(|view| view.link.current().is_some()),
            revision: set.revision,
            applied_revision: pass.revision.0,
            knows_other: asked.other_addresses.is_empty() || assignment.is_none_or(|a| a.endpoints.iter().any(knows)),
            differences: self.differences(subject.network, encrypted).await,
            drops: self.net.dropped(subject.container).await,
            data_path_port: set.cluster.as_ref().map_or(0, |cluster| cluster.data_path_port),
            ..Default::default()
        };
        facts.own_settings = self.net.own_settings(subject.container).await.unwrap_or_default();
        facts.troubles = self.troubles(subject.network).await;
        if encrypted {
            facts.tunnel = self.tunnel(&asked.other_node_id, &mut facts.drops).await;
        }
        if assignment.is_some() && set.peers.iter().any(|peer| peer.node_id == asked.other_node_id) {
            let report = self.paths.explained().await;
            facts.path = report.peers.into_iter().find(|path| path.node_id == asked.other_node_id);
            let other = facts.path.as_ref().map(|path| &path.hostname);
            let network = &subject.endpoint.network;
            let missing = report.missing.into_iter().find(|missing| Some(&missing.to) == other && missing.networks.contains(network));
            facts.missing_path = missing.map(|missing| v1::MissingPath { networks: vec![network.clone()], ..missing });
        }
        if !asked.other_name.is_empty() {
            match self.net.look_up(subject.container, asked.other_name.clone()).await {
                Ok(NameAnswer::Addresses(found)) => facts.resolved = found.into_iter().map(convert::ip_bytes).collect(),
                Ok(NameAnswer::NoSuchName) => {}
                Ok(NameAnswer::Failed(code)) => facts.resolve_error = format!("the DNS server answers with error {code}"),
                Err(error) => facts.resolve_error = reason(&error),
            }
        }
        facts
    }

    async fn socket(&self, subject: &Subject, address: &[u8], secret: &[u8]) -> Result<ProbeSocket, Status> {
        let malformed = |what: &str| refused(FailureKind::InvalidArgument, format!("malformed {what}"));
        let address = ip(address).ok_or_else(|| malformed("address"))?;
        if !addresses(&subject.endpoint).any(|own| own == address) {
            return Err(refused(FailureKind::NotFound, "the container does not have this address"));
        }
        let secret: [u8; PROBE_SECRET] = secret.try_into().map_err(|_| malformed("secret"))?;
        self.net.probe_socket(subject.container, address, secret).await.map_err(|error| failure_to_status(error.failure()))
    }
}

fn is_known(set: &v1::Assignments, node: NodeId) -> bool {
    let id = node.to_bytes();
    set.managers.iter().any(|manager| manager.node_id[..] == id[..]) || set.peers.iter().any(|peer| peer.node_id[..] == id[..])
}

fn network_id(assignment: &v1::NetworkAssignment) -> &[u8] {
    assignment.network.as_ref().map_or(&[], |network| &network.id)
}

fn assignment<'a>(set: &'a v1::Assignments, network: &[u8]) -> Option<&'a v1::NetworkAssignment> {
    set.networks.iter().find(|assignment| network_id(assignment) == network)
}

fn ip(bytes: &[u8]) -> Option<IpAddr> {
    convert::ip("address", bytes).ok().flatten()
}

/// Whether an address is on a container's own network: probes go nowhere else.
fn is_neighbour(endpoint: &v1::EndpointView, address: IpAddr) -> bool {
    let of = |bytes: &[u8], length: u32| {
        let prefix = ipnet::IpNet::new(ip(bytes)?, u8::try_from(length).ok()?).ok()?;
        Some(prefix.contains(&address))
    };
    of(&endpoint.ipv4, endpoint.ipv4_length) == Some(true) || of(&endpoint.ipv6, endpoint.ipv6_length) == Some(true)
}

/// Tells what the socket hears until nobody listens any more.
async fn tell(socket: ProbeSocket, heard: mpsc::Sender<Result<v1::Heard, Status>>) {
    let port = u32::from(socket.address.port());
    let mut next = v1::heard::Heard::Port(port);
    while heard.send(Ok(v1::Heard { heard: Some(next) })).await.is_ok() {
        next = tokio::select! {
            heard = socket.hear() => match heard {
                Ok(rcon_net::Heard::Whole(size)) => v1::heard::Heard::Whole(size),
                Ok(rcon_net::Heard::Damaged(size)) => v1::heard::Heard::Damaged(size),
                Err(_) => return,
            },
            () = heard.closed() => return,
        };
    }
}

impl DiagnosisHandler for DiagnosisService {
    async fn find(&self, request: Request<v1::FindRequest>) -> Result<Response<v1::FindResponse>, Status> {
        let (parts, asker) = self.admit(&request).await?;
        let mut names = request.into_inner().names;
        names.truncate(NAMES);
        Ok(Response::new(v1::FindResponse {
            node_id: parts.membership.view().map(|view| convert::id_bytes(view.identity.own().node_id)).unwrap_or_default(),
            hostname: parts.hostname.clone(),
            containers: parts.find(asker, &names),
            elsewhere: parts.elsewhere(asker, &names),
        }))
    }

    async fn look(&self, request: Request<v1::LookRequest>) -> Result<Response<v1::NodeFacts>, Status> {
        let (parts, asker) = self.admit(&request).await?;
        let asked = request.into_inner();
        let subject = parts.subject(asker, &asked.container_id, &asked.network_id)?;
        Ok(Response::new(parts.look(&subject, &asked).await))
    }

    type HearStream = Pin<Box<dyn Stream<Item = Result<v1::Heard, Status>> + Send>>;

    async fn hear(&self, request: Request<v1::HearRequest>) -> Result<Response<Self::HearStream>, Status> {
        let (parts, asker) = self.admit(&request).await?;
        let asked = request.into_inner();
        let subject = parts.subject(asker, &asked.container_id, &asked.network_id)?;
        let busy = |_| refused(FailureKind::ResourceExhausted, "too many diagnoses are already running on this node");
        let ear = self.ears.clone().try_acquire_owned().map_err(busy)?;
        let socket = parts.socket(&subject, &asked.address, &asked.secret).await?;
        parts.net.admit_probes(&socket).await.map_err(|error| failure_to_status(error.failure()))?;
        let (sender, heard) = mpsc::channel(PACKETS);
        rcon_spawn::task(async move {
            let _ear = ear;
            let _ = timeout(HEARING, tell(socket, sender)).await;
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(heard))))
    }

    async fn send(&self, request: Request<v1::SendRequest>) -> Result<Response<v1::SendResponse>, Status> {
        let (parts, asker) = self.admit(&request).await?;
        let asked = request.into_inner();
        let subject = parts.subject(asker, &asked.container_id, &asked.network_id)?;
        let to = ip(&asked.to).zip(u16::try_from(asked.port).ok()).filter(|(to, _)| is_neighbour(&subject.endpoint, *to));
        let Some(to) = to.map(SocketAddr::from).filter(|_| asked.sizes.len() <= PACKETS) else {
            return Err(refused(
                FailureKind::InvalidArgument,
                "probes are limited in number, and go only to addresses on the same network",
            ));
        };
        let socket = parts.socket(&subject, &asked.from, &asked.secret).await?;
        for size in asked.sizes.into_iter().filter(|size| *size <= LARGEST) {
            if let Err(error) = socket.send(to, size).await {
                return Ok(Response::new(v1::SendResponse { error: error.to_string() }));
            }
        }
        Ok(Response::new(v1::SendResponse::default()))
    }

    async fn reach(&self, request: Request<v1::ReachRequest>) -> Result<Response<v1::ReachResponse>, Status> {
        let (parts, asker) = self.admit(&request).await?;
        if asker != Asker::Administrator {
            return Err(refused(FailureKind::PermissionDenied, "only managers may have this node's containers probe external addresses"));
        }
        let asked = request.into_inner();
        let container = asked.container_id.parse::<ContainerId>().ok();
        let port = u16::try_from(asked.port).ok();
        let (Some(address), Some(port), true) = (ip(&asked.address), port, container.is_some() != asked.from_host) else {
            return Err(refused(FailureKind::InvalidArgument, "malformed container, address or port"));
        };
        let port = (port != 0).then_some(port);
        let reached = match container {
            Some(container) => parts.net.reach(container, address, port).await,
            None => parts.net.reach_from(Origin::Host, address, port).await,
        };
        Ok(reach_response(reached.map_err(|error| reason(&error))))
    }

    async fn call_back(&self, request: Request<v1::CallBackRequest>) -> Result<Response<v1::ReachResponse>, Status> {
        let (parts, _) = self.admit(&request).await?;
        let Caller::Node(peer) = caller(&request)? else {
            return Err(refused(FailureKind::InvalidArgument, "only a node can request a reverse connection test"));
        };
        let addresses = parts.control_addresses(peer.node_id).await;
        // A copy, because a connection without a handshake must not count as having worked.
        let addresses = addresses.and_then(|known| rcon_rpc::AddressSet::parse(known.all().iter().map(ToString::to_string)));
        let addresses = addresses.ok_or_else(|| refused(FailureKind::NotFound, "this node does not know the caller's address"))?;
        let attempt = |address: rcon_rpc::Address| async move {
            let begin = Instant::now();
            match timeout(CALL_BACK, TcpStream::connect(address.to_string())).await {
                Ok(Ok(_)) => Ok(begin.elapsed()),
                Ok(Err(error)) => Err(format!("{address}: {error}")),
                Err(_) => Err(format!("{address}: no answer for {} s", CALL_BACK.as_secs())),
            }
        };
        Ok(reach_response(addresses.race(attempt).await))
    }

    async fn probe_mesh(&self, request: Request<v1::ProbeMeshRequest>) -> Result<Response<v1::MeshFacts>, Status> {
        let (parts, asker) = self.admit(&request).await?;
        if asker != Asker::Administrator {
            return Err(refused(FailureKind::PermissionDenied, "only managers may have this node probe the routing mesh"));
        }
        let (asked, set) = (request.into_inner(), parts.networking.ledger.current());
        let Some(service) = set.mesh_services.iter().find(|service| service.service_id == asked.service_id) else {
            return Ok(Response::new(v1::MeshFacts::default()));
        };
        let desired = parts.net.desired().await.map_err(|error| failure_to_status(error.failure()))?;
        let (mut ports, report) = tokio::join!(probe_ports(&parts.net, &desired, &set, service), parts.paths.explained());
        for backend in ports.iter_mut().flat_map(|port| &mut port.backends) {
            backend.missing_path = report.missing.iter().find(|missing| missing.mesh && missing.to == backend.node).cloned();
        }
        Ok(Response::new(v1::MeshFacts { ports, troubles: parts.troubles(MESH_NETWORK).await }))
    }

    async fn paths(&self, request: Request<v1::PathsRequest>) -> Result<Response<v1::HostPaths>, Status> {
        let (parts, asker) = self.admit(&request).await?;
        if asker != Asker::Administrator {
            return Err(refused(FailureKind::PermissionDenied, "only managers may list this node's paths"));
        }
        Ok(Response::new(parts.paths.explained().await))
    }

    async fn check_relay(&self, request: Request<v1::CheckRelayRequest>) -> Result<Response<v1::CheckRelayResponse>, Status> {
        let (parts, _) = self.admit(&request).await?;
        Ok(Response::new(v1::CheckRelayResponse { failure: parts.paths.relay_failure().await }))
    }
}

fn reach_response(reached: Result<Duration, String>) -> Response<v1::ReachResponse> {
    Response::new(match reached {
        Ok(time) => v1::ReachResponse { round_trip_us: u64::try_from(time.as_micros()).unwrap_or(u64::MAX), ..Default::default() },
        Err(error) => v1::ReachResponse { error, round_trip_us: 0 },
    })
}

/// The packets that each rule has dropped since it was looked at first.
pub fn since(before: &BTreeMap<String, u64>, after: &BTreeMap<String, u64>) -> BTreeMap<String, u64> {
    let grown = after.iter().map(|(rule, packets)| (rule.clone(), packets.saturating_sub(before.get(rule).copied().unwrap_or_default())));
    grown.filter(|(_, packets)| *packets > 0).collect()
}
