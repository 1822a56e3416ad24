//! The leader, the hosts and the streams between them, with the history of the database's files.

use std::collections::{BTreeMap, BTreeSet};

use rcon_planner::volumes::{
    Decision, inventory_update,
    standby::{Reports, Standbys, Started},
};
use rcon_proto::{
    replication::{FAILOVER_AFTER_LABEL, FAILOVER_LABEL, INTERVAL_LABEL, MAX_LOSS_LABEL, SIZE_LABEL, STANDBY_LABEL},
    v1::{self, Failover, NodeState, ReplicationPhase, op::Op},
};
use rcon_types::{Failure, NodeId};

use super::{
    BOUNDED_LOSS, Bug, KEEPS_WRITES, NEVER_GOES_BACK, ONE_TERM,
    images::{Node, Stream},
    leases::Renewal,
};
use crate::{
    harness::{
        log::{Log, node_id},
        specs::{Spec, web},
    },
    simulation::{
        host::{Conditions, Files, Host, Power},
        invariants::{ONE_WRITER, Violation, require},
        random::Random,
    },
};

pub const VOLUME: &str = "data";
pub const HOSTS: [u16; 3] = [1, 2, 3];
const MAX_LOSS_MS: u64 = 30_000;
/// How far a clock may be off in a second. The lease allows for a tenth between two of them.
const DRIFT_MS: u64 = 45;

pub struct World {
    pub log: Log,
    pub random: Random,
    pub bug: Option<Bug>,
    /// The hosts that an operator has falsely said to be off. They may write to their old copy.
    pub falsely_off: BTreeSet<u16>,
    pub terms: u64,
    /// The automatic failovers from a silent primary.
    pub failovers: u64,
    pub has_quorum: bool,
    nodes: BTreeMap<u16, Node>,
    reports: Reports,
    streams: Vec<Stream>,
    renewals: Vec<Renewal>,
    /// The parent of each version of the files. Version 0 is the empty volume.
    parents: Vec<u64>,
    /// When each was acknowledged.
    written_ms: Vec<u64>,
    /// The last write of the rightful primary, and its term.
    head: u64,
    term: Option<v1::Term>,
    /// The version of each snapshot, by its term and time.
    snapshots: BTreeMap<(Option<v1::Term>, u64), u64>,
    /// From a forced promotion until the next write: the version at the recovery point that the operator was shown.
    promised: Option<u64>,
    /// From an automatic failover until the next term's first write: the term that was left.
    left: Option<v1::Term>,
    /// The hosts whose copy a forced promotion has replaced.
    replaced: BTreeSet<u16>,
}

pub fn database(has_labels: bool) -> Spec {
    web(1).volume("local").container(|container| {
        if let (Some(v1::mount::Source::Volume(volume)), true) = (&mut container.mounts[0].source, has_labels) {
            volume.labels = [(STANDBY_LABEL.into(), "1".into()), (SIZE_LABEL.into(), "1G".into())].into();
        }
    })
}

pub fn failing_over(failover: Failover) -> Spec {
    database(true).container(|container| {
        let Some(v1::mount::Source::Volume(volume)) = &mut container.mounts[0].source else { unreachable!() };
        volume.labels.extend([(FAILOVER_LABEL.into(), failover.word().into()), (INTERVAL_LABEL.into(), "3s".into())]);
        if failover == Failover::Auto {
            volume.labels.extend([(FAILOVER_AFTER_LABEL.into(), "5s".into()), (MAX_LOSS_LABEL.into(), format!("{MAX_LOSS_MS}ms"))]);
        }
    })
}

fn number(node: Option<NodeId>) -> u16 {
    HOSTS.into_iter().find(|number| Some(node_id(*number)) == node).unwrap_or(0)
}

fn version(files: Option<Files>) -> u64 {
    files.map_or(0, |files| files.id)
}

fn descends(parents: &[u64], mut version: u64, ancestor: u64) -> bool {
    while version > ancestor {
        version = parents[version as usize];
    }
    version == ancestor
}

