//! States for tests, made of real transactions.

use std::time::{Duration, SystemTime};

use rcon_identity::{NodeKey, RequestedKey};
use rcon_proto::{convert, v1};
use rcon_state::{Dirty, Slot, State};
use rcon_types::{EndpointId, NetworkId, NodeId, Role, ServiceId, TaskId};

use crate::{
    initial::{Founded, Founding, initial_transaction},
    random,
    transaction::{op, transaction},
};

/// A state, and the transactions that have led to it.
pub struct Fixture {
    pub state: State,
    pub founded: Founded,
    /// What each of them but the first changed.
    pub told: Vec<Dirty>,
}

/// A fixed moment.
pub fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000)
}

pub fn requested_key() -> RequestedKey {
    RequestedKey::from_request(&NodeKey::generate().unwrap().certificate_request().unwrap()).unwrap()
}

/// What host `h<number>` says of itself.
pub fn description(number: u8) -> v1::NodeDescription {
    v1::NodeDescription {
        hostname: format!("h{number}"),
        feature_level: rcon_proto::format::CURRENT,
        data_address: vec![192, 168, 0, number].into(),
        underlay_mtu: 1500,
        wireguard_public_key: vec![number; 32].into(),
        control_address: format!("192.168.0.{number}:2377"),
        ..Default::default()
    }
}

/// One replica of nginx on these networks, with port 80 published in the mesh.
pub fn service_spec(name: &str, networks: &[NetworkId], published: Option<u32>) -> v1::ServiceSpec {
    let networks = networks.iter().map(|id| v1::NetworkAttachment { network: id.to_string(), ..Default::default() }).collect();
    let container = Some(v1::CreateContainerRequest { image: "nginx".to_owned(), networks, ..Default::default() });
    let ports = published.map(|published| v1::ServicePort { protocol: "tcp".to_owned(), target: 80, published, ..Default::default() });
    v1::ServiceSpec {
        name: name.to_owned(),
        replicas: Some(1),
        task: Some(v1::TaskSpec { container, ..Default::default() }),
        endpoint: Some(v1::EndpointSpec { ports: ports.into_iter().collect(), ..Default::default() }),
        ..Default::default()
    }
}

impl Fixture {
    /// A cluster with its first manager, h1.
    pub fn new() -> Self {
        let founding = Founding::new(description(1), "192.168.0.1:2377".to_owned());
        let founded = initial_transaction(&founding, &requested_key(), now()).unwrap();
        let mut state = State::new();
        state.apply(1, &founded.txn).unwrap().result.unwrap();
        Self { state, founded, told: Vec::new() }
    }

    /// Applies operations; a refusal fails the test.
    pub fn apply(&mut self, ops: Vec<v1::op::Op>) -> v1::Applied {
        let txn = transaction(random::id().unwrap(), now(), ops.into_iter().map(op).collect());
        let outcome = self.state.apply(self.state.revision().0 + 1, &txn).unwrap();
        self.told.push(outcome.dirty);
        outcome.result.unwrap()
    }

    /// Host `h<number>` as a member that has beaten.
    pub fn add_node(&mut self, number: u8, role: Role) -> NodeId {
        let id = NodeId::from_bytes([number; 16]);
        self.apply(vec![v1::op::Op::CreateNode(v1::Node {
            id: convert::id_bytes(id),
            role: v1::Role::from(role).into(),
            state: v1::NodeState::Ready.into(),
            description: Some(description(number)),
            public_key_digest: vec![number; 32].into(),
            ..Default::default()
        })]);
        id
    }

    /// A manager that takes part in Raft.
    pub fn add_manager(&mut self, number: u8) -> NodeId {
        let id = self.add_node(number, Role::Manager);
        let address = format!("192.168.0.{number}:2377");
        self.apply(vec![v1::op::Op::ReserveRaftId(v1::ReserveRaftId { node_id: convert::id_bytes(id), address })]);
        id
    }

    pub fn add_network(&mut self, name: &str, encrypted: bool) -> NetworkId {
        let id: NetworkId = random::id().unwrap();
        let mut spec = v1::NetworkSpec { name: name.to_owned(), driver: "overlay".to_owned(), attachable: true, ..Default::default() };
        spec.set_encrypted(encrypted);
        self.apply(vec![v1::op::Op::CreateNetwork(v1::Network { id: convert::id_bytes(id), spec: Some(spec), ..Default::default() })]);
        id
    }

