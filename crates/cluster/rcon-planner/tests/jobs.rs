//! Replicated, global and scheduled jobs.

use rcon_proto::v1::{self, Availability, TaskState, op::Op};

use crate::harness::{Cluster, specs::*};

fn starts(events: Vec<String>) -> Vec<String> {
    events.into_iter().filter(|event| event.contains("up")).collect()
}

fn counts(cluster: &Cluster) -> (u64, u64, u64, bool) {
    let view = cluster.view();
    (view.desired_tasks, view.completed_tasks, view.total_completions, view.converged)
}

fn every_minute(spec: Spec) -> Spec {
    spec.with(|spec| spec.schedule = "* * * * *".into())
}

#[test]
fn a_job_runs_to_its_completions_within_its_concurrency_also_without_history() {
    let mut cluster = Cluster::new(2);
    let without_history = v1::Cluster { task_history_limit: Some(0), ..cluster.log.state.cluster().unwrap().clone() };
    cluster.log.apply(vec![Op::PutCluster(without_history)]);
    cluster.create(job(5).with(|spec| spec.max_concurrent = Some(2)));
    assert_eq!(counts(&cluster), (2, 0, 5, false));
    assert_eq!(starts(cluster.run(60)), ["1 up 1 batch", "1 up 2 batch", "4 up 3 batch", "4 up 4 batch", "7 up 5 batch"]);
    assert_eq!(counts(&cluster), (0, 5, 5, true));
    assert!(cluster.tasks().iter().all(|task| task.desired_state() == TaskState::Complete));
    cluster.log.change_leader();
    assert!(cluster.run(10).is_empty());
}

#[test]
fn a_failed_job_task_restarts_until_its_attempts_are_used_up() {
    let mut cluster = Cluster::new(1);
    cluster.create(job(2).image("crash").with(|spec| spec.max_concurrent = Some(1)).restart(|policy| policy.max_attempts = 1));
    assert_eq!(starts(cluster.run(60)), ["1 up 1 crash", "9 up 1 crash", "12 up 2 crash", "20 up 2 crash"]);
    assert_eq!((counts(&cluster), cluster.view().exhausted_slots), ((0, 0, 2, false), 2));
}

#[test]
fn a_change_of_its_tasks_runs_a_job_again_and_stops_the_last_run() {
    let mut cluster = Cluster::running(1, job(2).image("v1"));
    cluster.update(job(1));
    assert_eq!(cluster.run(10), ["1 down 1 v1", "1 down 2 v1", "2 up 1 batch", "4 down 1 batch"]);
    cluster.update(job(1).forced());
    assert_eq!(counts(&cluster), (1, 0, 1, false));
    assert_eq!(starts(cluster.run(10)), ["1 up 1 batch"]);
}

#[test]
fn a_job_task_leaves_a_drained_node() {
    let mut cluster = Cluster::running(2, job(1).image("v1"));
    cluster.set_availability(1, Availability::Drain);
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn a_global_job_completes_once_on_each_eligible_node_also_on_later_ones() {
    let mut cluster = Cluster::running(3, global_job().constraint("node.hostname!=h2"));
    assert_eq!(counts(&cluster), (0, 2, 2, true));
    cluster.add_node(4);
    assert_eq!(starts(cluster.run(10)), ["1 up h4 batch"]);
    assert_eq!(counts(&cluster), (0, 3, 3, true));
}

#[test]
fn a_scheduled_job_runs_at_its_times_and_not_on_creation_or_update() {
    let mut cluster = Cluster::new(1);
    cluster.create(every_minute(global_job()));
    assert!(cluster.view().converged);
    assert_eq!(starts(cluster.run(130)), ["61 up h1 batch", "121 up h1 batch"]);
    cluster.update(every_minute(global_job()).task(|task| task.force_update = 1));
    cluster.add_node(2);
    assert_eq!(starts(cluster.run(60)), ["51 up h1 batch", "51 up h2 batch"]);
}

#[test]
fn scheduled_runs_do_not_overlap_and_one_run_makes_up_for_all_missed() {
    let mut cluster = Cluster::new(1);
    cluster.create(every_minute(job(1).image("v1")));
    assert_eq!(cluster.run(250), ["61 up 1 v1"]);
    cluster.exit(1, 0);
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
    cluster.exit(1, 0);
    assert_eq!(cluster.run(50), ["46 up 1 v1"]);
}

#[test]
fn a_job_that_forbids_concurrency_skips_the_times_during_a_run() {
    let mut cluster = Cluster::new(1);
    let label = (rcon_proto::services::CONCURRENCY_LABEL.to_owned(), "forbid".to_owned());
    cluster.create(every_minute(job(1).image("v1")).with(|spec| spec.labels.extend([label])));
    assert_eq!(cluster.run(250), ["61 up 1 v1"]);
    cluster.exit(1, 0);
    assert_eq!(cluster.run(55), ["51 up 1 v1"]);
}

/// Ten seconds into the first run.
fn in_first_run(nodes: u16, spec: Spec) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    cluster.create(every_minute(spec));
    cluster.run(70);
    cluster
}

