//! Each situation, and the problems that it must and must not raise.

use rcon_planner::outdated::Version;
use rcon_proto::{format, v1};
use rcon_types::failure::Reason;

use super::*;
use crate::{
    Message,
    cluster::{Node, Rank},
    reports::NodeReport,
    safeguards::Safeguards,
    service::{Service, Task, Update},
    stack::FailedRelease,
};

const NOW_MS: u64 = 1_000_000;

/// Three managers, and a service with one running task on each.
fn healthy() -> Cluster {
    let node = |(name, rank): (&str, Rank)| Node { id: format!("id-{name}"), name: name.to_owned(), rank, ..Default::default() };
    let task = |slot: u32| Task {
        name: format!("web.{slot}"),
        node: format!("id-h{slot}"),
        state: "running",
        current: true,
        ..Default::default()
    };
    Cluster {
        status: Status::Manager,
        nodes: [("h1", Rank::Leader), ("h2", Rank::Reachable), ("h3", Rank::Reachable)].map(node).to_vec(),
        services: vec![Service { name: "web".to_owned(), desired: 3, running: 3, ..Default::default() }],
        tasks: (1..=3).map(task).collect(),
        ..Default::default()
    }
}

/// The same with the third task in another state, since just now.
fn with_third_task(state: &'static str, error: &str) -> Cluster {
    let mut cluster = healthy();
    cluster.services[0].running = 2;
    cluster.tasks[2] = Task { state, error: error.to_owned(), since_ms: NOW_MS, ..cluster.tasks[2].clone() };
    cluster
}

fn on_h1(conditions: v1::NodeConditions) -> Reports {
    Reports { nodes: [("id-h1".to_owned(), NodeReport { conditions, ..Default::default() })].into(), ..Default::default() }
}

fn alerted(cluster: &Cluster) -> Vec<Problem> {
    find(cluster, &Reports::default(), NOW_MS).iter().flat_map(Problem::alerts).cloned().collect()
}

/// The parts of a pending task's error, which has no remedy.
fn detail(summary: &str, reasons: &[Reason]) -> v1::PendingDetail {
    v1::PendingDetail { summary: summary.to_owned(), reasons: reasons.iter().map(|reason| reason.name()).collect(), ..Default::default() }
}

/// Asserts that the problems have these titles, and that each has a remedy with that text in it.
#[track_caller]
fn expect(cluster: &Cluster, reports: &Reports, expected: &[(&str, &str)]) {
    let found = find(cluster, reports, NOW_MS);
    assert_eq!(found.iter().map(|problem| &problem.title[..]).collect::<Vec<_>>(), expected.iter().map(|pair| pair.0).collect::<Vec<_>>());
    for (problem, (_, remedy)) in found.iter().zip(expected) {
        assert!(problem.remedy.contains(remedy), "{problem:?}");
    }
}

#[test]
fn a_cluster_that_is_well_or_only_starting_tasks_has_no_problem() {
    for cluster in [healthy(), with_third_task("starting", ""), with_third_task("pending", "")] {
        expect(&cluster, &Reports::default(), &[]);
    }
}

