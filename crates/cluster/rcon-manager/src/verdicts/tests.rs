//! Verdicts from real states: what the leader stores, and what a waiting client makes of it.

mod releases;

use std::collections::BTreeSet;

use rcon_proto::{
    convert,
    routes::{fingerprint, parse},
    services::STACK_LABEL,
    v1::{self, ServiceChange, TaskState, VerdictState, op::Op},
};
use rcon_types::{NodeId, Role, ServiceId, TaskId};

use super::{
    awaited::Awaited,
    last_lines::failed_task,
    release::{self, Decision},
    table::Table,
};
use crate::{
    fixture::{Fixture, description, now, service_spec},
    transaction::milliseconds,
};

/// A cluster in which all writes have the same time, and a service with one task on h2.
struct Site {
    fixture: Fixture,
    node: NodeId,
    web: ServiceId,
    task: TaskId,
}

impl Site {
    fn new(spec: v1::ServiceSpec) -> Self {
        let mut fixture = Fixture::new();
        let (node, web) = (fixture.add_node(2, Role::Worker), fixture.create_service(spec));
        let task = fixture.run_task(web, 1, node);
        Self { fixture, node, web, task }
    }

    fn routed() -> Self {
        Self::new(v1::ServiceSpec { routes: vec![parse("a.org:80").unwrap()], ..service_spec("web", &[], None) })
    }

    fn service(&self) -> &v1::Service {
        self.fixture.state.service(self.web).unwrap()
    }

    fn change(&mut self, change: ServiceChange, edit: impl FnOnce(&mut v1::ServiceSpec)) {
        let v1::Service { id: service_id, spec_version, mut spec, .. } = self.service().clone();
        edit(spec.as_mut().unwrap());
        let spec = spec.filter(|_| change == ServiceChange::Update);
        let update = v1::UpdateService { service_id, spec_version, change: change.into(), spec, ..Default::default() };
        self.fixture.apply(vec![Op::UpdateService(update)]);
    }

    fn replace_task(&mut self, edit: impl FnOnce(&mut v1::ServiceSpec)) {
        self.change(ServiceChange::Update, edit);
        self.fixture.stop_task(self.task);
        self.fixture.report_task(self.task, TaskState::Shutdown);
        self.task = self.fixture.run_task(self.web, 1, self.node);
    }

    fn report(&mut self, status: v1::TaskStatus) {
        let (task_id, node_id) = (convert::id_bytes(self.task), convert::id_bytes(self.node));
        self.fixture.apply(vec![Op::ReportTask(v1::TaskReport { task_id, node_id, status: Some(status) })]);
    }

    fn listen(&mut self, ports: &[u32], missing: &[u32]) {
        let listening = Some(Box::new(v1::ListeningPorts { ports: ports.to_vec(), missing: missing.to_vec(), ..Default::default() }));
        self.report(v1::TaskStatus { state: TaskState::Running.into(), listening, ..Default::default() });
    }

    /// All proxies have connected, and see this fault.
    fn proxies_see(&mut self, fault: Option<v1::RouteFaultKind>) {
        let ids: Vec<NodeId> = self.fixture.state.nodes().map(|(id, _)| id).collect();
        for id in ids {
            let fault = fault.map(|kind| v1::RouteFault { host: "a.org".to_owned(), path: "/".to_owned(), kind: kind.into() });
            let description = Some(v1::NodeDescription {
                connected_routes: vec![fingerprint("a.org", "/", "web")],
                route_faults: fault.into_iter().collect(),
                ..description(if id == self.node { 2 } else { 1 })
            });
            self.fixture.apply(vec![Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(id), description })]);
        }
    }

    /// Lets a new leader store its first verdict. Returns that, and after how many seconds it came.
    fn judge(&mut self) -> (VerdictState, u64) {
        let begin_ms = milliseconds(now());
        let (mut table, mut now_ms) = (Table::new(&self.fixture.state, begin_ms), begin_ms);
        loop {
            now_ms = now_ms.max(table.wake_ms().expect("each wait has an end"));
            let decisions = table.judge(&self.fixture.state, now_ms, &|_| u64::MAX);
            let failed = decisions.failed_services.into_iter().map(|(op, _)| Op::SetServiceVerdict(op));
            let ops: Vec<Op> = decisions.serving.into_iter().chain(failed).collect();
            if !ops.is_empty() {
                self.fixture.apply(ops);
                return (self.service().verdict.as_ref().unwrap().state(), (now_ms - begin_ms) / 1_000);
            }
        }
    }

    fn awaited(&self) -> Awaited {
        let v1::Service { id: service_id, spec_version, template_id, .. } = self.service().clone();
        let services = vec![v1::AwaitedService { service_id, spec_version, template_id }];
        Awaited::new(v1::AwaitRequest { services, ..Default::default() }).unwrap()
    }

    fn outcome(&self, awaited: &mut Awaited) -> Option<VerdictState> {
        awaited.verdicts(&self.fixture.state).map(|verdicts| verdicts[0].state())
    }
}

