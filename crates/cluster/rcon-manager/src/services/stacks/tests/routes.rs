//! The rollback target after routes were moved to other ports.

use rcon_proto::{
    convert,
    v1::{self, TaskState, op::Op},
};
use rcon_state::{SKIPPABLE_DEPLOY_MS, State};
use rcon_types::{NodeId, Role, TaskId};

use super::{deploy, deployed, roll_back, service, spec, store};
use crate::fixture::Fixture;

fn web(port: u32) -> v1::ServiceSpec {
    let routes = vec![v1::Route { host: "a.test".to_owned(), path: "/".to_owned(), port, ..Default::default() }];
    v1::ServiceSpec { routes, replicas: Some(1), ..spec("web", "1") }
}

/// The service `web`, with a route to port 80 and a task that listens there, beside the service `other`.
struct Site {
    fixture: Fixture,
    node: NodeId,
    task: TaskId,
}

impl Site {
    fn new() -> Self {
        let mut fixture = deployed(&[spec("other", "0"), web(80)]);
        let node = fixture.add_node(2, Role::Worker);
        let task = fixture.assign_task(fixture.state.service_by_name("web").unwrap(), 1, node);
        let mut site = Self { fixture, node, task };
        site.listen_on(&[80]);
        site
    }

    fn listen_on(&mut self, ports: &[u32]) {
        let listening = Some(Box::new(v1::ListeningPorts { ports: ports.to_vec(), ..Default::default() }));
        self.report(v1::TaskStatus { listening, ..Default::default() });
    }

    fn report(&mut self, status: v1::TaskStatus) {
        let status = Some(v1::TaskStatus { state: TaskState::Running.into(), ..status });
        let report = v1::TaskReport { task_id: convert::id_bytes(self.task), node_id: convert::id_bytes(self.node), status };
        self.fixture.apply(vec![Op::ReportTask(report)]);
    }

    /// The new task has not started yet.
    fn replace_task(&mut self) {
        self.fixture.report_task(self.task, TaskState::Failed);
        self.task = self.fixture.assign_task(self.fixture.state.service_by_name("web").unwrap(), 1, self.node);
    }

    /// Gives `other` the port as its image, which shows which deploy a rollback has restored.
    fn deploy(&mut self, port: u32) {
        deploy(&mut self.fixture, &[spec("other", &port.to_string()), web(port)]);
    }

    fn previous(&self) -> v1::ServiceSpec {
        service(&self.fixture, "web").previous_spec.unwrap()
    }
}

#[test]
fn a_deploy_whose_ports_never_served_is_skipped_whatever_its_tasks_do_meanwhile() {
    for is_restarting in [false, true] {
        let mut site = Site::new();
        site.deploy(81);
        if is_restarting {
            site.replace_task();
        }
        site.deploy(82);
        site.deploy(83);
        assert_eq!(roll_back(&mut site.fixture), [spec("other", "0"), web(80)], "restarting: {is_restarting}");
    }
}

#[test]
fn a_deploy_whose_ports_have_served_once_stays_the_target_while_its_tasks_restart() {
    for listens_first in [false, true] {
        let mut site = Site::new();
        if listens_first {
            site.listen_on(&[80, 81]);
        }
        site.deploy(81);
        if !listens_first {
            site.listen_on(&[81]);
        }
        site.replace_task();
        site.listen_on(&[]);
        site.deploy(82);
        assert_eq!(roll_back(&mut site.fixture), [spec("other", "81"), web(81)], "listens first: {listens_first}");
    }
}

#[test]
fn a_wrong_port_from_a_service_update_is_skipped_without_the_deploy_before_it() {
    let mut site = Site::new();
    site.listen_on(&[80, 81]);
    site.deploy(81);
    store(&mut site.fixture, web(90));
    site.deploy(82);
    assert_eq!(roll_back(&mut site.fixture), [spec("other", "81"), web(81)]);
}

#[test]
fn a_service_keeps_its_rollback_target_through_wrong_ports_for_a_day() {
    let mut site = Site::new();
    for spec in [web(81), v1::ServiceSpec { replicas: Some(2), ..web(81) }, web(82)] {
        store(&mut site.fixture, spec);
        assert_eq!(site.previous(), web(80));
    }
    let mut snapshot = site.fixture.state.snapshot();
    snapshot
        .services
        .iter_mut()
        .for_each(|service| service.routes_unconfirmed_ms = service.routes_unconfirmed_ms.saturating_sub(SKIPPABLE_DEPLOY_MS));
    site.fixture.state = State::from_snapshot(snapshot).unwrap();
    store(&mut site.fixture, web(83));
    assert_eq!(site.previous(), web(82));
}

#[test]
fn a_wrong_port_is_noticed_after_a_release_of_the_routes_a_stop_or_a_restart_in_place() {
    for case in ["release", "stop", "restart"] {
        let mut site = Site::new();
        let stopped = v1::ServiceSpec { replicas: Some(0), ..web(80) };
        if case == "stop" {
            store(&mut site.fixture, stopped.clone());
            site.fixture.stop_task(site.task);
        } else if case == "release" {
            store(&mut site.fixture, v1::ServiceSpec { routes: Vec::new(), ..web(80) });
        }
        let v1::Service { id: service_id, spec_version, .. } = service(&site.fixture, "web");
        let (change, keep_previous_spec) = (v1::ServiceChange::Update.into(), case == "release");
        let update = v1::UpdateService { service_id, spec_version, change, spec: Some(web(81)), status: None, keep_previous_spec };
        site.fixture.apply(vec![Op::UpdateService(update)]);
        if case == "restart" {
            site.report(v1::TaskStatus { local_restarts: 1, ..Default::default() });
        }
        store(&mut site.fixture, web(82));
        assert_eq!(site.previous(), if case == "stop" { stopped } else { web(80) }, "{case}");
    }
}

#[test]
fn ports_are_not_judged_without_replicas_or_reports_or_below_feature_level_7() {
    for case in ["no replicas", "no report", "restarted on an older worker", "level 6"] {
        let (mut site, mut moved) = (Site::new(), web(81));
        match case {
            "no replicas" => moved.replicas = Some(0),
            "no report" => {
                site.replace_task();
                site.fixture.report_task(site.task, TaskState::Running);
            }
            "restarted on an older worker" => {
                let mut snapshot = site.fixture.state.snapshot();
                let worker = snapshot.nodes.iter_mut().find(|node| node.id == convert::id_bytes(site.node)).unwrap();
                worker.description.as_mut().unwrap().feature_level = 6;
                site.fixture.state = State::from_snapshot(snapshot).unwrap();
                site.replace_task();
                site.report(v1::TaskStatus { local_restarts: 1, ..Default::default() });
            }
            _ => {
                let mut snapshot = site.fixture.state.snapshot();
                snapshot.cluster.as_mut().unwrap().feature_level = 6;
                site.fixture.state = State::from_snapshot(snapshot).unwrap();
            }
        }
        store(&mut site.fixture, moved.clone());
        store(&mut site.fixture, web(82));
        assert_eq!(site.previous(), moved, "{case}");
    }
}
