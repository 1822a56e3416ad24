//! Generators of operations on services, tasks, secrets and volumes.
//!
//! Most of these operations name a version or a task, and would be skipped if those were random. So a [`Command`] is random, and becomes an
//! operation by looking them up in a state.

use proptest::prelude::*;
use rcon_proto::{
    secrets::SecretId,
    v1::{self, ServiceChange, TaskState, op::Op},
};
use rcon_state::{Slot, State};
use rcon_types::{NodeId, ServiceId};

use super::{id, node};

/// The first format with claims instead of pins.
pub const CLAIMS_FORMAT: u32 = 6;
pub const VOLUMES: [&str; 3] = ["data", "wal", "logs"];
const NODES: u8 = 5;

/// A volume, and whether the mount has driver options.
type Mount = (usize, bool);

#[derive(Debug, Clone)]
pub enum Command {
    Join(u8),
    RemoveNode(u8),
    SetNodeState(u8, bool),
    RaiseEpoch,
    Upgrade,
    /// Creates the service, or updates it.
    PutService {
        name: u8,
        replicas: u64,
        mounts: Vec<Mount>,
        secret: Option<u8>,
    },
    RollBack(u8),
    RemoveService(u8),
    PutSecret(u8),
    RemoveSecret(u8),
    CreateTask {
        service: u8,
        slot: u64,
    },
    Assign {
        task: usize,
        node: u8,
        is_stale: bool,
    },
    Desire {
        task: usize,
        state: TaskState,
    },
    Report {
        task: usize,
        state: TaskState,
        never_started: bool,
    },
    /// For each volume nothing, or its content and its time of creation.
    Inventory {
        node: u8,
        volumes: Vec<Option<(i32, u64)>>,
        is_stale: bool,
        truncated: bool,
    },
    /// Writes a copy, or removes it. `bound` is a service and a slot that claims it.
    Edit {
        volume: usize,
        node: u8,
        state: Option<i32>,
        move_to: Option<u8>,
        bound: Option<(u8, u64)>,
    },
    /// Makes a node's copy the only current one, with all claims.
    Adopt {
        volume: usize,
        node: u8,
    },
    DropPins,
}

pub fn command() -> impl Strategy<Value = Command> {
    use proptest::{bool::weighted, collection::vec, option, sample::select};
    let (node, service, volume, task, slot) = (1..=NODES, 0..3_u8, 0..VOLUMES.len(), 0..64_usize, 1..3_u64);
    let ends = [TaskState::Running, TaskState::Running, TaskState::Complete, TaskState::Shutdown, TaskState::Failed, TaskState::Rejected];
    let reported = vec(option::of((0..6_i32, 0..3_u64)), VOLUMES.len());
    prop_oneof![
        2 => node.clone().prop_map(Command::Join),
        1 => node.clone().prop_map(Command::RemoveNode),
        1 => (node.clone(), weighted(0.7)).prop_map(|(node, is_ready)| Command::SetNodeState(node, is_ready)),
        1 => Just(Command::RaiseEpoch),
        1 => Just(Command::Upgrade),
        6 => (service.clone(), 0..3_u64, vec((volume.clone(), weighted(0.15)), 0..3), option::weighted(0.3, 0..2_u8))
            .prop_map(|(name, replicas, mounts, secret)| Command::PutService { name, replicas, mounts, secret }),
        1 => service.clone().prop_map(Command::RollBack),
        1 => service.clone().prop_map(Command::RemoveService),
        3 => (0..2_u8).prop_map(Command::PutSecret),
        1 => (0..2_u8).prop_map(Command::RemoveSecret),
        10 => (service.clone(), slot.clone()).prop_map(|(service, slot)| Command::CreateTask { service, slot }),
        14 => (task.clone(), node.clone(), weighted(0.1)).prop_map(|(task, node, is_stale)| Command::Assign { task, node, is_stale }),
        2 => (task.clone(), select(vec![TaskState::Shutdown, TaskState::Remove])).prop_map(|(task, state)| Command::Desire { task, state }),
        10 => (task, select(ends.to_vec()), any::<bool>()).prop_map(|(task, state, never_started)| Command::Report { task, state, never_started }),
        8 => (node.clone(), reported, weighted(0.1), weighted(0.1))
            .prop_map(|(node, volumes, is_stale, truncated)| Command::Inventory { node, volumes, is_stale, truncated }),
        4 => (volume.clone(), node.clone(), option::weighted(0.8, 0..3_i32), option::weighted(0.2, node.clone()), option::of((service, slot)))
            .prop_map(|(volume, node, state, move_to, bound)| Command::Edit { volume, node, state, move_to, bound }),
        1 => (volume, node).prop_map(|(volume, node)| Command::Adopt { volume, node }),
        2 => Just(Command::DropPins),
    ]
}

pub fn ready_node(number: u8) -> v1::Node {
    let mut node = v1::Node { role: v1::Role::Worker.into(), state: v1::NodeState::Ready.into(), ..node(number) };
    node.description.as_mut().unwrap().feature_level = CLAIMS_FORMAT;
    node
}

