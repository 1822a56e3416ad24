//! The simulated cluster, and one step of its leader, its hosts and the network between them.

use std::collections::BTreeMap;

use rcon_planner::volumes::{claim_used_paths, inventory_update};
use rcon_proto::{
    format,
    v1::{self, NodeState, op::Op},
};
use rcon_state::State;
use rcon_types::NodeId;

use super::{
    anonymous::Changes,
    bugs::Bug,
    data::Data,
    host::{Conditions, Host, Hosts, Power},
    invariants::{Checker, Violation},
    moves::Move,
    random::Random,
    situations::Seen,
    workloads::{NODES, Scenario, Workload},
};
use crate::harness::log::{EPOCH_MS, Log, node_id};

pub struct World {
    pub log: Log,
    pub random: Random,
    pub scenario: Scenario,
    pub bug: Option<Bug>,
    /// The true time. That of the log is the leader's.
    pub now_ms: u64,
    pub steps: u64,
    pub hosts: Hosts,
    /// The host of every node that there has been.
    pub node_hosts: BTreeMap<NodeId, u16>,
    pub workloads: Vec<Workload>,
    /// The names that services keep, by their first name. After `volume forget --service`, their other name has another volume, and
    /// nothing tells the cluster that it is not another service's.
    pub fixed_names: BTreeMap<String, String>,
    pub moves: Vec<Move>,
    pub backup: Option<(State, Data)>,
    pub checker: Checker,
    pub data: Data,
    pub changes: Changes,
    pub seen: Seen,
    /// Reports and proposals of former leaders that are still on their way.
    pub delayed: Vec<Vec<Op>>,
    /// How far the clock of each manager is ahead, the leader's first.
    clocks_ms: [i64; 3],
    is_traced: bool,
}

impl World {
    pub fn new(seed: u64, scenario: Scenario, bug: Option<Bug>) -> Self {
        let format = if scenario.is_upgrade() { format::PREVIOUS } else { format::CURRENT };
        let (mut log, mut random) = (Log::at_format(format), Random(seed));
        let history = v1::Cluster { task_history_limit: Some(random.pick(&[0, 2, 5])), ..log.state.cluster().unwrap().clone() };
        log.apply(vec![Op::PutCluster(history)]);
        // A corrupted plan is not what the planner takes to be applied.
        log.compares_plans = bug.is_none();
        let mut world = Self {
            log,
            scenario,
            bug,
            now_ms: EPOCH_MS,
            steps: 0,
            hosts: Hosts::new(),
            node_hosts: BTreeMap::new(),
            workloads: scenario.workloads(&mut random),
            fixed_names: BTreeMap::new(),
            moves: Vec::new(),
            backup: None,
            checker: Checker::default(),
            data: Data::default(),
            changes: Changes::default(),
            seen: Seen::new(),
            delayed: Vec::new(),
            clocks_ms: [0, random.pick(&[0, 300, 4_000, 20_000]), random.pick(&[0, -300, -4_000, -20_000])],
            is_traced: std::env::var("RCON_SEED").is_ok_and(|seeds| !seeds.contains("..")),
            random,
        };
        (0..NODES).for_each(|_| world.add_host());
        // Every other round of the scenarios begins with them.
        world.data.has_copy_per_replica = scenario.has_named_volumes() && (seed % 16 >= 8 || bug == Some(Bug::SwapsClaims));
        world.deploy();
        world
    }

