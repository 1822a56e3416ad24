//! The service `Doctor`: finds who is meant, has their nodes tell and probe, and hands it all to the judge.

use std::{net::IpAddr, path::PathBuf};

use futures::{FutureExt, StreamExt, future::join, stream};
use rcon_networking::view::addresses;
use rcon_peers::client::Peers;
use rcon_proto::{
    convert,
    v1::{self, NodeFacts, check::Outcome},
};
use rcon_rpc::{
    failure_to_status, status_to_failure,
    tonic::{Request, Response, Status, Streaming},
    v1::doctor_server::DoctorHandler,
};
use rcon_types::{Failure, FailureKind};

use super::{
    colleagues::{Client, Colleagues, Found},
    encryption, from_node,
    host_check::{check_host, refresh_warnings},
    judge::{Case, Common, Side, Way, judge},
    overlaps,
    party::{self, Pair, Party, Seat},
    path_check::PathChecker,
    policy_probe,
    policy_verdict::{self, Question, Restriction},
    probe_target, remedy,
    service::since,
    tasks::{self, Lookup},
    unconnected,
    way::{End, probe},
};
use crate::figures::Figures;

/// Ways that are examined at the same time: they must not be in each other's.
const AT_ONCE: usize = 4;

/// The doctor.
pub struct DoctorService {
    colleagues: Colleagues,
    figures: Figures,
}

impl DoctorService {
    /// A doctor who asks these members, and this host over its own socket.
    #[must_use]
    pub fn new(peers: Peers, socket: PathBuf, figures: Figures) -> Self {
        Self { colleagues: Colleagues { peers, socket }, figures }
    }

    async fn examined(&self, asked: v1::ExamineRequest) -> Result<Vec<v1::ExaminedPair>, Failure> {
        let (from, to) = (asked.from, asked.to);
        let found = self.colleagues.find(party::search_terms([&from, &to])).await;
        if to.is_empty() {
            return whole_network(&found, &from).await;
        }
        let a = party::party(&from, &found.answers)?.sampled();
        if let Some((address, port)) = party::outside(&to) {
            return Ok(vec![way_out(&found, &a, &to, (address, port)).await?]);
        }
        // `web.3` is a slot.
        let is_domain = to.rsplit_once('.').is_some_and(|(_, last)| last.parse::<u64>().is_err());
        let b = match party::party(&to, &found.answers) {
            Err(failure) if failure.kind == FailureKind::NotFound && is_domain => {
                let address = resolved(&found, &a, &to).await?;
                return Ok(vec![way_out(&found, &a, &to, (address, None)).await?]);
            }
            b => b?,
        };
        if b.is_service() {
            if !a.is_node && a.seats.iter().all(|one| b.seats.iter().all(|other| one.container.id == other.container.id)) {
                let same = Failure::new(FailureKind::InvalidArgument, format!("`{from}` and `{to}` are the same container"));
                return Err(same.hint("name two different containers or services"));
            }
            return to_service(&found, &a, &b).await;
        }
        let (mut examined, question) = (Vec::new(), if a.is_node || b.is_node { Question::Path } else { Question::Connection });
        for pair in party::pairs(&a, &b) {
            // A name leads to the first network.
            let by_name = !b.is_node && examined.is_empty();
            let mut verdict = examine(&found, pair, by_name, question).await;
            if by_name && !a.is_node && !party::has_dns(pair.to.1) {
                unconnected::note_missing_dns(&found.answers, pair, &mut verdict);
            }
            examined.push(verdict);
        }
        Ok(if examined.is_empty() { vec![without_common_network(&found, &a, &b).await?] } else { examined })
    }
}

/// The paths between the nodes of a network. A node that does not answer may be on any overlay, so it is always named.
async fn whole_network(found: &Found, name: &str) -> Result<Vec<v1::ExaminedPair>, Failure> {
    let mut places = party::seats(&found.answers).flat_map(|seat| &seat.container.places);
    let is_local = places.any(|place| party::is_on(place, name) && place.driver != "overlay");
    let mut unexamined: Vec<v1::ExaminedPair> = Vec::new();
    if !is_local {
        let silent = found.answers.iter().zip(&found.nodes).filter_map(|(answer, node)| Some((&answer.hostname, node.as_ref().err()?)));
        unexamined.extend(silent.map(|(node, why)| from_node::silent(node, why)));
        let why = "no manager listed them, so they were not checked";
        unexamined.extend(found.is_partial().then(|| from_node::unprobed(name, "other nodes", why, "see `rconctl info`")));
    }
    let pairs = match party::whole_network(name, &found.answers) {
        Err(_) if !unexamined.is_empty() => Vec::new(),
        pairs => pairs?,
    };
    let examined: Vec<_> = pairs.into_iter().map(|pair| examine(found, pair, false, Question::Path).boxed()).collect();
    let mut examined: Vec<v1::ExaminedPair> = stream::iter(examined).buffered(AT_ONCE).collect().await;
    examined.extend(unexamined);
    Ok(examined)
}