impl Command {
    /// `None` if the state lacks what it concerns. A new object gets `new_id`.
    pub fn operation(&self, state: &State, new_id: bytes::Bytes) -> Option<Op> {
        let cluster = state.cluster()?.clone();
        Some(match self.clone() {
            Self::Join(node) => Op::CreateNode(ready_node(node)),
            Self::RemoveNode(node) => Op::RemoveNode(id(node)),
            Self::SetNodeState(node, is_ready) => {
                let state = if is_ready { v1::NodeState::Ready } else { v1::NodeState::Down };
                Op::SetNodeState(v1::SetNodeState { node_id: id(node), state: state.into(), message: String::new() })
            }
            Self::RaiseEpoch => Op::PutCluster(v1::Cluster { epoch: cluster.epoch + 1, ..cluster }),
            Self::Upgrade => Op::PutCluster(v1::Cluster { feature_level: CLAIMS_FORMAT, ..cluster }),
            Self::PutService { name, replicas, mounts, secret } => {
                let spec = Some(spec(state, name, replicas, &mounts, secret));
                match service(state, name) {
                    Some(old) => update(old, ServiceChange::Update, spec),
                    None => Op::CreateService(v1::Service { id: new_id, spec, ..Default::default() }),
                }
            }
            Self::RollBack(name) => update(service(state, name)?, ServiceChange::Rollback, None),
            Self::RemoveService(name) => Op::RemoveService(service(state, name)?.id.clone()),
            Self::PutSecret(number) => put_secret(state, number),
            Self::RemoveSecret(number) => Op::RemoveSecret(id(number)),
            Self::CreateTask { service: name, slot } => create_task(state, service(state, name)?, slot, new_id),
            Self::Assign { task, node, is_stale } => assign(state, nth(state.pending_tasks(), task)?, node, is_stale),
            Self::Desire { task, state: desired } => {
                Op::SetDesiredState(v1::SetDesiredState { task_id: nth(state.tasks(), task)?.id.clone(), state: desired.into() })
            }
            Self::Report { task, state: reported, never_started } => {
                let task = nth(state.tasks().filter(|(_, task)| task.is_active()), task)?;
                let status = Some(v1::TaskStatus { state: reported.into(), never_started, ..Default::default() });
                Op::ReportTask(v1::TaskReport { task_id: task.id.clone(), node_id: task.node_id.clone(), status })
            }
            Self::Inventory { node, volumes, is_stale, truncated } => inventory(state, node, &volumes, is_stale, truncated),
            Self::Edit { volume, node, state, move_to, bound } => {
                let move_to = move_to.map(id).unwrap_or_default();
                edit(v1::VolumeCopy { state: state.unwrap_or_default(), move_to, ..copy(volume, node) }, state.is_none(), bound)
            }
            Self::Adopt { volume, node } => adopt(state, copy(volume, node)),
            Self::DropPins => {
                let pin = |(service, slot, node): (ServiceId, u64, NodeId)| v1::SlotPin {
                    service_id: service.to_bytes().to_vec().into(),
                    slot,
                    node_id: node.to_bytes().to_vec().into(),
                };
                Op::EditVolumes(v1::EditVolumes { migrated_pins: state.all_pins().map(pin).collect(), ..Default::default() })
            }
        })
    }
}

fn service(state: &State, name: u8) -> Option<&v1::Service> {
    state.service(state.service_by_name(&format!("s{name}"))?)
}

fn nth<'a, K>(tasks: impl Iterator<Item = (K, &'a v1::Task)>, position: usize) -> Option<&'a v1::Task> {
    let tasks: Vec<&v1::Task> = tasks.map(|(_, task)| task).collect();
    Some(tasks[position.checked_rem(tasks.len())?])
}

fn spec(state: &State, name: u8, replicas: u64, mounts: &[Mount], secret: Option<u8>) -> v1::ServiceSpec {
    let mount = |(volume, is_external): &Mount| {
        let options = is_external.then(|| ("type".to_owned(), "nfs".to_owned())).into_iter().collect();
        let source = v1::mount::Source::Volume(v1::VolumeMount { name: VOLUMES[*volume].to_owned(), options, ..Default::default() });
        v1::Mount { target: format!("/{volume}"), source: Some(source), read_only: false }
    };
    let reference = |number: u8| {
        let data_version = state.secret(SecretId::from_bytes([number; 16])).map_or(1, |secret| secret.data_version);
        v1::SecretReference { name: format!("key{number}"), secret_id: id(number), data_version, ..Default::default() }
    };
    let container = Some(v1::CreateContainerRequest { mounts: mounts.iter().map(mount).collect(), ..Default::default() });
    let task = Some(v1::TaskSpec { container, secrets: secret.map(reference).into_iter().collect(), ..Default::default() });
    let allow_from = Some(v1::AllowList { entries: vec![format!("s{replicas}")] });
    let policy = (replicas > 0).then(|| v1::NetworkPolicy { allow_from, ..Default::default() });
    v1::ServiceSpec { name: format!("s{name}"), replicas: Some(replicas), task, policy, ..Default::default() }
}

