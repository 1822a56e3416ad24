//! What the operations on services and tasks allocate, skip and refuse.

mod firewall;
mod fixed_addresses;
mod policy;
mod releases;
mod saved_stacks;
mod traffic;
mod verdicts;

use bytes::Bytes;
use rcon_proto::{
    Message, convert,
    services::INGRESS_NETWORK,
    v1::{self, ServiceChange, TaskState, op::Op},
};
use rcon_state::{Slot, SnapshotError, State};
use rcon_types::{FailureKind, NodeId, ServiceId, TaskId};

use crate::operations::{World, endpoint, id, network, node};

const NETWORK: u8 = 9;

/// Nodes 2 and 3 are ready and have 1,000 bytes of memory each; network 9 has five addresses.
fn world() -> World {
    let mut world = World::new();
    for number in [2, 3] {
        let mut node = node(number);
        node.set_state(v1::NodeState::Ready);
        node.description.as_mut().unwrap().resources = Some(v1::Resources { memory_bytes: 1_000, ..Default::default() });
        world.apply([Op::CreateNode(node)]).unwrap();
    }
    world.apply([Op::CreateNetwork(network(NETWORK, "backend", &["10.9.0.0/29"]))]).unwrap();
    world
}

fn spec(name: &str, change: impl FnOnce(&mut v1::TaskSpec, &mut Vec<v1::ServicePort>)) -> v1::ServiceSpec {
    let (mut task, mut ports) = (v1::TaskSpec { container: Some(Default::default()), ..Default::default() }, Vec::new());
    change(&mut task, &mut ports);
    let endpoint = Some(v1::EndpointSpec { ports, ..Default::default() });
    v1::ServiceSpec { name: name.to_owned(), task: Some(task), endpoint, ..Default::default() }
}

fn attach(task: &mut v1::TaskSpec, _: &mut Vec<v1::ServicePort>) {
    let network = rcon_types::NetworkId::from_bytes([NETWORK; 16]).to_string();
    task.container.as_mut().unwrap().networks.push(v1::NetworkAttachment { network, ..Default::default() });
}

fn port(published: u32, target: u32) -> v1::ServicePort {
    v1::ServicePort { protocol: "tcp".to_owned(), published, target, ..Default::default() }
}

fn create(number: u8, spec: v1::ServiceSpec) -> Op {
    Op::CreateService(v1::Service { id: id(number), spec: Some(spec), ..Default::default() })
}

fn assign(task: u8, node: u8) -> Op {
    Op::AssignTask(v1::AssignTask { task_id: id(task), node_id: id(node), ..Default::default() })
}

fn desire(task: u8, state: TaskState) -> Op {
    Op::SetDesiredState(v1::SetDesiredState { task_id: id(task), state: state.into() })
}

fn report(task: u8, node: u8, state: TaskState) -> Op {
    let status = Some(v1::TaskStatus { state: state.into(), ..Default::default() });
    Op::ReportTask(v1::TaskReport { task_id: id(task), node_id: id(node), status })
}

impl World {
    fn service(&self, number: u8) -> &v1::Service {
        self.state.service(ServiceId::from_bytes([number; 16])).unwrap()
    }

    fn task(&self, number: u8) -> Option<&v1::Task> {
        self.state.task(TaskId::from_bytes([number; 16]))
    }

    fn state_of(&self, task: u8) -> TaskState {
        self.task(task).unwrap().state()
    }

    fn change(&self, service: u8, change: ServiceChange, spec: Option<v1::ServiceSpec>) -> Op {
        let spec_version = self.service(service).spec_version;
        Op::UpdateService(v1::UpdateService {
            service_id: id(service),
            spec_version,
            change: change.into(),
            spec,
            status: None,
            keep_previous_spec: false,
        })
    }