impl World {
    pub fn new(seed: u64, spec: Spec) -> Self {
        let (mut log, mut nodes, mut random) = (Log::new(), BTreeMap::new(), Random(seed));
        for number in HOSTS {
            log.add_node(number);
            log.describe_node(number, |node| node.standby_support = Some(v1::StandbySupport { usable: true, reason: String::new() }));
            log.edit_node(number, |node| node.set_role(v1::Role::Manager));
            let (node_id, address) = (rcon_proto::convert::id_bytes(node_id(number)), format!("192.0.2.{number}:2377"));
            log.apply(vec![Op::ReserveRaftId(v1::ReserveRaftId { node_id, address })]);
            nodes.insert(number, Node::new(Host::new(number, log.now_ms), random.pick(&[1_000 - DRIFT_MS, 1_000, 1_000 + DRIFT_MS])));
        }
        log.create(spec.into());
        let (falsely_off, reports, streams, snapshots, replaced) = Default::default();
        Self {
            log,
            random,
            failovers: 0,
            has_quorum: true,
            renewals: Vec::new(),
            written_ms: vec![0],
            left: None,
            bug: None,
            falsely_off,
            terms: 0,
            nodes,
            reports,
            streams,
            parents: vec![0],
            head: 0,
            term: None,
            snapshots,
            promised: None,
            replaced,
        }
    }

