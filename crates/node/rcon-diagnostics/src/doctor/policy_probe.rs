//! TCP connections in place of the pings that a list would deny, so that the doctor causes no denial.

use std::net::IpAddr;

use futures::future::join_all;
use ipnet::IpNet;
use rcon_proto::{
    Bytes, convert,
    v1::{self, check::Outcome},
};
use rcon_rpc::status_to_failure;
use rcon_types::{Failure, Protocol, policy::Ports};

use super::{
    colleagues::Client,
    party::{Seat, has_gateway},
    policy_verdict::Restriction,
};

/// Ports that are tried.
const MOST_TRIED: usize = 4;

/// Whether `allow_to` judges the container's packets to an address: it has a gateway, and the address is on none of its networks.
pub fn leaves_overlays(seat: Seat<'_>, address: IpAddr) -> bool {
    let endpoints = seat.container.places.iter().filter_map(|place| place.endpoint.as_ref());
    let subnet = |(bytes, length): (&Bytes, u32)| IpNet::new(convert::ip("address", bytes).ok()??, u8::try_from(length).ok()?).ok();
    let prefixes = endpoints.flat_map(|endpoint| [(&endpoint.ipv4, endpoint.ipv4_length), (&endpoint.ipv6, endpoint.ipv6_length)]);
    has_gateway(seat.container) && !prefixes.filter_map(subnet).any(|subnet| subnet.contains(&address))
}

/// The first allowed TCP port of an address that accepts a connection from the container. Of a range only the first port is tried.
pub async fn open_port(client: &Client, seat: Seat<'_>, address: IpAddr, allowed: &[Ports]) -> Result<Option<u16>, Failure> {
    let ports: Vec<u16> =
        allowed.iter().filter(|ports| ports.protocol == Protocol::Tcp).map(|ports| ports.first).take(MOST_TRIED).collect();
    let attempts: Vec<_> = ports.into_iter().map(|port| connect(client.clone(), seat.container.id.clone(), address, port)).collect();
    Ok(join_all(attempts).await.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter().flatten().next())
}

/// The verdict on the name and the VIP of a service that the container may not ping.
pub async fn judge_vip(client: &Client, seat: Seat<'_>, to: (&str, IpAddr), list: &Restriction) -> Result<v1::ExaminedPair, Failure> {
    let ((service, address), from) = (to, seat.container.name.clone());
    let is_tried = |ports: &Ports| ports.protocol == Protocol::Tcp && ports.first == ports.last;
    let are_all_tried = (1..=MOST_TRIED).contains(&list.ports.len()) && list.ports.iter().all(is_tried);
    let (outcome, detail, verdict) = match open_port(client, seat, address, &list.ports).await? {
        Some(port) => (Outcome::Ok, format!("a task accepts a connection to port {port}"), format!("`{from}` reaches service `{service}`")),
        None if are_all_tried => {
            let verdict = format!("no task of service `{service}` accepts a connection on a port that `{from}` is allowed");
            (Outcome::Bad, list.text(), verdict)
        }
        None => (Outcome::Skipped, list.text(), format!("`{from}` resolves service `{service}`, but may not ping it")),
    };
    let (code, hint) = match outcome {
        Outcome::Bad => {
            ("not-listening", format!("check the ports in the list, and that a task is healthy: `rconctl service ps {service}`"))
        }
        _ => ("ok", String::new()),
    };
    let check = |what: &str, outcome: Outcome, detail: String| v1::Check { what: what.to_owned(), outcome: outcome.into(), detail };
    let checks = vec![check("name", Outcome::Ok, format!("`{service}` resolves to {address}")), check("probe", outcome, detail)];
    Ok(v1::ExaminedPair { from, to: format!("service {service}"), checks, code: code.to_owned(), verdict, hint, ..Default::default() })
}

async fn connect(mut client: Client, container_id: String, address: IpAddr, port: u16) -> Result<Option<u16>, Failure> {
    let request = v1::ReachRequest { container_id, address: convert::ip_bytes(address), port: port.into(), from_host: false };
    Ok(client.reach(request).await.map_err(status_to_failure)?.into_inner().error.is_empty().then_some(port))
}