    /// The next task of a slot of service 1.
    fn new_task(&self, number: u8, slot: u64) -> Op {
        let newest = self.state.tasks_of_slot(ServiceId::from_bytes([1; 16]), Slot::Number(slot)).next_back();
        Op::CreateTask(v1::Task {
            id: id(number),
            service_id: id(1),
            slot,
            sequence: newest.map_or(0, |(_, task)| task.sequence) + 1,
            spec_version: self.service(1).spec_version,
            desired_state: TaskState::Running.into(),
            ..Default::default()
        })
    }

    /// Applies operations, and checks that the indexes and a snapshot agree with the result.
    #[track_caller]
    fn run<const N: usize>(&mut self, ops: [Op; N]) {
        assert_eq!(self.apply(ops).unwrap(), [], "these operations record nothing in their outcome");
        assert!(self.state.has_consistent_indexes());
        let mut encoded = Vec::new();
        self.state.encode_snapshot(&mut encoded);
        assert_eq!(encoded, self.state.snapshot().encode_to_vec());
        assert_eq!(State::decode_snapshot(&encoded).unwrap().snapshot(), self.state.snapshot());
        let snapshot = v1::StateSnapshot::decode(Bytes::from(encoded)).unwrap();
        assert_eq!(State::from_snapshot(snapshot).unwrap().digest(), self.state.digest());
    }
}

#[test]
fn a_task_has_its_endpoint_from_its_assignment_to_its_end_and_serves_only_while_it_runs() {
    let mut world = world();
    let serving = |world: &World| world.state.endpoints().map(|(_, endpoint)| endpoint.serving).collect::<Vec<_>>();
    world.run([create(1, spec("web", attach))]);
    world.run([world.new_task(10, 1), assign(10, 2)]);
    assert_eq!(serving(&world), [false]);
    let endpoint = world.state.endpoints().next().unwrap().1.id.clone();
    assert_eq!(world.refuse(Op::RemoveEndpoint(endpoint)).kind, FailureKind::FailedPrecondition);
    world.run([report(10, 2, TaskState::Running)]);
    assert_eq!(serving(&world), [true]);
    world.run([desire(10, TaskState::Shutdown)]);
    assert_eq!((serving(&world), world.task(10).unwrap().withdrawn_revision), (vec![false], world.state.revision().0));
    world.run([Op::ReleaseTask(id(10))]);
    assert_eq!((serving(&world), world.state.withdrawn_tasks().count()), (vec![false], 0));
    world.run([report(10, 2, TaskState::Shutdown)]);
    assert!(serving(&world).is_empty());
}

#[test]
fn stale_operations_are_skipped_and_the_rest_of_their_batch_applies() {
    let mut world = world();
    world.run([create(1, spec("web", |_, _| {}))]);
    let (late, of_old_spec) = (world.new_task(11, 1), world.new_task(12, 2));
    world.run([world.new_task(10, 1), late, assign(10, 1), assign(10, 2), assign(10, 3), assign(11, 2)]);
    assert_eq!((world.task(10).unwrap().node(), world.task(11)), (Some(NodeId::from_bytes([2; 16])), None));
    world.run([
        world.change(1, ServiceChange::Rebalance, None),
        of_old_spec,
        report(10, 3, TaskState::Failed),
        report(99, 2, TaskState::Failed),
    ]);
    assert_eq!((world.state_of(10), world.task(12)), (TaskState::Assigned, None));
    world.run([report(10, 2, TaskState::Complete), report(10, 2, TaskState::Running), report(10, 2, TaskState::Failed)]);
    assert_eq!(world.state_of(10), TaskState::Complete);
}

