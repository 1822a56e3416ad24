//! What the commit of a release writes, keeps and refuses.

mod staging;
mod updates;

use rcon_proto::{
    Message,
    secrets::SecretId,
    services::STACK_LABEL,
    v1::{self, ServiceChange, TaskState, VerdictState, op::Op},
};
use rcon_state::{ObjectKey, last_served, limits::KEPT_RELEASES};
use rcon_types::{FailureKind, NetworkId, ServiceId};

use super::{NETWORK, assign, port, report, spec, verdicts::verdict, world};
use crate::operations::{World, id, network};

const SECRET: u8 = 40;

/// Service `s<number>` of the stack `shop`.
pub(super) fn member(number: u8, image: &str) -> v1::ServiceSpec {
    let spec = spec(&format!("s{number}"), |task, _| task.container.as_mut().unwrap().image = image.to_owned());
    v1::ServiceSpec { labels: [(STACK_LABEL.into(), "shop".into())].into(), ..spec }
}

pub(super) fn with_secret(mut spec: v1::ServiceSpec, data_version: u64) -> v1::ServiceSpec {
    let used = v1::SecretReference { name: "key".into(), secret_id: id(SECRET), data_version, ..Default::default() };
    spec.task.as_mut().unwrap().secrets.push(used);
    spec
}

fn with_ports(mut spec: v1::ServiceSpec, published: &[u32]) -> v1::ServiceSpec {
    spec.endpoint.as_mut().unwrap().ports = published.iter().map(|published| port(*published, 80)).collect();
    spec
}

pub(super) fn with_route(spec: v1::ServiceSpec, host: &str, port: u32) -> v1::ServiceSpec {
    v1::ServiceSpec { routes: vec![v1::Route { host: host.into(), path: "/".into(), port, ..Default::default() }], ..spec }
}

impl World {
    pub(super) fn shop(&self) -> &v1::Stack {
        self.state.stack("shop").unwrap()
    }

    pub(super) fn current(&self) -> &v1::Release {
        &self.shop().releases[0]
    }

    pub(super) fn numbers(&self) -> Vec<u64> {
        self.shop().releases.iter().map(|release| release.number).collect()
    }

    /// A deploy that creates or updates these services. Each has the id of the number in its name.
    pub(super) fn deploy(&self, specs: impl IntoIterator<Item = v1::ServiceSpec>) -> v1::ReleaseChange {
        let write = |spec: v1::ServiceSpec| {
            let old = self.state.service_by_name(&spec.name).and_then(|id| self.state.service(id));
            v1::ServiceWrite {
                service_id: old.map_or_else(|| id(spec.name[1..].parse().unwrap()), |old| old.id.clone()),
                spec_version: old.map_or(0, |old| old.spec_version),
                change: if old.is_some() { ServiceChange::Update } else { ServiceChange::Create }.into(),
                spec: Some(spec),
                status: None,
            }
        };
        v1::ReleaseChange { release: Some(Default::default()), services: specs.into_iter().map(write).collect(), ..Default::default() }
    }

    pub(super) fn rollback_to(&self, number: u64) -> v1::ReleaseChange {
        let steps = self.state.release_steps("shop", self.shop().releases.iter().find(|release| release.number == number).unwrap());
        let removed = steps.iter().filter(|step| step.target.is_none()).map(|step| step.current.unwrap().id.clone());
        v1::ReleaseChange {
            release: Some(v1::Release { kind: v1::ReleaseKind::Rollback.into(), restored: number, ..Default::default() }),
            removed_services: removed.collect(),
            ..self.deploy(steps.iter().filter_map(|step| step.target.clone()))
        }
    }

    fn request(&self, change: &v1::ReleaseChange) -> v1::CommitRelease {
        let (version, data) = (self.state.stack("shop").map_or(0, |stack| stack.version), change.encode_to_vec().into());
        v1::CommitRelease { stack: "shop".into(), version, data: Some(v1::ReleaseData { bytes: data }), ..Default::default() }
    }