    pub const fn standbys(&self) -> Standbys<'_> {
        Standbys { state: &self.log.state, reports: &self.reports, now_ms: self.log.now_ms }
    }

    pub fn node(&mut self, number: u16) -> &mut Node {
        self.nodes.get_mut(&number).unwrap()
    }

    pub fn record(&self) -> Option<&v1::Replication> {
        let state = &self.log.state;
        state.replications().find(|record| record.primary().is_some_and(|node| state.volume_copy(VOLUME, node).is_some()))
    }

    /// The hosts of the primary and the standby, or 0.
    pub fn roles(&self) -> (u16, u16) {
        self.record().map_or((0, 0), |record| (number(record.primary()), number(record.standby())))
    }

    pub fn writers(&self) -> Vec<u16> {
        HOSTS.into_iter().filter(|number| self.nodes[number].host.has_writer(VOLUME)).collect()
    }

    pub fn can_answer(&self, number: u16) -> bool {
        self.nodes[&number].can_answer()
    }

    /// The host of each image.
    pub fn images(&self) -> Vec<u16> {
        self.nodes.iter().flat_map(|(number, node)| node.images.keys().map(move |_| *number)).collect()
    }

    pub fn pending_reason(&self) -> String {
        let pending: Vec<_> = self.log.state.tasks().map(|(id, _)| id).collect();
        rcon_planner::pending_reasons(&self.log.state, &pending).into_values().collect()
    }

    pub fn describe(&self) -> String {
        let record = |record: &v1::Replication| {
            (record.phase(), record.arming(), number(record.primary()), number(record.standby()), record.failure.clone())
        };
        let records: Vec<_> = self.log.state.replications().map(record).collect();
        let problems: String = self.standbys().views().into_iter().map(|view| view.problem).collect();
        format!("{records:?}, writers {:?}, images {:?}; {problems}; {}", self.writers(), self.images(), self.pending_reason())
    }

    pub fn heal(&mut self, number: u16) {
        let Node { host, reaches_peers, is_paused, .. } = self.node(number);
        (host.power, host.sends, host.hears, *reaches_peers, *is_paused) = (Power::On, true, true, true, false);
    }

    pub fn power_off(&mut self, number: u16) {
        let node = self.nodes.get_mut(&number).unwrap();
        node.host.power_off(self.log.now_ms);
        (node.fence, node.off_in) = (None, None);
        self.forget(number);
    }

    /// The host has a few seconds to send its last snapshot.
    pub fn shut_down(&mut self, number: u16) {
        let node = self.node(number);
        if node.host.power == Power::On && !node.is_paused {
            (node.memory.is_leaving, node.off_in) = (true, node.off_in.or(Some(3)));
        }
    }

    pub fn restart_daemon(&mut self, number: u16) {
        if self.node(number).off_in.is_none() {
            self.node(number).host.restart_daemon();
            self.forget(number);
        }
    }

    fn forget(&mut self, number: u16) {
        self.node(number).forget();
        // A request may still arrive, but its answer goes to no process.
        for renewal in self.renewals.iter_mut().filter(|renewal| renewal.from == node_id(number)) {
            renewal.requested_ms = u64::MAX;
        }
    }

    pub fn change_leader(&mut self) {
        self.log.change_leader();
        self.reports.clear();
    }

    /// `volume rm`.
    pub fn remove_volume(&mut self, number: u16) {
        let node = self.node(number);
        if node.host.is_connected() && node.host.remove_volume(VOLUME) {
            node.images.values_mut().for_each(|image| image.status.live_volumes.clear());
            self.falsely_off.remove(&number);
            self.replaced.remove(&number);
        }
    }

    /// The database is meant to start empty.
    pub const fn forget_writes(&mut self) {
        self.head = 0;
    }

    /// Stores a node's inventory ahead of its other reports.
    pub fn report_volumes(&mut self, number: u16) {
        let update = inventory_update(&self.log.state, node_id(number), &self.nodes[&number].host.inventory());
        self.log.apply(Vec::from_iter(update.map(Op::UpdateVolumeInventory)));
    }

    pub fn remove_obsolete(&mut self, number: u16) {
        let (state, node) = (&self.log.state, node_id(number));
        // A task that never started leaves an empty volume, which keeps its node from being the standby.
        let is_left = state.reported_volume(VOLUME, node).is_some() && state.replication_of(VOLUME, node).is_none();
        if state.volume_copy(VOLUME, node).map_or(is_left, |copy| !copy.is_current()) {
            self.remove_volume(number);
        }
    }

    pub fn replicate(&mut self, request: v1::ReplicateVolumeRequest) -> Result<Started, Failure> {
        let settings = Some(v1::ReplicationSettings { size_bytes: 1 << 30, ..Default::default() });
        self.standbys()
            .replicate(&v1::ReplicateVolumeRequest { volume: VOLUME.into(), settings, ..request })
            .map(|made| self.carry_out(made))
    }

    pub fn promote(&mut self, request: v1::PromoteVolumeRequest) -> Result<Started, Failure> {
        let request = v1::PromoteVolumeRequest { volume: VOLUME.into(), ..request };
        let decision = self.standbys().promote(&request)?;
        if request.dry_run {
            return Ok(decision.answer);
        }
        if decision.answer.change.loses_writes {
            let record = &decision.edit.replications[0];
            let term = record.promoted.as_ref().map_or(record.term, |snapshot| snapshot.term);
            self.promised = Some(self.snapshots[&(term, decision.answer.change.replication.as_ref().unwrap().recovery_point_ms.unwrap())]);
        }
        if decision.answer.change.needs_confirmation {
            self.replaced.insert(self.roles().0);
        }
        Ok(self.carry_out(decision))
    }

    /// Back to the first write.
    pub fn roll_back(&mut self) -> Result<Started, Failure> {
        let request = v1::RollBackVolumeRequest { volume: VOLUME.into(), snapshot_id: 1, ..Default::default() };
        let snapshots = vec![v1::VolumeSnapshot { id: 1, volumes: vec![VOLUME.into()], ..Default::default() }];
        let decision = self.standbys().roll_back(&request, &v1::DataOutcome { snapshots, ..Default::default() })?;
        Ok(self.carry_out(decision))
    }

    pub fn carry_out<A>(&mut self, decision: Decision<A>) -> A {
        for new in decision.edit.replications.iter().filter(|new| new.phase() == ReplicationPhase::Active && new.failure.is_empty()) {
            let old = self.log.state.replication(new.id).filter(|old| old.phase() == ReplicationPhase::RollingBack);
            if old.is_some_and(|old| old.step.unwrap().epoch == self.log.state.epoch()) {
                self.head = new.rollback_to.into();
            }
        }
        let failed_over = |new: &v1::Replication| {
            self.log.state.replication(new.id).filter(|old| old.term != new.term && old.last_failover != new.last_failover)
        };
        if let Some(term) = decision.edit.replications.iter().find_map(failed_over).map(|old| old.term) {
            (self.left, self.failovers) = (term, self.failovers + 1);
        }
        for copy in decision.edit.copies.iter().filter(|copy| copy.is_current()) {
            self.replaced.remove(&number(copy.node()));
        }
        self.log.apply(vec![Op::EditVolumes(decision.edit)]);
        decision.answer
    }

    pub fn step(&mut self, faults: bool) -> Result<(), Violation> {
        self.log.now_ms += 1_000;
        if self.has_quorum {
            let ops = self.log.plan_if_due();
            self.log.apply(ops);
            self.log.apply(self.log.releases());
            if let Some(edit) = self.standbys().next_edit(&BTreeSet::new()).filter(|_| !(faults && self.random.one_in(4))) {
                self.carry_out(Decision { edit, answer: () });
            }
        }
        for number in HOSTS {
            let node = self.node(number);
            node.clock_ms += node.rate_ms;
            node.off_in = node.off_in.map(|seconds| seconds - 1);
            if node.off_in == Some(0) {
                self.power_off(number);
            }
            if self.has_quorum {
                self.exchange(number, faults);
            }
            self.run_host(number, faults);
        }
        self.carry_renewals(faults);
        if std::env::var("RCON_SEED").is_ok_and(|seeds| !seeds.contains("..")) {
            println!("{}", self.describe());
        }
        self.writers().into_iter().try_for_each(|number| self.write(number))?;
        // A stream may be cut, or arrive much later.
        for stream in std::mem::take(&mut self.streams) {
            let is_delayed = stream.snapshot.taken_ms < self.log.now_ms;
            match if faults { self.random.below(40) } else { 39 } {
                0 => {}
                1..8 => self.streams.push(stream),
                8..39 if is_delayed => self.streams.push(stream),
                _ => self.deliver(&stream)?,
            }
        }
        Ok(())
    }

    /// Each kind of message between a host and the managers may be late by itself.
    fn exchange(&mut self, number: u16, faults: bool) {
        let [tasks, volumes, images, orders, assignments] = [(); 5].map(|()| !(faults && self.random.one_in(4)));
        let (id, node, log) = (node_id(number), self.nodes.get_mut(&number).unwrap(), &mut self.log);
        let is_heard = node.host.is_heard() && !node.is_paused;
        if is_heard {
            node.host.last_heartbeat_ms = log.now_ms;
        }
        let state = if node.host.last_heartbeat_ms + 3_000 <= log.now_ms { NodeState::Down } else { NodeState::Ready };
        if log.state.node(id).is_some_and(|stored| stored.state() != state) {
            log.set_node_state(number, state);
        }
        if !is_heard {
            return;
        }
        if assignments && node.host.hears {
            node.host.receive(&log.state);
        }
        if tasks && node.host.has_session() {
            log.apply(node.host.reports());
        }
        if volumes {
            log.apply(Vec::from_iter(inventory_update(&log.state, id, &node.host.inventory()).map(Op::UpdateVolumeInventory)));
        }
        if images {
            self.reports.insert(id, node.images.values().map(|image| image.status.clone()).collect());
            if orders && node.host.hears {
                node.orders = Standbys { state: &log.state, reports: &self.reports, now_ms: log.now_ms }.orders(id);
                node.memory.is_leaving &= node.off_in.is_some();
            }
        }
    }

    fn run_host(&mut self, number: u16, faults: bool) {
        let Some(node) = self.nodes.get_mut(&number).filter(|node| node.host.power == Power::On && !node.is_paused) else { return };
        for stream in node.follow_orders(self.log.now_ms, self.log.now_ms.is_multiple_of(3_000), self.bug) {
            self.snapshots.insert((stream.snapshot.term, stream.snapshot.taken_ms), version(stream.files));
            self.streams.push(stream);
        }
        self.renewals.extend(node.keep_leases(self.bug));
        node.host.work(&self.log.state, self.log.now_ms, &mut self.random, Conditions { faults, checks_rivals: true });
    }

    fn is_reachable(&self, node: NodeId) -> bool {
        self.nodes.get(&number(Some(node))).is_some_and(|node| node.host.power == Power::On && node.reaches_peers && !node.is_paused)
    }

    /// A request or its answer may be lost, or wait for a long time.
    fn carry_renewals(&mut self, faults: bool) {
        for mut renewal in std::mem::take(&mut self.renewals) {
            let is_open = self.is_reachable(renewal.from) && self.is_reachable(renewal.to);
            if renewal.answer.is_none() && is_open && !(faults && self.random.one_in(4)) {
                renewal.answer = self.node(number(Some(renewal.to))).answer(&renewal);
                if renewal.answer.is_none() {
                    continue;
                }
            }
            match &renewal.answer {
                Some(_) if renewal.requested_ms == u64::MAX => {}
                Some(answer) if is_open && !(faults && self.random.one_in(4)) => {
                    self.node(number(Some(renewal.from))).take_answer(&renewal, answer)
                }
                _ if faults && !self.random.one_in(10) => self.renewals.push(renewal),
                _ => {}
            }
        }
    }

    /// The time between the first and the last acknowledged write that a version lacks.
    fn lost_ms(&self, kept: u64) -> u64 {
        let lost = std::iter::successors(Some(self.head), |version| Some(self.parents[*version as usize]));
        let first = lost.take_while(|version| *version > kept).last().unwrap_or(self.head);
        self.written_ms[self.head as usize] - self.written_ms[first as usize]
    }

    /// A write that is acknowledged to a client.
    fn write(&mut self, number: u16) -> Result<(), Violation> {
        let (node, id) = (self.nodes.get_mut(&number).unwrap(), self.parents.len() as u64);
        if !node.can_answer() {
            return Ok(());
        }
        let found = version(node.host.volumes.get_mut(VOLUME).unwrap().files.replace(Files { id, writes: 0 }));
        let term = node.images.values().find(|image| !image.status.live_volumes.is_empty()).and_then(|image| image.status.term);
        self.parents.push(found);
        self.written_ms.push(self.log.now_ms);
        if self.replaced.contains(&number) {
            return require(self.falsely_off.contains(&number), ONE_WRITER, || format!("h{number} was off: {}", self.describe()));
        }
        require(term.is_none() || term >= self.term, ONE_TERM, || format!("h{number} answers in {term:?}: {}", self.describe()))?;
        let (promised, left) = (self.promised.take_if(|_| term != self.term), self.left.take_if(|left| term > Some(*left)));
        if left.is_some() && promised.is_none() {
            let lost_ms = self.lost_ms(found);
            require(lost_ms <= MAX_LOSS_MS * 1_000 / (1_000 - DRIFT_MS), BOUNDED_LOSS, || format!("{lost_ms} ms: {}", self.describe()))?;
        }
        let is_right = match (promised, left) {
            (Some(promised), _) => descends(&self.parents, found, promised),
            (None, Some(_)) => descends(&self.parents, self.head, found),
            (None, None) => found == self.head,
        };
        require(is_right, KEEPS_WRITES, || format!("h{number} has {found}, not {} or {promised:?}: {}", self.head, self.describe()))?;
        self.terms += u64::from(term > self.term);
        (self.head, self.term) = (id, term);
        Ok(())
    }

    fn deliver(&mut self, stream: &Stream) -> Result<(), Violation> {
        let is_open = self.is_reachable(stream.to) && self.nodes[&number(Some(stream.from))].reaches_peers;
        let standby = self.nodes.get_mut(&number(Some(stream.to))).filter(|_| is_open);
        let Some(image) = standby.and_then(|node| node.receiver(stream, self.bug)) else { return Ok(()) };
        let is_current = image.status.newest.as_ref().is_some_and(|newest| newest.term == image.status.term);
        let (old, new) = (version(image.files), version(stream.files));
        require(!is_current || descends(&self.parents, new, old), NEVER_GOES_BACK, || format!("{new} has replaced {old}"))?;
        (image.status.newest, image.files) = (Some(stream.snapshot.clone()), stream.files);
        let sender = self.node(number(Some(stream.from)));
        sender.memory.acknowledged = Some((stream.snapshot.clone(), stream.clock_ms));
        if let Some(sender) = sender.images.get_mut(&stream.id) {
            sender.status.done |= sender.status.sealed && sender.status.newest.as_ref() == Some(&stream.snapshot);
        }
        Ok(())
    }
}