    /// Prints a line of the trace.
    pub fn note(&self, text: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>7} {}", self.now_ms - EPOCH_MS, text());
        }
    }

    /// Prints what the cluster has recorded of volumes.
    pub fn note_records(&self) {
        let Some(records) = self.is_traced.then(|| self.log.state.snapshot().volumes).flatten() else { return };
        for copy in &records.copies {
            let v1::VolumeCopy { name, used, exists, creator, reset, id: issued, stored_id, had_files, cloned, .. } = copy;
            self.note(|| {
                format!(
                    "copy {name}@{}: {:?}, used={used} exists={exists} creator={creator} reset={reset} #{issued:x} \
                     stored=#{stored_id:x} had_files={had_files} cloned={cloned}",
                    id(&copy.node_id),
                    copy.state()
                )
            });
        }
        for claim in &records.claims {
            let (v1::VolumeClaim { name, started, reset, epoch, .. }, time_ms) = (claim, since_start(claim.claimed_ms));
            self.note(|| {
                format!(
                    "claim {} has {name}@{} since {time_ms}, started={started} reset={reset} epoch={epoch}",
                    claim.slot_name(),
                    id(&claim.node_id)
                )
            });
        }
    }

    pub fn host(&mut self, number: u16) -> &mut Host {
        self.hosts.get_mut(&number).unwrap()
    }

    pub fn add_host(&mut self) {
        let number = self.hosts.len() as u16 + 1;
        self.hosts.insert(number, Host::new(0, self.now_ms));
        self.join(number);
    }

    /// Gives a host a new node.
    pub fn join(&mut self, number: u16) {
        let (node, now_ms) = (self.node_hosts.len() as u16 + 1, self.now_ms);
        self.note(|| format!("h{number} joins as node {node:x}"));
        self.node_hosts.insert(node_id(node), number);
        let memory_factor = if self.bug == Some(Bug::OverstatesCapacity) { 2 } else { 1 };
        self.log.add_node(node);
        self.log.describe_node(node, |description| {
            description.hostname = format!("h{number}");
            description.resources.as_mut().unwrap().memory_bytes *= memory_factor;
        });
        let host = self.host(number);
        host.leave();
        (host.node, host.has_left, host.last_heartbeat_ms) = (node, false, now_ms);
    }

    /// Another manager becomes the leader, with its own clock.
    pub fn change_leader(&mut self) {
        self.clocks_ms.swap(0, self.random.below(3) as usize);
        self.note(|| format!("new leader, {} ms ahead", self.clocks_ms[0]));
        self.pass_time(0);
        self.log.change_leader();
    }

    pub fn step(&mut self, faults: bool) -> Result<(), Violation> {
        let longest_ms = if self.random.one_in(40) { 20_000 } else { 800 };
        let elapsed_ms = if faults { self.random.below(longest_ms) } else { 1_000 };
        self.steps += 1;
        self.pass_time(elapsed_ms);
        self.detect_failures();
        self.run_leader(faults)?;
        let mut reports = self.log.releases();
        let powered: Vec<u16> = self.hosts.iter().filter(|(_, host)| host.power == Power::On).map(|(number, _)| *number).collect();
        for number in &powered {
            reports.extend(self.run_host(*number, faults));
        }
        if self.scenario == Scenario::Anonymous {
            self.changes.check(&self.log.state, &self.hosts, &mut self.seen)?;
            self.changes.record(&mut self.hosts, &mut self.data);
        }
        self.data.check_and_write(&mut self.hosts, &mut self.seen)?;
        self.apply(reports);
        powered.into_iter().for_each(|number| self.report_volumes(number, faults));
        self.delayed.retain(|ops| !ops.is_empty());
        while !self.delayed.is_empty() && (!faults || self.random.one_in(4)) {
            let ops = self.delayed.swap_remove(self.random.below(self.delayed.len() as u64) as usize);
            if let [Op::UpdateVolumeInventory(update)] = &ops[..] {
                // It is refused if another has overtaken it.
                let outcome = self.log.try_apply(&ops);
                self.note(|| format!("late {update:?}: {outcome:?}"));
            } else {
                self.apply(ops);
            }
        }
        self.advance_moves(faults);
        self.checker.observe(&self.log.state, &mut self.seen);
        self.checker.check_state(&self.log.state)
    }

    /// Has a host report its volumes at once, as it does before it answers a command that changes them.
    pub fn publish_volumes(&mut self, number: u16) {
        self.host(number).sent_report = None;
        self.report_volumes(number, false);
    }

    pub fn apply(&mut self, ops: Vec<Op>) {
        ops.iter().for_each(|op| self.note(|| self.describe(op)));
        self.log.apply(ops);
    }

    const fn pass_time(&mut self, elapsed_ms: u64) {
        self.now_ms += elapsed_ms;
        self.log.now_ms = self.now_ms.strict_add_signed(self.clocks_ms[0]);
    }

    /// Returns the host's reports that arrive at once.
    fn run_host(&mut self, number: u16, faults: bool) -> Vec<Op> {
        let host = self.hosts.get_mut(&number).unwrap();
        if host.hears && !host.has_left && (host.sends || host.has_session()) && !(faults && self.random.one_in(4)) {
            host.receive(&self.log.state);
        }
        let conditions = Conditions { faults, checks_rivals: self.bug != Some(Bug::IgnoresRivals) };
        let done = host.work(&self.log.state, self.now_ms, &mut self.random, conditions);
        let mut reports = if host.is_heard() && host.has_session() { host.reports() } else { Vec::new() };
        if let Some(bug) = self.bug {
            bug.corrupt_reports(&mut reports);
        }
        done.into_iter().for_each(|(task, action)| self.note(|| format!("h{number}: {action:?} {task}")));
        match if faults { self.random.below(8) } else { u64::MAX } {
            0 => {}
            1 => self.delayed.push(reports),
            _ => return reports,
        }
        Vec::new()
    }

    /// A host has one report of its volumes on the way at a time, and repeats it until it is acknowledged.
    fn report_volumes(&mut self, number: u16, faults: bool) {
        let host = self.hosts.get_mut(&number).unwrap();
        let node = node_id(host.node);
        if !host.is_heard() || !host.has_session() || self.log.state.node(node).is_none() {
            return;
        }
        let report = host.sent_report.take().unwrap_or_else(|| host.inventory());
        // It repeats even an acknowledged report from time to time, and when a heartbeat asks for that.
        let state = &self.log.state;
        let is_asked = host.hears
            && (state.awaits_volume_report(node) || state.awaits_path_report(node) || state.unstored_copy_ids(node).next().is_some());
        if host.stored_report.as_ref() == Some(&report) && !is_asked && !self.steps.is_multiple_of(120) {
            return;
        }
        host.stored_report = None;
        let update = Vec::from_iter(inventory_update(&self.log.state, node, &report).map(Op::UpdateVolumeInventory));
        match if faults { self.random.below(12) } else { u64::MAX } {
            0..6 => host.sent_report = Some(report),
            6 => {}
            7 => self.delayed.push(update),
            fault => {
                // The answer may be lost.
                host.stored_report = (host.hears && fault != 8).then_some(report);
                self.apply(update);
                let claimed = claim_used_paths(&self.log.state, node).edit;
                self.apply(Vec::from_iter((!claimed.claims.is_empty()).then_some(Op::EditVolumes(claimed))));
                self.take_answer(number);
            }
        }
    }

    /// The answer to a report has the paths to look at, and the ids to store.
    fn take_answer(&mut self, number: u16) {
        let Some(host) = self.hosts.get_mut(&number).filter(|host| host.stored_report.is_some()) else { return };
        host.bound_paths = self.log.state.bound_paths().into_iter().map(str::to_owned).collect();
        for (name, identity) in self.log.state.unstored_copy_ids(node_id(host.node)) {
            let volume = host.volumes.get_mut(name).filter(|volume| volume.created_ms == identity.created_ms);
            volume.into_iter().for_each(|volume| volume.store_id(identity.id));
        }
    }

    fn detect_failures(&mut self) {
        for host in self.hosts.values_mut().filter(|host| host.is_heard()) {
            host.last_heartbeat_ms = self.now_ms;
        }
        for node in 1..=self.node_hosts.len() as u16 {
            let host = self.hosts.get_mut(&self.node_hosts[&node_id(node)]).unwrap();
            let stored = self.log.state.node(node_id(node)).map(v1::Node::state);
            let is_silent = host.node != node || host.last_heartbeat_ms + 3_000 <= self.now_ms;
            let state = if is_silent { NodeState::Down } else { NodeState::Ready };
            if stored != Some(NodeState::Ready) || is_silent {
                let own = host.workers.values_mut().filter(|worker| worker.task.node() == Some(node_id(node)));
                own.for_each(|worker| worker.is_abandoned = true);
                self.changes.cut_off(node_id(node));
            }
            if stored.is_some_and(|stored| stored != state) {
                self.note(|| format!("node {node:x} is {state:?}"));
                self.log.set_node_state(node, state);
            }
        }
    }

    fn run_leader(&mut self, faults: bool) -> Result<(), Violation> {
        if let Some(bug) = self.bug {
            bug.corrupt_state(&mut self.log, self.steps);
        }
        let mut ops = self.log.plan_if_due();
        if let Some(bug) = self.bug {
            ops = bug.corrupt_plan(ops);
        }
        if self.scenario == Scenario::Binds {
            self.excuse_lone_readers(&ops);
        }
        let fault = if faults && !ops.is_empty() { self.random.below(30) } else { u64::MAX };
        let rest = if fault < 3 { ops.split_off(self.random.below(ops.len() as u64) as usize) } else { Vec::new() };
        let before = self.log.state.clone();
        self.apply(ops.clone());
        self.checker.check_plan(&before, &self.log, &ops)?;
        match fault {
            // The rest of the plan is lost, with or without the leader, or commits after the next leader has begun. Or only the answer is lost.
            0 | 3 => self.log.forget_changes(),
            1 => self.change_leader(),
            2 => {
                self.change_leader();
                self.delayed.push(rest);
            }
            _ => {}
        }
        Ok(())
    }

    fn describe(&self, op: &Op) -> String {
        let state = &self.log.state;
        let task = |bytes: &[u8]| {
            let task = rcon_types::TaskId::from_slice(bytes).ok().and_then(|id| state.task(id));
            format!("{} {}", id(bytes), task.map(|task| task.slot_name(&state.template_of(task).unwrap().service_name)).unwrap_or_default())
        };
        match op {
            Op::CreateTask(new) => {
                let service = state.services().find(|(_, service)| service.id == new.service_id);
                let name = service.map_or("", |(_, service)| &service.spec.as_ref().unwrap().name);
                format!(
                    "create {} {} {:?} {:?}",
                    id(&new.id),
                    new.slot_name(name),
                    new.origin.as_ref().unwrap().cause(),
                    new.desired_state()
                )
            }
            Op::AssignTask(assign) => format!("assign {} to node {}", task(&assign.task_id), id(&assign.node_id)),
            Op::SetDesiredState(set) => format!("desire {} {:?}", task(&set.task_id), set.state()),
            Op::ReportTask(v1::TaskReport { task_id, status: Some(status), .. }) => {
                format!("report {} {:?} {} never_started={}", task(task_id), status.state(), status.error, status.never_started)
            }
            Op::UpdateVolumeInventory(update) => {
                let changed: Vec<String> = update.changed.iter().map(describe_volume).collect();
                format!("inventory of node {}: {changed:?}, without {:?}", id(&update.node_id), update.removed)
            }
            Op::EditVolumes(edit) => {
                let copies = edit
                    .copies
                    .iter()
                    .map(|copy| format!("{}@{} {:?} to {}", copy.name, id(&copy.node_id), copy.state(), id(&copy.move_to)));
                let claims = edit.claims.iter().map(|claim| format!("{} has {}@{}", claim.slot_name(), claim.name, id(&claim.node_id)));
                format!("edit {:?}", copies.chain(claims).collect::<Vec<_>>())
            }
            Op::SetServiceStatus(set) => format!("status of {}: {:?}", id(&set.service_id), set.status),
            other => format!("{other:?}").chars().take_while(char::is_ascii_alphabetic).collect(),
        }
    }
}

fn id(bytes: &[u8]) -> String {
    format!("{:x}", u128::from_be_bytes(bytes.try_into().unwrap_or_default()))
}

/// A manager's clock may be behind the start of the episode.
const fn since_start(time_ms: u64) -> i64 {
    time_ms.wrapping_sub(EPOCH_MS).cast_signed()
}

fn describe_volume(volume: &v1::NodeVolume) -> String {
    let uses = volume.uses.iter().map(|used| format!(", {}.{} since {}", used.service, used.slot, since_start(used.claimed_ms)));
    format!("{} #{:x} {:?}{}", volume.name, volume.copy_id, volume.content(), uses.collect::<String>())
}
