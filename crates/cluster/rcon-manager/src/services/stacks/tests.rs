//! Deploys and rollbacks on the real state machine.

mod outdated;
mod routes;

use rcon_proto::{
    convert,
    services::STACK_LABEL,
    v1::{self, ServiceChange, UpdateState, op::Op},
};
use rcon_state::State;
use rcon_types::{FailureKind, Role};

use super::{has_failed, plan_rollback, plan_save};
use crate::fixture::{Fixture, service_spec};

/// Without replicas it has converged.
fn spec(name: &str, image: &str) -> v1::ServiceSpec {
    let mut spec = v1::ServiceSpec { replicas: Some(0), ..service_spec(name, &[], None) };
    spec.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
    image.clone_into(&mut spec.task.as_mut().unwrap().container.as_mut().unwrap().image);
    spec
}

fn service(fixture: &Fixture, name: &str) -> v1::Service {
    fixture.state.service(fixture.state.service_by_name(name).unwrap()).unwrap().clone()
}

fn specs(fixture: &Fixture) -> Vec<v1::ServiceSpec> {
    fixture.state.services_of_stack("shop").into_values().filter_map(|(_, service)| service.spec.clone()).collect()
}

fn change(fixture: &mut Fixture, spec: v1::ServiceSpec, change: ServiceChange, state: UpdateState) {
    let v1::Service { id: service_id, spec_version, .. } = service(fixture, &spec.name);
    let status = Some(v1::ServiceStatus { update: Some(v1::UpdateStatus { state: state.into(), ..Default::default() }), job: None });
    let update = v1::UpdateService { service_id, spec_version, change: change.into(), spec: Some(spec), status, ..Default::default() };
    fixture.apply(vec![Op::UpdateService(update)]);
}

fn store(fixture: &mut Fixture, spec: v1::ServiceSpec) {
    if fixture.state.service_by_name(&spec.name).is_none() {
        fixture.create_service(spec);
    } else if !specs(fixture).contains(&spec) {
        change(fixture, spec, ServiceChange::Update, UpdateState::Completed);
    }
}

fn remove(fixture: &mut Fixture, name: &str) {
    let id = service(fixture, name).id;
    fixture.apply(vec![Op::RemoveService(id)]);
}

/// Saves and prunes, but stores no service.
fn begin(fixture: &mut Fixture, wanted: &[v1::ServiceSpec]) {
    let current = specs(fixture);
    let changed = wanted.iter().filter(|spec| !current.contains(spec)).map(|spec| spec.name.clone()).collect();
    let pruned = current.into_iter().map(|spec| spec.name).filter(|name| wanted.iter().all(|spec| spec.name != *name)).collect();
    let deploy = v1::StackDeploy { stack: "shop".to_owned(), changed, pruned };
    let ops = plan_save(&fixture.state, &deploy, 1).into_iter().collect();
    fixture.apply(ops);
    for name in &deploy.pruned {
        remove(fixture, name);
    }
}

fn deploy(fixture: &mut Fixture, wanted: &[v1::ServiceSpec]) {
    begin(fixture, wanted);
    for spec in wanted {
        store(fixture, spec.clone());
    }
}

fn deployed(wanted: &[v1::ServiceSpec]) -> Fixture {
    let mut fixture = Fixture::new();
    deploy(&mut fixture, wanted);
    fixture
}

fn request(stack: &str) -> v1::RollbackStackRequest {
    v1::RollbackStackRequest { stack: stack.to_owned(), ..Default::default() }
}

#[track_caller]
fn assert_needs_force(fixture: &Fixture, risk: &str) {
    assert!(plan_rollback(&fixture.state, &request("shop"), 1).unwrap_err().causes.concat().contains(risk));
    let (op, forced) = plan_rollback(&fixture.state, &v1::RollbackStackRequest { force: true, ..request("shop") }, 1).unwrap();
    assert!(op.is_some() && forced.warnings.concat().contains(risk), "{forced:?}");
}

/// On a state that was read from its snapshot.
fn roll_back(fixture: &mut Fixture) -> Vec<v1::ServiceSpec> {
    fixture.state = State::from_snapshot(fixture.state.snapshot()).unwrap();
    let (op, _) = plan_rollback(&fixture.state, &request("shop"), 1).unwrap();
    fixture.apply(op.into_iter().collect());
    assert!(fixture.state.has_consistent_indexes());
    specs(fixture)
}

