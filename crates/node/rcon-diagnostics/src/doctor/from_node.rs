//! Paths that begin at a node itself rather than in one of its containers: to a container, and through the routing mesh to a service.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rcon_networking::view::addresses;
use rcon_proto::{
    convert,
    v1::{self, check::Outcome},
};
use rcon_rpc::status_to_failure;

use super::{
    colleagues::Found,
    mesh_verdict::{EntryProbe, MeshPath, judge_mesh},
    party::{Party, Seat},
};

/// The verdict on a node that does not answer.
#[must_use]
pub fn silent(node: &str, why: &str) -> v1::ExaminedPair {
    v1::ExaminedPair {
        from: node.to_owned(),
        checks: vec![v1::Check { what: "state".into(), outcome: Outcome::Bad.into(), detail: why.to_owned() }],
        code: "node-silent".into(),
        verdict: format!("node {node} does not answer: {why}"),
        hint: format!("see `rconctl node ls`, and check that rcond runs on {node} and its port 2377/tcp is reachable"),
        ..Default::default()
    }
}

/// The verdict where nothing could be probed.
#[must_use]
pub fn unprobed(from: &str, to: &str, why: &str, hint: &str) -> v1::ExaminedPair {
    v1::ExaminedPair {
        from: from.to_owned(),
        to: to.to_owned(),
        checks: vec![v1::Check { what: "probe".into(), outcome: Outcome::Skipped.into(), detail: why.to_owned() }],
        code: "unprobed".into(),
        verdict: format!("whether `{from}` reaches `{to}` is unknown: {why}"),
        hint: hint.to_owned(),
        ..Default::default()
    }
}

/// The path from the node `from` to a container with which none of the node's containers shares a network.
pub async fn to_container(found: &Found, from: usize, seat: Seat<'_>) -> v1::ExaminedPair {
    let (node, name) = (&found.answers[from].hostname, &seat.container.name);
    let on_bridge = seat.container.places.iter().find(|place| place.driver == "bridge" && seat.node == from);
    let Some(address) = on_bridge.and_then(|place| addresses(place.endpoint.as_ref()?).next()) else {
        let why =
            format!("a host reaches only containers on its own bridges directly, and {node} has no other container on a network of it");
        return unprobed(node, name, &why, &format!("start a container on {node} on that network, or use a published port of `{name}`"));
    };
    let (outcome, code, detail, verdict, hint) = match reach(found, from, address, 0).await {
        Err(why) => return unprobed(node, name, &why, "run this on a manager, or on that node"),
        Ok(None) => (Outcome::Ok, "ok", format!("{address} answers a ping"), format!("node {node} reaches `{name}`"), ""),
        Ok(Some(why)) => {
            let verdict = format!("node {node} does not reach `{name}` at {address}: {why}");
            (Outcome::Bad, "unreachable", why, verdict, "a firewall of the host or inside the container may drop pings")
        }
    };
    let checks = vec![v1::Check { what: "probe".into(), outcome: outcome.into(), detail }];
    v1::ExaminedPair { from: node.clone(), to: name.clone(), checks, code: code.into(), verdict, hint: hint.into(), ..Default::default() }
}

/// The paths from the published ports of the node `entry` to the tasks of `service`; none if it has no port in the routing mesh.
pub async fn through_mesh(found: &Found, entry: usize, service: &Party<'_>) -> Vec<v1::ExaminedPair> {
    let node = &found.answers[entry].hostname;
    let mut client = match found.nodes[entry].clone() {
        Ok(client) => client,
        Err(why) => return vec![silent(node, &why)],
    };
    let not_probed = |why: &str| vec![unprobed(node, service.name, why, "run this on a manager, and see `rconctl node ls`")];
    let Some(service_id) = service.seats.iter().map(|seat| seat.container.service_id.clone()).find(|id| !id.is_empty()) else {
        return not_probed("no node with a task of it could identify the service");
    };
    let facts = match client.probe_mesh(v1::ProbeMeshRequest { service_id }).await {
        Ok(facts) => facts.into_inner(),
        Err(status) => return not_probed(&status_to_failure(status).message),
    };
    let mut paths = Vec::new();
    for port in &facts.ports {
        let entry = probe_entry(found, entry, port).await;
        paths.push(judge_mesh(&MeshPath { node, service: service.name, port, troubles: &facts.troubles, entry }));
    }
    paths
}

/// Connects to a published port, from another node where possible: only that passes the entry node's firewall as a client does. No other
/// node reaches the address of one behind NAT.
async fn probe_entry(found: &Found, entry: usize, port: &v1::MeshPortFacts) -> EntryProbe {
    if port.protocol != "tcp" {
        return EntryProbe::Skipped("only TCP ports can be probed".to_owned());
    }
    let advertised = found.address_of(entry);
    let address: IpAddr = match (convert::ip("address", &port.address).ok().flatten(), advertised) {
        (Some(bound), _) if !bound.is_unspecified() => bound,
        (bound, Some(advertised)) if bound.is_none_or(|bound| bound.is_ipv4() == advertised.is_ipv4()) => advertised,
        (Some(IpAddr::V6(_)), _) => Ipv6Addr::LOCALHOST.into(),
        _ => Ipv4Addr::LOCALHOST.into(),
    };
    let other = (0..found.nodes.len()).find(|node| *node != entry && found.nodes[*node].is_ok());
    let client = other.filter(|_| !address.is_loopback() && !found.is_behind_nat(entry)).unwrap_or(entry);
    let name = found.answers[client].hostname.clone();
    match reach(found, client, address, port.port).await {
        Ok(None) => EntryProbe::Connected(name),
        Ok(Some(why)) => EntryProbe::Failed(name, why),
        Err(why) => EntryProbe::Skipped(format!("node {name} sent no probe: {why}")),
    }
}

/// Has a node probe an address from its host's namespace. Returns why there was no answer, and fails if no probe was sent.
async fn reach(found: &Found, node: usize, address: IpAddr, port: u32) -> Result<Option<String>, String> {
    let request = v1::ReachRequest { from_host: true, address: convert::ip_bytes(address), port, ..Default::default() };
    let mut client = found.nodes[node].clone()?;
    let reached = client.reach(request).await.map_err(|status| status_to_failure(status).message)?;
    Ok(Some(reached.into_inner().error).filter(|error| !error.is_empty()))
}