/// Two parties whose containers share no network. If one is a node and the other a container, the node's host takes part itself.
async fn without_common_network(found: &Found, a: &Party<'_>, b: &Party<'_>) -> Result<v1::ExaminedPair, Failure> {
    let node = |party: &Party<'_>| found.node_named(party.name).filter(|node| party.is_node && found.nodes[*node].is_ok());
    match (node(a), node(b)) {
        (Some(node), None) if !b.is_node => Ok(from_node::to_container(found, node, b.seats[0]).await),
        (None, Some(node)) if !a.is_node => {
            let endpoints = a.seats.iter().filter(|seat| seat.node == node).flat_map(|seat| &seat.container.places);
            let mut endpoints = endpoints.filter(|place| place.driver == "bridge").filter_map(|place| place.endpoint.as_ref());
            let gateway = endpoints.find_map(|endpoint| convert::ip("gateway", &endpoint.ipv4_gateway).ok().flatten());
            match gateway.or_else(|| found.address_of(node)) {
                Some(address) => way_out(found, a, b.name, (address, None)).await,
                None => Ok(from_node::unprobed(a.name, b.name, "no address of the node is known", "give an address instead")),
            }
        }
        _ => Ok(strangers(found, a, b)),
    }
}

/// What one asks of a node, and what comes back; a silent node has its reason.
async fn look(found: &Found, seat: Seat<'_>, asked: v1::LookRequest) -> Result<NodeFacts, String> {
    let mut client = found.nodes[seat.node].clone()?;
    client.look(asked).await.map(Response::into_inner).map_err(|status| status_to_failure(status).message)
}

/// The path from a container to a service: through its name and VIP, then to its tasks. From a node, the routing mesh comes first.
async fn to_service(found: &Found, client: &Party<'_>, service: &Party<'_>) -> Result<Vec<v1::ExaminedPair>, Failure> {
    let mut examined = match found.node_named(client.name).filter(|_| client.is_node) {
        Some(entry) => from_node::through_mesh(found, entry, service).await,
        None => Vec::new(),
    };
    if !examined.is_empty() {
        return Ok(examined);
    }
    let paths = tasks::paths(client, service);
    let Some(first) = paths.first().copied() else {
        let why = "the service has no port in the routing mesh, and the node has no container on its networks";
        let of_node = from_node::unprobed(client.name, service.name, why, "give a container on a network of the service");
        return Ok(vec![if client.is_node { of_node } else { strangers(found, client, service) }]);
    };
    if !party::has_dns(first.to.1) {
        return Ok(vec![unconnected::service_without_dns(&found.answers, first, service.name)]);
    }
    let question = if client.is_node { Question::Path } else { Question::Connection };
    let client = Party { name: client.name, is_node: false, seats: vec![first.from.0] };
    examined.push(Box::pin(through_vip(found, &client, service.name, first)).await?);
    let paths: Vec<_> = paths.into_iter().map(|pair| examine(found, pair, false, question).boxed()).collect();
    examined.extend(stream::iter(paths).buffered(AT_ONCE).collect::<Vec<_>>().await);
    Ok(examined)
}

/// The verdict on the name and the VIP of a service, one of whose tasks is at the end of `path`.
async fn through_vip(found: &Found, client: &Party<'_>, service: &str, path: Pair<'_>) -> Result<v1::ExaminedPair, Failure> {
    let seat = path.from.0;
    let address = match resolved(found, client, service).await {
        Ok(address) => address,
        Err(failure) => return Ok(tasks::judge_lookup(&seat.container.name, service, &Lookup::Failed(failure.message))),
    };
    let [from, to] = [path.from.1, path.to.1].map(|place| place.endpoint.clone().unwrap_or_default());
    let asked = v1::LookRequest {
        container_id: path.to.0.container.id.clone(),
        network_id: to.network_id,
        other_addresses: addresses(&from).map(convert::ip_bytes).collect(),
        ..Default::default()
    };
    let policy = look(found, path.to.0, asked).await.ok().and_then(|facts| facts.policy);
    let mut node = caller(found, client)?.1;
    if let Some(list) = policy.as_ref().and_then(Restriction::inbound) {
        return policy_probe::judge_vip(&node, seat, (service, address), &list).await;
    }
    let request = v1::ReachRequest { container_id: seat.container.id.clone(), address: convert::ip_bytes(address), ..Default::default() };
    let reply = node.reach(request).await.map_err(status_to_failure)?.into_inner();
    Ok(tasks::judge_lookup(&seat.container.name, service, &Lookup::Pinged(address, reply)))
}

