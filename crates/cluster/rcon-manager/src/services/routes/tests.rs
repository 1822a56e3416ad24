//! Routes from a specification through the state to the nodes' assignments.

use std::collections::BTreeSet;

use rcon_proto::{
    routes::parse,
    services::INGRESS_NETWORK,
    v1::{ServiceChange, op::Op},
};
use rcon_types::{NodeId, Role, TaskId};

use super::*;
use crate::{
    assignments::assignments,
    certificates::tests::{set_acme, upload},
    fanout::tests::Harness,
    fixture::{Fixture, description, service_spec},
    services::{Preview, spec::normalise},
};

fn routed(spec: v1::ServiceSpec, routes: &[&str]) -> v1::ServiceSpec {
    v1::ServiceSpec { routes: routes.iter().map(|text| parse(text).unwrap()).collect(), ..spec }
}

fn plain(name: &str, routes: &[&str]) -> v1::ServiceSpec {
    routed(service_spec(name, &[], None), routes)
}

fn service(fixture: &Fixture, id: ServiceId) -> &v1::Service {
    fixture.state.service(id).unwrap()
}

/// Without a specification, a rollback.
fn update(fixture: &mut Fixture, id: ServiceId, spec: Option<v1::ServiceSpec>) {
    let change = if spec.is_some() { ServiceChange::Update } else { ServiceChange::Rollback }.into();
    let (service_id, spec_version) = (convert::id_bytes(id), service(fixture, id).spec_version);
    fixture.apply(vec![Op::UpdateService(v1::UpdateService { service_id, spec_version, change, spec, ..Default::default() })]);
}

fn refusal(fixture: &Fixture, spec: v1::ServiceSpec) -> String {
    let create = |spec| Op::CreateService(v1::Service { id: vec![9; 16].into(), spec: Some(spec), ..Default::default() });
    normalise(&fixture.state, spec).and_then(|spec| Preview::of(&fixture.state).apply(create(spec))).unwrap_err().message
}

fn is_current(fixture: &Fixture, id: ServiceId, task: TaskId) -> bool {
    rcon_planner::is_current(&fixture.state, service(fixture, id), fixture.state.task(task).unwrap())
}

/// The port that a task has for its first route.
fn target(fixture: &Fixture, task: TaskId) -> u32 {
    fixture.state.template_of(fixture.state.task(task).unwrap()).unwrap().routes[0].port
}

fn set_constraints(fixture: &mut Fixture, constraints: &[&str]) {
    let ingress =
        Some(v1::IngressSettings { constraints: constraints.iter().map(|text| (*text).to_owned()).collect(), ..Default::default() });
    fixture.apply(vec![Op::PutCluster(v1::Cluster { ingress, ..fixture.state.cluster().unwrap().clone() })]);
}

fn rename(fixture: &mut Fixture, number: u8) {
    let description = Some(v1::NodeDescription { hostname: "renamed".to_owned(), ..description(number) });
    fixture.apply(vec![Op::DescribeNode(v1::DescribeNode { node_id: vec![number; 16].into(), description })]);
}

#[test]
fn a_host_and_path_belong_to_one_service_and_routes_exclude_ports_80_and_443() {
    let mut fixture = Fixture::new();
    let web = fixture.create_service(plain("web", &["a.org:80"]));
    fixture.create_service(plain("api", &["a.org/api:80"]));
    assert_eq!(refusal(&fixture, plain("other", &["A.org/:81"])), "--route: a.org is in use by service `web`");
    assert_eq!(refusal(&fixture, plain("other", &["b.org:1", "b.org:2"])), "--route: b.org is given twice");
    let mut on_host = service_spec("other", &[], Some(443));
    on_host.endpoint.as_mut().unwrap().ports[0].set_mode(v1::PublishMode::Host);
    assert_eq!(refusal(&fixture, on_host), "--publish: port 443/tcp is in use by the routes of service `web`");
    fixture.apply(vec![Op::RemoveService(convert::id_bytes(web))]);
    fixture.create_service(plain("next", &["a.org:80"]));

    let mut fixture = Fixture::new();
    let both = routed(service_spec("web", &[], Some(80)), &["a.org:80"]);
    assert_eq!(refusal(&fixture, both), "--publish: port 80/tcp is in use by the routes of service `web`");
    let old = fixture.add_service("old", &[], Some(80));
    assert_eq!(refusal(&fixture, plain("web", &["a.org:80"])), "--route: routes need port 80/tcp, which service `old` publishes");
    update(&mut fixture, old, Some(plain("old", &["a.org:80"])));
}