#[test]
fn a_rollback_restores_the_stack_before_its_last_changing_deploy_and_a_second_one_undoes_it() {
    let mut fixture = deployed(&[spec("db", "db:0")]);
    deploy(&mut fixture, &[spec("db", "db:1"), spec("old", "old"), spec("web", "web:1")]);
    for _ in 0..2 {
        deploy(&mut fixture, &[spec("db", "db:1"), spec("new", "new"), spec("web", "web:2")]);
    }
    store(&mut fixture, v1::ServiceSpec { replicas: Some(5), ..spec("web", "web:2") });
    let mut restarted = spec("db", "db:1");
    restarted.task.as_mut().unwrap().force_update = 1;
    store(&mut fixture, restarted.clone());
    let (latest, db) = (specs(&fixture), service(&fixture, "db"));
    assert_eq!(roll_back(&mut fixture), [restarted, spec("old", "old"), spec("web", "web:1")]);
    assert_eq!(roll_back(&mut fixture), latest);
    assert_eq!(service(&fixture, "db"), db);
}

#[test]
fn a_failed_or_interrupted_deploy_is_no_rollback_target() {
    let version = |image| [spec("a", image), spec("b", image)];
    let broken = || v1::ServiceSpec { replicas: Some(1), ..spec("b", "broken") };
    let skipped = ["interrupted", "paused", "stuck", "rolled back"].map(|ending| (ending, "1"));
    for (ending, expected) in skipped.into_iter().chain([("paused later", "2")]) {
        let mut fixture = deployed(&version("1"));
        begin(&mut fixture, &version("2"));
        store(&mut fixture, spec("a", "2"));
        if matches!(ending, "rolled back" | "paused later") {
            store(&mut fixture, spec("b", "2"));
        }
        match ending {
            "interrupted" => {}
            "rolled back" => change(&mut fixture, spec("b", "1"), ServiceChange::AutomaticRollback, UpdateState::RollbackCompleted),
            "stuck" => change(&mut fixture, broken(), ServiceChange::Update, UpdateState::Updating),
            _ => change(&mut fixture, broken(), ServiceChange::Update, UpdateState::Paused),
        }
        deploy(&mut fixture, &version("3"));
        assert_eq!(roll_back(&mut fixture), version(expected), "{ending}");
    }
}

#[test]
fn a_failed_deploy_is_skipped_as_a_whole_although_it_has_changed_a_secret_first() {
    let mut fixture = Fixture::new();
    let id = fixture.add_secret("key", "1");
    let version = |image, data_version| {
        let mut web = v1::ServiceSpec { replicas: Some(1), ..spec("web", image) };
        let used = v1::SecretReference { name: "key".to_owned(), secret_id: convert::id_bytes(id), data_version, ..Default::default() };
        web.task.as_mut().unwrap().secrets.push(used);
        [spec("other", image), web]
    };
    deploy(&mut fixture, &version("1", 1));
    let [other, web] = version("broken", 2);
    begin(&mut fixture, &[other.clone(), web.clone()]);
    let v1::Service { id: service_id, spec_version, .. } = service(&fixture, "web");
    let secret = Some(v1::Secret { labels: web.labels.clone(), ..fixture.state.secret(id).unwrap().clone() });
    let data = Some(v1::SecretData { data: "2".into(), ..Default::default() });
    let updated_services = vec![v1::SetServiceStatus { service_id, spec_version, status: None }];
    fixture.apply(vec![Op::PutSecret(v1::PutSecret { secret, data, updated_services, ..Default::default() })]);
    store(&mut fixture, other);
    change(&mut fixture, web, ServiceChange::Update, UpdateState::Paused);
    deploy(&mut fixture, &version("3", 2));
    assert_eq!(roll_back(&mut fixture), version("1", 1));
}

#[test]
fn a_deploy_counts_as_failed_only_while_it_is_recent_and_has_not_recovered() {
    let failed = |fixture: &Fixture, now_ms| has_failed(&fixture.state, fixture.state.saved_stack("shop").unwrap(), now_ms);
    let mut fixture = deployed(&[spec("a", "1")]);
    begin(&mut fixture, &[spec("a", "2")]);
    change(&mut fixture, spec("a", "2"), ServiceChange::Update, UpdateState::Paused);
    assert!(!failed(&fixture, 1));
    deploy(&mut fixture, &[spec("a", "2"), v1::ServiceSpec { replicas: Some(1), ..spec("new", "broken") }]);
    assert!(failed(&fixture, 1) && !failed(&fixture, u64::MAX));
    let renewed = v1::SavedStack { saved_ms: 1, ..fixture.state.saved_stack("shop").unwrap().clone() };
    assert!(!has_failed(&fixture.state, &renewed, renewed.deploy_ms));
}

