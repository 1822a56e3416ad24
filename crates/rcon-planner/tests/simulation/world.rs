//! The simulated cluster, and one step of its leader, its agents and the network between them.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, Availability, FailureAction, NodeState, ServiceChange, UpdateState, op::Op};

use super::{
    bugs::Bug,
    invariants::{self, Checker, Violation},
};
use crate::harness::{
    agent::Agent,
    log::{Log, NODE_MEMORY, node_id},
    specs::*,
};

pub const NODES: u16 = 4;
/// The most slots that any service of the simulation replaces at once.
pub const PARALLELISM: u64 = 2;

/// SplitMix64.
pub struct Random(u64);

impl Random {
    pub const fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    pub const fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }
}

pub struct World {
    pub log: Log,
    pub random: Random,
    pub agents: BTreeMap<u16, Agent>,
    /// The nodes that are cut off, and since when.
    pub partitioned: BTreeMap<u16, u64>,
    pub checker: Checker,
    bug: Option<Bug>,
    /// Reports and proposals of former leaders that are still on their way.
    delayed: Vec<Vec<Op>>,
}

/// Each service with the most replicas that always fit. Between them they compete for addresses, memory and ports.
fn services(random: &mut Random) -> Vec<(Spec, u64)> {
    let services = [
        (web(6).on_small_network().spread("node.labels.zone"), 11),
        (web(3).named("api").start_first().one_per_node().constraint("node.labels.zone!=none"), 4),
        (web(6).named("cache").memory(NODE_MEMORY / 2), 8),
        (web(2).named("proxy").start_first().host_port(80), 4),
        (web(2).named("db").volume("local").start_first(), 3),
        (global().named("agent").host_port(81), 0),
        (job(3).named("batch").with(|spec| spec.max_concurrent = Some(PARALLELISM)), 4),
        (global_job().named("sweep").with(|spec| spec.schedule = "* * * * *".into()), 0),
    ];
    let vary = |(spec, most): (Spec, u64)| {
        let spec = spec.parallelism(PARALLELISM).update(|update| {
            update.set_failure_action(random.pick(&[FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback]));
            (update.delay_ms, update.max_failure_ppm) = (random.pick(&[0, 2_000]), random.pick(&[0, 400_000]));
            update.deadline_ms = Some(30_000);
        });
        let spec = spec.restart(|policy| policy.delay_ms = random.pick(&[None, Some(0), Some(2_000)]));
        (spec.with(|spec| spec.rollback = spec.update), most)
    };
    services.into_iter().map(vary).collect()
}

impl World {
    pub fn new(seed: u64, bug: Option<Bug>) -> Self {
        let (log, mut random) = (Log::new(), Random(seed));
        let history = v1::Cluster { task_history_limit: Some(random.pick(&[0, 2, 5])), ..log.state.cluster().unwrap().clone() };
        let (agents, partitioned) = (BTreeMap::new(), BTreeMap::new());
        let mut world = Self { log, random, agents, partitioned, checker: Checker::default(), bug, delayed: Vec::new() };
        // A corrupted plan is not what the planner takes to be applied.
        world.log.compares_plans = bug.is_none();
        world.log.apply(vec![Op::PutCluster(history)]);
        (1..=NODES).for_each(|number| world.add_node(number));
        for (spec, most) in services(&mut world.random) {
            world.checker.most_replicas.insert(spec.0.name.clone(), most);
            world.log.create(if bug == Some(Bug::IgnoresParallelism) { spec.parallelism(0) } else { spec }.into());
        }
        world
    }

    pub fn add_node(&mut self, number: u16) {
        self.log.add_node(number);
        self.agents.insert(number, Agent::new(number));
        if self.bug == Some(Bug::OverstatesCapacity) {
            self.log.describe_node(number, |node| node.resources.as_mut().unwrap().memory_bytes *= 2);
        }
    }

