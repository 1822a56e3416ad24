//! One simulated node: a real identity, session and ledger, and no host.

use std::{net::Ipv4Addr, path::PathBuf, sync::Arc, time::Duration};

use rcon_identity::{CertificateChain, Identity, JoinToken, Membership, NodeKey, RootBundle, WireGuardKey};
use rcon_membership::host::Facts;
use rcon_proto::{
    Message, convert,
    heartbeat::Interval,
    v1::{self, session_down::Down},
};
use rcon_rpc::{Channel, connect_joining, status_to_failure, v1::certificate_authority_client::CertificateAuthorityClient};
use rcon_session::{
    Session,
    ledger::Ledger,
    link::{LocalManager, ManagerLink},
    reports::Statuses,
};
use rcon_types::{ContainerId, EndpointId, FailureKind, Mtu, Revision, TaskId};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    Outcome,
    host::{Host, Hosts},
};

/// Of joining, and of everything else that one agent waits for.
const PATIENCE: Duration = Duration::from_secs(30);
/// Before a join is repeated.
const JOIN_PAUSE: Duration = Duration::from_millis(500);
/// Where nodes listen; these do not.
const PORT: u16 = 2377;

/// What the agents have in common.
pub struct Cluster {
    pub token: JoinToken,
    pub manager: String,
    pub networks: Vec<String>,
    /// The address that the first node advertises.
    pub first_address: Ipv4Addr,
    pub facts: Facts,
    pub directory: PathBuf,
    pub hosts: Hosts,
    /// Whether nodes that join discard what they are told of other nodes.
    pub discards: bool,
    /// The size of the cluster that their first connections are made for.
    pub expected_nodes: usize,
}

/// A node that has joined.
pub struct Node {
    pub ledger: Arc<Ledger>,
    pub link: Arc<ManagerLink>,
    statuses: watch::Sender<Statuses>,
}

impl Node {
    /// The tasks that the managers have stored as running, and that have not failed since.
    pub fn running<'a>(&self, set: &'a v1::Assignments) -> Vec<(TaskId, &'a v1::Task)> {
        let statuses = self.statuses.borrow();
        let stored = set.tasks.iter().filter(|task| task.state() == v1::TaskState::Running);
        let stored = stored.filter_map(|task| Some((TaskId::from_slice(&task.id).ok()?, task)));
        stored.filter(|(id, _)| !statuses.get(id).is_some_and(has_failed)).collect()
    }

    /// Reports a running task of a service as failed. Returns it, if there is one.
    pub fn fail_task(&self, service: &str) -> Option<TaskId> {
        let set = self.ledger.current();
        let is_of_service =
            |task: &v1::Task| set.templates.iter().any(|known| known.id == task.template_id && known.service_name == service);
        let (id, _) = self.running(&set).into_iter().find(|(_, task)| is_of_service(task))?;
        let failed = v1::TaskStatus { state: v1::TaskState::Failed.into(), exit_code: Some(1), ..Default::default() };
        self.statuses.send_modify(|statuses| _ = statuses.insert(id, failed));
        Some(id)
    }
}

fn has_failed(status: &v1::TaskStatus) -> bool {
    status.state() == v1::TaskState::Failed
}

struct Worker;

impl LocalManager for Worker {
    fn channel(&self) -> Option<Channel> {
        None
    }
}

async fn join(cluster: &Cluster, description: v1::NodeDescription) -> Outcome<Arc<Identity>> {
    let key = NodeKey::generate()?;
    let asked = v1::JoinRequest {
        token_secret: cluster.token.secret().as_bytes().to_vec().into(),
        csr: key.certificate_request()?.into(),
        description: Some(description),
        request_id: key.request_id().to_vec().into(),
        ..v1::JoinRequest::default()
    };
    let deadline = Instant::now() + PATIENCE;
    let answer = loop {
        let channel = connect_joining(&cluster.manager.parse()?, &cluster.token)?;
        match CertificateAuthorityClient::new(channel).join(asked.clone()).await.map_err(status_to_failure) {
            // All nodes here share an address, and so its share of the manager's handshakes. A repeated join takes effect once.
            Err(failure) if failure.kind == FailureKind::Unavailable && Instant::now() < deadline => sleep(JOIN_PAUSE).await,
            answer => break answer?.into_inner(),
        }
    };
    let certificate = CertificateChain::from_pem(std::str::from_utf8(&answer.certificate_pem)?)?;
    let roots = RootBundle::from_pem(std::str::from_utf8(&answer.root_certificates_pem)?)?;
    Ok(Arc::new(Identity::new(Membership { key, certificate, roots })?))
}