#[test]
fn the_history_of_a_stack_keeps_its_latest_deploys() {
    let mut fixture = deployed(&[spec("a", "0")]);
    for version in 1..12 {
        deploy(&mut fixture, &[spec("a", &version.to_string())]);
    }
    deploy(&mut fixture, &[spec("a", "last"), spec("b", "1")]);
    let history = &fixture.state.saved_stack("shop").unwrap().history;
    assert_eq!((history.len(), history[0].changed_count, history[1].changed_count), (10, 2, 1));
}

#[test]
fn a_stack_that_has_rolled_back_by_itself_is_left_alone() {
    let mut fixture = deployed(&[spec("a", "1")]);
    deploy(&mut fixture, &[spec("a", "2")]);
    change(&mut fixture, spec("a", "1"), ServiceChange::AutomaticRollback, UpdateState::RollbackCompleted);
    assert_eq!(plan_rollback(&fixture.state, &request("shop"), 1).unwrap().0, None);
}

#[test]
fn a_rollback_swaps_ports_and_routes_back_unless_another_service_has_taken_them() {
    let on = |name, port: u32| {
        let routes = vec![v1::Route { host: format!("h{port}.org"), path: "/".to_owned(), port: 80, ..Default::default() }];
        v1::ServiceSpec { routes, endpoint: service_spec(name, &[], Some(port)).endpoint, ..spec(name, "1") }
    };
    let (first, swapped) = ([on("a", 81), on("b", 82)], [on("b", 81), on("a", 82)]);
    let mut fixture = deployed(&first);
    begin(&mut fixture, &swapped);
    for spec in [spec("a", "1")].into_iter().chain(swapped) {
        store(&mut fixture, spec);
    }
    assert_eq!(roll_back(&mut fixture), first);

    deploy(&mut fixture, &[on("a", 83)]);
    fixture.add_service("other", &[], Some(82));
    assert!(plan_rollback(&fixture.state, &request("shop"), 1).unwrap_err().causes.concat().contains("in use by service `other`"));
}

#[test]
fn a_pruned_service_returns_with_its_login_its_own_old_secret_and_the_current_external_one() {
    let (mut fixture, mut old) = (Fixture::new(), spec("old", "registry.org/old"));
    let [own, external] = ["own", "external"].map(|name| {
        let id = fixture.add_secret(name, "1");
        let used = v1::SecretReference { name: name.to_owned(), secret_id: convert::id_bytes(id), data_version: 1, ..Default::default() };
        old.task.as_mut().unwrap().secrets.push(used);
        id
    });
    let labels = old.labels.clone();
    deploy(&mut fixture, &[old]);
    let (host, repository, service_id) = ("registry.org".to_owned(), "old".to_owned(), service(&fixture, "old").id);
    fixture.apply(vec![Op::PutRegistryLogin(v1::RegistryLogin { host, service_id, repository, ..Default::default() })]);
    deploy(&mut fixture, &[spec("new", "new")]);
    for (id, labels) in [(own, labels), (external, [].into())] {
        let secret = Some(v1::Secret { labels, ..fixture.state.secret(id).unwrap().clone() });
        let data = Some(v1::SecretData { data: "2".into(), ..Default::default() });
        fixture.apply(vec![Op::PutSecret(v1::PutSecret { secret, data, ..Default::default() })]);
    }
    assert_eq!(roll_back(&mut fixture)[0].secrets().iter().map(|used| used.data_version).collect::<Vec<_>>(), [1, 2]);
    assert!(fixture.state.service_login(fixture.state.service_by_name("old").unwrap(), "registry.org/old").is_some());

    roll_back(&mut fixture);
    remove(&mut fixture, "new");
    assert_eq!((fixture.state.saved_stack("shop"), fixture.state.secret_versions(own).count()), (None, 1));
}

#[test]
fn a_first_deploy_has_no_rollback() {
    let fixture = deployed(&[spec("a", "1")]);
    let kinds = ["shop", "other"].map(|stack| plan_rollback(&fixture.state, &request(stack), 1).unwrap_err().kind);
    assert_eq!(kinds, [FailureKind::FailedPrecondition, FailureKind::NotFound]);
}

