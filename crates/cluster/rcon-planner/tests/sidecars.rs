//! A sidecar runs beside its primary's current task, and a primary runs where its sidecars can.

use rcon_planner::{protection, sidecars};
use rcon_proto::v1::{self, Availability, DependencyCondition, RestartCondition, ServiceChange, TaskState, UpdateState, op::Op};
use rcon_types::TaskId;

use crate::harness::{Cluster, agent::report, log::node_id, specs::*};

fn vpn(replicas: u64) -> Spec {
    web(replicas).named("vpn").image("vpn1").on_small_network()
}

fn on_network_of(primary: &str, spec: Spec) -> Spec {
    let attachment = v1::NetworkAttachment { network: format!("service:{primary}"), ..Default::default() };
    spec.container(|container| container.networks = vec![attachment])
}

/// The service `web`, as a sidecar of `vpn`.
fn client(replicas: u64) -> Spec {
    on_network_of("vpn", web(replicas))
}

fn after_vpn(spec: Spec) -> Spec {
    let dependency = v1::ServiceDependency { service: "vpn".into(), condition: DependencyCondition::Healthy.into(), optional: false };
    spec.with(|spec| spec.depends_on.push(dependency))
}

fn deployed(nodes: u16, specs: impl IntoIterator<Item = Spec>) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    specs.into_iter().for_each(|spec| cluster.create(spec));
    cluster.run(10);
    cluster
}

fn tasks_of<'a>(cluster: &'a Cluster, service: &str) -> Vec<&'a v1::Task> {
    cluster.log.state.tasks_of_service(cluster.log.state.service_by_name(service).unwrap()).map(|(_, task)| task).collect()
}

/// Asserts that each slot of `web` runs beside a serving task and has never crashed. Returns the slots of those tasks.
#[track_caller]
fn paired_slots(cluster: &Cluster) -> Vec<u64> {
    assert!(cluster.view().converged, "{:#?}", cluster.tasks());
    let slot = |task: &v1::Task| {
        let primary = cluster.log.state.task(TaskId::from_slice(&task.primary_task_ids[0]).unwrap()).unwrap();
        assert!(primary.is_serving() && primary.node_id == task.node_id, "{task:#?} {primary:#?}");
        assert_eq!(task.origin.as_ref().unwrap().crashes, 0);
        primary.slot
    };
    cluster.tasks().into_iter().filter(|task| task.is_serving()).map(slot).collect()
}

/// Ends the serving tasks of these services in one transaction.
fn crash(cluster: &mut Cluster, services: &[&str]) {
    let tasks = services.iter().flat_map(|service| tasks_of(cluster, service)).filter(|task| task.is_serving());
    let reports: Vec<Op> =
        tasks.map(|task| report(task, v1::TaskStatus { state: TaskState::Failed.into(), ..Default::default() })).collect();
    cluster.log.apply(reports);
}

#[test]
fn slots_are_paired_by_number_and_wrap_around() {
    let mut cluster = deployed(3, [client(3), vpn(2)]);
    assert_eq!(paired_slots(&cluster), [1, 2, 1]);
    for (replicas, expected) in [(3, [1, 2, 3]), (1, [1, 1, 1])] {
        cluster.update(vpn(replicas));
        cluster.run(10);
        assert_eq!(paired_slots(&cluster), expected);
    }
}

