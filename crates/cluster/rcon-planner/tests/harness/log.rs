//! The replicated state with its leader. Each plan is compared with that of a planner without memory.

use std::collections::BTreeSet;

use rcon_planner::{Planner, status_after, validate};
use rcon_proto::{
    convert::{self, id_bytes},
    format,
    v1::{self, NodeState, ServiceChange, op::Op},
};
use rcon_state::{ObjectKey, State, migrate};
use rcon_types::{Id, NetworkId, NodeId, id::Kind};

/// Monday, 1 January 2024, 00:00 UTC.
pub const EPOCH_MS: u64 = 1_704_067_200_000;
/// An overlay with 13 addresses for tasks and VIPs.
pub const SMALL_NETWORK: NetworkId = NetworkId::from_bytes([9; 16]);
/// What each node can reserve.
pub const NODE_MEMORY: u64 = 4;

pub struct Log {
    pub state: State,
    pub now_ms: u64,
    /// Off only where the cost of planning is measured.
    pub compares_plans: bool,
    pub wake_at_ms: Option<u64>,
    /// The leader's operations so far.
    pub planned: usize,
    planner: Planner,
    leader_since_ms: u64,
    changed: Option<BTreeSet<ObjectKey>>,
    index: u64,
    last_id: u64,
}

pub fn node_id(number: u16) -> NodeId {
    numbered(number.into())
}

fn numbered<K: Kind>(number: u64) -> Id<K> {
    Id::from_bytes(u128::from(number).to_be_bytes())
}

fn prefix(text: &str) -> Option<v1::Prefix> {
    Some(convert::prefix_to_wire(text.parse().unwrap()))
}

impl Log {
    pub fn new() -> Self {
        Self::at_format(format::CURRENT)
    }

    /// A cluster of this format. A new node has the format of the state.
    pub fn at_format(format: u32) -> Self {
        let (state, planner) = (State::new(), Planner::new(0));
        let mut log = Self {
            state,
            now_ms: EPOCH_MS,
            compares_plans: true,
            wake_at_ms: None,
            planned: 0,
            planner,
            leader_since_ms: 0,
            changed: None,
            index: 1,
            last_id: 0,
        };
        let cluster = v1::Cluster {
            id: vec![7; 16].into(),
            epoch: 1,
            feature_level: format,
            default_address_pools: prefix("10.0.0.0/8").into_iter().collect(),
            subnet_length: 24,
            ipv6_pool: prefix("fd00:1:2::/48"),
            vtep_pool: prefix("100.96.0.0/12"),
            data_path_port: 4789,
            encrypted_port: 51820,
            certificate_life_s: 60,
            ..Default::default()
        };
        let subnets = vec![v1::Subnet { prefix: prefix("10.9.0.0/28"), ..Default::default() }];
        let spec = v1::NetworkSpec { name: "small".into(), driver: "overlay".into(), subnets, ..Default::default() };
        let network = v1::Network { id: id_bytes(SMALL_NETWORK), spec: Some(spec), ..Default::default() };
        log.apply(vec![Op::InitCluster(cluster), Op::CreateNetwork(network)]);
        log
    }

    /// Applies operations in transactions of 500.
    pub fn apply(&mut self, ops: Vec<Op>) {
        ops.chunks(500).for_each(|ops| self.try_apply(ops).unwrap());
    }

    /// Applies one transaction.
    pub fn try_apply(&mut self, ops: &[Op]) -> Result<(), v1::Rejected> {
        self.index += 1;
        let ops = ops.iter().map(|op| v1::Op { op: Some(op.clone()) }).collect();
        let id = u128::from(self.index).to_be_bytes().to_vec().into();
        let txn = v1::Txn { id, time_ms: self.now_ms, preconditions: Vec::new(), ops };
        let outcome = self.state.apply(self.index, &txn).unwrap();
        if let Some(changed) = &mut self.changed {
            changed.extend(outcome.dirty.keys);
        }
        outcome.result.map(drop)
    }

    /// Goes back to an earlier state, under a new epoch.
    pub fn restore(&mut self, backup: &State) {
        let cluster = v1::Cluster { epoch: self.state.epoch() + 1, ..backup.cluster().unwrap().clone() };
        self.state = State::from_snapshot(backup.snapshot()).unwrap();
        self.apply(vec![Op::PutCluster(cluster)]);
        self.change_leader();
    }

    /// Changes the state in a way that no operation can.
    pub fn edit_stored(&mut self, edit: impl FnOnce(&mut v1::StateSnapshot)) {
        let mut snapshot = self.state.snapshot();
        edit(&mut snapshot);
        self.state = State::from_snapshot(snapshot).unwrap();
        self.forget_changes();
    }

    /// Gives the state the current format, as the leader does when the last manager is upgraded.
    pub fn migrate(&mut self) {
        self.apply(Vec::from_iter(migrate::next(&self.state).map(Op::PutCluster)));
    }

    pub fn upgrade_node(&mut self, number: u16) {
        self.describe_node(number, |description| description.feature_level = format::CURRENT);
    }

    /// Whether anything was written since the last plan.
    pub fn has_changes(&self) -> bool {
        self.changed.as_ref().is_none_or(|keys| !keys.is_empty())
    }