fn force(spec: &mut v1::ServiceSpec) {
    spec.task.as_mut().unwrap().force_update += 1;
}

#[test]
fn a_service_serves_after_its_monitor_time_and_then_costs_nothing() {
    let mut site = Site::new(service_spec("web", &[], None));
    assert_eq!(site.judge(), (VerdictState::Serving, 5));
    assert_eq!(Table::new(&site.fixture.state, 0).wake_ms(), None);
}

#[test]
fn a_route_to_a_closed_port_fails_until_the_task_listens() {
    let mut site = Site::routed();
    site.proxies_see(None);
    site.listen(&[8000], &[80]);
    assert_eq!(site.judge(), (VerdictState::Failed, 10));
    assert!(site.service().verdict.as_ref().unwrap().reason.contains("accepts no connections on port 80"));
    site.listen(&[80], &[]);
    assert_eq!(site.judge().0, VerdictState::Serving);
}

#[test]
fn a_new_service_fails_while_its_tasks_leave_their_first_request_open() {
    let mut site = Site::routed();
    site.proxies_see(None);
    let listening = Some(Box::new(v1::ListeningPorts { ports: vec![80], silent: vec![80], ..Default::default() }));
    site.report(v1::TaskStatus { state: TaskState::Running.into(), listening, ..Default::default() });
    assert_eq!(site.judge(), (VerdictState::Failed, 65));
    site.listen(&[80], &[]);
    assert_eq!(site.judge().0, VerdictState::Serving);
}

#[test]
fn a_route_fails_if_no_proxy_reaches_it_but_not_without_replicas() {
    let mut site = Site::routed();
    assert_eq!(site.judge(), (VerdictState::Failed, 35));
    site.change(ServiceChange::Update, |spec| spec.replicas = Some(0));
    let remove = v1::SetDesiredState { task_id: convert::id_bytes(site.task), state: TaskState::Remove.into() };
    site.fixture.apply(vec![Op::SetDesiredState(remove)]);
    site.fixture.report_task(site.task, TaskState::Shutdown);
    assert_eq!(site.judge(), (VerdictState::Serving, 0));
}

#[test]
fn server_errors_fail_only_a_service_that_has_served_without_them() {
    for (before, after) in [(Some(v1::RouteFaultKind::ServerErrors), VerdictState::Serving), (None, VerdictState::Failed)] {
        let mut site = Site::routed();
        site.proxies_see(before);
        assert_eq!(site.judge().0, VerdictState::Serving);
        site.replace_task(force);
        site.proxies_see(Some(v1::RouteFaultKind::ServerErrors));
        assert_eq!(site.judge().0, after);
    }
}

#[test]
fn a_closed_published_port_fails_only_if_earlier_tasks_listened_on_theirs() {
    for (listened, expected) in [(true, VerdictState::Failed), (false, VerdictState::Serving)] {
        let mut site = Site::new(service_spec("web", &[], Some(8080)));
        let (ports, missing): (&[u32], &[u32]) = if listened { (&[80], &[]) } else { (&[], &[80]) };
        site.listen(ports, missing);
        site.replace_task(|spec| spec.endpoint.as_mut().unwrap().ports[0].target = 81);
        site.listen(&[80], &[81]);
        assert_eq!(site.judge().0, expected);
    }
}