#[test]
fn a_sidecar_follows_its_primary_through_every_change() {
    type Change = fn(&mut Cluster);
    let changes: [(&str, Change); 8] = [
        ("update of the primary", |cluster| cluster.update(vpn(1).image("vpn2").start_first())),
        ("update of the sidecar", |cluster| cluster.update(after_vpn(client(1).image("v2").start_first()))),
        ("update of both", |cluster| {
            cluster.update(vpn(1).image("vpn2"));
            cluster.update(after_vpn(client(1).image("v2")));
        }),
        ("rollback", |cluster| cluster.update(vpn(1).image("crash").on_failure(v1::FailureAction::Rollback))),
        ("drain", |cluster| cluster.set_availability(1, Availability::Drain)),
        ("power off", |cluster| cluster.disconnect(1)),
        ("crash", |cluster| crash(cluster, &["vpn"])),
        ("reboot", |cluster| crash(cluster, &["web", "vpn"])),
    ];
    for (name, change) in changes {
        for loses_leader in [false, true] {
            let mut cluster = deployed(2, [vpn(1), after_vpn(client(1))]);
            assert_eq!(cluster.placement(), "1:h1");
            let before = cluster.tasks()[0].id.clone();
            change(&mut cluster);
            for _ in 0..60 {
                cluster.run(1);
                let is_running = |task: &&v1::Task| task.state() == TaskState::Running && !task.is_meant_to_stop();
                let running = ["vpn", "web"].map(|service| tasks_of(&cluster, service).into_iter().filter(is_running).count());
                assert!(running.iter().all(|count| *count <= 1), "{name}: {running:?}");
                if loses_leader && cluster.log.now_ms.is_multiple_of(20_000) {
                    cluster.log.change_leader();
                }
            }
            assert_eq!(paired_slots(&cluster), [1], "{name}");
            assert!(cluster.tasks().iter().all(|task| task.id != before || !task.is_serving()), "{name}");
            assert!(matches!(cluster.update_state(), UpdateState::Unspecified | UpdateState::Completed), "{name}");
        }
    }
}

#[test]
fn a_drain_stops_no_sidecar_ahead_of_its_primary() {
    let mut cluster = deployed(1, [vpn(3), client(3)]);
    cluster.add_node(2);
    cluster.set_availability(1, Availability::Drain);
    cluster.run(0);
    assert_eq!(cluster.placement(), "2:h1 3:h1");
    cluster.run(20);
    assert_eq!((paired_slots(&cluster), cluster.spread()), (vec![1, 2, 3], vec![0, 3]));
}

#[test]
fn a_primary_goes_where_its_sidecar_can_run_and_moves_there_if_it_has_to() {
    let mut cluster = deployed(3, [vpn(1), client(1).constraint("node.hostname==h3")]);
    assert_eq!((cluster.placement().as_str(), tasks_of(&cluster, "vpn").len()), ("1:h3", 1));
    cluster.update(client(1).constraint("node.hostname==h2"));
    cluster.run(20);
    assert_eq!((paired_slots(&cluster), cluster.placement().as_str()), (vec![1], "1:h2"));

    cluster.create(on_network_of("vpn", web(1).named("other").constraint("node.hostname==h1")));
    assert!(cluster.run(20).is_empty());
    let reasons = cluster.pending_reasons();
    assert!(reasons.len() == 1 && reasons[0].contains("it runs beside vpn: scheduling constraints"), "{reasons:?}");
}

#[test]
fn whatever_shares_a_volume_with_a_sidecar_is_placed_with_its_primary() {
    let (vpn, sharer) = (vpn(1).named_volume("keys", ""), web(1).named("sharer").volume(""));
    for specs in [[vpn.clone(), client(1).volume(""), sharer.clone()], [sharer.clone(), after_vpn(client(1).volume("")), vpn.clone()]] {
        let cluster = deployed(3, specs);
        assert_eq!(paired_slots(&cluster), [1]);
        assert_eq!(tasks_of(&cluster, "sharer")[0].node_id, cluster.tasks()[0].node_id);
    }
}

#[test]
fn a_primary_stays_with_the_data_of_its_sidecar_during_a_drain() {
    let mut cluster = deployed(2, [vpn(1), client(1).volume("")]);
    assert_eq!(cluster.placement(), "1:h1");
    cluster.set_availability(1, Availability::Drain);
    assert!(cluster.run(60).is_empty());
    crash(&mut cluster, &["vpn"]);
    cluster.run(60);
    assert_eq!((paired_slots(&cluster), cluster.placement()), (vec![1], "1:h1".to_owned()));
}