#[test]
fn vips_and_tasks_share_a_subnet_and_its_exhaustion_shows_on_the_task() {
    let mut world = world();
    world.run([create(1, spec("web", attach))]);
    let vip = world.service(1).addresses[0].ipv4.clone();
    assert_eq!(
        world.refuse(Op::CreateEndpoint(v1::Endpoint { ipv4: vip.clone(), ..endpoint(50, NETWORK, 2, "c") })).kind,
        FailureKind::AlreadyExists
    );
    for slot in 1..=5 {
        world.run([world.new_task(10 + slot, slot.into()), assign(10 + slot, 2)]);
    }
    let status = world.task(15).unwrap().status.clone().unwrap();
    assert_eq!((status.state(), status.error.as_str()), (TaskState::Pending, "network `backend` has no free address"));
    world.run([report(11, 2, TaskState::Failed), assign(15, 2)]);
    assert_eq!((world.state_of(15), world.task(15).unwrap().status.as_ref().unwrap().error.len()), (TaskState::Assigned, 0));
    assert!(world.state.endpoints().all(|(_, endpoint)| endpoint.ipv4 != vip));
    world.run([world.change(1, ServiceChange::Update, Some(spec("web", attach)))]);
    assert_eq!(world.service(1).addresses[0].ipv4, vip);
    assert!(world.refuse(Op::RemoveNetwork(id(NETWORK))).message.contains("service `web`"));
}

#[test]
fn a_late_assignment_never_exceeds_a_nodes_resources() {
    let mut world = world();
    world.run([create(1, spec("web", |task, _| task.reservations = Some(v1::Resources { memory_bytes: 600, ..Default::default() })))]);
    world.run([world.new_task(10, 1), world.new_task(11, 2), assign(10, 2), assign(11, 2)]);
    assert_eq!([10, 11].map(|task| world.state_of(task)), [TaskState::Assigned, TaskState::Pending]);
}

#[test]
fn mesh_ports_are_unique_and_automatic_ones_survive_an_update() {
    let mut world = world();
    let published = |world: &World, service| world.service(service).ports.iter().map(|port| port.published).collect::<Vec<_>>();
    world.run([create(1, spec("web", |_, ports| ports.extend([port(30_000, 80), port(0, 443)])))]);
    assert_eq!(published(&world, 1), [30_000, 30_001]);
    assert!(world.state.network(INGRESS_NETWORK).is_some(), "its tasks have no other network");
    let taken = world.refuse(create(2, spec("other", |_, ports| ports.push(port(30_001, 80)))));
    assert_eq!(taken.message, "--publish: port 30001/tcp is in use by service `web`");
    world.run([create(2, spec("other", |_, ports| ports.push(v1::ServicePort { protocol: "udp".to_owned(), ..port(30_001, 53) })))]);
    world.run([world.change(1, ServiceChange::Update, Some(spec("web", |_, ports| ports.extend([port(0, 22), port(0, 443)]))))]);
    assert_eq!(published(&world, 1), [30_002, 30_001]);
}

#[test]
fn a_host_port_brings_the_ingress_network_to_internal_networks_unless_it_is_from_before_level_8() {
    let set_level = |world: &mut World, level| {
        let mut snapshot = world.state.snapshot();
        snapshot.cluster.as_mut().unwrap().feature_level = level;
        world.state = State::from_snapshot(snapshot).unwrap();
    };
    for (level, is_attached, has_ingress) in [(7, true, false), (8, false, false), (8, true, true)] {
        let mut world = World::new();
        set_level(&mut world, level);
        let mut internal = network(NETWORK, "backend", &["10.9.0.0/29"]);
        internal.spec.as_mut().unwrap().internal = true;
        let mut web = spec("web", |task, ports| {
            ports.push(v1::ServicePort { mode: v1::PublishMode::Host.into(), ..port(8080, 80) });
            if is_attached {
                attach(task, ports);
            }
        });
        world.apply([Op::CreateNetwork(internal), create(1, web.clone())]).unwrap();
        assert_eq!(world.state.network(INGRESS_NETWORK).is_some(), has_ingress, "level {level}");
        set_level(&mut world, 8);
        web.task.as_mut().unwrap().force_update = 1;
        world.run([world.change(1, ServiceChange::Update, Some(web))]);
        assert_eq!(world.state.network(INGRESS_NETWORK).is_some(), has_ingress, "an update after level {level}");
    }
}