    pub(super) fn commit(&self, change: v1::ReleaseChange) -> Op {
        Op::CommitRelease(self.request(&change))
    }

    /// The next version of the stack's secret. The services that use it are left alone.
    pub(super) fn next_secret(&self) -> v1::PutSecret {
        let (secret_id, labels) = (SecretId::from_bytes([SECRET; 16]), [(STACK_LABEL.into(), "shop".into())].into());
        let new = v1::Secret { id: id(SECRET), name: "key".into(), labels, ..Default::default() };
        v1::PutSecret {
            secret: Some(self.state.secret(secret_id).cloned().unwrap_or(new)),
            data: Some(v1::SecretData { data: "text".into(), ..Default::default() }),
            updated_services: Vec::new(),
            skipped_services: self.state.services_of_secret(secret_id).map(|(_, user)| user.id.clone()).collect(),
        }
    }

    pub(super) fn secret_versions(&self) -> Vec<u64> {
        self.state.secret_versions(SecretId::from_bytes([SECRET; 16])).collect()
    }

    /// Deploys service 1 with a new version of the secret.
    fn deploy_secret(&mut self, version: u64) {
        let change = v1::ReleaseChange { secrets: vec![self.next_secret()], ..self.deploy([with_secret(member(1, "app"), version)]) };
        self.run([self.commit(change)]);
    }
}

#[test]
fn a_release_keeps_the_services_that_the_next_one_replaces() {
    let mut world = world();
    world.run([world.commit(world.deploy([member(1, "v1"), member(2, "v1")]))]);
    assert_eq!((world.numbers(), world.current().services.len(), last_served(world.shop())), (vec![1], 0, None));
    world.serve();
    let second = v1::ReleaseChange { removed_services: vec![id(2)], ..world.deploy([member(1, "v2"), member(3, "v2")]) };
    world.run([world.commit(second)]);
    let served = last_served(world.shop()).unwrap();
    assert_eq!(Vec::from_iter(served.services.iter().filter_map(|saved| saved.spec.clone())), [member(1, "v1"), member(2, "v1")]);
    let steps = world.state.release_steps("shop", served);
    let steps = Vec::from_iter(steps.iter().map(|step| (step.name, step.current.is_some(), step.target.is_some())));
    assert_eq!(steps, [("s3", true, false), ("s1", true, true), ("s2", false, true)]);

    world.run([world.commit(world.rollback_to(1))]);
    let states = Vec::from_iter(world.shop().releases.iter().map(|release| release.verdict.as_ref().unwrap().state()));
    assert_eq!(states, [VerdictState::Progressing, VerdictState::Superseded, VerdictState::Serving]);
    assert_eq!(last_served(world.shop()).unwrap().number, 1);
    assert!(world.state.release_steps("shop", &world.shop().releases[2]).is_empty());
    assert_eq!(world.state.saved_specs().count(), 4);
}

#[test]
fn a_refused_release_changes_nothing_and_its_preview_names_the_cause() {
    let mut world = world();
    world.run([world.commit(world.deploy([member(1, "v1")]))]);
    let services = [member(1, "v2"), with_ports(member(2, "v2"), &[8080]), with_ports(member(3, "v2"), &[8080])];
    let change = v1::ReleaseChange { created_networks: vec![network(8, "shop_default", &[])], ..world.deploy(services) };
    let (before, refusal) = (world.state.snapshot(), world.state.with_release("shop", &change, 0).unwrap_err());
    assert_eq!((refusal.kind, refusal.name.as_str()), (v1::ObjectKind::Service, "s3"));
    assert_eq!(world.refuse(world.commit(change)).message, refusal.failure.message);
    let after = world.state.snapshot();
    assert_eq!((after.services, after.networks, after.stacks), (before.services, before.networks, before.stacks));
}