#[test]
fn the_nodes_that_an_upgrade_has_left_are_one_problem() {
    let (mut cluster, none) = (healthy(), Reports::default());
    let worker = |name: &str, feature_level| {
        let description = Some(v1::NodeDescription { hostname: name.to_owned(), feature_level, ..Default::default() });
        Node::from(&v1::NodeView { node: Some(v1::Node { description, ..Default::default() }), ..Default::default() })
    };
    let refuses_changes = |cluster: &Cluster| alerted(cluster)[0].detail.contains("Changes of specifications are refused");
    cluster.nodes.push(worker("h4", format::CURRENT));
    expect(&cluster, &none, &[]);

    cluster.nodes[3] = worker("h4", format::PREVIOUS);
    expect(&cluster, &none, &[("Node h4 needs an upgrade", "`rconctl swarm provision h1 h4`")]);
    assert!(!refuses_changes(&cluster));
    let subject = find(&cluster, &none, NOW_MS).remove(0).subject;

    cluster.nodes[2].format = Version::Older;
    expect(&cluster, &none, &[("2 nodes need an upgrade: h3, h4", "`rconctl swarm provision h3 h4`")]);
    assert!(refuses_changes(&cluster));
    assert_eq!(find(&cluster, &none, NOW_MS)[0].subject, subject, "it stays one alert while the upgrade goes on");

    cluster.nodes[2].format = Version::Same;
    cluster.nodes[3] = worker("h4", format::CURRENT + 1);
    expect(&cluster, &none, &[("3 nodes need an upgrade: h1, h2, h3", "`rconctl swarm provision h1 h2 h3`")]);
    assert!(!refuses_changes(&cluster));
}

#[test]
fn nodes_may_share_an_address_only_behind_nat_or_while_one_is_down() {
    let mut cluster = healthy();
    let worker = |name: &str, behind_nat, state: v1::NodeState| {
        let (hostname, control_address) = (name.to_owned(), "10.0.0.2:2377".to_owned());
        let description = Some(v1::NodeDescription { hostname, control_address, behind_nat, ..Default::default() });
        let node = Some(v1::Node { description, state: state.into(), ..Default::default() });
        Node::from(&v1::NodeView { node, ..Default::default() })
    };
    let ready = v1::NodeState::Ready;
    cluster.nodes.extend([worker("h4", false, ready), worker("h5", true, ready)]);
    expect(&cluster, &Reports::default(), &[]);
    cluster.nodes[4] = worker("h5", false, v1::NodeState::Down);
    expect(&cluster, &Reports::default(), &[("Node h5 is down", "node rm")]);
    cluster.nodes[4] = worker("h5", false, v1::NodeState::Unspecified);
    expect(&cluster, &Reports::default(), &[]);
    cluster.nodes[4] = worker("h5", false, ready);
    expect(&cluster, &Reports::default(), &[("Several nodes advertise 10.0.0.2:2377", "--advertise-addr")]);
    // As after `node update --addr`.
    cluster.nodes[4].address = "10.0.0.5:2377".to_owned();
    expect(&cluster, &Reports::default(), &[]);
}

#[test]
fn a_missing_path_is_a_problem_with_its_remedy() {
    let missing_paths = vec![v1::MissingPath::on_plain_overlay("plain").between("h2", "h3")];
    let expected = [("Some nodes cannot reach each other", "network encrypt plain")];
    let reported = on_h1(v1::NodeConditions { missing_paths: missing_paths.clone(), ..Default::default() });
    expect(&healthy(), &reported, &expected);
    expect(&healthy(), &Reports { missing_paths, ..reported }, &expected);
}

#[test]
fn a_lost_manager_is_one_problem_that_lists_the_risk_to_the_quorum_and_the_missing_replica() {
    let mut cluster = with_third_task("running", "");
    (cluster.nodes[2].down, cluster.nodes[2].rank) = (true, Rank::Unreachable);
    let missing_paths = vec![v1::MissingPath::on_plain_overlay("plain").between("h2", "h3")];
    let reports = Reports { missing_paths, ..Default::default() };
    expect(&cluster, &reports, &[("Node h3 is down", "`rconctl node rm --force h3`, then `rconctl node promote`")]);
    let lost = find(&cluster, &reports, NOW_MS).remove(0);
    let effects = "One more failed manager would end the quorum; Some nodes cannot reach each other; Service web runs 2 of 3 tasks.";
    assert!(lost.detail.ends_with(effects), "{lost:?}");
    assert_eq!(lost.affected_services, ["web"]);
    cluster.error = Some(Message::default());
    expect(&cluster, &Reports::default(), &[("The managers have no quorum", "swarm recover")]);
}

