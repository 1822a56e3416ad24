use rcon_proto::{
    Message,
    secrets::SecretId,
    v1::{self, PutMode, SecretKind, ServiceChange, op::Op},
};
use rcon_state::ObjectKey;
use rcon_types::{Failure, FailureKind, ServiceId};

use super::{put, views};
use crate::{
    fixture::{Fixture, service_spec},
    random,
    services::Preview,
};

const ID: SecretId = SecretId::from_bytes([7; 16]);

fn request(data: &str) -> v1::PutSecretRequest {
    v1::PutSecretRequest { name: "key".to_owned(), data: Some(data.to_owned().into()), ..Default::default() }
}

/// Applies what the request writes.
fn put(fixture: &mut Fixture, request: &v1::PutSecretRequest) -> Result<v1::PutSecretResponse, Failure> {
    let id = if fixture.state.secret(ID).is_none() { ID } else { random::id().unwrap() };
    let decision = put::decide(&fixture.state, request, id, 1)?;
    if let Some(op) = decision.op {
        assert_eq!(fixture.apply(vec![Op::PutSecret(op)]).written, []);
    }
    assert!(fixture.state.has_consistent_indexes());
    Ok(decision.response)
}

fn add_user(fixture: &mut Fixture, name: &str) -> ServiceId {
    let (mut spec, secret) = (service_spec(name, &[], None), fixture.state.secret(ID).unwrap());
    let used = v1::SecretReference { secret_id: secret.id.clone(), data_version: secret.data_version, ..Default::default() };
    spec.task.as_mut().unwrap().secrets.push(used);
    fixture.create_service(spec)
}

fn change(fixture: &Fixture, id: ServiceId, change: ServiceChange, spec: Option<v1::ServiceSpec>) -> Op {
    let v1::Service { id, spec_version, .. } = fixture.state.service(id).unwrap().clone();
    Op::UpdateService(v1::UpdateService {
        service_id: id,
        spec_version,
        change: change.into(),
        spec,
        status: None,
        keep_previous_spec: false,
    })
}

fn view(fixture: &Fixture) -> v1::SecretView {
    views::inspect(&fixture.state, &v1::SecretName { kind: SecretKind::Secret.into(), name: "key".to_owned() }).unwrap()
}

fn versions_in_use(fixture: &Fixture) -> Vec<u64> {
    view(fixture).services.into_values().collect()
}

#[test]
fn unchanged_data_and_labels_write_nothing_and_new_labels_make_no_version() {
    let mut fixture = Fixture::new();
    assert!(put(&mut fixture, &request("one")).unwrap().created);
    let service = add_user(&mut fixture, "web");
    let revision = fixture.state.revision();
    let again = put(&mut fixture, &request("one")).unwrap();
    assert_eq!((again.created, again.data_changed, again.labels_changed, fixture.state.revision()), (false, false, false, revision));

    let labelled =
        v1::PutSecretRequest { mode: PutMode::Update.into(), data: None, labels: [("a".into(), "b".into())].into(), ..request("") };
    assert!(put(&mut fixture, &labelled).unwrap().labels_changed);
    assert_eq!((view(&fixture).stored_versions, fixture.state.service(service).unwrap().spec_version), (vec![1], revision.0));
    assert!(put(&mut fixture, &request("one")).unwrap().labels_changed, "a replacement drops the label");
}

#[test]
fn a_new_version_updates_its_users_and_is_kept_while_a_rollback_needs_it() {
    let mut fixture = Fixture::new();
    put(&mut fixture, &request("one")).unwrap();
    let [skipped, web] = ["skipped", "web"].map(|name| add_user(&mut fixture, name));
    let response = put(&mut fixture, &v1::PutSecretRequest { skip_services: vec!["skipped".to_owned()], ..request("two") }).unwrap();
    assert_eq!((response.updated_services, versions_in_use(&fixture)), (vec!["web".to_owned()], vec![1, 2]));
    fixture.apply(vec![Op::RemoveService(skipped.to_bytes().to_vec().into())]);

    fixture.apply(vec![change(&fixture, web, ServiceChange::Rollback, None)]);
    assert_eq!((versions_in_use(&fixture), view(&fixture).stored_versions), (vec![1], vec![1, 2]));
    put(&mut fixture, &request("three")).unwrap();
    assert_eq!((versions_in_use(&fixture), view(&fixture).stored_versions), (vec![3], vec![1, 3]));
    // An update that is still in progress would keep its rollback target.
    let v1::Service { id: service_id, spec_version, .. } = fixture.state.service(web).unwrap().clone();
    fixture.apply(vec![Op::SetServiceStatus(v1::SetServiceStatus { service_id, spec_version, status: None })]);
    let same = fixture.state.service(web).unwrap().spec.clone();
    fixture.apply(vec![change(&fixture, web, ServiceChange::Update, same)]);
    assert_eq!(view(&fixture).stored_versions, [3]);
}

