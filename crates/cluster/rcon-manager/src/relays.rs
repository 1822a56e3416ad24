//! What an operator may set of relays: which nodes serve, and on which port. Pure.

use rcon_proto::{
    cluster_ports::ClusterPort,
    relays::{self, MAX_RELAYS},
    v1,
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};

/// Refuses to choose a node that cannot serve as a relay.
pub(crate) fn check_node(state: &State, id: NodeId, node: &v1::Node) -> Result<(), Failure> {
    let name = hostname(node);
    if node.is_behind_nat() {
        let hint = "choose a node that all others reach; behind a router that forwards the cluster's ports, join with --advertise-addr";
        return Err(refused(format!("node `{name}` is behind NAT, so other nodes cannot reach it as a relay")).hint(hint));
    }
    if state.nodes().filter(|(_, other)| other.relay).count() >= MAX_RELAYS {
        return Err(
            refused(format!("a cluster has at most {MAX_RELAYS} relays")).hint("`rconctl node update --relay=false NODE` removes one")
        );
    }
    state.cluster().map_or(Ok(()), |cluster| check_ports_of_node(state, cluster, id, node))
}

/// Refuses a relay port that is in use for something else on a node that would serve on it. The state refuses those of overlays.
pub(crate) fn check_port(state: &State, cluster: &v1::Cluster) -> Result<(), Failure> {
    let managers = state.managers().filter(|_| relays::managers_port(cluster) != 0);
    state.relay_candidates().chain(managers).try_for_each(|(id, node)| check_ports_of_node(state, cluster, id, node))
}

/// Refuses routes beside relays that have port 443 for themselves.
pub(crate) fn check_sharing(cluster: &v1::Cluster) -> Result<(), Failure> {
    if cluster.relay_port != HTTPS_PORT || cluster.shares_relay_port {
        return Ok(());
    }
    let hint = "`rconctl swarm update --relay-port 443` shares it with routes and the control plane; or choose another port";
    Err(refused("routes need port 443/tcp, which the relays use".to_owned()).hint(hint))
}

/// Whether the managers' relay port is also that of a route.
pub(crate) fn is_shared_with_routes(state: &State) -> bool {
    state.cluster().is_some_and(|cluster| relays::managers_port(cluster) == HTTPS_PORT) && state.routes().next().is_some()
}

/// Refuses to close the only port at which a worker reaches the managers. One that is down counts too: it could not come back.
pub(crate) fn check_no_worker_is_cut_off(state: &State, old: &v1::Cluster, new: &v1::Cluster) -> Result<(), Failure> {
    const MAX_NAMES: usize = 5;
    let port = relays::managers_port(old);
    let depends = |described: &&v1::NodeDescription| port != 0 && port != relays::managers_port(new) && described.only_port == port;
    let workers = state.nodes().filter_map(|(_, node)| node.description.as_ref()).filter(depends);
    let mut names: Vec<String> = workers.map(|worker| format!("`{}`", worker.hostname)).collect();
    if names.is_empty() {
        return Ok(());
    }
    names.sort_unstable();
    if names.len() > MAX_NAMES {
        let more = names.drain(MAX_NAMES..).count();
        names.push(format!("and {more} more"));
    }
    let message =
        format!("moving the relay port would cut off the workers that reach the managers only at port {port}: {}", names.join(", "));
    Err(refused(message).hint("let their firewalls pass the new port, then repeat the command with --force"))
}

/// What a move of the relay port to `port` means for hosts that may use only one port. `state` is from before the move.
pub(crate) fn port_warning(state: &State, port: u32) -> Option<String> {
    let old = relays::managers_port(state.cluster()?);
    let has_workers = state.nodes().any(|(_, node)| node.role() == v1::Role::Worker);
    (old != 0 && old != port && has_workers).then(|| {
        format!("a worker that may use only port {old} loses its relays now, and goes down when its session ends; `rconctl swarm update --relay-port {old}` undoes that")
    })
}

const HTTPS_PORT: u32 = 443;

/// Refuses an overlay port that would move the default port of relays while they are in use: firewalls are open for the old one.
pub(crate) fn check_port_stays(state: &State, old: &v1::Cluster, new: &v1::Cluster) -> Result<(), Failure> {
    let (from, to) = (relays::port(old), relays::port(new));
    if from == to || !state.needs_relays() {
        return Ok(());
    }
    let failure = refused(format!("this would move the relays, which are in use, from port {from} to {to}"));
    Err(failure.hint("give their port with --relay-port in the same command"))
}