#[test]
fn all_automatic_ports_are_allocated_in_order_and_survive_a_reordering() {
    let mut world = world();
    let automatic = |name: &str, targets: Vec<u32>| spec(name, |_, ports| ports.extend(targets.into_iter().map(|target| port(0, target))));
    let published = |world: &World, service| world.service(service).ports.iter().map(|port| port.published).collect::<Vec<_>>();
    for (number, count, first) in [(1, 1_024, 30_000), (2, 1_024, 31_024), (3, 720, 32_048)] {
        world.run([create(number, automatic(&format!("s{number}"), (1..=count).collect()))]);
        assert_eq!(published(&world, number), (first..first + count).collect::<Vec<_>>());
    }
    assert_eq!(world.refuse(create(4, automatic("s4", vec![1]))).message, "--publish: all ports from 30000 to 32767 are in use");
    world.run([world.change(2, ServiceChange::Update, Some(automatic("s2", (1..=1_024).rev().collect())))]);
    assert_eq!(published(&world, 2), (31_024..32_048).rev().collect::<Vec<_>>());
}

#[test]
fn a_rollback_finds_the_old_template_and_templates_go_with_their_last_reference() {
    let mut world = world();
    let templates = |world: &World| world.state.snapshot().templates.len();
    world.run([create(1, spec("web", |_, _| {}))]);
    world.run([world.new_task(10, 1), assign(10, 2)]);
    world.run([world.change(1, ServiceChange::Update, Some(spec("web", |task, _| task.force_update = 1)))]);
    assert_eq!(templates(&world), 2);
    world.run([world.change(1, ServiceChange::Rollback, None)]);
    assert_eq!((&world.service(1).template_id, templates(&world)), (&world.task(10).unwrap().template_id, 1));
    assert_eq!(world.service(1).previous_spec.as_ref().unwrap().task.as_ref().unwrap().force_update, 1);
    world.run([Op::RemoveService(id(1))]);
    assert_eq!((world.task(10).unwrap().desired_state(), templates(&world)), (TaskState::Remove, 1));
    world.run([report(10, 2, TaskState::Shutdown)]);
    assert_eq!((world.task(10), templates(&world)), (None, 0));
}

#[test]
fn an_automatic_rollback_that_cannot_be_made_pauses_instead_of_failing_its_batch() {
    let mut world = world();
    world.run([create(1, spec("web", |_, ports| ports.push(port(8080, 80))))]);
    world.run([world.change(1, ServiceChange::Update, Some(spec("web", |_, _| {})))]);
    world.run([create(2, spec("other", |_, ports| ports.push(port(8080, 80))))]);
    world.run([world.change(1, ServiceChange::AutomaticRollback, None)]);
    let update = world.service(1).status.clone().unwrap().update.unwrap();
    assert_eq!((update.state(), world.service(1).ports.len()), (v1::UpdateState::RollbackPaused, 0));
}

#[test]
fn a_slot_keeps_five_tasks() {
    let mut world = world();
    world.run([create(1, spec("web", |_, _| {}))]);
    for task in 10..18 {
        world.run([world.new_task(task, 1), assign(task, 2), report(task, 2, TaskState::Failed)]);
    }
    assert_eq!(world.state.tasks().map(|(_, task)| task.id[0]).collect::<Vec<_>>(), [13, 14, 15, 16, 17]);
}