#[test]
fn a_service_that_began_to_use_the_secret_in_between_is_a_conflict() {
    let mut fixture = Fixture::new();
    put(&mut fixture, &request("one")).unwrap();
    let op = put::decide(&fixture.state, &request("two"), ID, 1).unwrap().op.unwrap();
    add_user(&mut fixture, "late");
    assert_eq!(Preview::of(&fixture.state).apply(Op::PutSecret(op)).unwrap_err().kind, FailureKind::Conflict);
}

#[test]
fn a_new_version_conflicts_with_the_start_of_a_scheduled_run() {
    let mut fixture = Fixture::new();
    put(&mut fixture, &request("one")).unwrap();
    let web = add_user(&mut fixture, "web");
    let (user, mode) = (fixture.state.service(web).unwrap().spec.clone().unwrap(), v1::ServiceMode::ReplicatedJob.into());
    let job = fixture.create_service(v1::ServiceSpec { name: "job".to_owned(), mode, schedule: "@daily".to_owned(), ..user });
    assert_eq!(put::decide(&fixture.state, &request("two"), ID, 1).unwrap().relies_on(&fixture.state), [ObjectKey::Service(job)]);
}

#[test]
fn a_secret_is_removed_only_when_unused_and_then_is_in_no_snapshot() {
    let mut fixture = Fixture::new();
    put(&mut fixture, &request("5ecret-one")).unwrap();
    let web = add_user(&mut fixture, "web");
    put(&mut fixture, &request("5ecret-two")).unwrap();
    let has_data = |bytes: Vec<u8>| bytes.windows(6).any(|window| window == b"5ecret");
    assert!(has_data(fixture.state.snapshot().encode_to_vec()) && !has_data(view(&fixture).encode_to_vec()));
    let remove = || Op::RemoveSecret(ID.to_bytes().to_vec().into());
    assert_eq!(Preview::of(&fixture.state).apply(remove()).unwrap_err().message, "secret `key` is in use by service `web`");

    fixture.apply(vec![change(&fixture, web, ServiceChange::Update, Some(service_spec("web", &[], None))), remove()]);
    assert!(!has_data(fixture.state.snapshot().encode_to_vec()));
    let rollback = change(&fixture, web, ServiceChange::Rollback, None);
    assert!(Preview::of(&fixture.state).apply(rollback).unwrap_err().message.contains("was removed"));
}

#[test]
fn bad_requests_are_refused_without_quoting_the_data() {
    let mut fixture = Fixture::new();
    put(&mut fixture, &request("one")).unwrap();
    for (request, reason) in [
        (request(""), "is empty"),
        (request(&"x".repeat(SecretKind::Secret.max_bytes() + 1)), "500 KiB"),
        (v1::PutSecretRequest { name: "../key".to_owned(), ..request("5ecret") }, "letters"),
        (v1::PutSecretRequest { mode: PutMode::Create.into(), ..request("5ecret") }, "already exists"),
        (v1::PutSecretRequest { mode: PutMode::Update.into(), kind: SecretKind::Config.into(), ..request("5ecret") }, "no config"),
        (v1::PutSecretRequest { template_driver: Some("jinja".to_owned()), ..request("5ecret") }, "golang"),
        (v1::PutSecretRequest { template_driver: Some("golang".to_owned()), ..request("{{ 5ecret ") }, "template"),
    ] {
        let failure = format!("{:?}", put(&mut fixture, &request).unwrap_err());
        assert!(failure.contains(reason) && !failure.contains("5ecret"), "{failure}");
    }
}