#[test]
fn a_preview_is_the_state_after_the_commit() {
    let mut world = world();
    let backend = world.state.network(NetworkId::from_bytes([NETWORK; 16])).unwrap().clone();
    let asked = backend.spec.clone().map(|spec| v1::NetworkSpec { attachable: true, internal: true, ..spec });
    let updated_networks = vec![v1::Network { spec: asked, ..backend }];
    let change =
        v1::ReleaseChange { updated_networks, secrets: vec![world.next_secret()], ..world.deploy([with_secret(member(1, "v1"), 1)]) };
    let preview = world.state.with_release("shop", &change, world.time_ms).unwrap().snapshot();
    world.run([world.commit(change.clone())]);
    assert_eq!(v1::StateSnapshot { recent: preview.recent.clone(), ..world.state.snapshot() }, preview);
    let stored = world.state.network(NetworkId::from_bytes([NETWORK; 16])).unwrap().spec.clone().unwrap();
    assert!(stored.attachable && !stored.internal);
    assert_eq!(world.state.with_release("shop", &change, 0).unwrap_err().kind, v1::ObjectKind::Network, "its version is stale");
}

#[test]
fn an_earlier_ticket_or_a_stale_version_is_a_conflict() {
    let mut world = world();
    let ticketed =
        |world: &World, ticket| Op::CommitRelease(v1::CommitRelease { ticket, ..world.request(&world.deploy([member(1, "v1")])) });
    world.run([Op::BeginRelease(Default::default())]);
    let stale = ticketed(&world, 9);
    world.run([ticketed(&world, 5)]);
    assert_eq!(world.refuse(stale).kind, FailureKind::Conflict);
    assert!(world.refuse(ticketed(&world, 4)).message.contains("began later"));
    world.run([ticketed(&world, 0)]);
    assert_eq!((world.shop().ticket, world.numbers()), (5, vec![2, 1]));

    let before_scaling = world.deploy([member(1, "v2")]);
    world.run([world.change(1, ServiceChange::Update, Some(v1::ServiceSpec { replicas: Some(2), ..member(1, "v1") }))]);
    assert_eq!(world.refuse(world.commit(before_scaling)).kind, FailureKind::Conflict);
}

#[test]
fn a_running_job_holds_up_a_release_also_if_it_retries_after_its_failure() {
    let mut world = world();
    let job = v1::ServiceSpec { mode: v1::ServiceMode::ReplicatedJob.into(), ..member(1, "v1") };
    let is_running = |world: &World| world.state.running_job(ServiceId::from_bytes([1; 16])).is_some();
    world.run([world.commit(world.deploy([job]))]);
    world.run([world.new_task(10, 1)]);
    assert!(!is_running(&world), "it has no node");
    world.run([assign(10, 2)]);
    assert_eq!(world.refuse(world.commit(world.deploy([member(2, "v1")]))).message, "job `s1` is still running");
    world.run([world.commit(v1::ReleaseChange::default())]);
    world.run([world.commit(v1::ReleaseChange { ignores_jobs: true, ..world.deploy([member(2, "v1")]) })]);
    for (state, expected) in [(v1::NodeState::Down, false), (v1::NodeState::Ready, true)] {
        world.apply([Op::SetNodeState(v1::SetNodeState { node_id: id(2), state: state.into(), message: String::new() })]).unwrap();
        assert_eq!(is_running(&world), expected);
    }
    world.run([report(10, 2, TaskState::Failed)]);
    assert!(!is_running(&world));

    let Op::CreateTask(task) = world.new_task(11, 1) else { unreachable!() };
    let origin = Some(v1::TaskOrigin { cause: v1::TaskCause::Restart.into(), ..Default::default() });
    world.run([Op::CreateTask(v1::Task { origin, ..task }), assign(11, 2)]);
    assert!(is_running(&world));
    world.run([world.judge(1, VerdictState::Failed)]);
    assert!(is_running(&world));
    world.run([report(11, 2, TaskState::Failed)]);

    let Op::CreateTask(task) = world.new_task(12, 1) else { unreachable!() };
    world.run([Op::CreateTask(v1::Task { desired_state: TaskState::Ready.into(), ..task }), assign(12, 2)]);
    world.run([world.commit(world.deploy([member(2, "v2")]))]);
}