#[test]
fn what_the_proxy_cannot_serve_is_refused() {
    let mut fixture = Fixture::new();
    let job = v1::ServiceSpec { mode: v1::ServiceMode::ReplicatedJob.into(), ..plain("job", &["a.org:80"]) };
    assert_eq!(refusal(&fixture, job), "--route: a job cannot have routes");
    let mut on_host = plain("web", &["a.org:80"]);
    on_host.task.as_mut().unwrap().container.as_mut().unwrap().networks =
        vec![v1::NetworkAttachment { network: "host".to_owned(), ..Default::default() }];
    assert!(refusal(&fixture, on_host).contains("network `host`"));
    let malformed = v1::ServiceSpec { routes: vec![v1::Route::default()], ..plain("web", &[]) };
    assert_eq!(refusal(&fixture, malformed), "--route: `` is not a host name");
    fixture.apply(vec![Op::PutCluster(v1::Cluster { relay_port: 443, ..fixture.state.cluster().unwrap().clone() })]);
    assert_eq!(refusal(&fixture, plain("web", &["a.org:80"])), "--route: routes need port 443/tcp, which the relays use");
}

#[test]
fn a_changed_route_keeps_the_tasks_and_rolls_back_with_the_specification() {
    let mut fixture = Fixture::new();
    let (node, network) = (fixture.add_node(2, Role::Worker), fixture.add_network("front", false));
    let spec = |routes: &[&str]| Some(routed(service_spec("web", &[network], None), routes));
    let web = fixture.add_service("web", &[network], None);
    let task = fixture.run_task(web, 1, node);
    update(&mut fixture, web, spec(&["a.org:80"]));
    let first = service(&fixture, web).mesh_routes[0].mesh_port;
    update(&mut fixture, web, spec(&["a.org:80", "b.org:80"]));
    assert_eq!(service(&fixture, web).mesh_routes[0].mesh_port, first);
    update(&mut fixture, web, spec(&["a.org:81"]));
    assert_ne!(service(&fixture, web).mesh_routes[0].mesh_port, first, "open connections lead to the old port");
    assert_eq!(target(&fixture, task), 81);
    update(&mut fixture, web, None);
    assert_eq!((fixture.state.routes().count(), target(&fixture, task)), (2, 80));
    assert!(is_current(&fixture, web, task));

    let (before, mut next) = (service(&fixture, web).mesh_routes[0].mesh_port, spec(&["a.org:8080"]));
    next.as_mut().unwrap().task.as_mut().unwrap().force_update = 1;
    update(&mut fixture, web, next);
    let new = fixture.run_task(web, 2, node);
    assert_eq!([target(&fixture, task), target(&fixture, new), service(&fixture, web).mesh_routes[0].mesh_port], [80, 8080, before]);
}

#[test]
fn only_the_first_route_of_a_service_without_a_gateway_replaces_its_tasks() {
    let mut fixture = Fixture::new();
    let (node, web) = (fixture.add_node(2, Role::Worker), fixture.add_service("web", &[], None));
    let old = fixture.run_task(web, 1, node);
    let status = rcon_planner::status_after(Some(service(&fixture, web)), &plain("web", &["a.org:80"]), ServiceChange::Update, 1);
    assert_eq!(status.update.unwrap().state(), v1::UpdateState::Updating);
    update(&mut fixture, web, Some(plain("web", &["a.org:80"])));
    let new = fixture.run_task(web, 2, node);
    assert!(!is_current(&fixture, web, old) && fixture.state.is_on_network(node, INGRESS_NETWORK));
    for routes in [&["b.org:80"][..], &[], &["c.org:80"]] {
        update(&mut fixture, web, Some(plain("web", routes)));
        assert!(is_current(&fixture, web, new), "{routes:?}");
    }
}

