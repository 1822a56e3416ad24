//! Which ports of a service obey the firewalls of the nodes.

use rcon_proto::{
    services::STACK_LABEL,
    v1::{self, PublishMode, ServiceChange, VerdictState, op::Op},
};
use rcon_state::State;

use super::{create, port, spec, world};
use crate::operations::World;

fn web(ports: &[v1::ServicePort]) -> v1::ServiceSpec {
    spec("web", |_, own| own.extend_from_slice(ports))
}

/// The numbers of the ports that obey, which the service and its template agree on.
fn firewalled(world: &World) -> Vec<u32> {
    let service = world.service(1);
    let template = world.state.templates().find(|template| template.id == service.template_id).unwrap();
    assert_eq!(template.firewalled_ports, service.firewalled_ports);
    service.firewalled_ports.iter().map(|port| port.published).collect()
}

/// A cluster at level 8 whose service was created at level 7.
fn upgraded_with(spec: v1::ServiceSpec) -> World {
    let mut world = world();
    let mut snapshot = world.state.snapshot();
    snapshot.cluster.as_mut().unwrap().feature_level = 7;
    world.state = State::from_snapshot(snapshot).unwrap();
    world.run([create(1, spec)]);
    let cluster = v1::Cluster { feature_level: 8, ..world.state.cluster().unwrap().clone() };
    world.apply([Op::PutCluster(cluster)]).unwrap();
    world
}

#[test]
fn a_port_from_before_level_8_is_exempt_until_it_is_removed_or_reaches_further() {
    let on_host = v1::ServicePort { mode: PublishMode::Host.into(), ..port(81, 80) };
    let on_loopback = v1::ServicePort { address: vec![127, 0, 0, 1].into(), ..port(82, 80) };
    let mut world = upgraded_with(web(&[port(80, 80), on_host.clone(), on_loopback, port(0, 90)]));
    assert!(firewalled(&world).is_empty());

    for (ports, expected) in [
        (vec![port(80, 8000), on_host, port(82, 80), port(0, 90), port(83, 80)], &[82, 83][..]),
        (vec![port(80, 8000), port(81, 80), port(83, 80)], &[81, 83]),
        (vec![port(83, 80)], &[83]),
    ] {
        world.run([world.change(1, ServiceChange::Update, Some(web(&ports)))]);
        assert_eq!(firewalled(&world), expected);
        world.apply([world.judge(1, VerdictState::Serving)]).unwrap();
    }
    world.run([world.change(1, ServiceChange::Rollback, None)]);
    assert_eq!(firewalled(&world), [80, 81, 83]);
}

#[test]
fn the_rollback_of_a_stack_keeps_an_exemption() {
    let of_stack = |target| v1::ServiceSpec { labels: [(STACK_LABEL.into(), "shop".into())].into(), ..web(&[port(80, target)]) };
    let mut world = upgraded_with(of_stack(80));
    world.run([world.commit(world.deploy([of_stack(8000)]))]);
    world.run([world.commit(world.rollback_to(1))]);
    assert_eq!(world.service(1).ports, [port(80, 80)]);
    assert!(firewalled(&world).is_empty());
}