#[test]
fn ports_and_routes_pass_between_services_in_any_order() {
    let at = |number: u8, published: &[u32]| with_ports(member(number, "v1"), published);
    let routed = |number: u8, host: &str| with_route(member(number, "v1"), host, 80);
    for (before, after, published) in [
        ([at(1, &[8080]), at(2, &[8081])], [at(1, &[8081]), at(2, &[8080])], [vec![8081], vec![8080]]),
        ([at(1, &[0]), at(2, &[])], [at(1, &[0]), at(2, &[30_000])], [vec![30_001], vec![30_000]]),
        ([at(1, &[]), at(2, &[30_000])], [at(1, &[0]), at(2, &[30_000])], [vec![30_001], vec![30_000]]),
        ([at(1, &[]), at(2, &[0])], [at(1, &[0]), at(2, &[0])], [vec![30_001], vec![30_000]]),
        ([at(1, &[80]), at(2, &[])], [at(1, &[]), routed(2, "a.test")], [vec![], vec![]]),
        ([routed(1, "a.test"), routed(2, "b.test")], [routed(1, "b.test"), routed(2, "a.test")], [vec![], vec![]]),
    ] {
        for is_reversed in [false, true] {
            let mut world = world();
            world.run([world.commit(world.deploy(before.clone()))]);
            let mut change = world.deploy(after.clone());
            if is_reversed {
                change.services.reverse();
            }
            world.run([world.commit(change)]);
            assert_eq!([1, 2].map(|number| Vec::from_iter(world.service(number).ports.iter().map(|port| port.published))), published);
            assert_eq!([1, 2].map(|number| world.service(number).spec.clone().unwrap()), after);
            assert_eq!([1, 2].map(|number| world.service(number).previous_spec.clone()), {
                [0, 1].map(|position| Some(before[position].clone()).filter(|old| *old != after[position]))
            });
        }
    }
}

#[test]
fn ten_releases_are_kept_with_their_secrets_and_the_last_that_has_served_is_among_them() {
    let mut world = world();
    for version in 1..=14 {
        world.deploy_secret(version);
        if version == 2 {
            world.serve();
        }
    }
    assert_eq!((world.numbers(), world.numbers().len()), (vec![14, 13, 12, 11, 10, 9, 8, 7, 6, 2], KEPT_RELEASES));
    assert_eq!(world.secret_versions(), [2, 6, 7, 8, 9, 10, 11, 12, 13, 14]);
    world.run([world.commit(world.rollback_to(6))]);
    assert!(!world.numbers().contains(&6), "the rollback has dropped its own target");
    assert_eq!((&world.service(1).spec, world.secret_versions()[1]), (&Some(with_secret(member(1, "app"), 6)), 6));
}

#[test]
fn a_service_outside_the_files_gets_several_new_versions_in_one_release() {
    let mut world = world();
    world.deploy_secret(1);
    let listed = v1::SetServiceStatus { service_id: id(1), spec_version: world.service(1).spec_version, status: None };
    let first = v1::PutSecret { updated_services: vec![listed], skipped_services: Vec::new(), ..world.next_secret() };
    let mut second = first.clone();
    second.secret.as_mut().unwrap().version = world.state.revision().0 + 1;
    world.run([world.commit(v1::ReleaseChange { secrets: vec![first, second], ..world.deploy([]) })]);
    assert_eq!((&world.service(1).spec, world.numbers()), (&Some(with_secret(member(1, "app"), 3)), vec![2, 1]));
}