/// The relays' port, if `spec` newly publishes it in the routing mesh. The default port is free for services until a node needs relays. In
/// `host` mode a relay refuses the port itself, and the other nodes may publish it.
pub(crate) fn port_published_by(state: &State, spec: &v1::ServiceSpec) -> Option<ClusterPort> {
    let cluster = state.cluster().filter(|cluster| cluster.relay_port != 0 || state.needs_relays())?;
    let stored = state.service_named(&spec.name).map_or(&[][..], |service| &service.ports);
    let asked = spec.endpoint.as_ref().map_or(&[][..], |endpoint| &endpoint.ports);
    let has = |ports: &[v1::ServicePort], own: ClusterPort| ports.iter().any(|port| is_in_mesh(port) && own.is_published_by(port));
    ports(cluster).find(|own| has(asked, *own) && !has(stored, *own))
}

/// Refuses a relay port that is the control port of `node`.
pub(crate) fn check_control_port(cluster: &v1::Cluster, node: &v1::Node) -> Result<(), Failure> {
    let taken = ClusterPort::of_node(node, cluster.data_path_port, cluster.encrypted_port);
    let is_control_port = |own: &ClusterPort| taken.contains(&ClusterPort::Control(own.key().1));
    let Some(own) = ports(cluster).find(is_control_port) else { return Ok(()) };
    Err(refused(format!("port {own} is the control port of node `{}`", hostname(node))).hint(OTHER_PORT))
}

const OTHER_PORT: &str = "give the relays another port with --relay-port";

fn check_ports_of_node(state: &State, cluster: &v1::Cluster, id: NodeId, node: &v1::Node) -> Result<(), Failure> {
    check_control_port(cluster, node)?;
    for (_, service) in state.services() {
        let runs_here = || state.tasks_of_node(id).any(|(_, task)| task.service_id == service.id && task.is_active());
        let publishes = |own: &ClusterPort| service.ports.iter().any(|port| own.is_published_by(port) && (is_in_mesh(port) || runs_here()));
        if let Some(own) = ports(cluster).find(publishes) {
            let name = service.spec.as_ref().map_or("", |spec| &spec.name);
            return Err(refused(format!("port {own} is published by service `{name}` on node `{}`", hostname(node))).hint(OTHER_PORT));
        }
    }
    Ok(())
}

fn ports(cluster: &v1::Cluster) -> impl Iterator<Item = ClusterPort> {
    u16::try_from(relays::port(cluster)).into_iter().flat_map(ClusterPort::of_relay)
}

fn is_in_mesh(port: &v1::ServicePort) -> bool {
    port.mode() == v1::PublishMode::Ingress
}

fn hostname(node: &v1::Node) -> &str {
    node.description.as_ref().map_or("", |described| &described.hostname)
}

fn refused(message: String) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, message)
}

#[cfg(test)]
mod tests {
    use rcon_proto::{convert, v1::op::Op};
    use rcon_types::Role;

    use super::*;
    use crate::{
        assignments::assignments,
        fixture::{Fixture, description, service_spec},
    };

