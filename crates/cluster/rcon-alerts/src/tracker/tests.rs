use rcon_health::{
    cluster::{Cluster, Node, Rank, Status},
    problems::{Kind, find},
    reports::Reports,
    service::{Service, Task},
};

use super::*;

#[derive(Default)]
struct Leader {
    tracker: Tracker,
    reported: Vec<ReportedProblem>,
    now: Duration,
}

impl Leader {
    /// Checks every ten seconds, and returns the titles of the messages.
    fn run(&mut self, seconds: u64, problems: &[Problem]) -> Vec<String> {
        let check = |_| {
            self.now += Duration::from_secs(10);
            let (notification, reported) = self.tracker.observe(problems, &self.reported, DELAY, self.now)?;
            self.reported = reported;
            Some(notification.title())
        };
        (0..seconds / 10).filter_map(check).collect()
    }

    /// As `run`, by a new leader.
    fn take_over(&mut self, seconds: u64, problems: &[Problem]) -> Vec<String> {
        self.tracker = Tracker::resume(&self.tracker.timers(), self.now + Duration::from_secs(10));
        self.run(seconds, problems)
    }
}

const DELAY: Duration = Duration::from_secs(60);
const NONE: [&str; 0] = [];

fn problem(title: &str, severity: Severity) -> Problem {
    Problem::new(Kind::Tasks, severity, title, "", "")
}

/// The problems of five managers of which the first `lost` are down, and of `services` that were on the first.
fn after_loss(lost: usize, services: usize) -> Vec<Problem> {
    let node = |at: usize| {
        let rank = if at <= lost { Rank::Unreachable } else { Rank::Reachable };
        Node { id: at.to_string(), name: format!("h{at}"), down: at <= lost, rank, ..Default::default() }
    };
    let service = |at: usize| Service { id: at.to_string(), name: format!("s{at}"), desired: 1, ..Default::default() };
    let task = |at: usize| Task { service: at.to_string(), node: "1".to_owned(), state: "running", ..Default::default() };
    let cluster = Cluster {
        status: Status::Manager,
        nodes: (1..=5).map(node).collect(),
        services: (0..services).map(service).collect(),
        tasks: (0..services).map(task).collect(),
        ..Default::default()
    };
    find(&cluster, &Reports::default(), 0)
}

#[test]
fn a_problem_is_reported_after_a_minute_when_it_gets_worse_and_when_it_is_over() {
    let (mut leader, warning, error) = (Leader::default(), [problem("a", Severity::Warning)], [problem("a", Severity::Error)]);
    assert_eq!([leader.run(60, &warning), leader.run(60, &[]), leader.run(60, &warning)].concat(), NONE);
    assert_eq!(leader.run(600, &warning), ["a"]);
    assert_eq!(leader.run(600, &error), ["a"]);
    assert_eq!([leader.run(600, &warning), leader.run(600, &error), leader.run(60, &[])].concat(), NONE);
    assert_eq!(leader.run(600, &[]), ["Resolved: a"]);
}

#[test]
fn a_problem_that_flaps_is_one_alert() {
    let (mut leader, flapping) = (Leader::default(), [problem("a", Severity::Error)]);
    assert_eq!((0..50).flat_map(|_| [leader.run(20, &flapping), leader.run(20, &[])].concat()).collect::<Vec<_>>(), ["a"]);
}

#[test]
fn each_lost_host_is_one_alert_whatever_follows_and_whoever_leads() {
    let mut leader = Leader::default();
    assert_eq!(leader.run(600, &after_loss(1, 10)), ["Node h1 is down"]);
    leader.tracker = Tracker::default();
    assert_eq!([leader.run(600, &after_loss(1, 20)), leader.run(600, &after_loss(1, 5))].concat(), NONE);
    assert_eq!(leader.run(600, &after_loss(2, 5)), ["Node h2 is down"]);
    assert_eq!(leader.run(600, &[after_loss(2, 5), vec![problem("other", Severity::Error)]].concat()), ["other"]);
    leader.tracker = Tracker::default();
    assert_eq!(leader.run(600, &[]), ["Resolved: Node h1 is down, and 2 more"]);
}

#[test]
fn thousands_of_problems_are_one_alert_and_a_small_record() {
    let problems: Vec<_> = (0..5000).map(|at| problem(&at.to_string(), Severity::Error)).collect();
    let mut leader = Leader::default();
    assert_eq!([leader.run(30, &problems[..1]), leader.run(140, &problems)].concat(), ["0, and 4999 more"]);
    assert_eq!(leader.reported.iter().filter(|entry| !entry.title.is_empty()).count(), limits::LISTED);
    assert_eq!(leader.run(10, &[]), NONE);
    assert_eq!(leader.tracker.timers().len(), limits::STORED_TIMERS);
}

#[test]
fn leaders_that_each_last_less_than_the_delay_report_and_resolve_a_problem() {
    let (mut leader, error) = (Leader::default(), [problem("a", Severity::Error)]);
    let mut terms = |count: usize, problems: &[Problem]| (0..count).flat_map(|_| leader.take_over(20, problems)).collect::<Vec<_>>();
    assert_eq!([terms(2, &error), terms(2, &[]), terms(3, &error)].concat(), NONE);
    assert_eq!(terms(1, &error), ["a"]);
    assert_eq!([terms(9, &error), terms(3, &[])].concat(), NONE);
    assert_eq!(terms(1, &[]), ["Resolved: a"]);
}

#[test]
fn timers_change_only_with_the_problems_and_survive_a_clock_that_was_ahead() {
    let (mut leader, error) = (Leader { now: DELAY * 1000, ..Default::default() }, [problem("a", Severity::Error)]);
    leader.run(10, &error);
    let timers = leader.tracker.timers();
    leader.run(30, &error);
    assert_eq!(leader.tracker.timers(), timers);
    leader.now = Duration::ZERO;
    assert_eq!(leader.take_over(70, &error), ["a"]);
}

#[test]
fn the_first_check_after_an_outage_resolves_nothing() {
    let (mut leader, error) = (Leader::default(), [problem("a", Severity::Error)]);
    assert_eq!([leader.run(600, &error), leader.take_over(10, &[])].concat(), ["a"]);
    leader.now += DELAY * 10;
    assert_eq!([leader.take_over(10, &[]), leader.run(600, &error)].concat(), NONE);
}