#[test]
fn a_scheduled_run_finishes_as_it_began_and_the_next_has_the_update() {
    let old = job(1).image("v1").constraint("node.hostname==h1");
    for (name, new, next) in [
        ("image", every_minute(job(1)), vec!["41 up 1 batch"]),
        ("placement", every_minute(job(1).constraint("node.hostname==h2")), vec!["41 up 1 batch"]),
        ("more replicas", every_minute(job(2)), vec!["41 up 1 batch", "41 up 2 batch"]),
        ("no replicas", every_minute(job(0)), vec![]),
        ("schedule", job(1).with(|spec| spec.schedule = "@yearly".into()), vec![]),
        ("no schedule", job(1), vec!["1 up 1 batch"]),
    ] {
        let mut cluster = in_first_run(2, old.clone());
        cluster.update(new);
        cluster.log.change_leader();
        assert!(cluster.run(10).is_empty() && !cluster.view().converged, "{name}");
        cluster.exit(1, 0);
        assert_eq!(starts(cluster.run(50)), next, "{name}");
        assert!(cluster.view().converged, "{name}");
    }
}

#[test]
fn a_scheduled_global_job_moves_to_its_new_nodes_with_its_next_run() {
    let mut cluster = in_first_run(2, global_job().image("v1").constraint("node.hostname==h1"));
    cluster.update(every_minute(global_job().constraint("node.hostname==h2")));
    assert!(cluster.run(10).is_empty());
    cluster.exit(0, 0);
    assert_eq!(starts(cluster.run(50)), ["41 up h2 batch"]);
}

#[test]
fn an_update_gives_the_failed_slots_of_a_scheduled_run_no_further_attempts() {
    let mut cluster = in_first_run(1, job(2).image("v1").restart(|policy| policy.set_condition(v1::RestartCondition::None)));
    cluster.exit(1, 1);
    cluster.run(1);
    cluster.update(every_minute(job(2)));
    assert!(cluster.run(10).is_empty());
    cluster.exit(2, 1);
    assert!(cluster.run(30).is_empty());
}

#[test]
fn a_forced_update_ends_a_scheduled_run_and_the_next_waits_for_its_tasks() {
    for (image, expected) in [("v1", ["1 down 1 v1", "51 up 1 batch"]), ("stubborn", ["100 down 1 stubborn", "101 up 1 batch"])] {
        let mut cluster = in_first_run(1, job(1).image(image));
        cluster.update(every_minute(job(1)).forced());
        assert_eq!(cluster.run(105)[..2], expected);
    }
}

#[test]
fn a_rerun_starts_a_failed_job_again() {
    let mut cluster = Cluster::running(1, job(1).image("crash").restart(|policy| policy.set_condition(v1::RestartCondition::None)));
    cluster.rerun();
    assert_eq!(starts(cluster.run(30)), ["1 up 1 crash"]);
}

#[test]
fn a_new_leader_makes_up_one_missed_run() {
    let mut cluster = Cluster::running(1, every_minute(job(1)));
    cluster.skip(3_600);
    cluster.log.change_leader();
    assert_eq!(starts(cluster.run(55)), ["1 up 1 batch", "51 up 1 batch"]);
}

const SECRET_ID: [u8; 16] = [7; 16];

/// Stores a version of a secret, as a manager does: its jobs keep their status.
fn put_secret(cluster: &mut Cluster) {
    let state = &cluster.log.state;
    let new = v1::Secret { id: SECRET_ID.to_vec().into(), name: "key".into(), ..Default::default() };
    let secret = state.secret_by_name(new.kind(), "key").map_or(new, |(_, stored)| stored.clone());
    let data = v1::SecretData { data: secret.version.to_string().into(), ..Default::default() };
    let jobs = state.services().map(|(_, job)| v1::SetServiceStatus {
        service_id: job.id.clone(),
        spec_version: job.spec_version,
        status: job.status.clone(),
    });
    let put = v1::PutSecret { secret: Some(secret), data: Some(data), updated_services: jobs.collect(), ..Default::default() };
    cluster.log.apply(vec![Op::PutSecret(put)]);
}

#[test]
fn a_new_version_of_a_secret_gives_a_job_no_further_attempts() {
    let used = v1::SecretReference {
        secret_id: SECRET_ID.to_vec().into(),
        name: "key".into(),
        target: "key".into(),
        data_version: 1,
        ..Default::default()
    };
    let never = |spec: Spec| spec.restart(|policy| policy.set_condition(v1::RestartCondition::None));
    let twice = job(1).image("crash").restart(|policy| policy.max_attempts = 1);
    for (name, spec, seconds, later_starts) in [
        ("failed", never(job(1).image("crash")), 30, 0),
        ("global", never(global_job().image("crash")), 30, 0),
        ("no attempt left", twice.clone(), 30, 0),
        ("one attempt left", twice, 5, 1),
        ("running", never(job(1).image("v1")), 30, 1),
    ] {
        let mut cluster = Cluster::new(1);
        put_secret(&mut cluster);
        cluster.create(spec.task(|task| task.secrets.push(used.clone())));
        assert!(!starts(cluster.run(seconds)).is_empty(), "{name}");
        put_secret(&mut cluster);
        assert_eq!(starts(cluster.run(60)).len(), later_starts, "{name}");
        cluster.update(Spec(cluster.service().spec.clone().unwrap()).forced());
        assert!(!starts(cluster.run(30)).is_empty(), "{name}");
    }

    let mut cluster = Cluster::new(1);
    put_secret(&mut cluster);
    cluster.create(every_minute(job(1).image("v1")).task(|task| task.secrets.push(used)));
    assert_eq!(cluster.run(70), ["61 up 1 v1"]);
    put_secret(&mut cluster);
    assert!(cluster.run(30).is_empty(), "a scheduled run continues");
}
