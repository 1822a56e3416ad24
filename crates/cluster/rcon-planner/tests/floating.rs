//! The holder of the floating address, and its job.

use rcon_planner::floating::{self, Contact};
use rcon_proto::v1::{self, Availability, TaskState, op::Op};

use crate::harness::{Cluster, log::node_id, specs::*};

const ADDRESS: &[u8] = &[192, 0, 2, 10];

/// Three nodes on the address's link, of which h1 leads.
fn with_address(job: &str) -> Cluster {
    let mut cluster = Cluster::new(3);
    let floating = v1::FloatingAddress { addresses: vec![ADDRESS.into()], job: job.to_owned(), ..Default::default() };
    cluster.edit_cluster(|cluster| cluster.floating = Some(floating));
    (1..=3).for_each(|node| report(&mut cluster, node, |_| {}));
    cluster
}

fn report(cluster: &mut Cluster, node: u16, edit: impl FnOnce(&mut v1::FloatingReport)) {
    let floating = floating::of(&cluster.log.state).unwrap();
    let held_generation = if floating.holder_id[..] == node_id(node).to_bytes() { floating.generation } else { 0 };
    let mut report = v1::FloatingReport { addresses: floating.addresses.clone(), is_on_link: true, held_generation, ..Default::default() };
    edit(&mut report);
    cluster.log.describe_node(node, |description| description.floating = Some(report));
}

fn move_to(cluster: &mut Cluster, node: u16) {
    let moved = floating::moved_to(&cluster.log.state, node_id(node), cluster.log.now_ms).unwrap();
    cluster.log.apply(vec![Op::PutCluster(moved)]);
    report(cluster, node, |_| {});
}

fn successors(cluster: &Cluster, contact: Contact) -> Vec<u16> {
    let ids = floating::successors(&cluster.log.state, node_id(1), contact, cluster.log.now_ms);
    ids.into_iter().map(|id| (1..=3).find(|node| node_id(*node) == id).unwrap()).collect()
}

fn error(cluster: &Cluster) -> String {
    floating::status(&cluster.log.state).unwrap().error
}

/// The holder that each of the job's tasks was told.
fn runs(cluster: &Cluster) -> Vec<(String, TaskState)> {
    let holder = |task: &v1::Task| {
        task.origin.iter().flat_map(|origin| &origin.env).find_map(|variable| variable.strip_prefix("RCON_HOLDER=").map(str::to_owned))
    };
    cluster.tasks().into_iter().filter_map(|task| Some((holder(task)?, task.state()))).collect()
}

#[test]
fn the_leader_is_chosen_last_and_a_healthy_holder_stays() {
    let mut cluster = with_address("");
    assert_eq!(successors(&cluster, Contact::Answers), [2, 3, 1]);
    move_to(&mut cluster, 1);
    assert!(successors(&cluster, Contact::Answers).is_empty() && successors(&cluster, Contact::Unknown).is_empty());
    assert_eq!((successors(&cluster, Contact::Silent), error(&cluster)), (vec![2, 3], String::new()));
}

#[test]
fn a_holder_that_is_down_keeps_it_for_thirty_seconds_if_its_host_answers() {
    let mut cluster = with_address("");
    move_to(&mut cluster, 2);
    cluster.disconnect(2);
    assert!(successors(&cluster, Contact::Answers).is_empty());
    assert_eq!(successors(&cluster, Contact::Unknown), [3, 1]);
    cluster.skip(30);
    assert_eq!(successors(&cluster, Contact::Answers), [3, 1]);
}

#[test]
fn a_drain_or_a_shutdown_moves_it_at_once_and_a_fault_not_right_after_a_move() {
    let mut cluster = with_address("");
    move_to(&mut cluster, 3);
    move_to(&mut cluster, 2);
    report(&mut cluster, 2, |report| report.error = "no such device".to_owned());
    assert!(successors(&cluster, Contact::Answers).is_empty());
    report(&mut cluster, 2, |report| report.is_leaving = true);
    assert_eq!(successors(&cluster, Contact::Answers), [3, 1]);
    report(&mut cluster, 2, |report| report.error = "no such device".to_owned());
    cluster.skip(10);
    assert_eq!(successors(&cluster, Contact::Answers), [3, 1]);
    move_to(&mut cluster, 3);
    cluster.set_availability(3, Availability::Drain);
    assert_eq!(successors(&cluster, Contact::Answers), [1]);
}

#[test]
fn without_a_candidate_it_stays_unprobed_and_the_status_says_why() {
    let mut cluster = with_address("");
    move_to(&mut cluster, 2);
    assert_eq!([1, 2].map(|manager| floating::watched(&cluster.log.state, node_id(manager))), [Some(node_id(2)), None]);
    report(&mut cluster, 1, |report| report.is_on_link = false);
    cluster.set_availability(3, Availability::Drain);
    cluster.disconnect(2);
    assert!(successors(&cluster, Contact::Silent).is_empty());
    assert_eq!(floating::watched(&cluster.log.state, node_id(1)), None);
    assert_eq!(error(&cluster), "h2 is down; h1 has no interface in the address's subnet; h3 is drained");
}

#[test]
fn with_a_job_a_node_on_another_link_holds_it_unless_one_is_on_the_link() {
    let mut cluster = with_address("web");
    (1..=3).for_each(|node| report(&mut cluster, node, |report| report.is_on_link = false));
    assert_eq!(successors(&cluster, Contact::Answers), [2, 3, 1]);
    report(&mut cluster, 1, |_| {});
    assert_eq!(successors(&cluster, Contact::Answers), [1]);
    assert_eq!(floating::status(&cluster.log.state).unwrap().job_error, "there is no service `web`");
}

#[test]
fn the_job_runs_once_for_each_holder_and_not_on_the_former_one() {
    let mut cluster = with_address("web");
    cluster.create(job(1));
    cluster.run(10);
    let version = cluster.service().spec_version;
    move_to(&mut cluster, 1);
    cluster.run(10);
    move_to(&mut cluster, 2);
    cluster.run(10);
    cluster.log.change_leader();
    assert!(cluster.run(10).is_empty());
    assert_eq!(runs(&cluster), ["h1", "h2"].map(|holder| (holder.to_owned(), TaskState::Complete)));
    assert_ne!(cluster.tasks().last().unwrap().node(), Some(node_id(1)));
    assert_eq!(cluster.service().spec_version, version);
}

#[test]
fn a_run_for_an_earlier_holder_ends_before_the_next_begins() {
    let mut cluster = with_address("web");
    move_to(&mut cluster, 1);
    cluster.create(job(1).image("v1").start_first());
    cluster.run(10);
    move_to(&mut cluster, 2);
    move_to(&mut cluster, 3);
    assert_eq!(cluster.run(10), ["1 down 1 v1", "2 up 1 v1"]);
    assert_eq!(runs(&cluster), [("h1".to_owned(), TaskState::Shutdown), ("h3".to_owned(), TaskState::Running)]);
}

#[test]
fn a_job_that_has_used_up_its_attempts_gets_new_ones_for_the_next_holder() {
    let mut cluster = with_address("web");
    move_to(&mut cluster, 1);
    cluster.create(job(1).image("crash").restart(|policy| policy.max_attempts = 1));
    cluster.run(60);
    move_to(&mut cluster, 2);
    cluster.run(60);
    assert_eq!(runs(&cluster), ["h1", "h1", "h2", "h2"].map(|holder| (holder.to_owned(), TaskState::Failed)));
}