#[test]
fn many_down_nodes_are_one_problem() {
    let mut cluster = healthy();
    cluster.nodes.extend((0..7).map(|number| Node { name: format!("w{number}"), down: true, ..Default::default() }));
    expect(&cluster, &Reports::default(), &[("7 nodes are down: w0, w1, w2, w3, w4 and 2 more", ": `rconctl node rm NODE`")]);
    assert_eq!(alerted(&cluster).len(), 7);
}

#[test]
fn samples_show_silent_nodes_low_memory_and_what_a_daemon_reports() {
    let (message, hint) = ("could not create a device".to_owned(), "modprobe vxlan".to_owned());
    let problems = vec![v1::HostProblem { message, causes: vec!["no vxlan".to_owned()], hint, ..Default::default() }];
    let mut reports = on_h1(v1::NodeConditions { is_low_on_memory: true, problems, ..Default::default() });
    reports.nodes.extend([("id-h2", 3), ("id-h3", 1)].map(|(id, misses)| (id.to_owned(), NodeReport { misses, ..Default::default() })));
    let found = find(&healthy(), &reports, NOW_MS).remove(0);
    assert_eq!((&found.detail[..], &found.alerts()[0].detail[..]), ("could not create a device: no vxlan", "could not create a device"));
    let expected = [
        ("Node h1 reports a problem", "modprobe vxlan"),
        ("The manager cannot connect to h2", "2377/tcp"),
        ("Node h1 is low on memory", "--limit-memory"),
    ];
    expect(&healthy(), &reports, &expected);
}

#[test]
fn a_pending_or_stuck_task_has_the_remedy_for_its_reason() {
    for (reasons, remedy) in [
        (&[Reason::NoSuitableNode, Reason::Constraints][..], "--label-add"),
        (&[Reason::NoSuitableNode, Reason::InsufficientResources, Reason::NodeUnavailable][..], "--reserve-memory"),
        (&[][..], "service inspect"),
    ] {
        let mut cluster = with_third_task("pending", "no suitable node");
        cluster.tasks[2].pending = Some(detail("no suitable node", reasons));
        expect(&cluster, &Reports::default(), &[("Service web runs 2 of 3 tasks", remedy)]);
    }
    let mut cluster = with_third_task("starting", "");
    cluster.tasks[2].since_ms = 0;
    expect(&cluster, &Reports::default(), &[("Service web runs 2 of 3 tasks", "health check")]);
}

#[test]
fn a_failure_is_a_problem_until_its_replacement_has_settled() {
    let mut cluster = with_third_task("ready", "");
    cluster.tasks.push(Task { state: "failed", finished: true, error: "exit 3".to_owned(), ..cluster.tasks[2].clone() });
    expect(&cluster, &Reports::default(), &[("Service web runs 2 of 3 tasks", "service logs web")]);
    (cluster.services[0].running, cluster.tasks[2].state) = (3, "running");
    expect(&cluster, &Reports::default(), &[]);
    cluster.tasks[2].crashes = 2;
    expect(&cluster, &Reports::default(), &[("Service web keeps failing", "service logs web")]);
    cluster.tasks[2].since_ms = 0;
    expect(&cluster, &Reports::default(), &[]);
    (cluster.services[0].exhausted, cluster.services[0].job) = (1, true);
    expect(&cluster, &Reports::default(), &[("Job web has failed", "--force web")]);
}

#[test]
fn three_failures_within_an_hour_are_a_problem_although_each_task_had_settled() {
    for (failures, crashes, error, now_ms, expected) in [
        (3, 1, "exit 3", NOW_MS, true),
        (2, 1, "exit 3", NOW_MS, false),
        (3, 3, "exit 3", NOW_MS, false),
        (3, 1, "the host went down", NOW_MS, false),
        (3, 1, "exit 3", 3_600_000, false),
    ] {
        let mut cluster = healthy();
        (cluster.tasks[2].crashes, cluster.tasks[2].since_ms) = (crashes, 0);
        let failed = Task { state: "failed", finished: true, error: error.to_owned(), ..cluster.tasks[2].clone() };
        cluster.tasks.extend(vec![failed; failures]);
        let is_found = find(&cluster, &Reports::default(), now_ms).iter().any(|problem| problem.title == "Service web keeps failing");
        assert_eq!(is_found, expected, "{failures} {crashes} {error} {now_ms}");
    }
}

