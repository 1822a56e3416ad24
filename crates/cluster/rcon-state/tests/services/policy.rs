//! The allow lists of a service in its templates.

use rcon_proto::v1::{self, ServiceChange, op::Op};

use super::{assign, attach, create, spec, world};
use crate::operations::{World, id};

/// The service `web` with an image, and one entry in `allow_from` unless that is empty.
fn web(image: &str, source: &str) -> v1::ServiceSpec {
    let mut spec = spec("web", attach);
    image.clone_into(&mut spec.task.as_mut().unwrap().container.as_mut().unwrap().image);
    let allow_from = Some(v1::AllowList { entries: vec![source.to_owned()] });
    v1::ServiceSpec { policy: (!source.is_empty()).then(|| v1::NetworkPolicy { allow_from, ..Default::default() }), ..spec }
}

/// The entries of each template.
fn sources(world: &World) -> Vec<String> {
    let entries = |template: &v1::Template| Some(template.policy.as_ref()?.allow_from.as_ref()?.entries.concat());
    world.state.templates().map(|template| entries(template).unwrap_or_default()).collect()
}

#[test]
fn all_templates_follow_the_lists_through_updates_and_rollbacks_and_outlast_the_service() {
    let mut world = world();
    world.run([create(1, web("v1", ""))]);
    world.run([world.new_task(10, 1), assign(10, 2)]);
    let first = world.service(1).template_id.clone();
    world.run([world.change(1, ServiceChange::Update, Some(web("v1", "a")))]);
    assert_eq!(world.service(1).template_id, first, "lists are no part of a template's id");
    assert_eq!(sources(&world), ["a"]);

    world.run([world.change(1, ServiceChange::Update, Some(web("v2", "b")))]);
    world.run([world.new_task(11, 2), assign(11, 3)]);
    assert_eq!(sources(&world), ["b", "b"]);
    world.run([world.change(1, ServiceChange::Rollback, None)]);
    assert_eq!(sources(&world), ["a", "a"]);
    world.run([world.change(1, ServiceChange::Update, Some(web("v3", "")))]);
    assert_eq!(sources(&world), ["", "", ""]);
    world.run([world.change(1, ServiceChange::AutomaticRollback, None)]);
    assert_eq!(sources(&world), ["a", "a"]);
    world.run([Op::RemoveService(id(1))]);
    assert_eq!(sources(&world), ["a", "a"]);
}

#[test]
fn mac_addresses_have_serial_numbers_from_the_first_list_of_a_network_on() {
    let mut world = world();
    world.run([create(1, web("v1", ""))]);
    let mut prefixes = Vec::new();
    for (task, slot, source) in [(10, 1, ""), (11, 2, "a"), (12, 3, "")] {
        world.run([world.change(1, ServiceChange::Update, Some(web("v1", source)))]);
        world.run([world.new_task(task, slot), assign(task, 2)]);
        let (_, endpoint) = world.state.endpoints().find(|(_, endpoint)| endpoint.task_id == id(task)).unwrap();
        prefixes.push(endpoint.mac[..2].to_vec());
    }
    assert_eq!(prefixes, [[0x02, 0x42], [0x0e, 1], [0x0e, 2]]);
}
