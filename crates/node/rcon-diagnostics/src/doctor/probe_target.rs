//! The two ends of the tests of `swarm provision`: targets that exist while a call lasts, and connections to them.

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream};
use rcon_identity::RootBundle;
use rcon_networking::{
    attachments::{Reach, Requested},
    name_settings::NameSettings,
    networking::{Guest, Networking},
};
use rcon_proto::v1::{self, open_probe_request::Target};
use rcon_rpc::{
    failure_to_status,
    tonic::{Status, Streaming},
};
use rcon_types::{ContainerId, ContainerName, Failure, FailureKind, NodeId};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::mpsc,
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

/// The longest life of a target.
const LIFETIME: Duration = Duration::from_secs(300);
/// Long enough for one lost SYN.
const CONNECT: Duration = Duration::from_millis(2500);
/// The addresses of one request, and those that are dialled at the same time.
const MAX_ADDRESSES: usize = 1024;
const AT_ONCE: usize = 128;
const BACKLOG: u32 = 1024;

/// The response of `Doctor.OpenProbe`.
pub type Opened = ReceiverStream<Result<v1::OpenProbeResponse, Status>>;

/// Serves `Doctor.OpenProbe`.
pub async fn open(networking: Arc<Networking>, mut requests: Streaming<v1::OpenProbeRequest>) -> Result<Opened, Status> {
    let target = requests.message().await?.and_then(|request| request.target);
    let target = target.ok_or_else(|| Status::invalid_argument("a probe needs a port or a network"))?;
    let mut id = [0; 32];
    getrandom::fill(&mut id).map_err(|error| Status::internal(error.to_string()))?;
    let (responses, opened) = mpsc::channel(2);
    let mut call = Call { id: ContainerId::from_bytes(id), requests, responses };
    // A task of its own, so that it cleans up after a caller that has gone.
    rcon_spawn::task(async move {
        let served = match target {
            Target::Port(port) => call.on_port(port).await,
            Target::Network(network) => Box::pin(call.on_network(&networking, network)).await,
        };
        if let Err(failure) = served {
            let _ = call.responses.try_send(Err(failure_to_status(failure)));
        }
    });
    Ok(ReceiverStream::new(opened))
}

/// Serves `Doctor.ProbeAddresses`.
pub async fn connect_all(request: v1::ProbeAddressesRequest) -> Result<v1::ProbeAddressesResponse, Status> {
    let v1::ProbeAddressesRequest { addresses, root_certificates_pem } = request;
    if addresses.len() > MAX_ADDRESSES {
        return Err(Status::invalid_argument(format!("at most {MAX_ADDRESSES} addresses can be probed at once")));
    }
    let roots = RootBundle::from_pem(&String::from_utf8_lossy(&root_certificates_pem)).ok().map(Arc::new);
    let mut probes = Vec::new();
    for probed in addresses {
        let expected = match (NodeId::from_slice(&probed.node_id), &roots) {
            (Ok(node), Some(roots)) => Expected::Member(node, Arc::clone(roots)),
            _ if !probed.id.is_empty() => Expected::Target(probed.id),
            _ => return Err(Status::invalid_argument("a probed address needs a target's id, or a node id and the cluster's roots")),
        };
        probes.push((probed.address, expected));
    }
    Ok(v1::ProbeAddressesResponse { reached: stream::iter(probes).map(is_reached).buffered(AT_ONCE).collect().await })
}

/// Who must answer at an address.
enum Expected {
    Target(String),
    Member(NodeId, Arc<RootBundle>),
}

async fn is_reached((address, expected): (String, Expected)) -> bool {
    let outcome = identify(&address, expected).await;
    debug!(address, ?outcome, "probed an address");
    outcome.is_ok()
}

