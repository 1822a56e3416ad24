//! Who may have a fixed address, and how it passes from task to task.

use bytes::Bytes;
use rcon_proto::v1::{self, ServiceChange, TaskState, op::Op};
use rcon_types::FailureKind;

use super::{NETWORK, assign, attach, create, desire, releases::member, report, spec, world};
use crate::operations::{World, endpoint, id};

fn ip(last: u8) -> Bytes {
    vec![10, 9, 0, last].into()
}

fn attached(mut spec: v1::ServiceSpec, ipv4: Bytes, mac: &[u8]) -> v1::ServiceSpec {
    let task = spec.task.as_mut().unwrap();
    attach(task, &mut Vec::new());
    let attachment = &mut task.container.as_mut().unwrap().networks[0];
    (attachment.ipv4, attachment.mac) = (ipv4, mac.to_vec().into());
    spec
}

fn fixed(name: &str, last: u8) -> v1::ServiceSpec {
    attached(spec(name, |_, _| {}), ip(last), &[])
}

fn container(number: u8, ipv4: Bytes) -> Op {
    Op::CreateEndpoint(v1::Endpoint { ipv4, ..endpoint(number, NETWORK, 2, &format!("c{number}")) })
}

#[test]
fn a_fixed_address_is_checked_and_reserved_from_its_specification_to_its_rollback() {
    let mut world = world();
    for last in [0, 1, 7, 9] {
        assert_eq!(world.refuse(create(1, fixed("dns", last))).kind, FailureKind::InvalidArgument, "{last}");
    }
    world.run([create(1, fixed("dns", 2))]);
    assert_eq!(world.service(1).addresses[0].ipv4, ip(3));
    world.run([world.change(1, ServiceChange::Update, Some(fixed("dns", 4)))]);
    world.apply([container(50, ip(5))]).unwrap();
    for (last, holder) in [(3, "the VIP of service `dns`"), (4, "service `dns`"), (5, "container `c50`")] {
        let dnsrr = Some(v1::EndpointSpec { mode: v1::EndpointMode::Dnsrr.into(), ..Default::default() });
        let message = world.refuse(create(2, v1::ServiceSpec { endpoint: dnsrr, ..fixed("other", last) })).message;
        assert!(message.ends_with(&format!("is in use by {holder}")), "{message}");
    }
    assert_eq!(world.refuse(container(51, ip(2))).message, "address 10.9.0.2 is reserved for service `dns`");
    world.apply([container(51, Bytes::new())]).unwrap();
    assert_eq!(world.refuse(container(52, Bytes::new())).kind, FailureKind::ResourceExhausted);
    world.run([world.change(1, ServiceChange::Rollback, None)]);
    world.run([world.new_task(10, 1), assign(10, 2)]);
    assert!(world.state.endpoints().any(|(_, endpoint)| endpoint.task_id == id(10) && endpoint.ipv4 == ip(2)));
}

#[test]
fn a_release_keeps_its_vips_off_its_fixed_addresses_and_may_swap_those() {
    let mut world = world();
    let deploy = |world: &World, addresses: [u8; 2]| {
        world.commit(world.deploy([1, 2].into_iter().zip(addresses).map(|(number, last)| attached(member(number, "app"), ip(last), &[]))))
    };
    let vips = |world: &World| [1, 2].map(|number| world.service(number).addresses[0].ipv4[3]);
    world.run([deploy(&world, [3, 2])]);
    assert_eq!(vips(&world), [4, 5]);
    world.run([world.new_task(10, 1), assign(10, 2)]);
    world.run([deploy(&world, [2, 3])]);
    let twice = deploy(&world, [2, 2]);
    assert_eq!(world.refuse(twice).kind, FailureKind::AlreadyExists);
    world.run([deploy(&world, [5, 3])]);
    assert_eq!(vips(&world), [4, 6]);
}

#[test]
fn a_replacement_waits_for_a_fixed_address_unless_its_holder_was_given_up() {
    const MAC: [u8; 6] = [2, 0, 0, 0, 0, 1];
    let mut world = world();
    let holders = |world: &World| {
        let both = world.state.endpoints().filter(|(_, endpoint)| endpoint.ipv4 == ip(2) && endpoint.mac[..] == MAC);
        both.map(|(_, endpoint)| endpoint.task_id[0]).collect::<Vec<_>>()
    };
    world.run([create(1, attached(spec("dns", |_, _| {}), ip(2), &MAC))]);
    assert_eq!(world.refuse(create(2, attached(spec("other", |_, _| {}), Bytes::new(), &MAC))).kind, FailureKind::AlreadyExists);
    world.run([world.new_task(10, 1), assign(10, 3)]);
    world.run([desire(10, TaskState::Shutdown), world.new_task(11, 1), assign(11, 2)]);
    let error = &world.task(11).unwrap().status.as_ref().unwrap().error;
    assert!(error.starts_with("waiting for `dns.1.") && error.ends_with("release address 10.9.0.2"), "{error}");
    world.run([report(10, 3, TaskState::Shutdown), assign(11, 2)]);
    assert_eq!(holders(&world), [11]);

    world
        .apply([Op::SetNodeState(v1::SetNodeState { node_id: id(2), state: v1::NodeState::Down.into(), message: String::new() })])
        .unwrap();
    world.run([world.new_task(12, 1), assign(12, 3)]);
    assert_eq!(holders(&world), [11]);
    world.run([desire(11, TaskState::Shutdown), assign(12, 3)]);
    assert_eq!(holders(&world), [12]);
    world.run([report(11, 2, TaskState::Shutdown)]);
    assert_eq!(holders(&world), [12]);
}