#[test]
fn a_slot_with_a_local_volume_stays_on_its_node_also_after_scaling_down() {
    let mut world = world();
    // Pins are what a cluster has below the feature level of claims.
    let mut snapshot = world.state.snapshot();
    snapshot.cluster.as_mut().unwrap().feature_level = 5;
    world.state = State::from_snapshot(snapshot).unwrap();
    let source = Some(v1::mount::Source::Volume(v1::VolumeMount { name: "data".to_owned(), ..Default::default() }));
    world.run([create(1, spec("db", |task, _| task.container.as_mut().unwrap().mounts.push(v1::Mount { source, ..Default::default() })))]);
    // A rejected task has left no data.
    world.run([world.new_task(10, 1), assign(10, 3), report(10, 3, TaskState::Rejected), desire(10, TaskState::Remove)]);
    world.run([world.new_task(11, 1), assign(11, 2), report(11, 2, TaskState::Running)]);
    world.run([desire(11, TaskState::Remove), report(11, 2, TaskState::Shutdown)]);
    world.run([world.new_task(12, 1), assign(12, 3)]);
    assert_eq!(world.state_of(12), TaskState::Pending);
    let node_id = convert::id_bytes(NodeId::from_bytes([3; 16]));
    world.run([Op::PinSlot(v1::SlotPin { service_id: id(1), slot: 1, node_id }), assign(12, 3)]);
    assert_eq!(world.state_of(12), TaskState::Assigned);
}

#[test]
fn the_tasks_of_a_removed_node_are_orphaned_and_free_their_addresses() {
    let mut world = world();
    world.run([create(1, spec("web", attach))]);
    world.run([world.new_task(10, 1), assign(10, 2), report(10, 2, TaskState::Running)]);
    world.apply([Op::RemoveNode(id(2))]).unwrap();
    assert_eq!((world.state_of(10), world.state.endpoints().count()), (TaskState::Orphaned, 0));
    assert!(world.state.has_consistent_indexes());
}

#[test]
fn a_late_assignment_is_skipped_for_a_taken_host_port_or_a_full_node_but_not_for_the_task_it_replaces() {
    type Limit = fn(&mut v1::TaskSpec, &mut Vec<v1::ServicePort>);
    let limits: [Limit; 2] = [
        |_, ports| ports.push(v1::ServicePort { mode: v1::PublishMode::Host.into(), ..port(80, 80) }),
        |task, _| task.placement = Some(v1::Placement { max_replicas_per_node: 1, ..Default::default() }),
    ];
    for limit in limits {
        let mut world = world();
        world.run([create(1, spec("web", limit))]);
        world.run([world.new_task(10, 1), world.new_task(11, 2), assign(10, 2), assign(11, 2)]);
        assert_eq!([10, 11].map(|task| world.state_of(task)), [TaskState::Assigned, TaskState::Pending]);
        let Op::CreateTask(replacement) = world.new_task(12, 1) else { unreachable!() };
        world.run([Op::CreateTask(v1::Task { desired_state: TaskState::Ready.into(), ..replacement }), assign(12, 2), assign(11, 3)]);
        assert_eq!([11, 12].map(|task| world.state_of(task)), [TaskState::Assigned; 2]);
    }
}

#[test]
fn a_truncated_damaged_or_reordered_snapshot_decodes_as_the_whole_message_does() {
    let mut snapshot = world().state.snapshot();
    let bytes = snapshot.encode_to_vec();
    let first = v1::StateSnapshot { recent: vec![snapshot.recent.remove(0)], ..Default::default() };
    let reordered = [first.encode_to_vec(), snapshot.encode_to_vec()].concat();
    assert_eq!(State::decode_snapshot(&reordered).unwrap().snapshot().encode_to_vec(), bytes);
    for position in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[position] ^= 1 << (position % 8);
        for input in [&bytes[..position], &damaged] {
            let whole = v1::StateSnapshot::decode(input).ok().and_then(|snapshot| State::from_snapshot(snapshot).ok());
            assert_eq!(State::decode_snapshot(input).ok().map(|state| state.snapshot()), whole.map(|state| state.snapshot()), "{position}");
        }
    }
}

#[test]
fn a_snapshot_of_a_newer_release_is_not_called_damaged() {
    let mut snapshot = world().state.snapshot();
    snapshot.cluster.as_mut().unwrap().feature_level = u32::MAX;
    snapshot.recent[0].id.clear();
    assert!(matches!(State::decode_snapshot(&snapshot.encode_to_vec()), Err(SnapshotError::FeatureLevel { .. })));
}
