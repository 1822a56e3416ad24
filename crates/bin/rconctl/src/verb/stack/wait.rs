//! The end of a deploy or a rollback: waits for the services, and says where the stack answers.

use std::{
    net::{IpAddr, SocketAddr},
    process::ExitCode,
};

use rcon_proto::{convert, v1};

use super::label_filter;
use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::{Outcome, Report},
    verb::service::{
        client,
        wait::{WaitFlags, interruptible, urls},
    },
};

/// The most ports of one service that are listed.
const LISTED_PORTS: usize = 8;
/// The exit code of a wait that Ctrl-C has ended.
const INTERRUPTED: u8 = 130;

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
    let flags = WaitFlags::waiting(quiet).ending_at_crash_loop(ends_at_crash_loop).without_urls();
    let code = Box::pin(flags.until_converged(agent, unsettled)).await?;
    if code == ExitCode::from(INTERRUPTED) {
        return Ok(code);
    }
    let listing = async {
        if let Err(report) = list(agent, stack, code == ExitCode::SUCCESS, quiet).await {
            warnings(&[format!("could not list the stack's addresses: {}; `rconctl route ls` shows its routes", report.summary())]);
        }
        Ok(code)
    };
    interruptible("Use `rconctl route ls` to check the routes.", Box::pin(listing)).await
}

async fn list(agent: &Agent, stack: &str, has_converged: bool, quiet: bool) -> Result<(), Report> {
    let services = client::list(agent, vec![label_filter(stack)]).await?;
    if !quiet && services.iter().flat_map(|view| &view.service).any(|service| !service.ports.is_empty()) {
        let node = answer(agent.control().inspect_node(v1::NodeReference { node: "self".to_owned() })).await?.node;
        let manager = node.and_then(|node| node.description?.control_address.parse::<SocketAddr>().ok()).map(|address| address.ip());
        for text in services.iter().flat_map(|view| port_lines(view, manager)) {
            line(text)?;
        }
    }
    Box::pin(urls::report(agent, &services, has_converged, quiet)).await
}

fn port_lines(view: &v1::ServiceView, manager: Option<IpAddr>) -> Vec<String> {
    let name = client::name(view);
    let ports = view.service.as_ref().map_or(&[][..], |service| &service.ports);
    let problem = if view.running_tasks == 0 { ", which has no running task" } else { "" };
    let mut lines: Vec<String> =
        ports.iter().take(LISTED_PORTS).map(|port| format!("{}: published by {name}{problem}", address(port, manager))).collect();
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