#[test]
fn a_removed_service_returns_with_its_login() {
    let mut world = world();
    let login =
        v1::RegistryLogin { host: "r.lan".into(), user: "ann".into(), service_id: id(1), repository: "app".into(), ..Default::default() };
    let first = v1::ReleaseChange { logins: vec![login.clone()], ..world.deploy([member(1, "r.lan/app:1")]) };
    world.run([world.commit(first)]);
    world.run([world.commit(v1::ReleaseChange { removed_services: vec![id(1)], ..world.deploy([member(2, "v2")]) })]);
    assert!(world.state.snapshot().logins.is_empty());
    assert_eq!(world.state.release_steps("shop", &world.shop().releases[1])[1].login, Some(&login));
}

#[test]
fn a_deploy_without_changes_has_the_current_release_judged_again() {
    let mut world = world();
    world.run([world.commit(world.deploy([member(1, "v1"), member(2, "v1")]))]);
    world.serve();
    let (spec_version, variables) = (world.service(1).spec_version, Some(v1::StringList::default()));
    let change = v1::ReleaseChange { rejudged_services: vec![id(1)], variables: variables.clone(), ..Default::default() };
    let ops = vec![v1::Op { op: Some(world.commit(change.clone())) }];
    let outcome = world.state.clone().apply(99, &v1::Txn { id: id(99), ops, ..Default::default() }).unwrap();
    assert!(outcome.dirty.keys.contains(&ObjectKey::Service(ServiceId::from_bytes([2; 16]))), "a write of a stack marks its services");
    world.run([world.commit(change)]);
    assert_eq!((world.numbers(), &world.current().variables), (vec![1], &variables));
    assert_eq!([&world.service(1).verdict, &world.current().verdict], [&verdict(VerdictState::Progressing); 2]);
    assert!(world.current().has_served && world.service(1).has_served && world.service(1).spec_version == spec_version);
}

#[test]
fn the_release_that_an_automatic_rollback_replaces_gets_its_verdict() {
    let mut world = world();
    let release = Some(v1::Release { variables: Some(Default::default()), ..Default::default() });
    world.run([world.commit(world.deploy([member(1, "v1")]))]);
    world.serve();
    world.run([world.commit(v1::ReleaseChange { release, ..world.deploy([member(1, "v2")]) })]);
    world.run([world.commit(v1::ReleaseChange { replaced_verdict: verdict(VerdictState::Failed), ..world.rollback_to(1) })]);
    assert_eq!(world.shop().releases[1].verdict, verdict(VerdictState::Failed));
    assert!(world.current().variables.is_some());
    assert_eq!(world.service(1).previous_spec, Some(member(1, "v1")), "the failed specification is no rollback target");
}

#[test]
fn a_removed_stack_leaves_nothing() {
    let mut world = world();
    (1..=2).for_each(|version| world.deploy_secret(version));
    let (removed_services, removed_secrets) = (vec![id(1)], vec![id(SECRET)]);
    world.run([world.commit(v1::ReleaseChange { removes_stack: true, removed_services, removed_secrets, ..Default::default() })]);
    let left = world.state.snapshot();
    assert!(left.stacks.is_empty() && left.services.is_empty() && left.secrets.is_empty() && left.secret_data.is_empty());
}

#[test]
fn after_a_removal_the_numbers_continue_and_earlier_tickets_are_refused() {
    let mut world = world();
    let ticketed =
        |world: &World, ticket| Op::CommitRelease(v1::CommitRelease { ticket, ..world.request(&world.deploy([member(2, "v1")])) });
    world.run([world.commit(world.deploy([member(1, "v1")]))]);
    let ticket = world.state.revision().0;
    world.run([world.commit(v1::ReleaseChange { removes_stack: true, removed_services: vec![id(1)], ..Default::default() })]);
    world.state = rcon_state::State::from_snapshot(world.state.snapshot()).unwrap();
    assert!(world.refuse(ticketed(&world, ticket)).message.contains("was removed"));
    world.run([Op::BeginRelease(Default::default())]);
    world.run([ticketed(&world, world.state.revision().0)]);
    assert_eq!(world.numbers(), [2]);
}