/// Drops the endpoints, peers and routing mesh of a message.
fn discard(message: &mut Down) {
    match message {
        Down::Full(set) => {
            set.networks.iter_mut().for_each(|network| network.endpoints = Vec::new());
            (set.peers, set.service_addresses, set.mesh_services, set.mesh_peers) = Default::default();
            detach(set);
        }
        Down::Delta(delta) => {
            (delta.parts, delta.endpoints, delta.peers) = Default::default();
            (delta.service_addresses, delta.mesh_services, delta.mesh_peers) = Default::default();
            detach(delta);
        }
        _ => {}
    }
}

/// Copies a message out of its receive buffer, all of which any one of its ids would keep alive.
fn detach<M: Message + Default>(message: &mut M) {
    if let Ok(copy) = M::decode(rcon_proto::Bytes::from(message.encode_to_vec())) {
        *message = copy;
    }
}

/// Has a node join and keep its session; returns when it has its endpoints and knows of them.
pub async fn begin(cluster: &Cluster, number: usize) -> Outcome<Node> {
    let address = Ipv4Addr::from_bits(cluster.first_address.to_bits() + u32::try_from(number)?);
    let facts = Facts { hostname: format!("agent{number}"), ..cluster.facts.clone() };
    let description = facts.describe((address, PORT).into(), address.into(), Mtu(1500), WireGuardKey::generate()?.public_bytes());
    let identity = join(cluster, description.clone()).await?;
    // Never written: a hundred nodes do not share a disk.
    let ledger = Arc::new(Ledger::open(cluster.directory.join(number.to_string()))?);
    let link = Arc::new(ManagerLink::new(identity, ledger.clone(), Arc::new(Worker), vec![cluster.manager.clone()]));
    link.set_interval(Interval::of_cluster(cluster.expected_nodes));
    let applied = watch::Sender::new(Revision(0));
    let statuses = watch::Sender::new(Statuses::new());
    let session = Session {
        link: link.clone(),
        ledger: ledger.clone(),
        applied: applied.subscribe(),
        description: watch::Sender::new(description).subscribe(),
        removed: watch::Sender::new(false),
        statuses: statuses.subscribe(),
        translated: Default::default(),
    };
    tokio::spawn(session.run_filtered(CancellationToken::new(), if cluster.discards { discard } else { |_| {} }));
    let node = Node { ledger: ledger.clone(), link: link.clone(), statuses: statuses.clone() };
    tokio::spawn(Host { number, hosts: cluster.hosts.clone(), applied, statuses, starting: Default::default() }.follow(ledger.watch()));
    timeout(PATIENCE, ledger.watch().wait_for(|set| set.revision > 0)).await??;

    // No id is all zeros.
    let unique = (number + 1).to_be_bytes();
    let mut id = [0; 32];
    id[..8].copy_from_slice(&unique);
    let turn = cluster.networks.len().checked_sub(1).filter(|others| *others > 0).map(|others| &cluster.networks[1 + number % others]);
    for (place, network) in cluster.networks.first().into_iter().chain(turn).enumerate() {
        let mut endpoint = [u8::try_from(place)?; 16];
        endpoint[..8].copy_from_slice(&unique);
        let asked = v1::AttachRequest {
            network: network.clone(),
            endpoint_id: convert::id_bytes(EndpointId::from_bytes(endpoint)),
            container_id: ContainerId::from_bytes(id).to_string(),
            name: format!("agent{number}"),
            ..v1::AttachRequest::default()
        };
        let leased = link.ask("for an address", asked, |mut manager, request| async move { manager.attach(request).await }).await?;
        timeout(PATIENCE, ledger.watch().wait_for(|set| set.revision >= leased.revision)).await??;
    }
    Ok(node)
}