#[test]
fn a_route_gives_way_to_a_service_that_publishes_the_number_of_its_mesh_port() {
    let mut fixture = Fixture::new();
    let web = fixture.create_service(plain("web", &["a.org:80"]));
    let (number, spec_version) = (service(&fixture, web).mesh_routes[0].mesh_port, service(&fixture, web).spec_version);
    fixture.add_service("broker", &[], Some(number));
    assert_ne!(service(&fixture, web).mesh_routes[0].mesh_port, number);
    assert_eq!(service(&fixture, web).spec_version, spec_version);
}

/// Runs `step`, and compares the delta that a node gets with the difference of its whole assignments, which it returns.
fn step(fixture: &mut Fixture, node: NodeId, step: impl FnOnce(&mut Fixture)) -> v1::Assignments {
    let harness = Harness::new(fixture);
    let mut follower = harness.follow(fixture, node);
    step(fixture);
    harness.step(fixture);
    follower.check(&fixture.state);
    assignments(&fixture.state, node).unwrap()
}

#[test]
fn an_ingress_node_learns_of_each_change_of_the_tasks_behind_another_node() {
    let mut fixture = Fixture::new();
    let [entry, holder] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
    assert!(step(&mut fixture, entry, |fixture| _ = fixture.create_service(plain("web", &["a.org:80"]))).ingress.is_some());
    let web = fixture.state.service_by_name("web").unwrap();
    let old = fixture.run_task(web, 1, holder);
    let backend = |set: v1::Assignments| set.mesh_services[0].backends[0].clone();
    let first = backend(assignments(&fixture.state, entry).unwrap());
    let replaced = backend(step(&mut fixture, entry, |fixture| {
        fixture.run_task(web, 2, holder);
        fixture.stop_task(old);
    }));
    let released = backend(step(&mut fixture, entry, |fixture| _ = fixture.apply(vec![Op::ReleaseTask(convert::id_bytes(old))])));
    let seen = [first, replaced, released];
    assert_eq!(seen.each_ref().map(|backend| (backend.serving, backend.withdrawing)), [(1, false), (1, true), (1, false)]);
    assert_eq!(seen.iter().map(|backend| backend.generation).collect::<BTreeSet<_>>().len(), 3);

    step(&mut fixture, holder, |fixture| update(fixture, web, Some(plain("web", &["a.org:81"]))));
    assert!(step(&mut fixture, entry, |fixture| set_constraints(fixture, &["node.hostname==h3"])).ingress.is_none());
    assert!(step(&mut fixture, holder, |fixture| rename(fixture, 3)).ingress.is_none());
    assert!(step(&mut fixture, entry, |fixture| set_constraints(fixture, &[])).ingress.is_some());
    let last = step(&mut fixture, entry, |fixture| update(fixture, web, Some(plain("web", &[]))));
    assert!(last.ingress.is_none() && last.mesh_services.is_empty());
}

#[test]
fn a_route_shows_why_no_request_reaches_a_task() {
    let mut fixture = Fixture::new();
    let nodes = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
    let web = fixture.create_service(plain("web", &["host=a.org,port=80,tls=none"]));
    let shown = |fixture: &Fixture| {
        list(&fixture.state).into_iter().map(|view| format!("{} {}", view.serving_tasks, view.problem)).collect::<String>()
    };
    assert_eq!(shown(&fixture), "0 no task is serving");
    (1..).zip(nodes).for_each(|(slot, node)| _ = fixture.run_task(web, slot, node));
    assert_eq!((shown(&fixture).as_str(), warnings(&fixture.state, web).len()), ("2 ", 0));
    set_constraints(&mut fixture, &["node.hostname==h9"]);
    assert_eq!(shown(&fixture), "2 no node that can run the proxy satisfies the ingress constraints");
    assert_eq!(warnings(&fixture.state, web).len(), 1);
    set_constraints(&mut fixture, &["node.hostname==h2"]);
    fixture.set_state(nodes[0], v1::NodeState::Down);
    assert_eq!(shown(&fixture), "1 all ingress nodes are down");
}