    pub fn step(&mut self, faults: bool) -> Result<(), Violation> {
        self.log.now_ms += if faults { self.random.below(800) } else { 1_000 };
        self.detect_failures();
        self.run_leader(faults)?;
        let mut reports = self.log.releases();
        for (number, agent) in &mut self.agents {
            let is_connected = !self.partitioned.contains_key(number);
            if is_connected && !(faults && self.random.one_in(4)) {
                agent.receive(&self.log.state);
            }
            agent.work(self.log.now_ms);
            agent.events.clear();
            match if faults { self.random.below(8) } else { u64::MAX } {
                _ if !is_connected => {}
                0 => {}
                1 => self.delayed.push(agent.reports()),
                _ => reports.extend(agent.reports()),
            }
        }
        self.log.apply(reports);
        self.delayed.retain(|ops| !ops.is_empty());
        while !self.delayed.is_empty() && (!faults || self.random.one_in(4)) {
            let position = self.random.below(self.delayed.len() as u64) as usize;
            self.log.apply(self.delayed.swap_remove(position));
        }
        self.checker.check_state(&self.log.state)?;
        self.checker.check_containers(&self.log.state, &self.agents)
    }

    /// Ends all faults, repairs what only a user can, and waits for every service to converge.
    pub fn recover(&mut self) -> Result<(), Violation> {
        self.partitioned.clear();
        for number in self.agents.keys().copied().collect::<Vec<_>>() {
            self.log.edit_node(number, |node| (node.availability, node.labels) = (Availability::Active.into(), BTreeMap::new()));
        }
        for second in 0..600 {
            if second % 30 == 0 {
                self.repair_services();
            }
            self.step(false)?;
            if invariants::converged(&self.log.state, &self.agents).is_ok() {
                break;
            }
        }
        invariants::converged(&self.log.state, &self.agents)
    }

    /// Updates the services that have a bad image, too many replicas or a paused update, and no others.
    fn repair_services(&mut self) {
        for (name, most) in self.checker.most_replicas.clone() {
            let service = self.log.service(&name);
            let old = service.spec.clone().unwrap();
            let mut new = Spec(old.clone()).with(|spec| spec.replicas = spec.replicas.map(|replicas| replicas.min(most)));
            if old.mode().is_job() || !old.task.as_ref().unwrap().container.as_ref().unwrap().image.starts_with('v') {
                new = new.image(if old.mode().is_job() { "batch" } else { "v1" });
            }
            let state = service.status.as_ref().and_then(|status| status.update.as_ref()).map(v1::UpdateStatus::state);
            if new.0 != old || matches!(state, Some(UpdateState::Paused | UpdateState::RollbackPaused)) {
                self.log.change(ServiceChange::Update, new.into());
            }
        }
    }

    fn detect_failures(&mut self) {
        let silent: BTreeSet<u16> =
            self.partitioned.iter().filter(|(_, since_ms)| **since_ms + 3_000 <= self.log.now_ms).map(|(n, _)| *n).collect();
        for number in self.agents.keys().copied() {
            let state = if silent.contains(&number) { NodeState::Down } else { NodeState::Ready };
            if self.log.state.node(node_id(number)).unwrap().state() != state {
                self.log.set_node_state(number, state);
            }
        }
    }

    fn run_leader(&mut self, faults: bool) -> Result<(), Violation> {
        let mut ops = self.log.plan_if_due();
        if let Some(bug) = self.bug {
            ops = bug.corrupt_plan(ops);
        }
        let fault = if faults && !ops.is_empty() { self.random.below(25) } else { u64::MAX };
        if fault < 3 {
            let rest = ops.split_off(self.random.below(ops.len() as u64) as usize);
            match fault {
                // The rest of the plan is lost, with or without the leader, or commits after the next leader has begun.
                0 => self.log.forget_changes(),
                1 => self.log.change_leader(),
                _ => {
                    self.log.change_leader();
                    self.delayed.push(rest);
                }
            }
        }
        let before = self.log.state.clone();
        self.log.apply(ops.clone());
        self.checker.check_plan(&before, &self.log, &ops)
    }
}
