//! Has the hosts connect to each other's control ports. A host outside the cluster listens there for the moment.

use std::collections::BTreeSet;

use futures::future::join_all;
use rcon_proto::v1::{self, open_probe_request::Target};
use rcon_provision::{Address, Cluster, Host, Request, Topology};
use rcon_rpc::{probe_network::ProbeTarget, tonic::Status};
use rcon_types::{Failure, FailureKind};

use super::session::Session;

/// The target of one host, if it is to have one.
pub type Opened = Result<Option<ProbeTarget>, Failure>;

/// Opens a target on each host for which `target` gives one.
pub async fn open_all(sessions: &[Session], target: impl Fn(usize) -> Option<Target>) -> Vec<Opened> {
    let open = async |at: usize| {
        let Some(target) = target(at) else { return Ok(None) };
        let opened = ProbeTarget::open(target, async |requests| sessions[at].agent.doctor().open_probe(requests).await).await;
        opened.map(Some).map_err(|status| failed(&sessions[at], status))
    };
    join_all((0..sessions.len()).map(|at| Box::pin(open(at)))).await
}

/// Sets `reached` of all hosts.
pub async fn control_ports(sessions: &[Session], request: &Request, hosts: &mut [Host], cluster: Option<&Cluster>) -> Result<(), Failure> {
    let roots = cluster.map_or(&[][..], |cluster| &cluster.roots_pem[..]);
    let all = Box::pin(measure(sessions, hosts, &Topology::new(request, hosts, cluster), roots)).await?;
    hosts.iter_mut().zip(all).for_each(|(host, reached)| host.reached = Some(reached));
    Ok(())
}

async fn measure(
    sessions: &[Session],
    hosts: &[Host],
    topology: &Topology<'_>,
    roots: &[u8],
) -> Result<Vec<BTreeSet<(usize, Address)>>, Failure> {
    let port = |at: usize| hosts[at].member.is_none().then(|| Target::Port(topology.control_port(at).into()));
    let targets = open_all(sessions, port).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let id = |to: usize| targets[to].as_ref().map(|target| target.opened.id.clone()).unwrap_or_default();
    let node_id = |to: usize| hosts[to].member.map(|member| rcon_proto::convert::id_bytes(member.node)).unwrap_or_default();
    let dial = async |from: usize| {
        let probes = topology.probes(from);
        let addresses = probes
            .iter()
            .map(|(to, address)| v1::ProbedAddress { address: address.to_string(), id: id(*to), node_id: node_id(*to) })
            .collect();
        let request = v1::ProbeAddressesRequest { addresses, root_certificates_pem: roots.to_vec().into() };
        let response = sessions[from].agent.doctor().probe_addresses(request).await;
        let reached = response.map_err(|status| failed(&sessions[from], status))?.into_inner().reached;
        Ok::<BTreeSet<_>, Failure>(probes.into_iter().zip(reached).filter_map(|(probe, is_reached)| is_reached.then_some(probe)).collect())
    };
    let all = join_all((0..sessions.len()).map(|from| Box::pin(dial(from)))).await;
    ProbeTarget::close_all(targets.into_iter().flatten().collect()).await;
    all.into_iter().collect()
}

/// The failure of a call that is a part of a test.
pub fn failed(session: &Session, status: Status) -> Failure {
    Failure {
        kind: FailureKind::Unavailable,
        ..rcon_rpc::status_to_failure(status).during(format!("{}: could not test the network", session.name()))
    }
}
