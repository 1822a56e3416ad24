//! The stacks of format 7: how their entries replay, and the releases that the migration makes of them.

use rcon_proto::{
    format::{CURRENT, PREVIOUS},
    v1::{self, ReleaseKind, ServiceChange, TaskState, op::Op},
};
use rcon_state::{State, last_served};
use rcon_types::FailureKind;

use super::{
    assign, create,
    releases::{member, with_route, with_secret},
    report, world,
};
use crate::operations::{World, id};

fn old_world() -> World {
    let mut world = world();
    let mut snapshot = world.state.snapshot();
    snapshot.cluster.as_mut().unwrap().feature_level = PREVIOUS;
    world.state = State::from_snapshot(snapshot).unwrap();
    world
}

fn migrate(world: &mut World) {
    let cluster = v1::Cluster { feature_level: CURRENT, ..world.state.cluster().unwrap().clone() };
    world.apply([Op::PutCluster(cluster)]).unwrap();
    assert!(world.state.snapshot().saved_stacks.is_empty());
}

fn saved(world: &World) -> v1::SavedStack {
    world.state.snapshot().saved_stacks.pop().unwrap_or_default()
}

fn save(world: &World, specs: &[v1::ServiceSpec], keep_services: bool) -> Op {
    let deploy =
        v1::StackDeploy { stack: "shop".into(), changed: specs.iter().map(|spec| spec.name.clone()).collect(), pruned: Vec::new() };
    Op::SaveStack(v1::SaveStack { deploy: Some(deploy), version: saved(world).version, keep_services })
}

/// As the client of format 7 has done it.
fn deploy(world: &mut World, specs: &[v1::ServiceSpec], keep_services: bool) {
    world.time_ms += 1_000;
    world.run([save(world, specs, keep_services)]);
    for spec in specs {
        let (number, exists): (u8, _) = (spec.name[1..].parse().unwrap(), world.state.service_by_name(&spec.name).is_some());
        world.run([if exists { world.change(number, ServiceChange::Update, Some(spec.clone())) } else { create(number, spec.clone()) }]);
    }
}

#[test]
fn an_old_rollback_swaps_the_saved_services_back_and_writes_no_new_field() {
    let mut world = old_world();
    world.run([Op::PutSecret(world.next_secret())]);
    let first = [with_route(with_secret(member(1, "v1"), 1), "a.test", 80), with_route(member(2, "v1"), "b.test", 80)];
    deploy(&mut world, &first, false);
    world.run([Op::PutSecret(world.next_secret())]);
    deploy(&mut world, &[member(1, "v2"), with_route(member(2, "v2"), "a.test", 80), member(3, "v2")], false);
    deploy(&mut world, &[member(1, "v3")], true);
    world.run([create(4, member(4, "v1"))]);
    assert_eq!(world.secret_versions(), [1, 2], "the saved stack keeps the first");

    let read = |number: u8| v1::SetServiceStatus { service_id: id(number), spec_version: world.service(number).spec_version, status: None };
    let restore = v1::RestoreStack { stack: "shop".into(), version: saved(&world).version, services: [3, 1, 2].map(read).into() };
    world.run([Op::RestoreStack(restore.clone())]);
    let specs = Vec::from_iter(world.state.services().filter_map(|(_, service)| service.spec.clone()));
    assert_eq!(specs, [first[0].clone(), first[1].clone(), member(4, "v1")], "a service that no deploy has added stays");
    assert_eq!(world.target(), (Some(member(1, "v3")), false, false));
    assert_eq!((saved(&world).history.len(), saved(&world).services.len(), world.state.stacks().count()), (4, 4, 0));
    assert_eq!(world.refuse(Op::RestoreStack(restore)).kind, FailureKind::Conflict);

    world.run([1, 2, 4].map(|number| Op::RemoveService(id(number))));
    assert_eq!((saved(&world), world.secret_versions()), (v1::SavedStack::default(), vec![2]));
}

#[test]
fn the_saved_services_become_the_release_that_a_rollback_returns_to() {
    for (deploys, skipped, numbers, target) in
        [(3, 0, vec![3, 2, 1], 2), (3, 1, vec![3, 2, 1], 1), (12, 10, vec![11, 10, 9, 8, 7, 6, 5, 4, 3, 1], 1)]
    {
        let mut world = old_world();
        for number in 1..=deploys {
            deploy(&mut world, &[member(1, &format!("v{number}"))], number > deploys - skipped);
        }
        migrate(&mut world);
        assert_eq!((world.numbers(), last_served(world.shop()).unwrap().number), (numbers, target));
        assert_eq!((world.current().kind(), world.current().has_served), (ReleaseKind::Deploy, true));
        world.run([world.commit(world.rollback_to(target))]);
        assert_eq!(world.service(1).spec, Some(member(1, &format!("v{}", deploys - skipped - 1))));
        assert_eq!(world.refuse(save(&world, &[member(1, "v1")], false)).kind, FailureKind::InvalidArgument);
    }
}

#[test]
fn a_stack_that_was_only_a_label_is_the_target_of_its_first_deploy() {
    let mut world = old_world();
    world.run([create(1, member(1, "v1"))]);
    migrate(&mut world);
    assert_eq!((world.numbers(), world.target()), (vec![1], (None, true, false)));
    world.run([world.commit(world.deploy([member(1, "v2")]))]);
    assert_eq!(last_served(world.shop()).unwrap().services[0].spec, Some(member(1, "v1")));
    assert_eq!(world.target(), (Some(member(1, "v1")), false, true));
}

#[test]
fn a_deploy_that_had_failed_is_neither_a_target_nor_rolled_back_automatically() {
    let first = with_route(member(1, "v1"), "a.test", 80);
    for has_wrong_port in [true, false] {
        let mut world = old_world();
        deploy(&mut world, std::slice::from_ref(&first), false);
        deploy(&mut world, &[with_route(member(1, "v2"), "a.test", if has_wrong_port { 81 } else { 80 })], false);
        assert_eq!(world.service(1).routes_unconfirmed_ms != 0, has_wrong_port);
        if !has_wrong_port {
            world.run([world.new_task(10, 1), assign(10, 2), report(10, 2, TaskState::Failed)]);
        }
        migrate(&mut world);
        assert_eq!((world.target(), world.service(1).routes_unconfirmed_ms), ((Some(first.clone()), false, true), 0));
        assert_eq!((world.current().kind(), world.current().has_served), (ReleaseKind::Update, false));
        assert_eq!(last_served(world.shop()).unwrap().number, 1);
    }
}
