//! Agents without hosts: each joins with a token, has an identity and a session of its own, beats, and follows its assignments at once, since
//! it has no kernel to bring up to them. To managers they are workers like any other. The bench `attach` puts them beside real ones.
//! They report each task in its desired state without running it, for the bench `services.scheduling`.
//!
//! `agents TOKEN MANAGER ADDRESS COUNT NETWORK…`: they are at ADDRESS and the addresses after it, each has an endpoint on the first network,
//! and on one of the others by turns. A line is printed when all of them know their assignments; they end with the program's input.

use std::{env::args, error::Error, io::Read, net::Ipv4Addr, path::Path, sync::Arc, time::Duration};

use rcon_agent::{
    LocalManager,
    host::Facts,
    ledger::Ledger,
    link::ManagerLink,
    session::{Session, reports::Statuses},
};
use rcon_identity::{CertificateChain, Identity, JoinToken, Membership, NodeKey, RootBundle, WireGuardKey};
use rcon_proto::{convert, v1};
use rcon_rpc::{Channel, connect_joining, status_to_failure, tonic::Request, v1::certificate_authority_client::CertificateAuthorityClient};
use rcon_types::{ContainerId, EndpointId, Mtu, Revision, TaskId};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Of joining, and of everything else that one agent waits for.
const PATIENCE: Duration = Duration::from_secs(30);
/// Where nodes listen; these do not.
const PORT: u16 = 2377;

/// What the agents have in common.
struct Cluster {
    token: JoinToken,
    manager: String,
    networks: Vec<String>,
}

struct Worker;

impl LocalManager for Worker {
    fn channel(&self) -> Option<Channel> {
        None
    }
}

async fn join(cluster: &Cluster, description: v1::NodeDescription) -> Outcome<Arc<Identity>> {
    let key = NodeKey::generate()?;
    let mut asked = Request::new(v1::JoinRequest {
        token_secret: cluster.token.secret().as_bytes().to_vec().into(),
        csr: key.certificate_request()?.into(),
        description: Some(description),
        request_id: key.request_id().to_vec().into(),
        ..v1::JoinRequest::default()
    });
    asked.set_timeout(PATIENCE);
    let channel = connect_joining(&cluster.manager.parse()?, &cluster.token)?;
    let answer = CertificateAuthorityClient::new(channel).join(asked).await.map_err(status_to_failure)?.into_inner();
    let certificate = CertificateChain::from_pem(std::str::from_utf8(&answer.certificate_pem)?)?;
    let roots = RootBundle::from_pem(std::str::from_utf8(&answer.root_certificates_pem)?)?;
    Ok(Arc::new(Identity::new(Membership { key, certificate, roots })?))
}

/// The status of an unfinished task on a node that starts and stops tasks in no time.
fn simulated_status(task: &v1::Task) -> Option<(TaskId, v1::TaskStatus)> {
    let state = match task.desired_state() {
        _ if !task.is_active() => return None,
        _ if task.withdrawn_revision != 0 => v1::TaskState::Running,
        v1::TaskState::Remove => v1::TaskState::Shutdown,
        desired => desired,
    };
    Some((TaskId::from_slice(&task.id).ok()?, v1::TaskStatus { state: state.into(), ..Default::default() }))
}

/// Has a node join and keep its session; returns when it has its endpoints and knows of them.
async fn begin(cluster: Arc<Cluster>, directory: Arc<Path>, number: usize, address: Ipv4Addr) -> Outcome<()> {
    let facts = Facts { hostname: format!("agent{number}"), ..Facts::read()? };
    let description = facts.describe((address, PORT).into(), address.into(), Mtu(1500), WireGuardKey::generate()?.public_bytes());
    let identity = join(&cluster, description.clone()).await?;
    // Never written: a hundred nodes do not share a disk.
    let ledger = Arc::new(Ledger::open(directory.join(number.to_string()))?);
    let link = Arc::new(ManagerLink::new(identity, ledger.clone(), Arc::new(Worker), vec![cluster.manager.clone()]));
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
    tokio::spawn(session.run(CancellationToken::new()));
    let mut sets = ledger.watch();
    tokio::spawn(async move {
        while sets.changed().await.is_ok() {
            let set = sets.borrow_and_update().clone();
            applied.send_replace(Revision(set.revision));
            statuses.send_replace(set.tasks.iter().filter_map(simulated_status).collect());
        }
    });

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
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let mut words = args().skip(1);
    let mut word = |name: &str| words.next().ok_or(format!("{name} is missing: agents TOKEN MANAGER ADDRESS COUNT NETWORK…"));
    let (token, manager) = (word("TOKEN")?.parse()?, word("MANAGER")?);
    let (first, count) = (word("ADDRESS")?.parse::<Ipv4Addr>()?, word("COUNT")?.parse::<usize>()?);
    let cluster = Arc::new(Cluster { token, manager, networks: words.collect() });
    let directory = tempfile::tempdir()?;
    let path: Arc<Path> = directory.path().into();
    for number in 0..count {
        let address = Ipv4Addr::from_bits(first.to_bits() + u32::try_from(number)?);
        begin(cluster.clone(), path.clone(), number, address).await?;
    }
    println!("{count} agents");
    // Whoever started this program has ended, or has had enough.
    let input = tokio::task::spawn_blocking(|| std::io::stdin().read_to_end(&mut Vec::new()));
    input.await??;
    Ok(())
}