#[test]
fn a_move_takes_the_volumes_of_all_sidecars_and_their_primary_follows() {
    let other = client(1).named("other").named_volume("keys", "");
    let mut cluster = deployed(2, [vpn(1), client(1).volume(""), other]);
    let mut moved = cluster.begin_move("data", 2).unwrap();
    assert_eq!(moved.volumes.len(), 2);
    cluster.run(30);
    cluster.copy(&mut moved, 2);
    cluster.end_move(&moved, true).unwrap();
    cluster.run(60);
    assert_eq!((paired_slots(&cluster), cluster.placement()), (vec![1], "1:h2".to_owned()));
    assert!(tasks_of(&cluster, "other").iter().any(|task| task.is_serving()));
}

#[test]
fn a_primary_that_only_waits_for_its_port_does_not_hold_its_sidecar_back() {
    let mut cluster = deployed(1, [vpn(1).image("unhealthy"), after_vpn(client(1))]);
    assert_eq!(cluster.placement(), "");
    let status = v1::TaskStatus { state: TaskState::Starting.into(), awaits_port: true, ..Default::default() };
    let healthy = report(tasks_of(&cluster, "vpn")[0], status);
    cluster.log.apply(vec![healthy]);
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
}

#[test]
fn mounts_outlast_their_primary_until_it_is_replaced() {
    let files = web(1).named("files").image("batch").restart(|policy| policy.set_condition(RestartCondition::None));
    let app = web(1).container(|container| container.volumes_from.push("service:files:ro".into()));
    let mut cluster = deployed(2, [files.clone(), app.clone()]);
    assert_eq!((cluster.tasks().len(), cluster.view().converged), (1, true));
    for (spec, runs) in [(app.forced(), 1), (files.forced(), 2)] {
        cluster.update(spec);
        cluster.run(20);
        let (primaries, sidecar) = (tasks_of(&cluster, "files"), *cluster.tasks().last().unwrap());
        assert!(primaries.len() == runs && sidecar.is_serving() && sidecar.primary_task_ids == [primaries[runs - 1].id.clone()]);
    }
}

#[test]
fn a_global_sidecar_runs_on_the_nodes_of_its_primary() {
    let cluster = deployed(3, [global().named("vpn").constraint("node.hostname!=h2"), on_network_of("vpn", global())]);
    assert_eq!((paired_slots(&cluster).len(), cluster.placement().as_str()), (2, "h1 h3"));
}

#[test]
fn a_sidecar_never_gets_an_outdated_node_or_a_node_without_its_primary() {
    let mut cluster = deployed(2, [vpn(1).constraint("node.hostname==h1")]);
    cluster.log.describe_node(1, |description| description.feature_level = rcon_proto::format::PREVIOUS);
    cluster.create(client(1));
    assert!(cluster.run(10).is_empty());
    assert!(cluster.pending_reasons()[0].contains("rcond is outdated"), "{:?}", cluster.pending_reasons());

    let (task_id, primary) = (cluster.tasks()[0].id.clone(), tasks_of(&cluster, "vpn")[0].id.clone());
    for (node, primary_task_ids) in [(1, vec![primary.clone()]), (2, vec![primary]), (2, Vec::new())] {
        let node_id = rcon_proto::convert::id_bytes(node_id(node));
        cluster.log.apply(vec![Op::AssignTask(v1::AssignTask {
            task_id: task_id.clone(),
            node_id,
            primary_task_ids,
            ..Default::default()
        })]);
        assert_eq!(cluster.tasks()[0].state(), TaskState::Pending);
    }
}

