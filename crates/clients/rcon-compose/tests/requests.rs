//! The request of a deploy, and what is printed of its answer.

use rcon_compose::{Diagnostics, describe_changes};
use rcon_proto::v1::{self, ObjectAction, ObjectKind};

use crate::files::{Files, assert_has, compose, lines, web};

fn planned(kind: ObjectKind, name: &str, action: ObjectAction) -> v1::PlannedObject {
    v1::PlannedObject { kind: kind.into(), name: name.to_owned(), action: action.into(), ..Default::default() }
}

fn update(before: &Files, after: &Files, key: &str) -> v1::PlannedObject {
    let object = planned(ObjectKind::Service, &format!("shop_{key}"), ObjectAction::Update);
    v1::PlannedObject { current_spec: Some(before.spec(key)), spec: Some(after.spec(key)), ..object }
}

#[test]
fn a_request_has_the_whole_stack_with_dependencies_first() {
    let files = compose(
        "services:
  api: {image: a, depends_on: [db], configs: [site], deploy: {update_config: {failure_action: pause}}}
  db: {image: a, networks: [edge], secrets: [key]}
  web: {image: a, deploy: {update_config: {failure_action: rollback}}}
networks: {edge: {external: true}}
secrets: {key: {file: key}}
configs: {site: {external: true}}",
    );
    let request = files.file("key", "k").request();
    let services = request.services.iter().map(|service| (service.spec.as_ref().unwrap().name.as_str(), service.kept_on_failure));
    assert_eq!(Vec::from_iter(services), [("shop_db", false), ("shop_web", false), ("shop_api", true)]);
    let networks = request.networks.iter().map(|network| (network.spec.as_ref().unwrap().name.as_str(), network.is_external));
    assert_eq!(Vec::from_iter(networks), [("edge", true), ("shop_default", false)]);
    let secrets = request.secrets.iter().flat_map(|secret| &secret.secret).map(|secret| (secret.name.as_str(), secret.data.is_some()));
    assert_eq!(Vec::from_iter(secrets), [("shop_key", true), ("site", false)]);
}

#[test]
fn a_dry_run_prints_its_objects_and_the_fields_that_differ() {
    let before = compose("services: {web: {image: a, environment: [A=1, B=2]}, db: {image: a}}");
    let after = compose("services: {web: {image: a, environment: [A=1, B=3]}, db: {image: a, scale: 2}}");
    let objects = [
        planned(ObjectKind::Network, "shop_a", ObjectAction::Encrypt),
        planned(ObjectKind::Network, "shop_b", ObjectAction::KeepPlain),
        planned(ObjectKind::Service, "shop_old", ObjectAction::Remove),
        planned(ObjectKind::Network, "shop_back", ObjectAction::Create),
        v1::PlannedObject { detail: "new version".to_owned(), ..planned(ObjectKind::Secret, "shop_key", ObjectAction::Update) },
        update(&before, &after, "db"),
        update(&before, &after, "web"),
        planned(ObjectKind::Service, "shop_same", ObjectAction::Unchanged),
        planned(ObjectKind::Service, "shop_new", ObjectAction::Create),
    ];
    let expected = r#"~ network shop_a (encrypts it)
~ network shop_b (keeps it plain)
- service shop_old
+ network shop_back
~ secret shop_key (new version)
~ service shop_db
    ~ Mode.Replicated.Replicas: 1 -> 2
~ service shop_web (replaces its tasks)
    - TaskTemplate.ContainerSpec.Env: "B=2"
    + TaskTemplate.ContainerSpec.Env: "B=3"
+ service shop_new
"#;
    assert_eq!(describe_changes(&objects), expected);
}

#[test]
fn a_job_is_said_to_run_again_only_if_its_tasks_change() {
    let before = web("deploy: {mode: replicated-job}");
    for (keys, runs) in [("deploy: {mode: replicated-job, labels: [a=b]}", false), ("user: b, deploy: {mode: replicated-job}", true)] {
        assert_eq!(describe_changes(&[update(&before, &web(keys), "web")]).contains("(runs again)"), runs, "{keys}");
    }
}

#[test]
fn a_file_that_says_nothing_about_encryption_leaves_it_to_the_cluster() {
    let with_encryption = |value: bool| web("").overridden(&format!("networks: {{default: {{driver_opts: {{encrypted: {value}}}}}}}"));
    let chooses = |files: Files| files.stack().networks[0].spec.chooses_encryption();
    assert_eq!([web(""), with_encryption(false), with_encryption(true)].map(chooses), [false, true, true]);
}

#[test]
fn ports_on_the_hosts_network_are_kept() {
    let spec = web("network_mode: host, ports: [{target: 9100, published: 9100, mode: host}]").spec("web");
    assert_eq!(spec.endpoint.unwrap().ports.len(), 1);
}

#[test]
fn a_refusal_is_placed_by_its_object_and_field() {
    let files = web("ports: ['80:80'], user: $WHO").overridden("networks: {default: }\nconfigs: {site: {content: a}}");
    let stack = files.stack();
    for (kind, name, refused_field, place) in [
        (ObjectKind::Service, "shop_web", v1::ServiceField::Ports.into(), "compose.yaml:2: services.web.ports: refused"),
        (ObjectKind::Service, "shop_web", 0, "services.web: "),
        (ObjectKind::Service, "shop_web", i32::MAX, "services.web: "),
        (ObjectKind::Network, "shop_default", 0, "override.yaml:1: networks.default: "),
        (ObjectKind::Config, "shop_site", 0, "override.yaml:2: configs.site: "),
        (ObjectKind::Variable, "WHO", 0, "compose.yaml:2: services.web.user: "),
        (ObjectKind::Service, "shop_pruned", 0, ""),
    ] {
        let failure = Some(v1::FailureDetail { message: "--image: refused".to_owned(), ..Default::default() });
        let mut objects = [v1::PlannedObject { failure, refused_field, ..planned(kind, name, ObjectAction::Update) }];
        let mut diagnostics = Diagnostics::default();
        stack.locate(&mut objects, &mut diagnostics);
        assert_has(&lines(&diagnostics.errors).concat(), &[place]);
        assert_eq!(objects[0].failure.is_some(), place.is_empty());
    }
}
