//! A cluster in memory: the real state machine, a leader, and a model agent for each node.

pub mod agent;
pub mod log;
pub mod specs;
pub mod upgrade;
mod volumes;

use std::collections::BTreeMap;

use agent::Agent;
use log::Log;
use rcon_proto::{
    format,
    v1::{self, Availability, NodeState, ServiceChange, UpdateState},
};
use rcon_types::TaskId;

const TICK_MS: u64 = 500;

/// A cluster without faults but those that a test causes. The shortcuts without a name concern the service `web`.
pub struct Cluster {
    pub log: Log,
    /// The agents of the nodes that are connected.
    agents: BTreeMap<u16, Agent>,
    disconnected: BTreeMap<u16, Agent>,
    /// The named volumes of each node.
    pub disks: BTreeMap<u16, BTreeMap<String, v1::NodeVolume>>,
}

impl Cluster {
    /// Nodes `h1` to `hN`.
    pub fn new(nodes: u16) -> Self {
        Self::at_format(nodes, format::CURRENT)
    }

    /// The state and the nodes have this format.
    pub fn at_format(nodes: u16, format: u32) -> Self {
        let mut cluster =
            Self { log: Log::at_format(format), agents: BTreeMap::new(), disconnected: BTreeMap::new(), disks: BTreeMap::new() };
        (1..=nodes).for_each(|node| cluster.add_node(node));
        cluster
    }

    /// A cluster in which the service has been running for a while.
    pub fn running(nodes: u16, spec: impl Into<v1::ServiceSpec>) -> Self {
        let mut cluster = Self::new(nodes);
        cluster.create(spec);
        cluster.run(10);
        cluster
    }

    pub fn add_node(&mut self, node: u16) {
        self.log.add_node(node);
        self.agents.insert(node, Agent::new(node));
    }

    pub fn create(&mut self, spec: impl Into<v1::ServiceSpec>) {
        self.log.create(spec.into());
    }

    pub fn update(&mut self, spec: impl Into<v1::ServiceSpec>) {
        self.log.change(ServiceChange::Update, spec.into());
    }

    pub fn roll_back(&mut self) {
        self.log.change(ServiceChange::Rollback, self.service().previous_spec.clone().unwrap());
    }

    pub fn rerun(&mut self) {
        let service = self.service();
        let update = v1::UpdateService {
            service_id: service.id.clone(),
            spec_version: service.spec_version,
            change: ServiceChange::Update.into(),
            spec: service.spec.clone(),
            status: Some(rcon_planner::status_for_rerun(service, self.log.now_ms)),
            ..Default::default()
        };
        self.log.apply(vec![v1::op::Op::UpdateService(update)]);
    }

    pub fn rebalance(&mut self) {
        self.log.change(ServiceChange::Rebalance, self.service().spec.clone().unwrap());
    }

    pub fn set_availability(&mut self, node: u16, availability: Availability) {
        self.log.edit_node(node, |node| node.set_availability(availability));
    }

    pub fn label(&mut self, node: u16, key: &str, value: &str) {
        self.log.edit_node(node, |node| drop(node.labels.insert(key.to_owned(), value.to_owned())));
    }

    /// Marks a node down, as the leader does after three silent seconds. Its containers keep running.
    pub fn disconnect(&mut self, node: u16) {
        self.disconnected.extend(self.agents.remove_entry(&node));
        self.log.set_node_state(node, NodeState::Down);
    }

    pub fn reconnect(&mut self, node: u16) {
        self.agents.extend(self.disconnected.remove_entry(&node));
        self.log.set_node_state(node, NodeState::Ready);
    }

