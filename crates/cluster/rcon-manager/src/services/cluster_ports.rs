//! Keeps the ports of services and those of the cluster apart, whichever changes. Pure.

use rcon_proto::{cluster_ports::ClusterPort, v1};
use rcon_state::State;
use rcon_types::{Failure, FailureKind};

/// The port of routes that the relays cannot share, as it has no TLS.
const HTTP_PORT: u32 = 80;

/// Refuses a specification that publishes a port which the cluster uses on every node. A node refuses a control port of its own itself.
pub(super) fn check_service(state: &State, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let Some(cluster) = state.cluster() else { return Ok(()) };
    if !spec.routes.is_empty() && cluster.relay_port == HTTP_PORT {
        let message = format!("routes need port {}/tcp, which the relays use", cluster.relay_port);
        let failure = Failure::new(FailureKind::FailedPrecondition, message).in_field("--route");
        return Err(failure.hint("move them with `rconctl swarm update --relay-port PORT`"));
    }
    if !spec.routes.is_empty() {
        crate::relays::check_sharing(cluster).map_err(|failure| failure.in_field("--route"))?;
    }
    let mut of_nodes = state.nodes().map(|(_, node)| ClusterPort::of_node(node, cluster.data_path_port, cluster.encrypted_port));
    let mut taken = of_nodes.next().unwrap_or_default();
    taken.retain(|own| spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports).any(|port| own.is_published_by(port)));
    // An earlier release may have stored such a service, which must remain changeable.
    let stored = state.service_named(&spec.name);
    taken.retain(|own| !stored.iter().flat_map(|service| &service.ports).any(|port| own.is_published_by(port)));
    if !taken.is_empty() {
        of_nodes.for_each(|ports| taken.retain(|port| ports.contains(port)));
    }
    let Some(port) = taken.first().copied().or_else(|| crate::relays::port_published_by(state, spec)) else { return Ok(()) };
    Err(Failure { kind: FailureKind::InvalidArgument, ..port.refusal() }.in_field("--publish"))
}

/// Names the ports of the cluster that a service from an older release still publishes, with the remedy.
pub(super) fn warnings(state: &State, spec: &v1::ServiceSpec) -> Vec<String> {
    let Some((cluster, (_, node))) = state.cluster().zip(state.nodes().next()) else { return Vec::new() };
    let is_published = |own: &ClusterPort| spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports).any(|port| own.is_published_by(port));
    let warning = |port: ClusterPort| {
        let Failure { message, hint, .. } = port.refusal();
        format!("{message}, so nodes that need it do not publish it for this service; {}", hint.unwrap_or_default())
    };
    ClusterPort::of_node(node, cluster.data_path_port, cluster.encrypted_port).into_iter().filter(is_published).map(warning).collect()
}

/// Refuses to move a port of the cluster to one that a service publishes.
pub fn check_cluster(state: &State, old: &v1::Cluster, new: &v1::Cluster) -> Result<(), Failure> {
    if (new.relay_port, new.shares_relay_port) != (old.relay_port, old.shares_relay_port) {
        crate::relays::check_port(state, new)?;
        if let Some((_, route)) = state.routes().next().filter(|_| new.relay_port == HTTP_PORT) {
            let message = format!("port {}/tcp is in use by routes, such as {}", new.relay_port, route.location());
            return Err(Failure::new(FailureKind::FailedPrecondition, message).hint("choose another port"));
        }
        if state.routes().next().is_some() {
            crate::relays::check_sharing(new)?;
        }
    } else {
        crate::relays::check_port_stays(state, old, new)?;
    }
    let ports = |cluster: &v1::Cluster| ClusterPort::of_node(&v1::Node::default(), cluster.data_path_port, cluster.encrypted_port);
    for moved in ports(new).into_iter().filter(|port| !ports(old).contains(port)) {
        let publishes = |service: &&v1::Service| service.ports.iter().any(|port| moved.is_published_by(port));
        if let Some(spec) = state.services().map(|(_, service)| service).find(publishes).and_then(|service| service.spec.as_ref()) {
            let failure = Failure::new(FailureKind::FailedPrecondition, format!("port {moved} is published by service `{}`", spec.name));
            return Err(failure.hint("choose another port"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Fixture, service_spec};

    fn publishing(port: u32, protocol: &str, mode: v1::PublishMode) -> v1::ServiceSpec {
        let mut spec = service_spec("vpn", &[], Some(port));
        let port = &mut spec.endpoint.as_mut().unwrap().ports[0];
        (port.protocol, port.mode) = (protocol.to_owned(), mode.into());
        spec
    }

    #[test]
    fn a_service_cannot_publish_a_port_of_the_cluster_in_either_mode() {
        let state = Fixture::new().state;
        for mode in [v1::PublishMode::Ingress, v1::PublishMode::Host] {
            for (port, protocol) in [(2377, "udp"), (4789, "udp"), (2377, "tcp")] {
                let message = check_service(&state, &publishing(port, protocol, mode)).unwrap_err().message;
                assert!(message.starts_with(&format!("--publish: the cluster uses port {port}/{protocol} for ")), "{message}");
            }
            for (port, protocol) in [(4789, "tcp"), (51820, "udp")] {
                assert_eq!(check_service(&state, &publishing(port, protocol, mode)), Ok(()));
            }
        }
    }

    #[test]
    fn a_service_that_was_stored_with_a_port_of_the_cluster_can_be_changed() {
        let mut fixture = Fixture::new();
        let stored = publishing(2377, "udp", v1::PublishMode::Host);
        fixture.create_service(stored.clone());
        assert!(warnings(&fixture.state, &stored).concat().ends_with("`rconctl swarm update --encrypted-port PORT`"));
        assert!(warnings(&fixture.state, &publishing(4789, "tcp", v1::PublishMode::Host)).is_empty());
        assert_eq!(check_service(&fixture.state, &v1::ServiceSpec { replicas: Some(0), ..stored }), Ok(()));
        assert!(check_service(&fixture.state, &publishing(4789, "udp", v1::PublishMode::Host)).is_err());
    }

    #[test]
    fn the_relays_share_only_the_https_port_with_routes() {
        let mut fixture = Fixture::new();
        let routes = vec![rcon_proto::routes::parse("a.org:80").unwrap()];
        fixture.create_service(v1::ServiceSpec { routes, ..service_spec("web", &[], None) });
        let old = fixture.state.cluster().unwrap();
        let message = check_cluster(&fixture.state, old, &v1::Cluster { relay_port: 80, ..old.clone() }).unwrap_err().message;
        assert_eq!(message, "port 80/tcp is in use by routes, such as a.org");
        assert_eq!(check_cluster(&fixture.state, old, &v1::Cluster { relay_port: 443, shares_relay_port: true, ..old.clone() }), Ok(()));
    }

    #[test]
    fn the_cluster_cannot_move_to_a_port_of_a_service() {
        let mut fixture = Fixture::new();
        fixture.create_service(publishing(5000, "udp", v1::PublishMode::Ingress));
        let old = fixture.state.cluster().unwrap();
        let moved = |encrypted_port| check_cluster(&fixture.state, old, &v1::Cluster { encrypted_port, ..old.clone() });
        assert_eq!(moved(5000).unwrap_err().message, "port 5000/udp is published by service `vpn`");
        assert_eq!(moved(5001), Ok(()));
    }
}
