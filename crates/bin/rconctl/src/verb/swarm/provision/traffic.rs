//! The last step: all hosts join two temporary overlays, an encrypted and a plain one, and ping each other there as containers would.

use futures::{StreamExt, future::join_all, stream};
use rcon_proto::v1::{self, open_probe_request::Target, peer_path::Kind};
use rcon_provision::{Cluster, Host, Node, Pair, Path, RelayLink, Request, Topology, TrafficTest};
use rcon_rpc::v1::diagnosis_client::DiagnosisClient;
use rcon_types::Failure;
use tokio::time::{Instant, sleep};

use super::{
    limits,
    probe::{Opened, failed, open_all},
    session::Session,
    survey::{Managers, retry},
};
use crate::verb::network::probe::{ProbeTarget, create_network, network_name, remove_networks};

/// The members to test.
pub struct Tester<'a> {
    pub request: &'a Request,
    pub sessions: &'a [Session],
    pub hosts: &'a [Host],
    pub managers: Managers<'a>,
}

/// By host; `None` for one that is not on the network.
type Targets = [Option<ProbeTarget>];

impl Tester<'_> {
    /// Returns the measurements, and the cluster as it was at their end: a new node may only just have found that it is behind NAT.
    pub async fn run(&self, cluster: &Cluster) -> Result<(TrafficTest, Cluster), Failure> {
        let tested = Box::pin(self.on_networks(cluster)).await;
        let removed = retry(limits::ELECTION, async || self.managers.ask(async |manager| remove_networks(manager).await).await).await;
        let mut test = tested?;
        removed.map_err(|failure| failure.during("could not remove the networks of the traffic test"))?;
        let cluster = retry(limits::ELECTION, async || self.managers.cluster().await).await?;
        test.pairs.iter_mut().for_each(|pair| pair.plain_fails &= pair.hosts.iter().all(|at| self.is_public(*at, &cluster)));
        Ok((test, cluster))
    }

    async fn on_networks(&self, cluster: &Cluster) -> Result<TrafficTest, Failure> {
        let encrypted = self.join(true, &|_| true).await?;
        let encrypted = encrypted.into_iter().collect::<Result<Vec<_>, _>>()?;
        // The managers refuse a node that they know a plain overlay cannot reach.
        let plain = self.join(false, &|at| self.is_public(at, cluster)).await?;
        let plain: Vec<_> = plain.into_iter().map(Result::unwrap_or_default).collect();
        let (topology, began) = (Topology::new(self.request, self.hosts, Some(cluster)), Instant::now());
        let (mut end, mut first_passed, mut passed) = (limits::PATHS, None, None);
        let test = loop {
            let test = retry(limits::ELECTION, async || self.measure(&encrypted, &plain, cluster).await).await?;
            if test.passes() {
                end = test.end(&topology, *first_passed.get_or_insert(began.elapsed()));
                passed = Some(test.clone());
            }
            if test.is_ideal() || began.elapsed() >= end {
                break passed.unwrap_or(test);
            }
            sleep(limits::RETRY).await;
        };
        ProbeTarget::close_all(encrypted.into_iter().chain(plain)).await;
        Ok(test)
    }

    /// Creates a network, and attaches the hosts that `select` accepts.
    async fn join(&self, encrypted: bool, select: &dyn Fn(usize) -> bool) -> Result<Vec<Opened>, Failure> {
        let name = network_name(encrypted);
        let create = async || self.managers.ask(async |manager| create_network(manager, encrypted).await).await;
        retry(limits::ELECTION, create).await.map_err(|failure| failure.during("could not create a network for the traffic test"))?;
        Ok(open_all(self.sessions, |at| select(at).then(|| Target::Network(name.clone()))).await)
    }

    async fn measure(&self, encrypted: &Targets, plain: &Targets, cluster: &Cluster) -> Result<TrafficTest, Failure> {
        let count = self.hosts.len();
        let pairs: Vec<[usize; 2]> = (0..count).flat_map(|a| (a + 1..count).map(move |b| [a, b])).collect();
        let both = async |pair: [usize; 2]| tokio::try_join!(self.is_lost(encrypted, pair), self.is_lost(plain, pair));
        let losses: Vec<_> = stream::iter(&pairs).map(|pair| Box::pin(both(*pair))).buffered(limits::PAIRS_AT_ONCE).collect().await;
        let reports = join_all(self.sessions.iter().map(paths)).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut test = TrafficTest::default();
        for ([a, b], lost) in pairs.into_iter().zip(losses) {
            let (is_lost, plain_fails) = lost?;
            let ends = [(a, b), (b, a)].into_iter().filter_map(|(from, to)| Some((&reports[from], self.node(to, cluster)?)));
            test.pairs.push(Pair { hosts: [a, b], path: path(is_lost, ends), plain_fails });
        }
        let is_up = |id: &[u8]| cluster.nodes.iter().any(|node| node.is_ready && node.id.to_bytes() == id);
        for (host, report) in reports.into_iter().enumerate() {
            let links = report.relays.into_iter().filter(|link| link.transport != "udp" && is_up(&link.node_id));
            test.relay_links.extend(links.map(|link| RelayLink { host, has_tcp: !link.transport.is_empty(), relay: link.hostname }));
        }
        Ok(test)
    }

    /// Whether the pings in both directions go unanswered. Each is a round trip, and one may have to open a stateful firewall for the other.
    async fn is_lost(&self, targets: &Targets, [a, b]: [usize; 2]) -> Result<bool, Failure> {
        let (Some(one), Some(other)) = (&targets[a], &targets[b]) else { return Ok(false) };
        let (there, back) = tokio::try_join!(Box::pin(ping(&self.sessions[a], one, other)), Box::pin(ping(&self.sessions[b], other, one)))?;
        Ok(!there && !back)
    }

    fn node<'c>(&self, at: usize, cluster: &'c Cluster) -> Option<&'c Node> {
        cluster.node(self.hosts[at].member?.node)
    }

    fn is_public(&self, at: usize, cluster: &Cluster) -> bool {
        self.node(at, cluster).is_some_and(|node| !node.is_behind_nat)
    }
}

/// `ends` has the report of each of two nodes, with the other node.
fn path<'a>(is_lost: bool, mut ends: impl Iterator<Item = (&'a v1::HostPaths, &'a Node)>) -> Path {
    if is_lost {
        let missing = ends.flat_map(|(report, peer)| report.missing.iter().filter(move |missing| missing.to == peer.hostname));
        let exact = missing.filter(|missing| missing.cause() != v1::missing_path::Cause::PlainOverlay).min_by_key(|missing| missing.cause);
        return Path::None(exact.map(|missing| missing.reason.clone()).unwrap_or_default());
    }
    let relayed = ends
        .find_map(|(report, peer)| report.peers.iter().find(|path| path.node_id[..] == peer.id.to_bytes() && path.kind() == Kind::Relay));
    relayed.map_or(Path::Direct, |path| Path::Relayed(path.relay.clone()))
}

async fn ping(session: &Session, from: &ProbeTarget, to: &ProbeTarget) -> Result<bool, Failure> {
    let request = v1::ReachRequest { container_id: from.opened.id.clone(), address: to.opened.address.clone(), ..Default::default() };
    let response = DiagnosisClient::new(session.agent.channel()).reach(request).await;
    Ok(response.map_err(|status| failed(session, status))?.into_inner().error.is_empty())
}

async fn paths(session: &Session) -> Result<v1::HostPaths, Failure> {
    let response = DiagnosisClient::new(session.agent.channel()).paths(v1::PathsRequest {}).await;
    Ok(response.map_err(|status| failed(session, status))?.into_inner())
}