#[test]
fn a_rollback_neither_interrupts_a_job_nor_runs_an_earlier_one() {
    let job = |name, image| v1::ServiceSpec { mode: v1::ServiceMode::ReplicatedJob.into(), replicas: Some(1), ..spec(name, image) };
    let due = |fixture: &Fixture, name| rcon_planner::view(&fixture.state, &service(fixture, name)).desired_tasks;
    let first = [job("migrate", "1"), job("pruned", "1")];
    let mut fixture = deployed(&first);
    deploy(&mut fixture, &[job("migrate", "2")]);
    let v1::Service { id: service_id, spec_version, .. } = service(&fixture, "migrate");
    let status = Some(rcon_planner::status_after(None, &job("migrate", "2"), ServiceChange::Update, 1));
    fixture.apply(vec![Op::SetServiceStatus(v1::SetServiceStatus { service_id, spec_version, status })]);
    let node = fixture.add_node(2, Role::Worker);
    let task = fixture.run_task(fixture.state.service_by_name("migrate").unwrap(), 1, node);
    assert_needs_force(&fixture, "interrupts job `migrate`");

    fixture.report_task(task, v1::TaskState::Failed);
    assert_eq!(roll_back(&mut fixture), first);
    assert_eq!([due(&fixture, "migrate"), due(&fixture, "pruned")], [0, 0]);
    assert_eq!(roll_back(&mut fixture), [job("migrate", "2")]);
    assert_eq!(due(&fixture, "migrate"), 1);
}

#[test]
fn a_rollback_repeats_a_one_off_service_only_by_force() {
    let [first, second] = ["1", "2"].map(|image| {
        let mut spec = v1::ServiceSpec { replicas: Some(1), ..spec("migrate", image) };
        spec.task.as_mut().unwrap().restart.get_or_insert_default().condition = v1::RestartCondition::None.into();
        [spec]
    });
    let mut fixture = deployed(&first);
    let node = fixture.add_node(2, Role::Worker);
    let task = fixture.run_task(fixture.state.service_by_name("migrate").unwrap(), 1, node);
    fixture.report_task(task, v1::TaskState::Complete);
    deploy(&mut fixture, &second);
    assert_needs_force(&fixture, "one-off service `migrate`");
    fixture.run_task(fixture.state.service_by_name("migrate").unwrap(), 1, node);
    assert_eq!(roll_back(&mut fixture), first);
}

#[test]
fn a_rollback_removes_only_what_saved_deploys_have_added() {
    let mut fixture = deployed(&[spec("a", "1")]);
    let broken = v1::ServiceSpec { replicas: Some(1), ..spec("new", "broken") };
    for image in ["2", "3"] {
        deploy(&mut fixture, &[spec("a", image), broken.clone()]);
    }
    store(&mut fixture, spec("other", "1"));
    let latest = specs(&fixture);
    assert!(plan_rollback(&fixture.state, &request("shop"), 1).unwrap().1.warnings.concat().contains("keep running: other;"));
    for _ in 0..2 {
        assert_eq!(roll_back(&mut fixture), [spec("a", "1"), spec("other", "1")]);
        assert_eq!(roll_back(&mut fixture), latest);
    }
}

#[test]
fn a_rollback_reverts_an_image_from_after_the_deploy_only_by_force() {
    for name in ["db", "web"] {
        let mut fixture = deployed(&[spec("db", "1"), spec("web", "1")]);
        deploy(&mut fixture, &[spec("db", "1"), spec("web", "2")]);
        store(&mut fixture, spec(name, "3"));
        assert_needs_force(&fixture, &format!("the image of service `{name}`"));
    }
}

#[test]
fn a_paused_update_is_saved_if_it_is_old_or_the_deploy_leaves_it_alone() {
    for (age_ms, image) in [(0, "2"), (rcon_state::SKIPPABLE_DEPLOY_MS, "3")] {
        let mut fixture = deployed(&[spec("db", "1")]);
        change(&mut fixture, spec("db", "2"), ServiceChange::Update, UpdateState::Paused);
        let mut snapshot = fixture.state.snapshot();
        snapshot.services[0].updated_ms -= age_ms;
        fixture.state = State::from_snapshot(snapshot).unwrap();
        deploy(&mut fixture, &[spec("db", image), spec("web", "1")]);
        assert_eq!(fixture.state.saved_stack("shop").unwrap().services[0].spec, Some(spec("db", "2")));
    }
}
