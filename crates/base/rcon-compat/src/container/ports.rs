//! A container's ports as they are printed.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use rcon_proto::{convert, ports, v1};
use rcon_types::{ContainerPort, Protocol};
use serde_json::{Value, json};

/// Where a container's ports are reached; nowhere, for those that are exposed alone.
pub type Reached = BTreeMap<ContainerPort, Vec<SocketAddr>>;

/// The ports of a container. One that is published at all addresses has one of each family.
pub fn reached(container: &v1::ContainerView) -> Reached {
    let mut reached = Reached::new();
    for port in container.exposed_ports.iter().filter_map(|text| text.parse().ok()) {
        reached.entry(port).or_default();
    }
    for published in &container.published_ports {
        let Ok(port) = published.container_port.parse() else { continue };
        let address = convert::ip("address", &published.address).ok().flatten();
        let addresses: Vec<IpAddr> =
            address.map_or_else(|| vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()], |address| vec![address]);
        let number = u16::try_from(published.port).unwrap_or_default();
        reached.entry(port).or_default().extend(addresses.into_iter().map(|address| SocketAddr::new(address, number)));
    }
    reached.values_mut().for_each(|places| places.sort_unstable());
    reached
}

/// The column of `ps`: neighbours that are published alike are one range, as in Docker.
pub fn text(reached: &Reached) -> String {
    let mut ranges: Vec<((Option<IpAddr>, Protocol), u16, u16)> = Vec::new();
    let mut others = Vec::new();
    for (port, places) in reached {
        let mut add = |address: Option<IpAddr>| {
            let key = (address, port.protocol);
            match ranges.iter_mut().rev().find(|(known, ..)| *known == key) {
                Some((_, _, last)) if last.checked_add(1) == Some(port.port) => *last = port.port,
                _ => ranges.push((key, port.port, port.port)),
            }
        };
        if places.is_empty() {
            add(None);
        }
        for place in places {
            if place.port() == port.port { add(Some(place.ip())) } else { others.push(format!("{place}->{port}")) }
        }
    }
    let ranges = ranges.into_iter().map(|((address, protocol), first, last)| {
        let numbers = if first == last { first.to_string() } else { format!("{first}-{last}") };
        match address {
            Some(IpAddr::V6(address)) => format!("[{address}]:{numbers}->{numbers}/{protocol}"),
            Some(address) => format!("{address}:{numbers}->{numbers}/{protocol}"),
            None => format!("{numbers}/{protocol}"),
        }
    });
    ranges.chain(others).collect::<Vec<_>>().join(", ")
}

/// `NetworkSettings.Ports` of `inspect`.
pub fn object(reached: &Reached) -> Value {
    // A port on a routed bridge has no port of the host.
    let host_port = |place: &SocketAddr| if place.port() == 0 { String::new() } else { place.port().to_string() };
    let binding = |place: &SocketAddr| json!({"HostIp": place.ip().to_string(), "HostPort": host_port(place)});
    let bindings = |places: &Vec<SocketAddr>| if places.is_empty() { Value::Null } else { places.iter().map(binding).collect() };
    reached.iter().map(|(port, places)| (port.to_string(), bindings(places))).collect()
}

/// `HostConfig.PortBindings` of `inspect`: what was asked for.
pub fn bindings(container: &v1::ContainerView) -> Value {
    let mut asked: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for publication in container.publications.iter().filter_map(|publication| ports::from_wire(publication).ok()) {
        let address = publication.address.map(|address| address.to_string()).unwrap_or_default();
        let host = publication.host.map(|range| range.to_string()).unwrap_or_default();
        asked.entry(publication.container.to_string()).or_default().push(json!({"HostIp": address, "HostPort": host}));
    }
    json!(asked)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn published(ports: &[(&str, u16, &str)], exposed: &[&str]) -> Reached {
        let port = |(address, port, container): &(&str, u16, &str)| v1::PublishedPort {
            address: address.parse().map(convert::ip_bytes).unwrap_or_default(),
            port: (*port).into(),
            container_port: (*container).to_owned(),
        };
        reached(&v1::ContainerView {
            published_ports: ports.iter().map(port).collect(),
            exposed_ports: exposed.iter().map(|port| (*port).to_owned()).collect(),
            ..Default::default()
        })
    }

    #[test]
    fn ports_are_listed_as_in_docker() {
        for (ports, exposed, expected) in [
            (&[][..], &[][..], ""),
            (&[], &["443/tcp", "80/tcp", "81/tcp"], "80-81/tcp, 443/tcp"),
            (&[("", 8080, "80/tcp")], &["80/tcp"], "0.0.0.0:8080->80/tcp, [::]:8080->80/tcp"),
            (&[("127.0.0.1", 80, "80/tcp"), ("127.0.0.1", 81, "81/tcp")], &[], "127.0.0.1:80-81->80-81/tcp"),
            (&[("127.0.0.1", 53, "53/udp"), ("127.0.0.1", 54, "54/tcp")], &[], "127.0.0.1:53->53/udp, 127.0.0.1:54->54/tcp"),
        ] {
            assert_eq!(text(&published(ports, exposed)), expected);
        }
    }

    #[test]
    fn inspect_has_an_object_for_each_place() {
        let ports = published(&[("", 8080, "80/tcp")], &["80/tcp", "443/tcp"]);
        let place = |address: &str| json!({"HostIp": address, "HostPort": "8080"});
        assert_eq!(object(&ports), json!({"80/tcp": [place("0.0.0.0"), place("::")], "443/tcp": null}));
        assert_eq!(object(&published(&[("::", 0, "80/tcp")], &[])), json!({"80/tcp": [{"HostIp": "::", "HostPort": ""}]}));
    }
}
