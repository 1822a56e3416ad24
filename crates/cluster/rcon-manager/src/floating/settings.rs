//! Checks a change of the floating address or of its job, and applies it. Pure. A refusal names the flag of `rconctl swarm update`.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use rcon_planner::{floating, ingress_nodes};
use rcon_proto::{convert, v1};
use rcon_state::{State, limits::MAX_ROUTED_SUBNETS};
use rcon_types::{Failure, FailureKind};

/// Applies `asked` to `cluster`, which has the other changes of the same request.
pub(crate) fn update(state: &State, cluster: &mut v1::Cluster, asked: &v1::FloatingUpdate, now_ms: u64) -> Result<(), Failure> {
    let old = cluster.floating.take().unwrap_or_default();
    let mut new = old.clone();
    if let Some(job) = &asked.job {
        if let Some(obstacle) = floating::job_obstacle(state, job) {
            let failure = Failure::new(FailureKind::InvalidArgument, format!("--floating-address-job: {obstacle}"));
            return Err(failure.hint("name a service that was created with `--mode replicated-job`"));
        }
        new.job.clone_from(job);
    }
    if asked.sets_addresses {
        new.addresses = parse(asked)?.into_iter().map(convert::ip_bytes).collect();
    }
    for address in floating::addresses(&new) {
        // Its holder may have been reached at the address that is set already.
        if floating::addresses(&old).all(|known| known != address) {
            check_unused(state, cluster, address)?;
        }
        if new.job.is_empty() {
            check_link(state, cluster, address)?;
        }
    }
    if new.addresses != old.addresses || old.generation == 0 {
        (new.generation, new.moved_ms) = (floating::next_generation(state), now_ms);
    }
    if old.addresses.is_empty() && !new.addresses.is_empty() {
        // It was chosen without regard to links.
        new.holder_id.clear();
    }
    cluster.floating = Some(new).filter(|new| !new.addresses.is_empty() || !new.job.is_empty());
    Ok(())
}

/// The addresses, IPv4 first.
fn parse(asked: &v1::FloatingUpdate) -> Result<Vec<IpAddr>, Failure> {
    let mut addresses: Vec<IpAddr> = Vec::new();
    for bytes in &asked.addresses {
        let address = convert::ip("addresses", bytes).ok().flatten().map(|address| address.to_canonical());
        let address = address.ok_or_else(|| Failure::new(FailureKind::InvalidArgument, "--floating-address: this is not an IP address"))?;
        let is_special = match address {
            IpAddr::V4(v4) => v4.is_link_local() || matches!(v4.octets()[0], 0 | 240..),
            IpAddr::V6(v6) => v6.is_unicast_link_local() || v6.is_unspecified(),
        };
        if is_special || address.is_loopback() || address.is_multicast() {
            return Err(refusal(address, "is not a unicast address that other hosts can reach"));
        }
        if let Some(other) = addresses.iter().find(|other| other.is_ipv4() == address.is_ipv4()) {
            return Err(refusal(address, &format!("is of the same family as {other}")).hint("give at most one IPv4 and one IPv6 address"));
        }
        addresses.push(address);
    }
    addresses.sort();
    Ok(addresses)
}

fn check_unused(state: &State, cluster: &v1::Cluster, address: IpAddr) -> Result<(), Failure> {
    let bytes = convert::ip_bytes(address);
    let descriptions = || state.nodes().filter_map(|(_, node)| node.description.as_ref());
    for node in descriptions() {
        let mut control = node.other_addresses.iter().chain([&node.control_address]).filter_map(|text| text.parse::<SocketAddr>().ok());
        if node.data_address == bytes || node.local_address == bytes || control.any(|own| own.ip() == address) {
            return Err(refusal(address, &format!("is an address of node `{}`", node.hostname)));
        }
    }
    for (_, network) in state.networks() {
        if let Some(subnet) = containing(network.subnets.iter().flat_map(|subnet| &subnet.prefix), address).next() {
            let name = network.spec.as_ref().map_or("", |spec| &spec.name);
            return Err(refusal(address, &format!("is in the subnet {subnet} of network `{name}`")));
        }
    }
    // Overlays get no subnet that a host has a more specific route to.
    let routes: Vec<IpNet> = containing(descriptions().flat_map(|node| &node.routed_subnets), address).collect();
    let is_avoided = |pool: &IpNet| routes.iter().any(|route| route.prefix_len() > pool.prefix_len());
    let pools = containing(&cluster.default_address_pools, address).filter(|pool| !is_avoided(pool));
    let pool = pools.chain(containing(cluster.vtep_pool.iter().chain(&cluster.ipv6_pool), address)).next();
    pool.map_or(Ok(()), |pool| Err(refusal(address, &format!("is in the cluster's address pool {pool}"))))
}