#[test]
fn a_rejected_task_is_a_problem_before_it_has_a_successor() {
    let mut cluster = with_third_task("rejected", "could not pull");
    (cluster.tasks[2].finished, cluster.tasks[2].hint) = (true, "log in".to_owned());
    expect(&cluster, &Reports::default(), &[("Service web runs 2 of 3 tasks", "log in")]);
    cluster.services[0].running = 3;
    cluster.tasks.insert(2, Task { crashes: 5, since_ms: NOW_MS, ..healthy().tasks[2].clone() });
    expect(&cluster, &Reports::default(), &[]);
}

#[test]
fn an_update_is_a_problem_when_it_has_paused_or_was_rolled_back_by_the_cluster() {
    let with_update = |state, rolled_back_automatically| {
        let mut cluster = healthy();
        cluster.services[0].update = Some(Update { state, ..Default::default() });
        cluster.services[0].rolled_back_automatically = rolled_back_automatically;
        cluster
    };
    let none = Reports::default();
    expect(&with_update("updating", false), &none, &[]);
    expect(&with_update("rollback_completed", false), &none, &[]);
    expect(&with_update("paused", false), &none, &[("The update of web is paused", "service rollback web")]);
    expect(&with_update("rollback_completed", true), &none, &[("The update of web failed and was rolled back", "service update web")]);
}

#[test]
fn a_crash_loop_is_the_same_error_in_each_of_its_phases_whatever_the_exit_code() {
    for (end, title) in [("failed", "Service web keeps failing"), ("complete", "Service web keeps exiting")] {
        for phase in ["ready", "starting", "running", end] {
            let mut cluster = with_third_task(phase, "");
            let newest = Task { crashes: 2, finished: phase == end, ..cluster.tasks[2].clone() };
            cluster.tasks = vec![newest.clone(), Task { state: end, finished: true, ..newest }];
            (cluster.services[0].desired, cluster.services[0].running) = (1, u64::from(phase == "running"));
            expect(&cluster, &Reports::default(), &[(title, "service logs web")]);
            assert_eq!(find(&cluster, &Reports::default(), NOW_MS)[0].severity, Severity::Error, "{phase}");
        }
    }
}

#[test]
fn a_job_that_has_completed_after_failures_is_no_problem() {
    let mut cluster = with_third_task("complete", "");
    (cluster.tasks[2].crashes, cluster.tasks[2].finished) = (2, true);
    (cluster.services[0].job, cluster.services[0].desired) = (true, 2);
    expect(&cluster, &Reports::default(), &[]);
}

#[test]
fn a_task_that_is_bound_to_a_down_node_is_told_to_start_that_node() {
    let last = |cluster: &Cluster| of_services(cluster, NOW_MS).pop().unwrap();
    let mut cluster = with_third_task("running", "");
    (cluster.nodes[2].down, cluster.tasks[2].volumes) = (true, vec!["data".to_owned()]);
    assert!(last(&cluster).remedy.contains("its volume data"));

    (cluster.tasks[2].state, cluster.tasks[2].waits_for_volume) = ("pending", true);
    cluster.tasks[2].error = "no suitable node (volume `data` is on node h3, which is down); start that node".to_owned();
    cluster.tasks[2].pending =
        Some(v1::PendingDetail { remedy: "start that node".to_owned(), ..detail("no suitable node", &[Reason::NoSuitableNode]) });
    assert_eq!(last(&cluster).remedy, "start that node");

    cluster.tasks[2].waits_for_volume = false;
    cluster.tasks[2].error = "no suitable node (scheduling constraints not satisfied on 2 nodes)".to_owned();
    cluster.tasks[2].pending = Some(detail("no suitable node", &[Reason::NoSuitableNode, Reason::Constraints]));
    cluster.services[0].placement.allowed_nodes = vec!["id-h3".to_owned()];
    assert!(last(&cluster).remedy.starts_with("Start h3"));

    cluster.services[0].placement.unmet_constraints = vec!["node.labels.disk==ssd".to_owned()];
    assert!(last(&cluster).detail.ends_with("the constraint node.labels.disk==ssd"));
}