    fn describe(fixture: &mut Fixture, node: NodeId, description: v1::NodeDescription) {
        fixture.apply(vec![Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(node), description: Some(description) })]);
    }

    fn add_node_behind_nat(fixture: &mut Fixture, number: u8) -> NodeId {
        let id = fixture.add_node(number, Role::Worker);
        describe(fixture, id, v1::NodeDescription { behind_nat: true, needs_relay: true, ..description(number) });
        id
    }

    fn choose(fixture: &mut Fixture, id: NodeId) -> Result<(), Failure> {
        let node = fixture.state.node(id).unwrap().clone();
        check_node(&fixture.state, id, &node)?;
        fixture.apply(vec![Op::UpdateNodeSpec(v1::Node { relay: true, ..node })]);
        Ok(())
    }

    /// The relays that a node is told of, and how many members.
    fn told(fixture: &Fixture, node: NodeId) -> Option<(Vec<String>, usize)> {
        let relays = assignments(&fixture.state, node).unwrap().relays?;
        Some((relays.nodes.into_iter().map(|relay| relay.hostname).collect(), relays.members.len()))
    }

    fn port_refusal(fixture: &Fixture, relay_port: u32) -> Option<String> {
        check_port(&fixture.state, &v1::Cluster { relay_port, ..fixture.state.cluster().unwrap().clone() })
            .err()
            .map(|failure| failure.message)
    }

    #[test]
    fn relays_are_the_chosen_nodes_or_the_managers_and_only_while_a_node_needs_them() {
        let mut fixture = Fixture::new();
        let (manager, public) = (fixture.founded.node_id, fixture.add_node(2, Role::Worker));
        assert_eq!(told(&fixture, manager), None);
        let hidden = add_node_behind_nat(&mut fixture, 3);
        assert_eq!([manager, hidden].map(|node| told(&fixture, node)), [3, 0].map(|members| Some((vec!["h1".to_owned()], members))));
        choose(&mut fixture, public).unwrap();
        assert_eq!([public, manager].map(|node| told(&fixture, node)), [3, 0].map(|members| Some((vec!["h2".to_owned()], members))));

        let restored = State::from_snapshot(fixture.state.snapshot()).unwrap();
        assert_eq!(restored.relays_known_to(public), fixture.state.relays_known_to(public));
        describe(&mut fixture, public, v1::NodeDescription { behind_nat: true, ..description(2) });
        assert_eq!(told(&fixture, hidden), Some((vec!["h1".to_owned()], 0)), "a chosen node has moved behind NAT");
        fixture.apply(vec![Op::RemoveNode(convert::id_bytes(hidden))]);
        assert_eq!(told(&fixture, manager), None);
    }

    #[test]
    fn a_node_behind_nat_and_a_ninth_are_refused() {
        let mut fixture = Fixture::new();
        let hidden = add_node_behind_nat(&mut fixture, 2);
        assert!(choose(&mut fixture, hidden).unwrap_err().message.starts_with("node `h2` is behind NAT"));
        let nodes: Vec<NodeId> = (10..19).map(|number| fixture.add_node(number, Role::Worker)).collect();
        assert_eq!(nodes.into_iter().filter(|id| choose(&mut fixture, *id).is_ok()).count(), MAX_RELAYS);
    }

    #[test]
    fn the_relay_port_is_not_one_that_a_relay_has_for_something_else() {
        let mut fixture = Fixture::new();
        let worker = fixture.add_node(2, Role::Worker);
        fixture.add_service("web", &[], Some(80));
        let mut proxy = service_spec("proxy", &[], Some(443));
        proxy.endpoint.as_mut().unwrap().ports[0].mode = v1::PublishMode::Host.into();
        let (proxy, manager) = (fixture.create_service(proxy), fixture.founded.node_id);
        fixture.set_state(manager, v1::NodeState::Ready);
        fixture.set_state(manager, v1::NodeState::Ready);
        fixture.run_task(proxy, 1, manager);
        assert_eq!(port_refusal(&fixture, 2377).unwrap(), "port 2377/tcp is the control port of node `h1`");
        assert_eq!(port_refusal(&fixture, 80).unwrap(), "port 80/tcp is published by service `web` on node `h1`");
        assert!(port_refusal(&fixture, 443).is_some());
        choose(&mut fixture, worker).unwrap();
        assert_eq!(port_refusal(&fixture, 443), None, "the proxy is not on the relay");
    }

    #[test]
    fn an_overlay_port_does_not_move_relays_that_are_in_use() {
        let mut fixture = Fixture::new();
        let refusal = |fixture: &Fixture, encrypted_port, relay_port| {
            let old = fixture.state.cluster().unwrap();
            let new = v1::Cluster { encrypted_port, relay_port, ..old.clone() };
            crate::services::cluster_ports::check_cluster(&fixture.state, old, &new).err().map(|failure| failure.message)
        };
        assert_eq!(refusal(&fixture, 51821, 0), None);
        add_node_behind_nat(&mut fixture, 2);
        assert!(refusal(&fixture, 51821, 0).unwrap().ends_with("from port 51821 to 51822"));
        assert_eq!([refusal(&fixture, 51821, 51822), refusal(&fixture, 5000, 0)], [None, None]);
    }

    #[test]
    fn a_service_cannot_take_the_port_once_relays_are_needed() {
        let mut fixture = Fixture::new();
        let spec = service_spec("web", &[], Some(51821));
        assert_eq!(port_published_by(&fixture.state, &spec), None);
        add_node_behind_nat(&mut fixture, 2);
        assert_eq!(port_published_by(&fixture.state, &spec).unwrap().refusal().message, "the cluster uses port 51821/tcp for relays");
        fixture.create_service(spec.clone());
        assert_eq!(port_published_by(&fixture.state, &spec), None, "one that has the port stays changeable");
    }
}
