//! Creating, scaling and removing services, and what planning costs.

use std::time::{Duration, Instant};

use rcon_proto::v1::{self, Availability, TaskState, UpdateState, op::Op};

use crate::harness::{Cluster, agent::report, log::Log, specs::*};

#[test]
fn a_plain_start_is_one_plan_and_an_idle_cluster_plans_nothing() {
    let mut cluster = Cluster::new(3);
    cluster.create(web(3));
    let ops = cluster.log.plan_if_due();
    assert!(matches!(
        ops[..],
        [Op::CreateTask(_), Op::CreateTask(_), Op::CreateTask(_), Op::AssignTask(_), Op::AssignTask(_), Op::AssignTask(_)]
    ));
    cluster.log.apply(ops);
    assert!(!cluster.view().converged);
    assert_eq!(cluster.run(60), ["1 up 1 v1", "1 up 2 v1", "1 up 3 v1"]);
    assert_eq!((cluster.log.planned, cluster.log.wake_at_ms), (6, None));
    let view = cluster.view();
    assert_eq!((view.desired_tasks, view.running_tasks, view.up_to_date_tasks, view.converged), (3, 3, 3, true));
}

#[test]
fn scaling_down_removes_from_the_fullest_nodes_and_scaling_up_takes_the_lowest_free_slots() {
    let mut cluster = Cluster::running(1, web(3));
    cluster.add_node(2);
    cluster.update(web(4));
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h1 2:h1 3:h1 4:h2");
    cluster.update(web(2));
    assert_eq!(cluster.run(5), ["1 down 2 v1", "1 down 3 v1"]);
    assert_eq!(cluster.tasks().len(), 2, "removed slots keep no history");
    cluster.update(web(3));
    assert_eq!(cluster.run(5), ["1 up 2 v1"]);
    assert_eq!(cluster.update_state(), UpdateState::Unspecified);
}

#[test]
fn scaling_down_prefers_tasks_that_are_not_running() {
    let mut cluster = Cluster::running(1, web(3));
    cluster.exit(1, 1);
    cluster.run(1);
    cluster.update(web(2));
    cluster.run(10);
    assert_eq!(cluster.placement(), "2:h1 3:h1");
}

#[test]
fn a_global_service_follows_the_eligible_nodes() {
    let mut cluster = Cluster::running(2, global().constraint("node.labels.skip!=yes"));
    cluster.add_node(3);
    cluster.add_node(4);
    cluster.set_availability(4, Availability::Pause);
    cluster.set_availability(2, Availability::Pause);
    cluster.label(1, "skip", "yes");
    assert_eq!(cluster.run(5), ["1 down h1 v1", "1 up h3 v1"]);
    assert_eq!((cluster.view().desired_tasks, cluster.view().converged), (2, true));
    cluster.set_availability(4, Availability::Active);
    cluster.label(1, "skip", "no");
    cluster.run(5);
    assert_eq!(cluster.placement(), "h1 h2 h3 h4");
}

#[test]
fn removing_a_service_frees_its_capacity_for_another() {
    let mut cluster = Cluster::running(1, web(1).named("other").memory(4));
    cluster.create(web(1).memory(4));
    assert!(cluster.run(5).is_empty());
    cluster.log.apply(vec![Op::RemoveService(cluster.log.service("other").id.clone())]);
    assert_eq!(cluster.run(5), ["1 down 1 v1", "2 up 1 v1"]);
}

fn timed_plan(log: &mut Log) -> (Vec<Op>, Duration) {
    let start = Instant::now();
    (log.plan_if_due(), start.elapsed())
}

#[test]
fn ten_thousand_replicas_spread_evenly_and_a_change_costs_a_fraction_of_a_full_plan() {
    let mut log = Log::new();
    log.compares_plans = false;
    (1..=1_000).for_each(|node| log.add_node(node));
    let port = v1::ServicePort { protocol: "tcp".into(), target: 80, published: 8080, ..Default::default() };
    log.create(web(10_000).with(|spec| spec.endpoint.get_or_insert_default().ports.push(port)).into());
    let (ops, placing) = timed_plan(&mut log);
    assert_eq!(ops.len(), 20_000);
    log.apply(ops);
    assert!(log.state.nodes().all(|(id, _)| log.state.tasks_of_node(id).count() == 10));
    assert!(log.plan_if_due().is_empty());

    let running = v1::TaskStatus { state: TaskState::Running.into(), ..Default::default() };
    let reports: Vec<Op> = log.state.tasks().map(|(_, task)| report(task, running.clone())).collect();
    let (batches, singles) = reports.split_at(9_990);
    // The fastest of several, since other processes share the machine.
    let [batch, single] = [batches.chunks(500), singles.chunks(1)].map(|chunks| {
        let times = chunks.map(|reports| {
            log.apply(reports.to_vec());
            let (ops, time) = timed_plan(&mut log);
            assert!(ops.is_empty());
            time
        });
        times.min().unwrap()
    });
    log.change_leader();
    let (ops, full) = timed_plan(&mut log);
    assert!(ops.is_empty());
    println!("placing {placing:?}, full plan {full:?}, 500 reports {batch:?}, one report {single:?}");
    assert!(batch * 4 < full && single * 200 < full, "full plan {full:?}, 500 reports {batch:?}, one report {single:?}");
}