#[test]
fn paths_that_cannot_be_checked_are_a_problem() {
    let reports = Reports { path_error: Some(Message::default()), ..Reports::default() };
    expect(&healthy(), &reports, &[("The paths between nodes are unknown", "network doctor")]);
}

#[test]
fn a_failing_standalone_container_is_a_problem() {
    use v1::failing_container::Fault;
    for (fault, expected) in [
        (Fault::Restarting, ("Container c on h1 keeps restarting", "logs --node h1 c")),
        (Fault::Unhealthy, ("Container c on h1 is unhealthy", "inspect --node h1 c")),
        (Fault::Dead, ("Container c on h1 is dead", "inspect --node h1 c")),
    ] {
        let containers = vec![v1::FailingContainer { name: "c".to_owned(), fault: fault.into(), ..Default::default() }];
        expect(&healthy(), &on_h1(v1::NodeConditions { containers, ..Default::default() }), &[expected]);
    }
}

#[test]
fn a_failed_or_rolled_back_release_is_one_problem_until_the_next_release() {
    use v1::{ReleaseKind::*, VerdictState::*};
    let with = |releases: &[(v1::ReleaseKind, v1::VerdictState)]| {
        let release = |(at, (kind, state)): (usize, &(v1::ReleaseKind, v1::VerdictState))| {
            let verdict = Some(v1::Verdict { state: (*state).into(), log: "first\nlast\n".to_owned(), ..Default::default() });
            v1::Release { number: at as u64 + 1, kind: (*kind).into(), restored: 1, verdict, ..Default::default() }
        };
        let releases = releases.iter().enumerate().map(release).rev().collect();
        let stack = v1::Stack { name: "shop".to_owned(), releases, ..Default::default() };
        Cluster { failed_releases: Vec::from_iter(FailedRelease::of(&stack)), ..healthy() }
    };
    let (none, first, failed) = (Reports::default(), (Deploy, Serving), (Deploy, Failed));
    expect(&with(&[first, failed]), &none, &[("Release 2 of stack shop has failed", "stack history shop")]);
    expect(&with(&[first, failed, (AutomaticRollback, Failed)]), &none, &[("Release 3 of stack shop has failed", "")]);
    expect(&with(&[first, failed, (AutomaticRollback, Serving), (Deploy, Progressing)]), &none, &[]);
    expect(&with(&[first, failed, (Rollback, Serving)]), &none, &[]);

    let mut cluster = with(&[first, failed, (AutomaticRollback, Serving)]);
    let web = &mut cluster.services[0];
    web.labels.insert(rcon_proto::services::STACK_LABEL.to_owned(), "shop".to_owned());
    (web.update, web.rolled_back_automatically) =
        (Some(crate::service::Update { state: "rollback_completed", ..Default::default() }), true);
    expect(&cluster, &none, &[("Release 2 of stack shop failed and was rolled back to release 1", "")]);
    assert_eq!(find(&cluster, &none, NOW_MS)[0].last_line, "last");
}

#[test]
fn an_undelivered_alert_is_a_problem_but_no_alert() {
    let alerts = v1::AlertStatus { alert_error: "404".to_owned(), ..Default::default() };
    let cluster = Cluster { safeguards: Safeguards::new(None, Vec::new(), alerts, NOW_MS), ..healthy() };
    expect(&cluster, &Reports::default(), &[("The last alert was not delivered", "--alert-test")]);
    assert_eq!(alerted(&cluster), []);
}