/// The way between two containers.
async fn examine(found: &Found, pair: Pair<'_>, by_name: bool, question: Question) -> v1::ExaminedPair {
    let ends = [pair.from, pair.to];
    let places = ends.map(|(_, place)| place.endpoint.clone().unwrap_or_default());
    let other_name = if by_name && !places[1].names.is_empty() { ends[1].0.container.name.clone() } else { String::new() };
    let asked = [0, 1].map(|at| {
        let other = 1 - at;
        v1::LookRequest {
            container_id: ends[at].0.container.id.clone(),
            network_id: places[at].network_id.clone(),
            other_node_id: found.answers[ends[other].0.node].node_id.clone(),
            other_addresses: addresses(&places[other]).map(convert::ip_bytes).collect(),
            other_name: if at == 0 { other_name.clone() } else { String::new() },
        }
    });
    let both = || join(look(found, ends[0].0, asked[0].clone()), look(found, ends[1].0, asked[1].clone()));
    let before = both().await;
    let mtu = pair.from.1.mtu;
    let ((mut there, mut back), mut whole_families) = (unprobed("they have no address family in common"), 0);
    let families = meetings(&places);
    for at in &families {
        let end = |which: usize| -> Result<End, String> {
            let client: Client = found.nodes[ends[which].0.node].clone()?;
            let container_id = ends[which].0.container.id.clone();
            Ok(End { client, container_id, network_id: places[which].network_id.to_vec(), address: at[which] })
        };
        (there, back) = match (end(0), end(1)) {
            (Ok(a), Ok(b)) => join(probe(&a, &b, mtu), probe(&b, &a, mtu)).await,
            (Err(why), _) | (_, Err(why)) => unprobed(&format!("one of the nodes does not answer: {why}")),
        };
        if !there.is_whole(mtu) || !back.is_whole(mtu) {
            break;
        }
        whole_families += 1;
    }
    let after = both().await;
    let policies = [&after.0, &after.1].map(|facts| facts.as_ref().ok().and_then(|facts| facts.policy.clone()));
    let changed = [&before.0, &before.1].into_iter().position(|facts| facts.as_ref().is_ok_and(|facts| !facts.own_settings.is_empty()));
    let side = |at: usize, before: Result<NodeFacts, String>, after: Result<NodeFacts, String>| {
        let node = found.answers[ends[at].0.node].hostname.clone();
        let mut dropped = Default::default();
        let facts = before.and_then(|mut facts| {
            let later = after?;
            dropped = since(&facts.drops, &later.drops);
            (facts.tunnel, facts.path, facts.missing_path) = (later.tunnel, later.path, later.missing_path);
            Ok(facts)
        });
        Side { node, container: ends[at].0.container.name.clone(), facts, dropped }
    };
    let network = Common { name: places[0].network.clone(), encrypted: pair.from.1.encrypted, silent: pair.from.1.silent, mtu };
    let mut verdict = judge(&Case {
        network,
        from: side(0, before.0, after.0),
        to: side(1, before.1, after.1),
        name: (!other_name.is_empty()).then_some(other_name),
        addresses: addresses(&places[1]).collect(),
        there,
        back,
        is_ipv6_alone: (whole_families, families.len()) == (1, 2),
    });
    if let Some(at) = changed.filter(|_| verdict.code == "own-settings") {
        verdict.hint = remedy::restore_settings(ends[at].0.container);
    }
    let names = ends.map(|(seat, _)| seat.container.name.as_str());
    policy_verdict::amend(&mut verdict, names, policies.each_ref().map(Option::as_ref), question);
    verdict
}

fn unprobed(why: &str) -> (Way, Way) {
    let way = Way { error: why.to_owned(), ..Way::default() };
    (way.clone(), way)
}