    pub fn add_endpoint(&mut self, node: NodeId, network: NetworkId, name: &str) -> EndpointId {
        let id: EndpointId = random::id().unwrap();
        self.apply(vec![v1::op::Op::CreateEndpoint(v1::Endpoint {
            id: convert::id_bytes(id),
            network_id: convert::id_bytes(network),
            node_id: convert::id_bytes(node),
            container_id: "a".repeat(64),
            name: name.to_owned(),
            ..Default::default()
        })]);
        id
    }

    pub fn add_service(&mut self, name: &str, networks: &[NetworkId], published: Option<u32>) -> ServiceId {
        self.create_service(service_spec(name, networks, published))
    }

    pub fn create_service(&mut self, spec: v1::ServiceSpec) -> ServiceId {
        let id: ServiceId = random::id().unwrap();
        self.apply(vec![v1::op::Op::CreateService(v1::Service { id: convert::id_bytes(id), spec: Some(spec), ..Default::default() })]);
        id
    }

    pub fn add_secret(&mut self, name: &str, data: &str) -> rcon_proto::secrets::SecretId {
        let id = random::id().unwrap();
        let secret = Some(v1::Secret { id: convert::id_bytes(id), name: name.to_owned(), ..Default::default() });
        let data = Some(v1::SecretData { data: data.to_owned().into(), ..Default::default() });
        self.apply(vec![v1::op::Op::PutSecret(v1::PutSecret { secret, data, ..Default::default() })]);
        id
    }

    /// The next task of a slot, on a node.
    pub fn assign_task(&mut self, service: ServiceId, slot: u64, node: NodeId) -> TaskId {
        let id: TaskId = random::id().unwrap();
        let task = v1::Task {
            id: convert::id_bytes(id),
            service_id: convert::id_bytes(service),
            slot,
            sequence: self.state.tasks_of_slot(service, Slot::Number(slot)).next_back().map_or(0, |(_, task)| task.sequence) + 1,
            spec_version: self.state.service(service).unwrap().spec_version,
            desired_state: v1::TaskState::Running.into(),
            ..Default::default()
        };
        let assign = v1::AssignTask { task_id: task.id.clone(), node_id: convert::id_bytes(node), ..Default::default() };
        self.apply(vec![v1::op::Op::CreateTask(task), v1::op::Op::AssignTask(assign)]);
        id
    }

    pub fn run_task(&mut self, service: ServiceId, slot: u64, node: NodeId) -> TaskId {
        let id = self.assign_task(service, slot, node);
        self.report_task(id, v1::TaskState::Running);
        id
    }

    pub fn report_task(&mut self, id: TaskId, state: v1::TaskState) {
        let (node_id, status) =
            (self.state.task(id).unwrap().node_id.clone(), v1::TaskStatus { state: state.into(), ..Default::default() });
        self.apply(vec![v1::op::Op::ReportTask(v1::TaskReport { task_id: convert::id_bytes(id), node_id, status: Some(status) })]);
    }

    pub fn stop_task(&mut self, id: TaskId) {
        let set = v1::SetDesiredState { task_id: convert::id_bytes(id), state: v1::TaskState::Shutdown.into() };
        self.apply(vec![v1::op::Op::SetDesiredState(set)]);
    }

    /// Has a node say that its program has this format.
    pub fn set_format(&mut self, id: NodeId, feature_level: u32) {
        let description = self.state.node(id).unwrap().description.clone().map(|old| v1::NodeDescription { feature_level, ..old });
        self.apply(vec![v1::op::Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(id), description })]);
    }

    pub fn set_role(&mut self, id: NodeId, role: Role) {
        let node = self.state.node(id).unwrap().clone();
        self.apply(vec![v1::op::Op::UpdateNodeSpec(v1::Node { role: v1::Role::from(role).into(), ..node })]);
    }

    pub fn set_state(&mut self, id: NodeId, state: v1::NodeState) {
        let set = v1::SetNodeState { node_id: convert::id_bytes(id), state: state.into(), message: String::new() };
        self.apply(vec![v1::op::Op::SetNodeState(set)]);
    }
}
