//! Changes of a service whose task is tied to an outdated node.

use rcon_proto::{
    format::{CURRENT, PREVIOUS},
    v1,
};
use rcon_types::{Failure, NodeId, Role};

use super::{deploy, plan_rollback, request, service, spec};
use crate::{
    fixture::Fixture,
    random,
    secrets::put,
    services::{spec::normalise, validate::validate},
};

/// The service `db` of the stack, with the secret `key`. Its task runs `db:2` on h2, and a rollback leads to `db:1`.
fn site() -> (Fixture, NodeId) {
    let mut fixture = Fixture::new();
    let node = fixture.add_node(2, Role::Worker);
    fixture.add_secret("key", "old");
    for image in ["db:1", "db:2"] {
        let spec = normalise(&fixture.state, tied(image)).unwrap();
        deploy(&mut fixture, &[spec]);
    }
    let id = fixture.state.service_by_name("db").unwrap();
    fixture.run_task(id, 1, node);
    (fixture, node)
}

fn tied(image: &str) -> v1::ServiceSpec {
    let mut spec = v1::ServiceSpec { replicas: Some(1), ..spec("db", image) };
    let task = spec.task.as_mut().unwrap();
    task.placement.get_or_insert_default().constraints = vec!["node.hostname==h2".to_owned()];
    task.secrets = vec![v1::SecretReference { name: "key".to_owned(), ..Default::default() }];
    spec
}

/// The refusals of an update, of a deploy's validation, of the stack's rollback and of new secret data.
fn refusals(fixture: &Fixture) -> [Option<String>; 4] {
    let (state, message) = (&fixture.state, |failure: Failure| failure.message);
    let deploy = v1::ValidateServicesRequest { specs: vec![tied("db:3")], ..Default::default() };
    let secret = v1::PutSecretRequest { name: "key".to_owned(), data: Some("new".into()), ..Default::default() };
    [
        normalise(state, tied("db:3")).err().map(message),
        validate(state, deploy).unwrap().services.remove(0).failure.map(|failure| failure.message),
        plan_rollback(state, &request("shop"), 1).err().map(message),
        put::decide(state, &secret, random::id().unwrap(), 1).err().map(message),
    ]
}

#[test]
fn every_way_to_a_new_template_is_refused_until_the_node_is_upgraded() {
    let (mut fixture, node) = site();
    fixture.set_format(node, PREVIOUS);
    for (way, refusal) in refusals(&fixture).into_iter().enumerate() {
        assert!(refusal.as_ref().is_some_and(|message| message.contains("h2")), "{way}: {refusal:?}");
    }
    fixture.set_format(node, CURRENT);
    assert_eq!(refusals(&fixture), [const { None }; 4]);
}

#[test]
fn a_change_that_keeps_the_template_is_accepted() {
    let (mut fixture, node) = site();
    fixture.set_format(node, PREVIOUS);
    let scaled = v1::ServiceSpec { replicas: Some(0), ..service(&fixture, "db").spec.unwrap() };
    assert_eq!(normalise(&fixture.state, scaled.clone()), Ok(scaled));
}