/// Addresses of both in each family, IPv4 first.
fn meetings(places: &[v1::EndpointView; 2]) -> Vec<[IpAddr; 2]> {
    let of = |at: usize, v4: bool| addresses(&places[at]).find(|address| address.is_ipv4() == v4);
    [true, false].into_iter().filter_map(|v4| Some([of(0, v4)?, of(1, v4)?])).collect()
}

/// Who is on no network with the other.
fn strangers(found: &Found, a: &Party<'_>, b: &Party<'_>) -> v1::ExaminedPair {
    let silent = |party: &Party<'_>| {
        let node = found.answers.iter().position(|answer| party.is_node && answer.hostname == party.name)?;
        Some((party.name.to_owned(), found.nodes[node].as_ref().err()?.clone()))
    };
    match silent(a).or_else(|| silent(b)) {
        Some((node, why)) => v1::ExaminedPair { from: a.name.to_owned(), to: b.name.to_owned(), ..from_node::silent(&node, &why) },
        None => unconnected::no_common_network(&found.answers, a, b),
    }
}

/// The container that calls somebody outside, and how its node is asked.
fn caller<'a>(found: &Found, party: &Party<'a>) -> Result<(Seat<'a>, Client), Failure> {
    let seat = party.seats.iter().find(|seat| !seat.container.places.is_empty());
    let seat = seat.ok_or_else(|| Failure::new(FailureKind::FailedPrecondition, format!("`{}` is on no network", party.name)))?;
    let client = found.nodes[seat.node].clone();
    let client = client.map_err(|why| {
        Failure::new(FailureKind::Unavailable, why).during(format!("node {} does not answer", found.answers[seat.node].hostname))
    })?;
    Ok((*seat, client))
}

async fn resolved(found: &Found, party: &Party<'_>, name: &str) -> Result<IpAddr, Failure> {
    let (seat, _) = caller(found, party)?;
    let facts = look(found, seat, look_out(seat, name)).await.map_err(|why| Failure::new(FailureKind::Unavailable, why))?;
    let first = facts.resolved.iter().find_map(|bytes| convert::ip("address", bytes).ok().flatten());
    first.ok_or_else(|| {
        let why = if facts.resolve_error.is_empty() { "no such name (NXDOMAIN)".to_owned() } else { facts.resolve_error };
        let failure = Failure::new(FailureKind::NotFound, why).during(format!("`{}` cannot resolve `{name}`", seat.container.name));
        failure.hint(remedy::set_dns(seat.container))
    })
}

fn look_out(seat: Seat<'_>, name: &str) -> v1::LookRequest {
    let place = seat.container.places.first().and_then(|place| place.endpoint.clone()).unwrap_or_default();
    v1::LookRequest {
        container_id: seat.container.id.clone(),
        network_id: place.network_id,
        other_name: name.to_owned(),
        ..Default::default()
    }
}

