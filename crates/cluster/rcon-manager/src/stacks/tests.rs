//! Deploys, rollbacks and removals on the real state machine.

mod failures;
mod objects;
mod relative_binds;
mod rollbacks;
mod services;

use rcon_proto::{
    Message,
    v1::{self, VerdictState, op::Op},
};
use rcon_state::State;

use super::{
    deploy::{self, Desired},
    plan::Plan,
    rollback,
};
use crate::{
    fixture::{Fixture, service_spec},
    images::Pinned,
};

fn spec(name: &str, image: &str) -> v1::ServiceSpec {
    let mut spec = service_spec(name, &[], None);
    image.clone_into(&mut container(&mut spec).image);
    spec
}

fn job(name: &str, image: &str) -> v1::ServiceSpec {
    v1::ServiceSpec { mode: v1::ServiceMode::ReplicatedJob.into(), ..spec(name, image) }
}

fn container(spec: &mut v1::ServiceSpec) -> &mut v1::CreateContainerRequest {
    spec.task.get_or_insert_default().container.get_or_insert_default()
}

fn with_secrets(mut spec: v1::ServiceSpec, names: &[&str]) -> v1::ServiceSpec {
    let used = names.iter().map(|name| v1::SecretReference { name: (*name).to_owned(), ..Default::default() });
    spec.task.get_or_insert_default().secrets.extend(used);
    spec
}

fn secret(name: &str, data: Option<&'static str>) -> v1::DesiredSecret {
    v1::DesiredSecret { secret: Some(v1::PutSecretRequest { name: name.to_owned(), data: data.map(Into::into), ..Default::default() }) }
}

fn options() -> v1::ReleaseOptions {
    v1::ReleaseOptions { stack: "shop".to_owned(), ..Default::default() }
}

/// With `--prune`.
fn request(specs: impl IntoIterator<Item = v1::ServiceSpec>) -> v1::DeployRequest {
    let services = specs.into_iter().map(|spec| v1::DesiredService { spec: Some(spec), ..Default::default() }).collect();
    v1::DeployRequest { options: Some(options()), services, prune: true, ..Default::default() }
}

fn planned(fixture: &Fixture, mut request: v1::DeployRequest) -> Plan {
    let options = request.options.take().unwrap();
    deploy::accept(&mut request, &options.stack).unwrap();
    let images = request.services.iter().map(|_| Ok(Pinned::default())).collect();
    let client_node = fixture.state.nodes().next().map(|(id, _)| id).filter(|_| request.is_on_node);
    deploy::plan(&fixture.state, &Desired { options, request, images, client_node, silent_nodes: Default::default() }, 1).unwrap()
}

/// The objects that change, as `Action name`.
fn steps(plan: &Plan) -> Vec<String> {
    let objects = plan.encryptions.iter().map(|step| &step.network).chain(&plan.objects);
    let changed = objects.filter(|planned| planned.action() != v1::ObjectAction::Unchanged);
    changed.map(|planned| format!("{:?} {}", planned.action(), planned.name)).collect()
}

fn refusals(plan: &Plan) -> Vec<String> {
    plan.refusals.iter().map(|refused| refused.failure.clone().unwrap().message).collect()
}

fn commit(fixture: &mut Fixture, stack: &str, change: &v1::ReleaseChange) -> u64 {
    let ticket = fixture.apply(vec![Op::BeginRelease(v1::BeginRelease {})]).index;
    let version = fixture.state.stack(stack).map_or(0, |stack| stack.version);
    let data = Some(v1::ReleaseData { bytes: change.encode_to_vec().into() });
    fixture.apply(vec![Op::CommitRelease(v1::CommitRelease { stack: stack.to_owned(), version, ticket, data, ..Default::default() })]);
    fixture.state = State::from_snapshot(fixture.state.snapshot()).unwrap();
    assert!(fixture.state.has_consistent_indexes());
    ticket
}

/// Returns the ticket.
#[track_caller]
fn deploy(fixture: &mut Fixture, request: v1::DeployRequest) -> u64 {
    let plan = planned(fixture, request);
    assert_eq!(refusals(&plan), [""; 0]);
    commit(fixture, &plan.stack, &plan.change)
}

fn judge(fixture: &mut Fixture, name: &str, state: VerdictState) {
    let v1::Service { id: service_id, spec_version, .. } = service(fixture, name);
    let verdict = Some(v1::Verdict { state: state.into(), ..Default::default() });
    fixture.apply(vec![Op::SetServiceVerdict(v1::SetServiceVerdict { service_id, spec_version, verdict })]);
}

/// Deploys a release that then serves.
#[track_caller]
fn serve(fixture: &mut Fixture, request: v1::DeployRequest) {
    deploy(fixture, request);
    let names: Vec<String> = fixture.state.services_of_stack("shop").into_keys().map(str::to_owned).collect();
    names.iter().for_each(|name| judge(fixture, name, VerdictState::Serving));
    let (version, verdict) = (fixture.state.stack("shop").unwrap().version, service(fixture, &names[0]).verdict);
    fixture.apply(vec![Op::SetReleaseVerdict(v1::SetReleaseVerdict { stack: "shop".to_owned(), version, verdict })]);
}

/// Commits the automatic rollback, and returns its notes.
fn fail(fixture: &mut Fixture) -> String {
    let (plan, notes) = rollback::after_failure(&fixture.state, fixture.state.stack("shop").unwrap(), 1);
    plan.iter().for_each(|plan| _ = commit(fixture, "shop", &plan.change));
    notes.join("\n")
}

fn served(request: v1::DeployRequest) -> Fixture {
    let mut fixture = Fixture::new();
    serve(&mut fixture, request);
    fixture
}

fn service(fixture: &Fixture, name: &str) -> v1::Service {
    fixture.state.service_named(name).unwrap().clone()
}

/// The stack's services, as `name=image`.
fn images(fixture: &Fixture) -> String {
    let services = fixture.state.services_of_stack("shop").into_iter();
    let images = services.map(|(name, (_, service))| format!("{name}={}", container(&mut service.spec.clone().unwrap()).image));
    images.collect::<Vec<_>>().join(" ")
}

/// Starts a task on the manager.
fn start(fixture: &mut Fixture, name: &str) -> rcon_types::TaskId {
    let (id, node) = (fixture.state.service_by_name(name).unwrap(), fixture.state.nodes().next().unwrap().0);
    fixture.set_state(node, v1::NodeState::Ready);
    fixture.run_task(id, 1, node)
}
