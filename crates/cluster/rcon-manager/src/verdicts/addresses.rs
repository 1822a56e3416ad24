//! Where the published ports of a stack answer. Pure.

use std::net::IpAddr;

use rcon_proto::{convert, v1};

use super::observed;

/// The most ports of one service that are listed.
const LISTED_PORTS: usize = 8;

/// The published ports of a service, each with its problem. `closed` has a port once for each task that does not listen on it.
pub(super) fn port_lines(view: &v1::ServiceView, closed: &[u32], manager: Option<IpAddr>) -> Vec<String> {
    let (name, running) = (view.service.as_ref().map_or("", observed::name), view.running_tasks);
    let ports = view.service.as_ref().map_or(&[][..], |service| &service.ports);
    let problem = |port: &v1::ServicePort| match closed.iter().filter(|&&target| target == port.target && port.protocol == "tcp").count() {
        _ if running == 0 => ", which has no running task".to_owned(),
        0 => String::new(),
        count => format!(", but port {} is closed in {count} of {running} tasks", port.target),
    };
    let mut lines: Vec<String> =
        ports.iter().take(LISTED_PORTS).map(|port| format!("{}: published by {name}{}", address(port, manager), problem(port))).collect();
    if ports.len() > LISTED_PORTS {
        lines.push(format!("`rconctl service inspect --pretty {name}` lists all its {} ports", ports.len()));
    }
    lines
}

/// A URL where the container's port is a usual one of HTTP or HTTPS.
fn address(port: &v1::ServicePort, manager: Option<IpAddr>) -> String {
    let (number, protocol) = (port.published, port.protocol.as_str());
    let bound = convert::ip("address", &port.address).ok().flatten().filter(|address| !address.is_unspecified());
    let host = match (port.mode(), bound.or(manager)) {
        (v1::PublishMode::Host, _) if number == 0 => return format!("a free port for {}/{protocol} on each task's node", port.target),
        (v1::PublishMode::Host, _) => return format!("port {number}/{protocol} of each task's node"),
        (v1::PublishMode::Ingress, None) => return format!("port {number}/{protocol} of every node"),
        (v1::PublishMode::Ingress, Some(IpAddr::V4(address))) => address.to_string(),
        (v1::PublishMode::Ingress, Some(IpAddr::V6(address))) => format!("[{address}]"),
    };
    match (protocol, port.target) {
        ("tcp", 80 | 3000 | 8000 | 8080) => format!("http://{host}:{number}"),
        ("tcp", 443 | 8443) => format!("https://{host}:{number}"),
        _ => format!("{host}:{number}/{protocol}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_published_port_that_is_closed_says_so() {
        let ports = [80, 81].map(|target| v1::ServicePort { protocol: "tcp".to_owned(), target, ..Default::default() }).to_vec();
        let view = v1::ServiceView { service: Some(v1::Service { ports, ..Default::default() }), running_tasks: 3, ..Default::default() };
        let lines = port_lines(&view, &[81, 81], None);
        assert!(!lines[0].contains("closed") && lines[1].ends_with("port 81 is closed in 2 of 3 tasks"), "{lines:?}");
    }

    #[test]
    fn a_published_port_is_shown_as_a_client_would_reach_it() {
        let web = v1::ServicePort { protocol: "tcp".to_owned(), target: 80, published: 81, ..Default::default() };
        for (port, manager, expected) in [
            (web.clone(), "192.0.2.1", "http://192.0.2.1:81"),
            (v1::ServicePort { target: 5432, ..web.clone() }, "2001:db8::1", "[2001:db8::1]:81/tcp"),
            (v1::ServicePort { address: vec![127, 0, 0, 1].into(), ..web.clone() }, "192.0.2.1", "http://127.0.0.1:81"),
            (v1::ServicePort { mode: v1::PublishMode::Host.into(), ..web }, "192.0.2.1", "port 81/tcp of each task's node"),
        ] {
            assert_eq!(address(&port, manager.parse().ok()), expected);
        }
    }
}
