//! Published ports as messages.

use rcon_netplan::PublishedPort;
use rcon_networking::attachments::Notes;
use rcon_proto::{convert, ports, v1};
use rcon_types::{ContainerPort, Failure, FailureKind, Publication};

use crate::limits;

/// What a new container is to publish, and what it exposes beside its image's ports.
///
/// # Errors
/// When a part of it makes no sense, or it is too much.
pub fn requested(publications: &[v1::PortPublication], exposed: &[String]) -> Result<(Vec<Publication>, Vec<ContainerPort>), Failure> {
    if publications.len().max(exposed.len()) > limits::PORTS_A_CONTAINER {
        let most = limits::PORTS_A_CONTAINER;
        return Err(Failure::new(FailureKind::InvalidArgument, format!("a container publishes and exposes at most {most} ports")));
    }
    let publications = publications.iter().map(ports::from_wire).collect::<Result<_, _>>();
    let publications = publications.map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
    let exposed = exposed.iter().map(|text| text.parse()).collect::<Result<_, _>>();
    Ok((publications, exposed.map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?))
}

/// Adds what a container asked for, and what it has while it runs.
pub fn show(view: &mut v1::ContainerView, notes: &Notes, of_image: &[String], published: &[PublishedPort]) {
    view.publications = notes.publications.iter().map(ports::to_wire).collect();
    view.publish_all = notes.publish_all;
    view.exposed_ports = notes.exposed(of_image).iter().map(ToString::to_string).collect();
    let port = |port: &PublishedPort| v1::PublishedPort {
        address: port.address.map(convert::ip_bytes).unwrap_or_default(),
        port: port.port.into(),
        container_port: ContainerPort { port: port.container_port, protocol: port.protocol }.to_string(),
    };
    view.published_ports = published.iter().map(port).collect();
}