#[test]
fn a_global_service_that_no_node_may_run_is_a_problem() {
    let mut cluster = Cluster { tasks: Vec::new(), ..healthy() };
    cluster.services[0] = Service { name: "web".to_owned(), mode: "global", ..Default::default() };
    expect(&cluster, &Reports::default(), &[]);
    cluster.services[0].placement.unmet_constraints = vec!["node.labels.typo==1".to_owned()];
    expect(&cluster, &Reports::default(), &[("Service web runs on no node", "--label-add")]);
    cluster.services[0].placement.unmet_constraints.clear();
    cluster.services[0].placement.allowed_nodes = vec!["id-h3".to_owned()];
    cluster.nodes[2].availability = "drain".to_owned();
    expect(&cluster, &Reports::default(), &[("Service web runs on no node", "--availability active")]);
}

#[test]
fn a_pending_task_does_not_hide_a_crash_loop() {
    let mut cluster = with_third_task("pending", "no suitable node (max replicas per node limit exceed)");
    cluster.tasks[0] = Task { state: "failed", finished: true, crashes: 2, since_ms: NOW_MS, ..cluster.tasks[0].clone() };
    expect(&cluster, &Reports::default(), &[("Service web keeps failing", "service logs web")]);
}

#[test]
fn the_reasons_of_a_current_manager_count_and_not_its_words() {
    let mut cluster = with_third_task("pending", "waiting for service `constraints`");
    cluster.tasks[2].pending.get_or_insert_default().reasons = vec!["dependency".to_owned(), "of_a_newer_release".to_owned()];
    expect(&cluster, &Reports::default(), &[("Service web runs 2 of 3 tasks", "that it depends on")]);
}

#[test]
fn a_global_job_that_has_found_no_node_is_a_problem() {
    let (mut cluster, none) = (Cluster { tasks: Vec::new(), ..healthy() }, Reports::default());
    cluster.services[0] = Service { name: "web".to_owned(), mode: "global-job", job: true, updated_ms: NOW_MS, ..Default::default() };
    expect(&cluster, &none, &[]);
    cluster.services[0].updated_ms = 0;
    expect(&cluster, &none, &[("Job web runs on no node", "node ls")]);
    cluster.services[0].schedule = Some(Default::default());
    expect(&cluster, &none, &[]);
    cluster.services[0].placement.unmet_constraints = vec!["node.labels.typo==1".to_owned()];
    expect(&cluster, &none, &[("Job web runs on no node", "--label-add")]);
    (cluster.services[0].schedule, cluster.services[0].completions) = (None, 1);
    expect(&cluster, &none, &[]);
}

#[test]
fn a_disk_that_fills_up_is_a_warning_and_then_an_error() {
    let mut cluster = healthy();
    (cluster.nodes[0].disk_pressure_percent, cluster.nodes[1].disk_pressure_percent) = (90, 98);
    expect(
        &cluster,
        &Reports::default(),
        &[("The disk of node h2 is almost full", "prune --node h2"), ("The disk of node h1 is filling up", "df")],
    );
}

#[test]
fn a_lost_node_explains_only_its_own_replicas() {
    for (state, error, node) in [("running", "", "id-h1"), ("pending", "no suitable node", "")] {
        let mut cluster = healthy();
        (cluster.nodes[0].down, cluster.services[0].running) = (true, 2);
        cluster.tasks.insert(0, Task { state, error: error.to_owned(), node: node.to_owned(), ..cluster.tasks[0].clone() });
        let is_effect = |cluster: &Cluster| alerted(cluster).iter().find(|found| found.service.is_some()).unwrap().follows_node_loss;
        assert!(is_effect(&cluster));
        (cluster.tasks[3].state, cluster.services[0].running) = ("preparing", 1);
        assert!(!is_effect(&cluster));
    }
}

