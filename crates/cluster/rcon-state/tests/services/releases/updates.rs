//! The releases that changes of single services make.

use rcon_proto::v1::{self, ReleaseKind, ServiceChange, TaskState, VerdictState, op::Op};
use rcon_state::{ObjectKey, last_served, limits::RELEASE_JOIN_MS};

use super::{member, with_route, with_secret, world};
use crate::{
    operations::{World, id},
    services::{assign, create, report},
};

/// Release 1 serves with services 1 and 2.
fn serving() -> World {
    let mut world = world();
    world.run([world.commit(world.deploy([member(1, "v1"), member(2, "v1")]))]);
    world.serve();
    world
}

fn update(world: &mut World, image: &str) {
    world.run([world.change(1, ServiceChange::Update, Some(member(1, image)))]);
}

fn changes(world: &World) -> [String; 3] {
    [&world.current().created, &world.current().updated, &world.current().removed].map(|names| names.join(" "))
}

#[test]
fn changes_in_quick_succession_form_one_release() {
    let mut world = serving();
    world.run([create(4, member(4, "v2")), create(3, member(3, "v2")), create(5, member(5, "v2"))]);
    update(&mut world, "v2");
    world.run([Op::RemoveService(id(2)), Op::RemoveService(id(5)), world.change(3, ServiceChange::Update, Some(member(3, "v3")))]);
    assert_eq!((world.numbers(), world.current().kind()), (vec![2, 1], ReleaseKind::Update));
    assert_eq!(changes(&world), ["s3 s4", "s1", "s2"]);
    world.run([create(6, member(2, "v2"))]);
    assert_eq!(changes(&world), ["s3 s4", "s1 s2", ""]);
    assert_eq!(last_served(world.shop()).unwrap().services[0].spec, Some(member(1, "v1")));
}

#[test]
fn an_update_joins_a_release_that_is_progressing_or_recent() {
    for (has_served, is_rejudged, pause_ms, expected) in [
        (false, false, RELEASE_JOIN_MS, 2),
        (true, false, RELEASE_JOIN_MS - 1, 2),
        (true, false, RELEASE_JOIN_MS, 3),
        (true, true, RELEASE_JOIN_MS, 3),
    ] {
        let mut world = serving();
        update(&mut world, "v2");
        if has_served {
            world.serve();
        }
        world.time_ms += pause_ms;
        if is_rejudged {
            world.run([world.commit(v1::ReleaseChange::default())]);
        }
        update(&mut world, "v3");
        let current = world.current();
        assert_eq!((current.number, current.has_served, current.updated_ms), (expected, false, world.time_ms));
        assert_eq!(current.verdict.as_ref().unwrap().state(), VerdictState::Progressing);
    }
}

#[test]
fn scaling_a_rebalance_and_an_automatic_rollback_make_no_release() {
    let mut world = serving();
    let before = world.shop().clone();
    let scaled = v1::ServiceSpec { replicas: Some(3), docker_spec: "{}".into(), ..member(1, "v1") };
    world.run([world.change(1, ServiceChange::Update, Some(scaled))]);
    for change in [ServiceChange::Rebalance, ServiceChange::Rollback, ServiceChange::AutomaticRollback] {
        world.run([world.change(1, change, None)]);
    }
    assert_eq!(world.shop(), &before);
}

#[test]
fn a_new_version_of_a_secret_makes_a_release_and_the_earlier_one_keeps_its_version() {
    let mut world = world();
    world.deploy_secret(1);
    for _ in 0..3 {
        let listed = v1::SetServiceStatus { service_id: id(1), spec_version: world.service(1).spec_version, status: None };
        world.run([Op::PutSecret(v1::PutSecret { updated_services: vec![listed], skipped_services: Vec::new(), ..world.next_secret() })]);
    }
    assert_eq!((world.numbers(), world.secret_versions()), (vec![2, 1], vec![1, 3, 4]));
    assert_eq!(world.shop().releases[1].services[0].spec, Some(with_secret(member(1, "app"), 1)));
    world.run([Op::RemoveService(id(1))]);
    assert_eq!((world.state.stack("shop"), world.secret_versions()), (None, vec![4]));
}

#[test]
fn a_stack_begins_with_its_first_service_and_ends_with_its_last() {
    let mut world = world();
    world.run([create(1, member(1, "v1"))]);
    assert_eq!((world.numbers(), changes(&world)[0].as_str()), (vec![1], "s1"));
    let mut moved = member(1, "v1");
    moved.labels.values_mut().for_each(|stack| *stack = "other".into());
    world.run([world.change(1, ServiceChange::Update, Some(moved))]);
    assert_eq!(Vec::from_iter(world.state.stacks().map(|stack| stack.name.as_str())), ["other"]);
}

#[test]
fn a_retiring_service_belongs_to_no_release_and_a_rollback_takes_it_back() {
    let retiring = || {
        let (mut world, routed) = (world(), |number| with_route(member(number, "v1"), "a.test", 80));
        world.run([world.commit(world.deploy([routed(1)]))]);
        world.run([world.new_task(10, 1), assign(10, 2), report(10, 2, TaskState::Running)]);
        world.run([world.commit(v1::ReleaseChange { removed_services: vec![id(1)], ..world.deploy([routed(2)]) })]);
        assert!(world.service(1).is_retiring);
        world
    };
    let mut world = retiring();
    assert_eq!(world.state.services_of_stack("shop").len(), 1);
    world.run([Op::RemoveService(id(1))]);
    assert_eq!(world.numbers(), [2, 1]);

    let mut world = retiring();
    world.run([world.commit(world.rollback_to(1))]);
    assert!(!world.service(1).is_retiring && world.task(10).unwrap().is_serving());

    let mut world = retiring();
    world.run([create(3, member(1, "v3"))]);
    assert_eq!(changes(&world), ["s1", "", ""]);
}

#[test]
fn a_change_that_joins_a_release_marks_one_service_and_copies_no_saved_one() {
    let mut world = serving();
    update(&mut world, "v2");
    let (mut after, op) = (world.state.clone(), Some(world.change(1, ServiceChange::Update, Some(member(1, "v3")))));
    let outcome = after.apply(99, &v1::Txn { id: id(99), ops: vec![v1::Op { op }], ..Default::default() }).unwrap();
    assert_eq!(outcome.dirty.keys.iter().filter(|key| matches!(key, ObjectKey::Service(_))).count(), 1);
    assert!(std::ptr::eq(world.state.saved_specs().next().unwrap(), after.saved_specs().next().unwrap()));
}
