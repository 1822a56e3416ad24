//! Rollbacks on request.

use rcon_proto::v1::{self, TaskState, op::Op};
use rcon_types::FailureKind;

use super::{commit, deploy, fail, images, job, options, refusals, request, secret, serve, served, service, spec, start, with_secrets};
use crate::{
    fixture::{Fixture, service_spec},
    stacks::rollback,
};

#[track_caller]
fn roll_back(fixture: &mut Fixture, to: u64) -> String {
    let plan = rollback::plan(&fixture.state, &options(), to, 1).unwrap();
    assert_eq!(refusals(&plan), [""; 0]);
    commit(fixture, "shop", &plan.change);
    images(fixture)
}

#[test]
fn a_rollback_returns_to_the_last_release_that_served_or_to_the_one_named() {
    let mut fixture = served(request([spec("db", "1"), spec("old", "1"), spec("web", "1")]));
    let db = service(&fixture, "db").spec_version;
    for image in ["2", "3"] {
        deploy(&mut fixture, request([spec("db", "1"), spec("new", "1"), spec("web", image)]));
    }
    assert_eq!(roll_back(&mut fixture, 0), "db=1 old=1 web=1");
    assert_eq!(rollback::plan(&fixture.state, &options(), 0, 1).unwrap().change.release, None);
    assert_eq!(roll_back(&mut fixture, 2), "db=1 new=1 web=2");
    assert_eq!(roll_back(&mut fixture, 5), "db=1 new=1 web=2", "the current release");
    assert_eq!(service(&fixture, "db").spec_version, db);
}

#[test]
fn a_rollback_that_overlaps_another_has_the_same_target() {
    let mut fixture = served(request([spec("web", "1")]));
    serve(&mut fixture, request([spec("web", "2")]));
    assert_eq!([roll_back(&mut fixture, 0), roll_back(&mut fixture, 0)], ["web=1"; 2]);
}

#[test]
fn a_first_deploy_has_no_rollback() {
    let mut fixture = served(request([spec("a", "1")]));
    let kind =
        |stack: &str, to| rollback::plan(&fixture.state, &v1::ReleaseOptions { stack: stack.into(), ..options() }, to, 1).unwrap_err().kind;
    assert_eq!(
        [kind("shop", 0), kind("shop", 7), kind("other", 0)],
        [FailureKind::FailedPrecondition, FailureKind::FailedPrecondition, FailureKind::NotFound]
    );
    assert_eq!((fail(&mut fixture), images(&fixture)), (String::new(), "a=1".to_owned()));
}

#[test]
fn a_rollback_swaps_ports_and_routes_back_unless_another_service_has_taken_them() {
    let on = |name, port: u32| {
        let routes = vec![v1::Route { host: format!("h{port}.org"), path: "/".to_owned(), port: 80, ..Default::default() }];
        v1::ServiceSpec { routes, ..service_spec(name, &[], Some(port)) }
    };
    let mut fixture = served(request([on("a", 81), on("b", 82)]));
    let first = service(&fixture, "a").spec;
    deploy(&mut fixture, request([on("b", 81), on("a", 82)]));
    roll_back(&mut fixture, 0);
    assert_eq!(service(&fixture, "a").spec, first);

    deploy(&mut fixture, request([on("a", 83)]));
    fixture.add_service("other", &[], Some(82));
    assert!(refusals(&rollback::plan(&fixture.state, &options(), 0, 1).unwrap()).concat().contains("in use by service `other`"));
    assert!(fail(&mut fixture).contains("service `b` was not rolled back: --publish"));
    assert_eq!(service(&fixture, "a").spec, first);
}

#[test]
fn a_pruned_service_returns_with_its_login_its_own_old_secret_and_the_current_external_one() {
    let mut fixture = Fixture::new();
    let external = fixture.add_secret("external", "1");
    let logins = vec![v1::RegistryLogin { host: "registry.org".to_owned(), user: "ci".to_owned(), ..Default::default() }];
    let old = request([with_secrets(spec("old", "registry.org/old"), &["external", "own"])]);
    serve(&mut fixture, v1::DeployRequest { secrets: vec![secret("own", Some("1"))], logins, stores_logins: true, ..old });
    deploy(&mut fixture, v1::DeployRequest { secrets: vec![secret("own", Some("2"))], ..request([spec("new", "1")]) });
    let data = Some(v1::SecretData { data: "2".into(), ..Default::default() });
    fixture.apply(vec![Op::PutSecret(v1::PutSecret { secret: fixture.state.secret(external).cloned(), data, ..Default::default() })]);
    roll_back(&mut fixture, 0);
    assert_eq!(service(&fixture, "old").spec.unwrap().secrets().iter().map(|used| used.data_version).collect::<Vec<_>>(), [2, 1]);
    assert!(fixture.state.service_login(fixture.state.service_by_name("old").unwrap(), "registry.org/old").is_some());
}

#[test]
fn a_rollback_names_the_secrets_that_go_back() {
    let with = |data| v1::DeployRequest { secrets: vec![secret("key", Some(data))], ..request([with_secrets(spec("web", "1"), &["key"])]) };
    let mut fixture = served(with("1"));
    deploy(&mut fixture, with("2"));
    let key = rollback::plan(&fixture.state, &options(), 0, 1).unwrap().objects.pop().unwrap();
    assert_eq!([key.name, key.detail], ["key", "version 2 to 1"]);
}

#[test]
fn a_rollback_runs_no_earlier_job() {
    let mut fixture = served(request([job("migrate", "1"), job("pruned", "1")]));
    deploy(&mut fixture, request([job("migrate", "2")]));
    let objects = rollback::plan(&fixture.state, &options(), 0, 1).unwrap().objects;
    assert_eq!(objects.iter().map(|planned| planned.detail.as_str()).collect::<Vec<_>>(), ["does not run"; 2]);
    assert_eq!(roll_back(&mut fixture, 0), "migrate=1 pruned=1");
    assert_eq!(["migrate", "pruned"].map(|name| rcon_planner::view(&fixture.state, &service(&fixture, name)).desired_tasks), [0, 0]);
}

#[test]
fn a_rollback_repeats_a_one_off_service_only_by_force() {
    let [first, second] = ["1", "2"].map(|image| {
        let mut spec = spec("migrate", image);
        spec.task.as_mut().unwrap().restart.get_or_insert_default().condition = v1::RestartCondition::None.into();
        request([spec])
    });
    let mut fixture = served(first);
    let task = start(&mut fixture, "migrate");
    fixture.report_task(task, TaskState::Complete);
    deploy(&mut fixture, second);
    let [plain, forced] =
        [false, true].map(|force| rollback::plan(&fixture.state, &v1::ReleaseOptions { force, ..options() }, 0, 1).unwrap());
    assert!(refusals(&plain).concat().contains("one-off service `migrate`"));
    assert!(forced.refusals.is_empty() && forced.warnings.concat().contains("one-off service `migrate`"));
    start(&mut fixture, "migrate");
    assert_eq!(roll_back(&mut fixture, 0), "migrate=1");
}
