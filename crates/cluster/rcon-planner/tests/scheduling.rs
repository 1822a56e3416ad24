//! Filters, their explanations, and ranking.

use rcon_proto::v1::{self, Availability, TaskState};

use crate::harness::{Cluster, log::node_id, specs::*};

#[test]
fn each_filter_explains_itself() {
    let gpu = |resources: &mut v1::Resources| {
        resources.generic.insert("gpu".into(), 1);
    };
    let journald = Some(v1::LogSettings { driver: "journald".into(), ..Default::default() });
    for (spec, running, explanation) in [
        (web(5).memory(2), 4, "insufficient resources on 2 nodes"),
        (web(3).reserve(|resources| resources.nano_cpus = 2), 2, "insufficient resources on 2 nodes"),
        (web(1).reserve(gpu), 0, "insufficient resources on 2 nodes"),
        (web(1).volume("nfs"), 0, "missing plugin on 2 nodes"),
        (web(1).container(|container| container.log = journald), 0, "missing plugin on 2 nodes"),
        (web(1).constraint("node.role==manager"), 0, "scheduling constraints not satisfied on 2 nodes"),
        (web(1).placement(|placement| placement.platforms = vec!["linux/arm64/v8".into()]), 0, "unsupported platform on 2 nodes"),
        (web(1).placement(|placement| placement.platforms = vec!["windows/amd64".into()]), 0, "unsupported platform on 2 nodes"),
        (web(3).host_port(80), 2, "host-mode port already in use on 2 nodes"),
        (web(3).one_per_node(), 2, "max replicas per node limit exceed"),
        (global().memory(5).constraint("node.hostname==h1"), 0, "insufficient resources on 1 node"),
    ] {
        let cluster = Cluster::running(2, spec);
        let reasons = cluster.pending_reasons();
        let parts: Vec<_> =
            reasons.iter().map(|reason| reason.split_once("); ").map(|(cause, remedy)| (cause, remedy.contains("`rconctl ")))).collect();
        assert_eq!(
            (cluster.view().running_tasks, parts),
            (running, vec![Some((format!("no suitable node ({explanation}").as_str(), true))])
        );
        assert_eq!(cluster.log.wake_at_ms, None, "an unplaceable task sleeps");
    }
}

#[test]
fn a_node_counts_against_its_first_failure_and_the_largest_count_comes_first() {
    let mut cluster = Cluster::new(6);
    cluster.set_availability(1, Availability::Drain);
    for node in [1, 2, 3] {
        cluster.log.describe_node(node, |description| description.resources = None);
    }
    cluster.create(web(1).memory(1).constraint("node.labels.disk==ssd"));
    cluster.run(1);
    let reason = "no suitable node (scheduling constraints not satisfied on 3 nodes; insufficient resources on 2 nodes; \
                  1 node not available for new tasks); run `rconctl node update --label-add 'disk=ssd' h4`, or \
                  run `rconctl service update --constraint-rm 'node.labels.disk==ssd' web`";
    assert_eq!(cluster.pending_reasons(), [reason]);
}