/// Nodes report their IPv4 routes in advance. Whether an IPv6 address is on a link shows only when it is set.
fn check_link(state: &State, cluster: &v1::Cluster, address: IpAddr) -> Result<(), Failure> {
    let keeps_ingress = state.cluster().is_some_and(|old| old.ingress == cluster.ingress);
    let nodes: Vec<(_, &v1::Node)> = if keeps_ingress { ingress_nodes(state).collect() } else { state.nodes().collect() };
    let routes = || nodes.iter().filter_map(|(_, node)| Some(&node.description.as_ref()?.routed_subnets));
    let is_known = address.is_ipv4() && !nodes.is_empty() && routes().all(|routes| (1..MAX_ROUTED_SUBNETS).contains(&routes.len()));
    match containing(routes().flatten(), address).max_by_key(IpNet::prefix_len) {
        // The routes to single addresses are those to DNS servers.
        Some(subnet) if subnet.prefix_len() == 32 => Err(refusal(address, "is the address of a DNS server")),
        Some(subnet) if subnet.prefix_len() < 31 && [subnet.network(), subnet.broadcast()].contains(&address) => {
            Err(refusal(address, &format!("is not a host's address in the subnet {subnet}")))
        }
        None if is_known => Err(refusal(address, "is in the subnet of no ingress node")
            .hint("choose a free address in their subnet, or name the job that has your provider route it with --floating-address-job")),
        _ => Ok(()),
    }
}

fn containing<'a>(prefixes: impl IntoIterator<Item = &'a v1::Prefix>, address: IpAddr) -> impl Iterator<Item = IpNet> {
    prefixes.into_iter().filter_map(|wire| convert::prefix("prefix", wire).ok()).filter(move |prefix| prefix.contains(&address))
}

fn refusal(address: IpAddr, why: &str) -> Failure {
    Failure::new(FailureKind::InvalidArgument, format!("--floating-address: {address} {why}"))
        .hint("choose a free address in the subnet of the ingress nodes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Fixture, description, service_spec};

    /// One node with two links, of which one is inside the address pool; the service `web`, and the job `route`.
    fn fixture() -> Fixture {
        let mut fixture = Fixture::new();
        let routed_subnets = ["192.168.0.0/24", "10.73.0.0/24"].map(|text| convert::prefix_to_wire(text.parse().unwrap())).to_vec();
        let description = Some(v1::NodeDescription { routed_subnets, ..description(1) });
        fixture
            .apply(vec![v1::op::Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(fixture.founded.node_id), description })]);
        fixture.add_network("backend", false);
        fixture.add_service("web", &[], None);
        fixture.create_service(v1::ServiceSpec { mode: v1::ServiceMode::ReplicatedJob.into(), ..service_spec("route", &[], None) });
        fixture
    }

    fn set(fixture: &mut Fixture, addresses: &str, job: &str) -> Result<Option<v1::FloatingAddress>, String> {
        let addresses = addresses.split_whitespace().map(|text| convert::ip_bytes(text.parse().unwrap())).collect();
        let asked = v1::FloatingUpdate { sets_addresses: true, addresses, job: Some(job.to_owned()) };
        let mut cluster = fixture.state.cluster().unwrap().clone();
        update(&fixture.state, &mut cluster, &asked, 1).map_err(|failure| failure.message)?;
        fixture.apply(vec![v1::op::Op::PutCluster(cluster.clone())]);
        Ok(cluster.floating)
    }

    #[test]
    fn an_address_or_a_job_that_cannot_work_is_refused() {
        let mut fixture = fixture();
        for (addresses, job, why) in [
            ("224.0.0.1", "route", "not a unicast address"),
            ("fe80::1", "route", "not a unicast address"),
            ("192.168.0.1", "", "an address of node `h1`"),
            ("192.168.0.255", "", "not a host's address"),
            ("192.168.0.7 ::ffff:192.168.0.8", "", "the same family"),
            ("10.72.0.9", "route", "network `backend`"),
            ("10.79.0.9", "route", "address pool"),
            ("100.96.9.9", "route", "address pool"),
            ("203.0.113.7", "", "the subnet of no ingress node"),
            ("", "absent", "there is no service"),
            ("", "web", "not a replicated job"),
        ] {
            let message = set(&mut fixture, addresses, job).unwrap_err();
            assert!(message.contains(why), "{addresses} {job}: {message}");
        }
        for (addresses, job) in [("2001:db8::7 192.168.0.7", ""), ("10.73.0.9", ""), ("203.0.113.7", "route"), ("", "route")] {
            assert!(set(&mut fixture, addresses, job).unwrap().is_some(), "{addresses} {job}");
        }
    }

    #[test]
    fn the_generation_rises_with_the_addresses_also_after_a_removal() {
        let mut fixture = fixture();
        let first = set(&mut fixture, "192.168.0.7", "").unwrap().unwrap();
        assert_eq!(set(&mut fixture, "192.168.0.7", "route").unwrap().unwrap().generation, first.generation);
        assert_eq!(set(&mut fixture, "", ""), Ok(None));
        assert!(set(&mut fixture, "192.168.0.7", "").unwrap().unwrap().generation > first.generation);
    }
}