/// The way of a container to somebody outside.
async fn way_out(found: &Found, party: &Party<'_>, name: &str, to: (IpAddr, Option<u16>)) -> Result<v1::ExaminedPair, Failure> {
    let (seat, mut client) = caller(found, party)?;
    let facts = look(found, seat, look_out(seat, "")).await;
    let (address, mut port) = to;
    let policy = facts.as_ref().ok().and_then(|facts| facts.policy.as_ref()).filter(|_| policy_probe::leaves_overlays(seat, address));
    let restriction = policy.and_then(|policy| Restriction::outbound(policy, address, port));
    if let Some(list) = &restriction {
        port = if port.is_none() { policy_probe::open_port(&client, seat, address, &list.ports).await? } else { None };
        if port.is_none() {
            return Ok(list.unprobed_way_out(&seat.container.name, &found.answers[seat.node].hostname, name));
        }
    }
    let asked = v1::ReachRequest {
        container_id: seat.container.id.clone(),
        address: convert::ip_bytes(address),
        port: port.map_or(0, u32::from),
        from_host: false,
    };
    let reached = client.reach(asked).await.map_err(status_to_failure)?.into_inner();
    let (who, node) = (&seat.container.name, &found.answers[seat.node].hostname);
    let mut pair = v1::ExaminedPair { from: format!("{who} on {node}"), to: name.to_owned(), ..Default::default() };
    let mut check = |what: &str, well: bool, detail: String| {
        let outcome = if well { Outcome::Ok } else { Outcome::Bad };
        pair.checks.push(v1::Check { what: what.into(), outcome: outcome.into(), detail });
        well
    };
    if let Some(list) = &restriction {
        check("policy", true, list.text());
    }
    let has_gateway = party::has_gateway(seat.container);
    check(
        "route",
        has_gateway,
        if has_gateway { "one of its networks has external access".into() } else { "none of its networks has external access".into() },
    );
    let facts = facts.unwrap_or_else(|why| NodeFacts { differences: vec![format!("unknown: {why}")], ..Default::default() });
    let difference = facts.differences.first();
    check(
        "kernel",
        difference.is_none(),
        difference.map_or_else(|| format!("node {node} is configured correctly"), |text| format!("missing: {text}")),
    );
    let trouble = facts.troubles.first();
    if let Some(trouble) = trouble {
        check("trouble", false, trouble.text.clone());
    }
    let answered = check(
        "probe",
        reached.error.is_empty(),
        match reached.error.as_str() {
            "" => format!("{name} answers within {} ms", reached.round_trip_us.div_ceil(1000)),
            error => error.to_owned(),
        },
    );
    (pair.code, pair.verdict, pair.hint) = if answered {
        ("ok".into(), format!("`{who}` reaches {name}"), String::new())
    } else if !has_gateway {
        let hint = remedy::add_gateway(seat.container);
        ("no-way-out".into(), format!("`{who}` does not reach {name}: none of its networks has external access"), hint)
    } else if !facts.own_settings.is_empty() {
        let verdict =
            format!("`{who}` does not reach {name}, and has changed its own network configuration: {}", facts.own_settings.join(", "));
        ("own-settings".into(), verdict, remedy::restore_settings(seat.container))
    } else if let Some(trouble) = trouble {
        ("trouble".into(), format!("`{who}` does not reach {name}: node {node} reports: {}", trouble.text), trouble.hint.clone())
    } else {
        let hint = format!("check whether node {node} itself reaches {name}; it may ignore pings, so try a port: ADDRESS:PORT");
        ("unreachable".into(), format!("`{who}` does not reach {name}: {}", reached.error), hint)
    };
    Ok(pair)
}

impl DoctorHandler for DoctorService {
    type OpenProbeStream = probe_target::Opened;

    async fn open_probe(&self, request: Request<Streaming<v1::OpenProbeRequest>>) -> Result<Response<Self::OpenProbeStream>, Status> {
        probe_target::open(self.figures.networking.clone(), request.into_inner()).await.map(Response::new)
    }

    async fn probe_addresses(&self, request: Request<v1::ProbeAddressesRequest>) -> Result<Response<v1::ProbeAddressesResponse>, Status> {
        probe_target::connect_all(request.into_inner()).await.map(Response::new)
    }

    async fn examine(&self, request: Request<v1::ExamineRequest>) -> Result<Response<v1::Examination>, Status> {
        let pairs = self.examined(request.into_inner()).await.map_err(failure_to_status)?;
        Ok(Response::new(v1::Examination { pairs }))
    }

    async fn check_host(&self, _: Request<v1::CheckHostRequest>) -> Result<Response<v1::HostCheck>, Status> {
        let refresh = refresh_warnings(&self.figures.net, self.figures.networking.passes.clone());
        let overlaps = overlaps::find(&self.figures.paths.membership);
        let (check, paths, overlaps, ()) =
            tokio::join!(check_host(&self.figures.net, &self.colleagues.peers), self.figures.paths.explained(), overlaps, refresh);
        let relay_port = rcon_proto::relays::open_port(&self.figures.networking.ledger.current()).map_or(0, u32::from);
        let relay_failure = self.figures.paths.relay_failure().await;
        let is_ingress = self.figures.networking.ledger.current().ingress.is_some();
        Ok(Response::new(v1::HostCheck {
            paths: Some(paths),
            relay_port,
            relay_failure,
            is_ingress,
            overlaps,
            ..check.map_err(failure_to_status)?
        }))
    }

    async fn check_paths(&self, request: Request<v1::CheckPathsRequest>) -> Result<Response<v1::PathCheck>, Status> {
        let checker = PathChecker { colleagues: &self.colleagues, own: &self.figures.paths };
        checker.check(request.into_inner()).await.map(Response::new).map_err(failure_to_status)
    }

    async fn encrypt_network(&self, request: Request<v1::EncryptNetworkRequest>) -> Result<Response<v1::EncryptNetworkResponse>, Status> {
        Box::pin(encryption::encrypt(&self.colleagues, request.into_inner())).await.map(Response::new).map_err(failure_to_status)
    }

    async fn traffic(&self, _: Request<v1::TrafficRequest>) -> Result<Response<v1::HostTraffic>, Status> {
        self.figures.traffic().await.map(Response::new).map_err(failure_to_status)
    }
}