#[test]
fn a_change_is_refused_if_a_sidecar_could_not_use_its_primary() {
    let allowing = |entries: &[&str]| {
        let allow_from = Some(v1::AllowList { entries: entries.iter().map(|entry| (*entry).to_owned()).collect() });
        web(1).named("db").with(|spec| spec.policy = Some(v1::NetworkPolicy { allow_from, ..Default::default() }))
    };
    let shares_ipc = web(1).container(|container| container.security.get_or_insert_default().ipc = "service:vpn".into());
    for (specs, changed, expected) in [
        (vec![client(1)], "web", Some("does not exist")),
        (vec![client(1)], "unrelated", None),
        (vec![client(1), on_network_of("web", vpn(1))], "vpn", Some("cycle")),
        (vec![client(1), global().named("vpn")], "web", Some("global")),
        (vec![client(1), job(1).named("vpn")], "web", Some("a job")),
        (vec![shares_ipc, vpn(1)], "web", Some("not shareable")),
        (vec![client(1), vpn(1), allowing(&["web"])], "db", Some("cannot be told from")),
        (vec![client(1), vpn(1), allowing(&["vpn", "web"])], "db", None),
    ] {
        let mut cluster = Cluster::new(0);
        let before = cluster.log.state.clone();
        specs.into_iter().for_each(|spec| cluster.create(spec));
        let refusal = sidecars::check(&before, &cluster.log.state, &[changed]).err().map(|(_, failure)| failure.message);
        assert_eq!(refusal.is_some(), expected.is_some(), "{refusal:?}");
        assert!(refusal.as_deref().unwrap_or_default().contains(expected.unwrap_or_default()), "{refusal:?}");
    }
}

#[test]
fn a_sidecar_has_the_protection_of_its_primary() {
    let policy = v1::NetworkPolicy { allow_to: Some(v1::AllowList::default()), ..Default::default() };
    let guarded = |spec: Spec| spec.with(|spec| spec.policy = Some(policy.clone()));
    let open = web(1).on_small_network();
    for (old, new, is_refused) in [(client(1), open.clone(), true), (guarded(open), client(1), false)] {
        let mut cluster = Cluster::new(0);
        [guarded(vpn(1)), old].into_iter().for_each(|spec| cluster.create(spec));
        let before = cluster.log.state.clone();
        cluster.log.change(ServiceChange::Update, new.0);
        assert_eq!(protection::check(&before, &cluster.log.state, &["web"], &[]).is_err(), is_refused);
    }
}

#[test]
fn a_sidecar_waits_while_its_primary_is_removed() {
    let mut cluster = deployed(2, [vpn(1), client(1)]);
    let before = cluster.log.state.clone();
    cluster.remove_service("vpn");
    assert!(sidecars::check(&before, &cluster.log.state, &["vpn", "web"]).is_ok());
    cluster.run(20);
    assert_eq!(cluster.placement(), "");
    assert!(cluster.pending_reasons()[0].contains("a task of service vpn"), "{:?}", cluster.pending_reasons());
    cluster.create(vpn(1));
    cluster.run(20);
    assert_eq!(paired_slots(&cluster), [1]);
}

#[test]
fn a_completed_primary_runs_again_when_a_drain_takes_its_sidecar_away() {
    for files in [web(1).image("batch").restart(|policy| policy.set_condition(RestartCondition::None)), job(1)] {
        let app = web(1).container(|container| container.volumes_from.push("service:files".into()));
        let mut cluster = deployed(1, [files.named("files"), app]);
        cluster.add_node(2);
        cluster.set_availability(1, Availability::Drain);
        cluster.run(30);
        assert_eq!((cluster.placement().as_str(), tasks_of(&cluster, "files").len()), ("1:h2", 2));
    }
}

#[test]
fn an_automatic_rollback_keeps_protection_into_and_out_of_the_network_of_a_primary() {
    let policy = v1::NetworkPolicy { allow_to: Some(v1::AllowList::default()), ..Default::default() };
    let guarded = |spec: Spec| spec.with(|spec| spec.policy = Some(policy.clone()));
    let mut cluster = Cluster::new(0);
    [guarded(vpn(1)), vpn(1).named("open")].into_iter().for_each(|spec| cluster.create(spec));
    let (own, beside_open) = (web(1).on_small_network(), on_network_of("open", web(1)));
    for (current, mut restored, expected) in [
        (client(1), own.clone(), guarded(own.clone())),
        (client(1), beside_open.clone(), client(1)),
        (guarded(own.clone()), beside_open.clone(), guarded(own.clone())),
        (guarded(own.clone()), client(1), client(1)),
        (beside_open, own.clone(), own),
    ] {
        protection::keep(&mut restored.0, &current.0);
        protection::keep_networks(&cluster.log.state, &mut restored.0, &current.0);
        assert_eq!(restored.0, expected.0);
    }
}