    /// Ends the containers of a node, if it is disconnected.
    pub fn power_off(&mut self, node: u16) {
        if let Some(agent) = self.disconnected.get_mut(&node) {
            agent.containers.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| agent.exit(id, 255));
        }
    }

    /// Confirms that the host of a node is off, and returns the slots that were released.
    pub fn confirm_off(&mut self, node: u16) -> Vec<String> {
        let (slots, ops) = rcon_planner::volumes::release_writers(&self.log.state, log::node_id(node), self.log.now_ms);
        self.log.apply(ops);
        slots
    }

    /// How many containers have a process, also on disconnected nodes.
    pub fn live_containers(&self) -> usize {
        let agents = self.agents.values().chain(self.disconnected.values());
        agents.flat_map(|agent| agent.containers.values()).filter(|container| container.is_alive()).count()
    }

    /// Ends the running container of a slot with an exit code.
    pub fn exit(&mut self, slot: u64, code: i32) {
        let (id, _) = self.log.state.tasks().find(|(_, task)| task.slot == slot && task.is_serving()).unwrap();
        self.agents.values_mut().for_each(|agent| agent.exit(id, code));
    }

    /// Lets time pass. Returns what containers did, as `SECOND up|down|rejected SLOT IMAGE`.
    pub fn run(&mut self, seconds: u64) -> Vec<String> {
        let (start_ms, mut events) = (self.log.now_ms, Vec::new());
        loop {
            self.settle();
            let second = (self.log.now_ms - start_ms) as f64 / 1_000.0;
            let mut new: Vec<String> = self.agents.values_mut().flat_map(|agent| agent.events.drain(..)).collect();
            new.sort();
            events.extend(new.into_iter().map(|event| format!("{second} {event}")));
            if self.log.now_ms == start_ms + seconds * 1_000 {
                return events;
            }
            self.log.now_ms += TICK_MS;
        }
    }

    /// Moves the clock without running anything.
    pub const fn skip(&mut self, seconds: u64) {
        self.log.now_ms += seconds * 1_000;
    }

    pub fn service(&self) -> &v1::Service {
        self.log.service("web")
    }

    pub fn view(&self) -> v1::ServiceView {
        rcon_planner::view(&self.log.state, self.service())
    }

    pub fn update_status(&self) -> v1::UpdateStatus {
        self.service().status.clone().unwrap().update.unwrap_or_default()
    }

    pub fn update_state(&self) -> UpdateState {
        self.update_status().state()
    }

    /// All tasks, by slot and oldest first.
    pub fn tasks(&self) -> Vec<&v1::Task> {
        self.log.state.tasks_of_service(self.log.state.service_by_name("web").unwrap()).map(|(_, task)| task).collect()
    }

    /// The tasks that get traffic, as `SLOT:HOSTNAME`, or the host name alone in global modes.
    pub fn placement(&self) -> String {
        let describe = |task: &v1::Task| {
            let host = &self.log.state.node(task.node().unwrap()).unwrap().description.as_ref().unwrap().hostname;
            if task.slot == 0 { host.clone() } else { format!("{}:{host}", task.slot) }
        };
        self.tasks().into_iter().filter(|task| task.is_serving()).map(describe).collect::<Vec<_>>().join(" ")
    }

    /// How many tasks get traffic on each node.
    pub fn spread(&self) -> Vec<usize> {
        let tasks = self.tasks();
        self.log.state.nodes().map(|(id, _)| tasks.iter().filter(|task| task.is_serving() && task.node() == Some(id)).count()).collect()
    }

    pub fn pending_reasons(&self) -> Vec<String> {
        let ids: Vec<TaskId> = self.log.state.tasks().map(|(id, _)| id).collect();
        rcon_planner::pending_reasons(&self.log.state, &ids).into_values().collect()
    }

    /// Runs the leader and the agents until neither has anything to do at this instant.
    fn settle(&mut self) {
        for _ in 0..100 {
            self.report_volumes();
            let mut ops = self.log.plan_if_due();
            if ops.is_empty() {
                ops = self.log.releases();
                for agent in self.agents.values_mut() {
                    agent.receive(&self.log.state);
                    agent.work(self.log.now_ms);
                    ops.extend(agent.reports());
                }
            }
            if ops.is_empty() {
                return;
            }
            self.log.apply(ops);
        }
        panic!("the leader and the agents never come to rest");
    }
}
