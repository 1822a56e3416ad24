use rcon_proto::{
    convert,
    policy::labels::UNPROTECT,
    routes::parse,
    services::STACK_LABEL,
    v1::{ServiceChange, op::Op},
};
use rcon_types::{NetworkId, Role};

use super::*;
use crate::{
    fixture::{Fixture, service_spec},
    services::Preview,
};

const ADMIN: &str = "a.org/admin:80,allow=192.0.2.1";

fn routed(name: &str, routes: &[&str]) -> v1::ServiceSpec {
    v1::ServiceSpec { routes: routes.iter().map(|text| parse(text).unwrap()).collect(), ..service_spec(name, &[], None) }
}

/// Without a specification, a rollback.
fn update(fixture: &Fixture, id: ServiceId, spec: Option<v1::ServiceSpec>) -> Op {
    let change = if spec.is_some() { ServiceChange::Update } else { ServiceChange::Rollback }.into();
    let (service_id, spec_version) = (convert::id_bytes(id), fixture.state.service(id).unwrap().spec_version);
    Op::UpdateService(v1::UpdateService { service_id, spec_version, change, spec, ..Default::default() })
}

/// The message and the hint with which an operation on the service `name` is refused.
fn refusal(fixture: &Fixture, name: &str, op: Op, unprotect: &str) -> Option<String> {
    let mut preview = Preview::of(&fixture.state);
    preview.apply(op).unwrap();
    let (service, failure) = check(&fixture.state, &preview.state, &[name], &[unprotect.to_owned()]).err()?;
    assert_eq!(service, name);
    Some(format!("{}; {}", failure.message, failure.hint.unwrap()))
}

#[test]
fn a_protected_path_falls_to_the_open_route_of_another_service_only_if_it_is_named() {
    for (root, is_refused) in [("a.org:80", true), ("a.org:80,allow=::1", false), ("b.org:80", false)] {
        let mut fixture = Fixture::new();
        fixture.create_service(routed("web", &[root]));
        let admin = fixture.create_service(routed("admin", &[ADMIN]));
        for op in [Op::RemoveService(convert::id_bytes(admin)), update(&fixture, admin, Some(routed("admin", &[])))] {
            let found = refusal(&fixture, "admin", op.clone(), "admin");
            assert_eq!(found.map(|text| text.contains("`--unprotect a.org/admin`")), is_refused.then_some(true), "{root}");
            assert_eq!(refusal(&fixture, "admin", op, "A.org/admin/"), None);
        }
    }
}

#[test]
fn the_label_counts_only_in_the_update_that_adds_it() {
    let labelled =
        |routes: &[&str]| v1::ServiceSpec { labels: [(UNPROTECT.to_owned(), "a.org/admin".to_owned())].into(), ..routed("web", routes) };
    let mut fixture = Fixture::new();
    let id = fixture.create_service(labelled(&["a.org:80", ADMIN]));
    let open = |fixture: &Fixture| update(fixture, id, Some(labelled(&["a.org:80"])));
    assert!(refusal(&fixture, "web", open(&fixture), "").is_some());
    fixture.apply(vec![open(&fixture)]);
    fixture.apply(vec![update(&fixture, id, Some(routed("web", &["a.org:80", ADMIN])))]);
    assert_eq!(refusal(&fixture, "web", open(&fixture), ""), None);
    assert!(refusal(&fixture, "web", update(&fixture, id, None), "").is_some());
}

#[test]
fn a_protected_path_passes_only_to_a_service_of_the_same_stack() {
    let in_stack = |stack: &str, spec| v1::ServiceSpec { labels: [(STACK_LABEL.to_owned(), stack.to_owned())].into(), ..spec };
    for (stack, expected) in [("shop", vec![in_stack("shop", routed("web", &["a.org:80", ADMIN]))]), ("other", vec![])] {
        let (mut fixture, admin) = (Fixture::new(), in_stack("shop", routed("admin", &[ADMIN])));
        fixture.create_service(in_stack(stack, routed("web", &["a.org:80"])));
        fixture.create_service(admin.clone());
        assert_eq!(rcon_planner::protection::heirs(&fixture.state, &admin), expected);
    }
}