#[test]
fn a_further_published_port_may_be_closed_but_not_one_that_was_open() {
    for (open, closed, expected) in [(80, 81, VerdictState::Serving), (81, 80, VerdictState::Failed)] {
        let mut site = Site::new(service_spec("web", &[], Some(8080)));
        site.listen(&[80], &[]);
        let further = v1::ServicePort { protocol: "tcp".to_owned(), target: 81, published: 8081, ..Default::default() };
        site.replace_task(|spec| spec.endpoint.as_mut().unwrap().ports.push(further));
        site.listen(&[open], &[closed]);
        assert_eq!(site.judge().0, expected);
    }
}

#[test]
fn a_wait_follows_scaling_and_is_superseded_by_other_tasks() {
    let mut site = Site::new(service_spec("web", &[], None));
    let (mut followed, mut superseded) = (site.awaited(), site.awaited());
    site.change(ServiceChange::Update, |spec| spec.replicas = Some(2));
    site.fixture.run_task(site.web, 2, site.node);
    assert_eq!(site.outcome(&mut followed), None);
    site.judge();
    assert_eq!(site.outcome(&mut followed), Some(VerdictState::Serving));
    site.change(ServiceChange::Update, force);
    assert_eq!(
        [&mut followed, &mut superseded].map(|awaited| site.outcome(awaited).unwrap()),
        [VerdictState::Serving, VerdictState::Superseded]
    );
}

#[test]
fn an_update_that_the_planner_rolls_back_fails_its_wait_and_its_release_although_the_service_serves() {
    let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
    let mut site = Site::new(v1::ServiceSpec { labels, ..service_spec("web", &[], None) });
    site.judge();
    site.change(ServiceChange::Update, force);
    let mut awaited = site.awaited();
    site.change(ServiceChange::AutomaticRollback, |_| {});
    assert_eq!(site.outcome(&mut awaited), None);
    assert_eq!((site.judge().0, site.outcome(&mut awaited)), (VerdictState::Serving, Some(VerdictState::Failed)));

    let rolls_back = |kind: v1::ReleaseKind, has_served, ticket| {
        let release = v1::Release { kind: kind.into(), has_served, updated: vec!["web".to_owned()], ..Default::default() };
        let stack = v1::Stack { name: "shop".to_owned(), ticket, releases: vec![release], ..Default::default() };
        match release::judge(&site.fixture.state, &stack, &BTreeSet::new()).unwrap() {
            Decision::Serving => None,
            Decision::Failed(failed) => Some(failed.rolls_back),
        }
    };
    assert_eq!(rolls_back(v1::ReleaseKind::Deploy, false, 1), Some(true));
    assert_eq!(rolls_back(v1::ReleaseKind::Deploy, true, 1), Some(false));
    assert_eq!(rolls_back(v1::ReleaseKind::Rollback, false, 1), Some(false));
    assert_eq!(rolls_back(v1::ReleaseKind::Deploy, false, u64::MAX), None, "a later deploy has accepted the restored specification");
}

#[test]
fn the_log_is_that_of_a_task_which_this_change_has_started() {
    let mut site = Site::new(service_spec("web", &[], None));
    let ended = |state: TaskState| v1::TaskStatus { state: state.into(), error: "error".to_owned(), ..Default::default() };
    let found =
        |site: &Site| failed_task(&site.fixture.state, site.web, site.service().spec_version, false).map(|view| view.task.unwrap().id);
    site.report(ended(TaskState::Failed));
    site.change(ServiceChange::Update, force);
    assert_eq!(found(&site), Some(convert::id_bytes(site.task)), "it is the newest of its slot");
    site.task = site.fixture.assign_task(site.web, 1, site.node);
    site.report(ended(TaskState::Rejected));
    assert_eq!(found(&site), None);
    site.task = site.fixture.run_task(site.web, 1, site.node);
    site.report(ended(TaskState::Failed));
    site.fixture.run_task(site.web, 1, site.node);
    assert_eq!(found(&site), Some(convert::id_bytes(site.task)));
}