fn update(old: &v1::Service, change: ServiceChange, spec: Option<v1::ServiceSpec>) -> Op {
    let (service_id, spec_version) = (old.id.clone(), old.spec_version);
    Op::UpdateService(v1::UpdateService { service_id, spec_version, change: change.into(), spec, status: None, keep_previous_spec: false })
}

fn put_secret(state: &State, number: u8) -> Op {
    let secret_id = SecretId::from_bytes([number; 16]);
    let new = || v1::Secret { id: id(number), name: format!("key{number}"), ..Default::default() };
    let listed =
        |(_, user): (_, &v1::Service)| v1::SetServiceStatus { service_id: user.id.clone(), spec_version: user.spec_version, status: None };
    Op::PutSecret(v1::PutSecret {
        secret: Some(state.secret(secret_id).cloned().unwrap_or_else(new)),
        data: Some(v1::SecretData { data: "text".into(), ..Default::default() }),
        updated_services: state.services_of_secret(secret_id).map(listed).collect(),
        skipped_services: Vec::new(),
    })
}

fn create_task(state: &State, service: &v1::Service, slot: u64, id: bytes::Bytes) -> Op {
    let newest = state.tasks_of_slot(ServiceId::from_slice(&service.id).unwrap(), Slot::Number(slot)).next_back();
    Op::CreateTask(v1::Task {
        id,
        service_id: service.id.clone(),
        spec_version: service.spec_version,
        slot,
        sequence: newest.map_or(0, |(_, task)| task.sequence) + 1,
        desired_state: TaskState::Running.into(),
        ..Default::default()
    })
}

fn assign(state: &State, task: &v1::Task, node: u8, is_stale: bool) -> Op {
    let template = state.template_of(task).unwrap();
    let mut volumes: Vec<v1::PlannedVolume> = Vec::new();
    for (_, volume) in template.task.iter().flat_map(v1::TaskSpec::named_volumes) {
        let foreign_copies = state.foreign_copies(&volume.name, &template.service_name) + u32::from(is_stale);
        if volumes.iter().all(|known| known.name != volume.name) {
            let (name, declared_external) = (volume.name.clone(), volume.is_external());
            volumes.push(v1::PlannedVolume { name, declared_external, foreign_copies, ..Default::default() });
        }
    }
    Op::AssignTask(v1::AssignTask {
        task_id: task.id.clone(),
        node_id: id(node),
        volumes: Some(v1::PlannedVolumes { volumes }),
        ..Default::default()
    })
}

fn inventory(state: &State, node: u8, volumes: &[Option<(i32, u64)>], is_stale: bool, truncated: bool) -> Op {
    let node_id = NodeId::from_bytes([node; 16]);
    let version = state.volume_inventory(node_id).map_or(0, |stored| stored.version) + u64::from(is_stale);
    let mut update = v1::UpdateVolumeInventory { node_id: id(node), version, is_last: true, truncated, ..Default::default() };
    for (name, volume) in VOLUMES.iter().map(ToString::to_string).zip(volumes) {
        match *volume {
            Some((content, created_ms)) => update.changed.push(v1::NodeVolume { name, created_ms, content, ..Default::default() }),
            None if state.reported_volume(&name, node_id).is_some() => update.removed.push(name),
            None => {}
        }
    }
    Op::UpdateVolumeInventory(update)
}

fn copy(volume: usize, node: u8) -> v1::VolumeCopy {
    v1::VolumeCopy { name: VOLUMES[volume].to_owned(), node_id: id(node), used: true, ..Default::default() }
}

fn edit(copy: v1::VolumeCopy, is_removed: bool, bound: Option<(u8, u64)>) -> Op {
    let claim = |(service, slot): (u8, u64)| v1::VolumeClaim {
        service: format!("s{service}"),
        slot,
        name: copy.name.clone(),
        node_id: copy.node_id.clone(),
        started: true,
        ..Default::default()
    };
    let mut edit = v1::EditVolumes { claims: bound.map(claim).into_iter().collect(), ..Default::default() };
    if is_removed { &mut edit.removed_copies } else { &mut edit.copies }.push(copy);
    Op::EditVolumes(edit)
}

fn adopt(state: &State, adopted: v1::VolumeCopy) -> Op {
    let mut edit = v1::EditVolumes::default();
    for (node, old) in state.volume_copies(&adopted.name).filter(|(_, old)| old.node_id != adopted.node_id) {
        edit.copies.push(v1::VolumeCopy { state: v1::VolumeCopyState::Obsolete.into(), ..old.clone() });
        let claims = state.claims_on(&adopted.name, Some(node));
        edit.claims.extend(claims.map(|claim| v1::VolumeClaim { node_id: adopted.node_id.clone(), ..claim.clone() }));
    }
    edit.copies.push(adopted);
    Op::EditVolumes(edit)
}