#[test]
fn a_service_leaves_its_internal_or_encrypted_networks_only_if_it_is_named() {
    let mut fixture = Fixture::new();
    let (plain, encrypted, internal) =
        (fixture.add_network("plain", false), fixture.add_network("safe", true), NetworkId::from_bytes([7; 16]));
    let mut spec = v1::NetworkSpec { name: "back".into(), driver: "overlay".into(), internal: true, ..Default::default() };
    spec.set_encrypted(false);
    fixture.apply(vec![Op::CreateNetwork(v1::Network { id: convert::id_bytes(internal), spec: Some(spec), ..Default::default() })]);
    let cases = [
        (vec![internal], vec![internal, plain], true),
        (vec![internal], vec![], true),
        (vec![internal, plain], vec![plain], false),
        (vec![encrypted], vec![plain], true),
        (vec![encrypted], vec![encrypted, plain], false),
        (vec![plain], vec![encrypted], false),
    ];
    for (number, (old, new, is_refused)) in cases.into_iter().enumerate() {
        let name = format!("db{number}");
        let (old, mut new) = (service_spec(&name, &old, None), service_spec(&name, &new, None));
        let id = fixture.create_service(old.clone());
        let op = update(&fixture, id, Some(new.clone()));
        assert_eq!(refusal(&fixture, &name, op.clone(), "").is_some(), is_refused, "{name}");
        assert_eq!(refusal(&fixture, &name, op, &name), None);
        rcon_planner::protection::keep_networks(&fixture.state, &mut new, &old);
        assert_eq!(new == old, is_refused, "{name}");
    }
}

#[test]
fn a_serving_route_moves_only_to_a_port_on_which_its_tasks_may_listen() {
    let mut fixture = Fixture::new();
    let (node, id) = (fixture.add_node(2, Role::Worker), fixture.create_service(routed("web", &["a.org:80"])));
    let task = fixture.run_task(id, 1, node);
    let moved = |fixture: &Fixture, spec| refusal(fixture, "web", update(fixture, id, Some(spec)), "");
    assert_eq!(moved(&fixture, routed("web", &["a.org:82"])), None);

    let listening = Some(Box::new(v1::ListeningPorts { ports: vec![80, 81], ..Default::default() }));
    let status = Some(v1::TaskStatus { state: v1::TaskState::Running.into(), listening, ..Default::default() });
    fixture.apply(vec![Op::ReportTask(v1::TaskReport { task_id: convert::id_bytes(task), node_id: convert::id_bytes(node), status })]);
    assert_eq!(moved(&fixture, routed("web", &["a.org:81"])), None);
    let mut spec = routed("web", &["a.org:82"]);
    assert!(moved(&fixture, spec.clone()).unwrap().contains("does not listen on port 82; it listens on ports 80, 81"));
    spec.task.as_mut().unwrap().force_update = 1;
    assert_eq!(moved(&fixture, spec), None);
}

/// A service of a stack that writes to a volume, which the stack names unless it is external.
fn writer(stack: &str, name: &str, volume: &str, is_external: bool) -> v1::ServiceSpec {
    let labels: BTreeMap<String, String> = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
    let source =
        v1::VolumeMount { name: volume.into(), labels: if is_external { BTreeMap::new() } else { labels.clone() }, ..Default::default() };
    let mut spec = v1::ServiceSpec { labels, ..service_spec(&format!("{stack}_{name}"), &[], None) };
    let mount = v1::Mount { target: format!("/{stack}"), read_only: false, source: Some(v1::mount::Source::Volume(source)) };
    spec.task.as_mut().unwrap().container.as_mut().unwrap().mounts.push(mount);
    spec
}

#[test]
fn only_a_new_clash_of_names_is_refused() {
    let mut fixture = Fixture::new();
    fixture.create_service(writer("shop", "db", "shop_eu_data", false));
    let (renamed, other_stack) = (writer("shop", "pg", "shop_eu_data", false), writer("shop_eu", "db", "shop_eu_data", false));
    let mut sharing = renamed.clone();
    sharing.labels.insert("rcon.shares-volumes".into(), "true".into());
    for (spec, deployed, is_refused) in [
        (&renamed, None, true),
        (&renamed, Some(&["shop_pg"][..]), true),
        (&renamed, Some(&["shop_db", "shop_pg"][..]), false),
        (&sharing, None, false),
        (&other_stack, None, true),
        (&writer("shop_eu", "db", "shop_eu_data", true), None, false),
    ] {
        let deployed: Option<BTreeSet<String>> = deployed.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
        let checked = check_volumes(&fixture.state, &fixture.state, spec, deployed.as_ref());
        assert_eq!(checked.is_err(), is_refused, "{} of {deployed:?}: {checked:?}", spec.name);
    }
    for spec in [renamed, other_stack] {
        fixture.create_service(spec.clone());
        check_volumes(&fixture.state, &fixture.state, &spec, None).unwrap();
    }
}