#[test]
fn a_troubled_standby_is_one_problem_which_a_lost_node_explains() {
    let view = |(volume, standby, incomplete, problem): (&str, &str, bool, &str)| v1::ReplicationView {
        volumes: vec![volume.to_owned()],
        primary: "h1".to_owned(),
        standby: standby.to_owned(),
        incomplete,
        problem: problem.to_owned(),
        ..Default::default()
    };
    let views = [("a", "h2", false, "x"), ("b", "h3", true, "x"), ("a", "h2", false, "x"), ("c", "", false, "x"), ("d", "h2", false, "")];
    let mut cluster = Cluster { safeguards: Safeguards::new(None, views.map(view).to_vec(), Default::default(), NOW_MS), ..healthy() };
    let titles = ["Volume a on h1 has a replication problem", "Volume b on h1 has an incomplete standby", "Volume c on h1 has no standby"];
    expect(&cluster, &Reports::default(), &titles.map(|title| (title, "")));
    cluster.nodes[1].down = true;
    let own = alerted(&cluster).into_iter().filter(|problem| !problem.follows_node_loss);
    assert_eq!(own.map(|problem| problem.title).collect::<Vec<_>>(), ["Node h2 is down", titles[1], titles[2]]);
}

/// h3 is down, with the only task of `web`, and is the primary of this view.
fn after_loss_of_primary(view: v1::ReplicationView) -> Cluster {
    let view = v1::ReplicationView { volumes: vec!["data".to_owned()], primary: "h3".to_owned(), problem: "x".to_owned(), ..view };
    let mut cluster = Cluster { safeguards: Safeguards::new(None, vec![view], Default::default(), NOW_MS), ..healthy() };
    (cluster.nodes[2].down, cluster.services[0].desired, cluster.services[0].running) = (true, 1, 0);
    cluster.tasks.drain(..2);
    cluster
}

#[test]
fn a_lost_host_is_to_be_promoted_from_only_if_that_helps() {
    let (promote, remove, none) = ("`rconctl volume promote --from-node h3`", "node rm", Reports::default());
    let waiting = v1::ReplicationView { standby: "h2".to_owned(), recovery_point_ms: Some(1), awaits_operator: true, ..Default::default() };
    let armed = v1::ReplicationView { armed: true, awaits_operator: false, ..waiting.clone() };
    for (view, remedy) in [
        (waiting.clone(), promote),
        (armed.clone(), remove),
        (v1::ReplicationView { recovery_point_ms: None, ..waiting.clone() }, remove),
        (v1::ReplicationView { standby: String::new(), ..waiting.clone() }, remove),
    ] {
        expect(&after_loss_of_primary(view), &none, &[("Node h3 is down", remedy)]);
    }
    let mut cluster = after_loss_of_primary(armed);
    assert!(find(&cluster, &none, NOW_MS)[0].detail.contains("fail over by themselves: data."));
    (cluster.nodes[2].waiting_writers, cluster.tasks[0].stopping) = (vec!["web.3".to_owned()], true);
    expect(&cluster, &none, &[("Node h3 is down", promote)]);
    assert_eq!(find(&cluster, &none, NOW_MS)[0].affected_services, ["web"]);

    let mut cluster = after_loss_of_primary(waiting);
    cluster.nodes[0].name = "h3".to_owned();
    expect(&cluster, &none, &[("Node h3 is down", "--from-node id-h3`")]);
    cluster.nodes[1].down = true;
    expect(&cluster, &none, &[("2 nodes are down: h2, h3", remove)]);
}