#[test]
fn a_route_shows_what_the_proxy_of_an_ingress_node_reports() {
    let mut fixture = Fixture::new();
    let node = fixture.add_node(2, Role::Worker);
    let web = fixture.create_service(plain("web", &["a.org:80"]));
    fixture.run_task(web, 1, node);
    let problem = v1::IngressProblem { message: "port 80 is taken".into(), hint: "free it".into() };
    let described = v1::NodeDescription { ingress_problem: Some(problem), ..description(2) };
    let expected = format!("node {}: port 80 is taken", described.hostname);
    fixture.apply(vec![Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(node), description: Some(described) })]);
    let view = list(&fixture.state).remove(0);
    assert_eq!((view.problem, view.hint.as_str()), (expected, "free it"));
    assert_eq!(assignments(&fixture.state, node).unwrap().mesh_services[0].name, "web");
    fixture.set_state(node, v1::NodeState::Down);
    assert!(!list(&fixture.state)[0].problem.contains("port 80"));
}

#[test]
fn a_route_that_would_never_get_a_certificate_is_warned_of() {
    let mut fixture = Fixture::new();
    fixture.add_node(2, Role::Worker);
    upload(&mut fixture, "own", &["own.test"], 400);
    let own = fixture.create_service(plain("own", &["own.test:80"]));
    let web = fixture.create_service(plain("web", &["a.test:80"]));
    let warns = |fixture: &Fixture, id| warnings(&fixture.state, id).concat().contains("--acme-email");
    assert!(warns(&fixture, web) && !warns(&fixture, own));
    set_acme(&mut fixture, "https://ca.test");
    assert!(!warns(&fixture, web));
}

#[test]
fn a_route_has_the_state_of_its_worst_problem_until_the_cause_ends() {
    use v1::{RouteFaultKind as Kind, RouteState::*};
    let mut fixture = Fixture::new();
    let [node, other] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
    let web = fixture.create_service(plain("web", &["a.org:3000"]));
    let tasks = [1, 2].map(|slot| fixture.run_task(web, slot, node));
    let listens = |task: TaskId, port: u32| {
        let missing = if port == 3000 { Vec::new() } else { vec![3000] };
        let listening = Some(v1::ListeningPorts { ports: vec![port], missing, ..Default::default() }.into());
        let status = Some(v1::TaskStatus { state: v1::TaskState::Running.into(), listening, ..Default::default() });
        Op::ReportTask(v1::TaskReport { task_id: convert::id_bytes(task), node_id: convert::id_bytes(node), status })
    };
    let connected = |number: u8| v1::NodeDescription {
        connected_routes: vec![rcon_proto::routes::fingerprint("a.org", "/", "web")],
        ..description(number)
    };
    let first = fixture.state.nodes().find(|(_, node)| node.description.as_ref().unwrap().hostname == "h1").unwrap().0;
    for (id, described) in [(first, connected(1)), (node, connected(2)), (other, connected(3))] {
        let view = list(&fixture.state).remove(0);
        assert!(view.state() == Pending && view.problem.is_empty() && view.awaited_nodes.contains(&described.hostname), "{view:?}");
        fixture.apply(vec![Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(id), description: Some(described) })]);
    }
    let sees = |kind: Option<Kind>| {
        let fault = kind.map(|kind| v1::RouteFault { host: "a.org".into(), path: "/".into(), kind: kind.into() });
        let description = Some(v1::NodeDescription { route_faults: fault.into_iter().collect(), ..connected(2) });
        Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(node), description })
    };
    for (op, state, text) in [
        (listens(tasks[0], 80), Degraded, "on port 3000 in 1 of 2 tasks"),
        (sees(Some(Kind::Refused)), Failing, "refuse connections on port 3000"),
        (listens(tasks[1], 80), Failing, "on port 3000; it listens on port 80"),
        (listens(tasks[0], 3000), Failing, "refuse connections"),
        (sees(None), Degraded, "in 1 of 2 tasks"),
        (listens(tasks[1], 3000), Serving, ""),
        (sees(Some(Kind::InvalidResponse)), Failing, "no valid HTTP/1.1 response"),
        (sees(Some(Kind::PartlyRefused)), Degraded, "some tasks refuse"),
        (sees(Some(Kind::Unreachable)), Degraded, "no task can be reached from h2"),
        (sees(None), Serving, ""),
    ] {
        fixture.apply(vec![op]);
        let view = list(&fixture.state).remove(0);
        assert!(view.state() == state && view.problem.contains(text) && view.hint.is_empty() == text.is_empty(), "{text}: {view:?}");
    }
    let with_certificate = |fixture: &Fixture| crate::certificates::views::Views::of(&fixture.state, 1).routes()[0].state();
    assert_eq!(with_certificate(&fixture), Failing);
    set_acme(&mut fixture, "https://ca.test");
    assert_eq!(with_certificate(&fixture), Pending);
}

