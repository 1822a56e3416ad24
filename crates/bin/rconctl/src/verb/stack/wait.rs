//! The end of a deploy or a rollback: waits for the services, and says where the stack answers.

use std::net::{IpAddr, SocketAddr};

use rcon_proto::{convert, v1};

use super::label_filter;
use crate::{
    connect::{Agent, answer},
    output::line,
    report::{Outcome, Report},
    verb::service::{client, state, wait::WaitFlags},
};

/// The most ports of one service that are listed.
const LISTED_PORTS: usize = 8;

/// How a command waits.
#[derive(Clone, Copy)]
pub struct Waiting {
    /// Only warnings and errors are printed.
    pub quiet: bool,
    /// A service that keeps crashing fails the command.
    pub ends_at_crash_loop: bool,
}

/// Waits for `unsettled`, and then lists the published ports and routes of the whole stack. Only the wait decides the exit code.
pub async fn until_served(agent: &Agent, stack: &str, unsettled: Vec<v1::ServiceView>, waiting: Waiting) -> Outcome {
    let Waiting { quiet, ends_at_crash_loop } = waiting;
    let flags = WaitFlags::waiting(quiet).ending_at_crash_loop(ends_at_crash_loop);
    Box::pin(flags.until_served(agent, &unsettled, Some(stack))).await
}

/// The services of a stack.
pub async fn services(agent: &Agent, stack: &str) -> Result<Vec<v1::ServiceView>, Report> {
    client::list(agent, vec![label_filter(stack)]).await
}

/// Prints the published ports of services, each with its problem.
pub async fn list_ports(agent: &Agent, services: &[v1::ServiceView]) -> Result<(), Report> {
    let publishing: Vec<_> = services.iter().filter(|view| view.service.iter().any(|service| !service.ports.is_empty())).collect();
    if publishing.is_empty() {
        return Ok(());
    }
    let node = answer(agent.control().inspect_node(v1::NodeReference { node: "self".to_owned() })).await?.node;
    let manager = node.and_then(|node| node.description?.control_address.parse::<SocketAddr>().ok()).map(|address| address.ip());
    for view in publishing {
        let request = v1::ListTasksRequest { services: vec![client::id(view)], ..Default::default() };
        let tasks = if view.suspect_tasks > 0 { client::tasks(agent, request).await? } else { Vec::new() };
        for text in port_lines(view, &state::closed_ports(&tasks), manager) {
            line(text)?;
        }
    }
    Ok(())
}

/// `closed` has a port once for each task that does not listen on it.
fn port_lines(view: &v1::ServiceView, closed: &[u32], manager: Option<IpAddr>) -> Vec<String> {
    let (name, running) = (client::name(view), view.running_tasks);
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
