//! A route passes between services, as a node sees it.

use rcon_proto::{
    Message,
    routes::parse,
    services::STACK_LABEL,
    v1::{ServiceChange, TaskState, op::Op},
};
use rcon_types::{Role, TaskId};

use super::*;
use crate::{
    fanout::tests::Harness,
    fixture::{Fixture, service_spec},
    random,
};

const OPEN: &str = "a.test:80";
const PROTECTED: &str = "host=a.test,port=81,allow=10.0.0.0/8";

/// The stack `shop`, whose service `old` serves [`OPEN`] on `node`.
struct Site {
    fixture: Fixture,
    node: NodeId,
    old: ServiceId,
    task: TaskId,
}

impl Site {
    fn new(old: v1::ServiceSpec) -> Self {
        let mut fixture = Fixture::new();
        let (node, old) = (fixture.add_node(2, Role::Worker), fixture.create_service(old));
        let task = fixture.run_task(old, 1, node);
        Self { fixture, node, old, task }
    }

    /// Commits a release, and returns the id of its first service. Each is updated if it has an id, and otherwise created.
    fn release(&mut self, removed: &[ServiceId], writes: &[(Option<ServiceId>, v1::ServiceSpec)]) -> ServiceId {
        let state = &self.fixture.state;
        let write = |(id, spec): &(Option<ServiceId>, v1::ServiceSpec)| v1::ServiceWrite {
            service_id: convert::id_bytes(id.unwrap_or_else(|| random::id().unwrap())),
            spec_version: id.map_or(0, |id| state.service(id).unwrap().spec_version),
            change: if id.is_some() { ServiceChange::Update } else { ServiceChange::Create }.into(),
            spec: Some(spec.clone()),
            status: None,
        };
        let change = v1::ReleaseChange {
            release: Some(v1::Release::default()),
            removed_services: removed.iter().map(|id| convert::id_bytes(*id)).collect(),
            services: writes.iter().map(write).collect(),
            ..Default::default()
        };
        let data = Some(v1::ReleaseData { bytes: change.encode_to_vec().into() });
        let version = state.stack("shop").map_or(0, |stack| stack.version);
        let commit = v1::CommitRelease { stack: "shop".to_owned(), version, data, ..Default::default() };
        self.step(|fixture| fixture.apply(vec![Op::CommitRelease(commit)]));
        ServiceId::from_slice(&change.services[0].service_id).unwrap()
    }

    /// Also checks that one delta leads each node to its new assignments.
    fn step<T>(&mut self, change: impl FnOnce(&mut Fixture) -> T) -> T {
        let harness = Harness::new(&self.fixture);
        let followers = [self.fixture.founded.node_id, self.node].map(|node| harness.follow(&self.fixture, node));
        let result = change(&mut self.fixture);
        harness.step(&self.fixture);
        followers.into_iter().for_each(|mut follower| follower.check(&self.fixture.state));
        result
    }

    fn run_task(&mut self, service: ServiceId, node: NodeId) -> TaskId {
        self.step(|fixture| fixture.run_task(service, 1, node))
    }

    fn mesh(&self) -> Mesh {
        Mesh::of(&self.fixture.state, self.fixture.founded.node_id)
    }

    /// The only route of the proxy, with its service and its mesh port.
    fn served(&self) -> (ServiceId, v1::Route, u32) {
        let mesh = self.mesh();
        let all: Vec<_> = mesh.services.iter().flat_map(|service| service.routes.iter().map(move |wire| (service, wire))).collect();
        let [(service, wire)] = all[..] else { panic!("{all:#?}") };
        (ServiceId::from_slice(&service.service_id).unwrap(), wire.route.clone().unwrap(), wire.mesh_port)
    }
}

fn spec(name: &str, routes: &[&str]) -> v1::ServiceSpec {
    let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
    v1::ServiceSpec { labels, routes: routes.iter().map(|text| parse(text).unwrap()).collect(), ..service_spec(name, &[], Some(0)) }
}

fn published(spec: v1::ServiceSpec) -> v1::ServiceSpec {
    v1::ServiceSpec { endpoint: service_spec("", &[], Some(8080)).endpoint, ..spec }
}