    pub fn change_leader(&mut self) {
        (self.planner, self.leader_since_ms, self.changed) = (Planner::new(self.now_ms), self.now_ms, None);
    }

    /// What the leader does after a proposal has failed.
    pub fn forget_changes(&mut self) {
        self.changed = None;
    }

    /// Plans as the leader's loop does: only after a change, or at the time that the last plan asked for.
    pub fn plan_if_due(&mut self) -> Vec<Op> {
        let expected = self.plan_from_scratch();
        let is_due = self.has_changes() || self.wake_at_ms.is_some_and(|at_ms| at_ms <= self.now_ms);
        let mut ops = Vec::new();
        if is_due {
            let changed = self.changed.replace(BTreeSet::new());
            let plan = self.planner.plan(&self.state, changed.as_ref(), self.now_ms, &mut || {
                self.last_id += 1;
                numbered(self.last_id)
            });
            assert!(plan.wake_at_ms.is_none_or(|at_ms| at_ms > self.now_ms), "the planner would spin");
            (ops, self.wake_at_ms) = (plan.ops, plan.wake_at_ms);
        }
        if let Some(expected) = expected {
            assert_eq!(ops, expected, "the incremental plan differs from the one computed from scratch");
        }
        self.planned += ops.len();
        ops
    }

    /// `None` while a task waits for an address: its backoff is the one thing that is not in the state.
    fn plan_from_scratch(&self) -> Option<Vec<Op>> {
        let waits = self.state.pending_tasks().any(|(_, task)| task.status.as_ref().is_some_and(|status| !status.error.is_empty()));
        let mut last_id = self.last_id;
        let mut new_id = || {
            last_id += 1;
            numbered(last_id)
        };
        (self.compares_plans && !waits).then(|| Planner::new(self.leader_since_ms).plan(&self.state, None, self.now_ms, &mut new_id).ops)
    }

    /// The operations with which the leader lets withdrawn tasks stop.
    pub fn releases(&self) -> Vec<Op> {
        self.state.tasks().filter(|(_, task)| task.withdrawn_revision != 0).map(|(_, task)| Op::ReleaseTask(task.id.clone())).collect()
    }

    pub fn service(&self, name: &str) -> &v1::Service {
        self.state.service(self.state.service_by_name(name).unwrap()).unwrap()
    }

    pub fn create(&mut self, spec: v1::ServiceSpec) {
        validate(&spec).unwrap();
        let status = Some(status_after(None, &spec, ServiceChange::Create, self.now_ms));
        let id = u128::from(self.index).to_be_bytes().to_vec().into();
        self.apply(vec![Op::CreateService(v1::Service { id, spec: Some(spec), status, ..Default::default() })]);
    }

    pub fn change(&mut self, change: ServiceChange, spec: v1::ServiceSpec) {
        self.apply(vec![self.update_op(change, spec)]);
    }

    pub fn update_op(&self, change: ServiceChange, spec: v1::ServiceSpec) -> Op {
        validate(&spec).unwrap();
        let before = self.service(&spec.name);
        let status = Some(status_after(Some(before), &spec, change, self.now_ms));
        let (service_id, spec_version) = (before.id.clone(), before.spec_version);
        Op::UpdateService(v1::UpdateService {
            service_id,
            spec_version,
            change: change.into(),
            spec: Some(spec),
            status,
            keep_previous_spec: false,
        })
    }

    pub fn add_node(&mut self, number: u16) {
        let description = v1::NodeDescription {
            hostname: format!("h{number}"),
            architecture: "x86_64".into(),
            control_address: format!("192.0.{}.{}:2377", number / 256, number % 256),
            feature_level: self.state.feature_level(),
            resources: Some(v1::Resources { nano_cpus: 2, memory_bytes: NODE_MEMORY, ..Default::default() }),
            ..Default::default()
        };
        self.apply(vec![Op::CreateNode(v1::Node {
            id: id_bytes(node_id(number)),
            role: v1::Role::Worker.into(),
            availability: v1::Availability::Active.into(),
            state: NodeState::Ready.into(),
            description: Some(description),
            public_key_digest: number.to_be_bytes().repeat(16).into(),
            ..Default::default()
        })]);
    }

    pub fn edit_node(&mut self, number: u16, edit: impl FnOnce(&mut v1::Node)) {
        let mut node = self.state.node(node_id(number)).unwrap().clone();
        edit(&mut node);
        self.apply(vec![Op::UpdateNodeSpec(node)]);
    }

    pub fn describe_node(&mut self, number: u16, edit: impl FnOnce(&mut v1::NodeDescription)) {
        let mut description = self.state.node(node_id(number)).unwrap().description.clone().unwrap();
        edit(&mut description);
        self.apply(vec![Op::DescribeNode(v1::DescribeNode { node_id: id_bytes(node_id(number)), description: Some(description) })]);
    }

    pub fn set_node_state(&mut self, number: u16, state: NodeState) {
        self.apply(vec![Op::SetNodeState(v1::SetNodeState {
            node_id: id_bytes(node_id(number)),
            state: state.into(),
            ..Default::default()
        })]);
    }
}