async fn identify(address: &str, expected: Expected) -> io::Result<()> {
    let mut stream = timeout(CONNECT, TcpStream::connect(address)).await??;
    match expected {
        Expected::Target(id) => {
            let mut answer = vec![0; id.len()];
            timeout(CONNECT, stream.read_exact(&mut answer)).await??;
            if answer == id.as_bytes() { Ok(()) } else { Err(io::Error::other("another host answers")) }
        }
        Expected::Member(node, roots) => {
            let address = address.parse::<rcon_rpc::Address>().map_err(io::Error::other)?;
            rcon_rpc::probe_member(address, stream, &roots, node).await.map_err(|failure| io::Error::other(failure.to_string()))
        }
    }
}

struct Call {
    id: ContainerId,
    requests: Streaming<v1::OpenProbeRequest>,
    responses: mpsc::Sender<Result<v1::OpenProbeResponse, Status>>,
}

impl Call {
    /// Announces the target, and waits until the caller is done with it or gone.
    async fn hold(&mut self, address: rcon_proto::Bytes) {
        let _ = self.responses.try_send(Ok(v1::OpenProbeResponse { id: self.id.to_string(), address }));
        let _ = timeout(LIFETIME, self.requests.message()).await;
    }

    async fn on_port(&mut self, port: u32) -> Result<(), Failure> {
        let failed = |error| Failure::new(FailureKind::FailedPrecondition, format!("could not listen on port {port}/tcp: {error}"));
        let listener = u16::try_from(port).map_err(io::Error::other).and_then(listen).map_err(failed)?;
        let id = self.id.to_string();
        tokio::select! {
            () = self.hold(rcon_proto::Bytes::new()) => Ok(()),
            outcome = answer(listener, &id) => outcome.map_err(failed),
        }
    }

    /// The lock keeps the periodic cleanup away, which removes the namespace if the daemon is killed meanwhile.
    async fn on_network(&mut self, networking: &Networking, network: String) -> Result<(), Failure> {
        let _lock = networking.turns.take(self.id).await;
        let hostname = format!("probe-{}", self.id.short());
        let name = hostname.parse::<ContainerName>().map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
        let (names, sysctls) = (NameSettings::default(), BTreeMap::new());
        let guest =
            Guest { id: self.id, name: &name, hostname: &hostname, names: &names, sysctls: &sysctls, policy: None, firewalled: true };
        let networks = [Requested { network, reach: Some(Reach::Cluster), ..Requested::default() }];
        Box::pin(networking.set_up(guest, &networks, &[], None)).await?;
        let endpoint = networking.endpoints(self.id).pop().unwrap_or_default();
        let address = rcon_networking::view::addresses(&endpoint).next().map(rcon_proto::convert::ip_bytes);
        self.hold(address.unwrap_or_default()).await;
        Box::pin(networking.tear_down(self.id)).await;
        Ok(())
    }
}

/// In both families, or on a host without IPv6 in one.
fn listen(port: u16) -> io::Result<TcpListener> {
    let (socket, address) = match TcpSocket::new_v6() {
        Ok(socket) => {
            rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
            (socket, (Ipv6Addr::UNSPECIFIED, port).into())
        }
        Err(_) => (TcpSocket::new_v4()?, (Ipv4Addr::UNSPECIFIED, port).into()),
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

async fn answer(listener: TcpListener, id: &str) -> io::Result<()> {
    loop {
        // The id fits into the socket's buffer, so no client can block this.
        let _ = listener.accept().await?.0.write_all(id.as_bytes()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn another_host_at_the_same_address_does_not_count_as_reached() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let probed = ["one", "two", "longer"].map(|id| v1::ProbedAddress { address: address.clone(), id: id.into(), ..Default::default() });
        let request = v1::ProbeAddressesRequest { addresses: probed.into(), ..Default::default() };
        tokio::select! {
            outcome = answer(listener, "one") => panic!("{outcome:?}"),
            response = connect_all(request) => assert_eq!(response.unwrap().reached, [true, false, false]),
        }
    }
}