#[test]
fn a_removed_service_serves_its_route_with_the_new_protection_until_its_successor_does_and_then_drains() {
    let mut site = Site::new(published(spec("old", &[OPEN])));
    let (old, task, mesh_port) = (site.old, site.task, site.served().2);
    let new = site.release(&[old], &[(None, published(spec("new", &[PROTECTED])))]);
    assert_eq!(site.served(), (old, v1::Route { port: 80, ..parse(PROTECTED).unwrap() }, mesh_port));
    assert!(site.fixture.state.task(task).unwrap().is_serving());

    let other = site.fixture.add_node(3, Role::Worker);
    site.run_task(new, other);
    assert_eq!((site.served().0, site.served().1.port), (new, 81));
    assert_eq!(site.fixture.state.service_by_name("old"), None);
    assert_ne!(site.fixture.state.task(task).unwrap().withdrawn_revision, 0);
    assert_eq!(site.mesh().peers.len(), 2, "requests in progress need their tunnel");
    site.step(|fixture| fixture.report_task(task, TaskState::Shutdown));
    assert_eq!((site.fixture.state.service(old), site.mesh().peers.len()), (None, 1));
}

#[test]
fn a_service_that_stays_lends_its_route_through_later_changes_until_its_tasks_are_gone() {
    let mut site = Site::new(spec("old", &[OPEN]));
    let (old, task, before) = (site.old, site.task, site.served());
    let new = site.release(&[], &[(None, spec("new", &[OPEN])), (Some(old), spec("old", &[]))]);
    assert_eq!(site.served(), before);
    let scaled = v1::ServiceSpec { replicas: Some(2), ..spec("old", &[]) };
    let third = site.release(&[new], &[(None, spec("third", &[OPEN])), (Some(old), scaled)]);
    assert_eq!((site.served(), site.fixture.state.service(new)), (before, None));
    site.step(|fixture| fixture.stop_task(task));
    assert_eq!(site.served().0, third);
    assert!(site.fixture.state.service(third).unwrap().handovers.is_empty());
}

#[test]
fn a_retiring_service_returns_or_lends_its_route_to_its_namesake() {
    for returns in [true, false] {
        let mut site = Site::new(spec("old", &[OPEN]));
        let (old, before) = (site.old, site.served());
        let new = site.release(&[old], &[(None, spec("new", &["a.test:81"]))]);
        let again = site.release(&[new], &[(returns.then_some(old), spec("old", &[OPEN]))]);
        assert_eq!((site.served(), site.fixture.state.service_by_name("old")), (before, Some(again)));
        assert!(site.fixture.state.task(site.task).unwrap().is_serving());
        if !returns {
            site.run_task(again, site.node);
            assert_eq!((site.served().0, site.fixture.state.service_by_name("old")), (again, Some(again)));
        }
    }
}

#[test]
fn nothing_is_lent_by_a_removed_service_with_data_or_to_a_route_that_needs_none_of_its_tasks() {
    let mut with_data = spec("old", &[OPEN]);
    let mount = v1::Mount { source: Some(v1::mount::Source::Bind(v1::BindMount::default())), ..Default::default() };
    with_data.task.as_mut().unwrap().container.as_mut().unwrap().mounts.push(mount);
    for (old, new) in [
        (with_data, spec("new", &[OPEN])),
        (spec("old", &[OPEN]), spec("new", &["host=a.test,redirect=b.test"])),
        (spec("old", &["host=a.test,port=443,tls=passthrough"]), spec("new", &[PROTECTED])),
        (spec("old", &[OPEN]), v1::ServiceSpec { replicas: Some(0), ..spec("new", &[OPEN]) }),
    ] {
        let mut site = Site::new(old);
        let new = site.release(&[site.old], &[(None, new)]);
        assert_eq!(site.served().0, new);
        assert!(site.fixture.state.task(site.task).unwrap().is_meant_to_stop());
    }
}

#[test]
fn server_errors_belong_to_the_service_whose_tasks_have_answered() {
    let mut site = Site::new(spec("old", &[OPEN]));
    let fault = v1::RouteFault { host: "a.test".to_owned(), path: "/".to_owned(), kind: v1::RouteFaultKind::ServerErrors.into() };
    let connected_routes = vec![rcon_proto::routes::fingerprint("a.test", "/", "old")];
    let description = Some(v1::NodeDescription { route_faults: vec![fault], connected_routes, ..crate::fixture::description(2) });
    site.fixture.apply(vec![Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(site.node), description })]);
    let new = site.release(&[site.old], &[(None, spec("new", &[OPEN]))]);
    assert_eq!([site.old, new].map(|id| site.fixture.state.has_server_errors(id)), [true, false]);
    site.run_task(new, site.node);
    assert!(!site.fixture.state.has_server_errors(new));
}