#[test]
fn a_pending_task_starts_when_a_node_gains_what_it_needs() {
    let spec = web(2).volume("nfs").reserve(|resources| resources.generic.extend([("gpu".to_owned(), 1)]));
    let mut cluster = Cluster::running(2, spec.placement(|placement| placement.platforms = vec!["linux/arm64".into()]));
    cluster.log.describe_node(2, |node| {
        (node.architecture, node.volume_drivers) = ("aarch64".into(), vec!["nfs".into()]);
        node.resources.as_mut().unwrap().generic.insert("gpu".into(), 1);
    });
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn constraints_select_nodes() {
    let by_id = format!("node.id=={}", node_id(3));
    for (constraint, expected) in [
        (by_id.as_str(), "h3"),
        ("node.hostname == H2", "h2"),
        ("Node.Hostname!=h2", "h1 h3"),
        ("node.ip==192.0.0.1", "h1"),
        ("node.ip!=192.0.0.2/31", "h1"),
        ("node.role==manager", "h1"),
        ("node.platform.os==linux", "h1 h2 h3"),
        ("node.platform.arch==x86_64", "h1 h2"),
        ("node.platform.arch==amd64", "h1 h2"),
        ("node.platform.arch==arm64", "h3"),
        ("node.labels.zone==EAST", "h2"),
        ("node.labels.Zone==east", ""),
        ("node.labels.zone!=east", "h1 h3"),
        ("engine.labels.disk==ssd", "h3"),
    ] {
        let mut cluster = Cluster::new(3);
        cluster.log.edit_node(1, |node| node.set_role(v1::Role::Manager));
        cluster.label(2, "zone", "east");
        cluster
            .log
            .describe_node(3, |node| (node.architecture, node.engine_labels) = ("aarch64".into(), [("disk".into(), "ssd".into())].into()));
        cluster.create(global().constraint(constraint));
        cluster.run(1);
        assert_eq!(cluster.placement(), expected, "{constraint}");
    }
}

#[test]
fn host_ports_conflict_only_with_the_same_protocol_and_an_overlapping_address() {
    let port = |protocol: &str, address: &[u8]| {
        web(1).host_port(80).with(|spec| {
            let port = &mut spec.endpoint.as_mut().unwrap().ports[0];
            (port.protocol, port.address) = (protocol.into(), address.to_vec().into());
        })
    };
    for (spec, runs) in
        [(port("udp", &[]), true), (port("tcp", &[127, 0, 0, 2]), true), (port("tcp", &[]), false), (web(2).host_port(0), true)]
    {
        let mut cluster = Cluster::running(1, port("tcp", &[127, 0, 0, 1]).named("other"));
        cluster.create(spec);
        cluster.run(1);
        assert_eq!(cluster.view().converged, runs);
    }
}

#[test]
fn preferences_spread_level_by_level_and_a_missing_label_is_a_value() {
    let mut cluster = Cluster::new(5);
    for (node, zone, rack) in [(1, "east", "a"), (2, "east", "a"), (3, "east", "b"), (4, "west", "a")] {
        cluster.label(node, "zone", zone);
        cluster.label(node, "rack", rack);
    }
    cluster.create(web(12).spread("node.labels.zone").spread("node.labels.rack"));
    cluster.run(1);
    assert_eq!(cluster.spread(), [1, 1, 2, 4, 4]);
}

#[test]
fn a_full_branch_passes_its_share_on() {
    let mut cluster = Cluster::new(3);
    cluster.label(1, "zone", "east");
    cluster.create(web(12).memory(1).spread("node.labels.zone"));
    cluster.run(1);
    assert_eq!(cluster.spread(), [4, 4, 4]);
}

#[test]
fn ranking_counts_the_services_own_tasks_before_all_tasks() {
    let mut cluster = Cluster::running(2, web(5).named("other").constraint("node.hostname==h1"));
    cluster.create(web(3));
    cluster.run(1);
    assert_eq!(cluster.placement(), "1:h2 2:h1 3:h2");
}

#[test]
fn a_node_with_five_recent_failures_ranks_last() {
    for (seconds_apart, expected) in [(2, "1:h2"), (80, "1:h1")] {
        let mut cluster = Cluster::running(2, web(1).restart(|policy| policy.delay_ms = Some(0)));
        for _ in 0..5 {
            assert_eq!(cluster.placement(), "1:h1");
            cluster.exit(1, 1);
            cluster.run(seconds_apart);
        }
        assert_eq!(cluster.placement(), expected);
    }
}

#[test]
fn a_task_without_an_address_says_so_and_is_retried_slowly_or_when_one_is_freed() {
    let mut cluster = Cluster::running(1, web(2).named("other").on_small_network());
    cluster.create(web(10).on_small_network());
    cluster.run(1);
    let reason = "network `small` has no free address; run fewer tasks with `rconctl service scale web=9`, or create a larger network with \
                  `rconctl network create --driver overlay --subnet SUBNET NAME` and move the service to it";
    assert_eq!(cluster.pending_reasons(), [reason]);
    let before = cluster.log.planned;
    cluster.run(60);
    assert_eq!(cluster.log.planned - before, 6);
    cluster.update(web(1).named("other").on_small_network());
    assert_eq!(cluster.run(3), ["1 down 2 v1", "2 up 10 v1"]);
    assert!(cluster.tasks().iter().all(|task| task.state() == TaskState::Running));
    assert_eq!(cluster.log.wake_at_ms, None);
}

#[test]
fn many_assignments_are_written_node_by_node_unless_addresses_may_run_out() {
    for (spec, runs_of_one_node) in [(web(600), 3), (web(600).on_small_network(), 600)] {
        let mut cluster = Cluster::new(3);
        cluster.create(spec);
        let assigned = |op| if let v1::op::Op::AssignTask(assign) = op { Some(assign.node_id) } else { None };
        let mut nodes: Vec<_> = cluster.log.plan_if_due().into_iter().filter_map(assigned).collect();
        assert_eq!(nodes.len(), 600);
        nodes.dedup();
        assert_eq!(nodes.len(), runs_of_one_node);
    }
}

#[test]
fn a_remedy_removes_every_obstacle_of_one_node() {
    let large = |spec: Spec| spec.memory(3 << 30).reserve(|resources| resources.nano_cpus = 1_500_000_000);
    let ports = "--publish-rm target=80,protocol=tcp,mode=host --publish-add target=80,protocol=tcp,mode=host";
    let activate = "run `rconctl node update --availability active h2`";
    for (spec, expected) in [
        (web(2).one_per_node(), format!("{activate}, or run `rconctl service update --replicas-max-per-node 2 web`")),
        (web(2).host_port(80), format!("{activate}, or run `rconctl service update {ports} web`")),
        (large(web(2)), format!("{activate}, or run `rconctl service update --reserve-cpu 1.00 --reserve-memory 2048m web`")),
        (global().memory(5 << 30), "run `rconctl service update --reserve-memory 4096m web`".to_owned()),
        (
            web(1).memory(5 << 30).constraint("node.hostname==it's"),
            r"run `rconctl service update --constraint-rm 'node.hostname==it'\''s' --reserve-memory 4096m web`".to_owned(),
        ),
    ] {
        let mut cluster = Cluster::new(2);
        let capacity = v1::Resources { nano_cpus: 2_000_000_000, memory_bytes: 4 << 30, ..Default::default() };
        [1, 2].into_iter().for_each(|node| cluster.log.describe_node(node, |description| description.resources = Some(capacity.clone())));
        cluster.set_availability(2, Availability::Drain);
        cluster.create(spec);
        cluster.run(5);
        assert_eq!(cluster.pending_reasons()[0].split_once("); ").unwrap().1, expected);
    }
}