#[test]
fn options_that_conflict_with_other_routes_or_lack_their_secret_are_refused() {
    let mut fixture = Fixture::new();
    fixture.add_secret("plain", "ann:password");
    let routes = ["a.org:443,tls=passthrough", "a.org/x:80,tls=none", "b.org/x:80", "*.b.org,redirect=c.org"];
    let web = fixture.create_service(plain("web", &routes));
    for (route, message) in [
        ("a.org/api:80", "a.org/api conflicts with a.org"),
        ("b.org:443,tls=passthrough", "b.org conflicts with b.org/x"),
        ("c.org,redirect=www.b.org", "leads into a loop"),
        ("c.org:80,auth=users", "there is no secret `users`"),
        ("c.org:80,auth=plain", "line 1 of the htpasswd file"),
    ] {
        let refusal = refusal(&fixture, plain("other", &[route]));
        assert!(refusal.contains(message), "{route}: {refusal}");
    }
    let node = fixture.add_node(2, Role::Worker);
    let task = fixture.run_task(web, 1, node);
    assert_eq!(fixture.state.template_of(fixture.state.task(task).unwrap()).unwrap().routed_ports(), [80, 443].into());
}

#[test]
fn only_ingress_nodes_are_assigned_an_htpasswd_file() {
    let mut fixture = Fixture::new();
    let [edge, inner] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
    set_constraints(&mut fixture, &["node.hostname==h2"]);
    let id = fixture.add_secret("users", "unchecked");
    fixture.create_service(plain("web", &["a.org:80", "b.org:80"]));
    step(&mut fixture, edge, |fixture| _ = fixture.create_service(plain("admin", &["a.org/admin:80,auth=users"])));
    let data = Some(v1::SecretData { data: "next".into(), ..Default::default() });
    let put = Op::PutSecret(v1::PutSecret { secret: fixture.state.secret(id).cloned(), data, ..Default::default() });
    let set = step(&mut fixture, edge, |fixture| _ = fixture.apply(vec![put]));
    assert_eq!(set.ingress.unwrap().password_files["users"].version, 2);
    assert_eq!(assignments(&fixture.state, inner).unwrap().ingress, None);
}

#[test]
fn the_ports_of_a_sticky_routes_tasks_follow_the_tasks_and_give_way_to_published_ones() {
    let mut fixture = Fixture::new();
    let [entry, holder] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
    let web = fixture.create_service(plain("web", &["a.org:80"]));
    let [first, _] = [1, 2].map(|slot| fixture.run_task(web, slot, holder));
    let mut ports = |change: &dyn Fn(&mut Fixture)| -> Vec<(u32, bool)> {
        let set = step(&mut fixture, entry, change);
        let routes = set.mesh_services.iter().flat_map(|service| &service.routes);
        routes.flat_map(|route| &route.task_ports).map(|port| (port.mesh_port, port.serving)).collect()
    };
    let [(a, true), (b, true)] = ports(&|fixture| update(fixture, web, Some(plain("web", &["a.org:80,sticky"]))))[..] else {
        panic!("two serve")
    };
    assert_ne!(a, b);
    assert_eq!(ports(&|fixture| fixture.stop_task(first)), [(a, false), (b, true)]);
    assert_eq!(ports(&|fixture| fixture.report_task(first, v1::TaskState::Shutdown)), [(b, true)]);
    assert_ne!(ports(&|fixture| _ = fixture.add_service("broker", &[], Some(b)))[0].0, b);
    assert_eq!(ports(&|fixture| update(fixture, web, None)), []);
}