#[test]
fn a_task_that_waits_for_the_data_of_a_lost_host_is_part_of_its_problem() {
    let (mut cluster, none) = (after_loss_of_primary(Default::default()), Reports::default());
    let (error, name) = ("no suitable node".to_owned(), "web.3".to_owned());
    cluster.tasks = vec![Task { name: name.clone(), state: "pending", error, waits_for_volume: true, ..Default::default() }];
    expect(&cluster, &none, &[("Node h3 is down", ""), ("Service web runs 0 of 1 tasks", "")]);
    cluster.nodes[2].bound_slots.insert(name);
    expect(&cluster, &none, &[("Node h3 is down", "")]);
    assert!(alerted(&cluster).iter().any(|problem| problem.service.is_some() && problem.severity == Severity::Error));
}

#[test]
fn snapshots_that_have_given_way_are_a_warning() {
    let view =
        v1::ReplicationView { volumes: vec!["data".to_owned()], primary: "h2".to_owned(), is_history_cut: true, ..Default::default() };
    let cluster = Cluster { safeguards: Safeguards::new(None, vec![view], Default::default(), NOW_MS), ..healthy() };
    expect(&cluster, &Reports::default(), &[("Volume data on h2 has no room for its snapshots", "Raise its `size`")]);
}

#[test]
fn an_automatic_failover_is_a_warning_of_its_own() {
    let (volumes, notice, notice_remedy) = (vec!["data".to_owned()], "lost".to_owned(), "--rearm".to_owned());
    let view = v1::ReplicationView { volumes, primary: "h2".to_owned(), notice, notice_remedy, ..Default::default() };
    let mut cluster = Cluster { safeguards: Safeguards::new(None, vec![view], Default::default(), NOW_MS), ..healthy() };
    let notice = ("Volume data has failed over to h2", "--rearm");
    expect(&cluster, &Reports::default(), &[notice]);
    cluster.nodes[2].down = true;
    expect(&cluster, &Reports::default(), &[("Node h3 is down", ""), notice]);
}

#[test]
fn a_failed_or_old_backup_is_a_problem_while_backups_are_on() {
    let after = |hours: u64, is_on: bool, error: &str| {
        let backup_status = Some(v1::BackupStatus { error: error.to_owned(), ..Default::default() });
        let stored = v1::Cluster { backups: is_on.then(Default::default), backup_status, ..Default::default() };
        Cluster { safeguards: Safeguards::new(Some(&stored), Vec::new(), Default::default(), hours * 3_600_000), ..healthy() }
    };
    let reports = Reports::default();
    expect(&after(12, true, ""), &reports, &[]);
    expect(&after(14, false, "no space"), &reports, &[]);
    expect(&after(1, true, "no space"), &reports, &[("The last backup of the cluster's state failed or lacks copies", "--now")]);
    expect(&after(14, true, ""), &reports, &[("The cluster's state has not been backed up for 14 hours", "--now")]);
}

#[test]
fn an_overlay_is_a_problem_until_it_is_encrypted_everywhere_or_has_asked_to_be_plain() {
    let with = |choice: Option<bool>, is_pending: bool, by_default: bool| {
        let labels = [(rcon_proto::services::STACK_LABEL.to_owned(), "shop".to_owned())].into();
        let mut spec = v1::NetworkSpec { name: "shop_db".to_owned(), labels, ..Default::default() };
        choice.into_iter().for_each(|encrypted| spec.set_encrypted(encrypted));
        let network = v1::Network { spec: Some(spec), pending_encryption: is_pending.then(Default::default), ..Default::default() };
        Cluster { networks: vec![crate::network::Network::new(&network, by_default)], ..healthy() }
    };
    let reports = Reports::default();
    expect(&with(None, false, true), &reports, &[("Network shop_db is not encrypted", "or deploy stack shop again")]);
    let unconfirmed = ("Some nodes have not confirmed the encryption of network shop_db", "`rconctl network encrypt shop_db`");
    expect(&with(Some(true), true, false), &reports, &[unconfirmed]);
    for cluster in [with(None, false, false), with(Some(false), false, true), with(Some(true), false, true)] {
        expect(&cluster, &reports, &[]);
    }
}
