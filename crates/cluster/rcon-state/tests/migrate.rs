//! What is written before the migration, when the migration runs, and which nodes are too old.

use rcon_proto::{
    format::{CURRENT, PREVIOUS},
    v1::{self, ServiceChange, op::Op},
};
use rcon_state::{State, migrate};
use rcon_types::NodeId;

use crate::operations::{World, endpoint, id, network, node};

/// The managers h1 and h2 and the worker h3, all of one format. Network 8 is encrypted, and network 9 is not.
fn world(format: u32) -> World {
    let mut world = World::new();
    let mut encrypted = network(8, "encrypted", &[]);
    encrypted.spec.as_mut().unwrap().set_encrypted(true);
    let worker = v1::Node { role: v1::Role::Worker.into(), ..node(3) };
    let networks = [encrypted, network(9, "plain", &[])].map(Op::CreateNetwork);
    world.apply([node(2), worker].map(Op::CreateNode).into_iter().chain(networks)).unwrap();
    let mut snapshot = world.state.snapshot();
    let cluster = snapshot.cluster.as_mut().unwrap();
    (cluster.feature_level, cluster.unlock_key, cluster.backups) = (format, vec![1; 32].into(), Some(Default::default()));
    snapshot.nodes.iter_mut().for_each(|node| node.description.as_mut().unwrap().feature_level = format);
    world.state = State::from_snapshot(snapshot).unwrap();
    world
}

fn description(number: u8, feature_level: u32) -> v1::NodeDescription {
    v1::NodeDescription { feature_level, ..node(number).description.unwrap() }
}

fn describe(number: u8, description: v1::NodeDescription) -> Op {
    Op::DescribeNode(v1::DescribeNode { node_id: id(number), description: Some(description) })
}

fn txn(ops: impl IntoIterator<Item = Op>) -> v1::Txn {
    v1::Txn { ops: ops.into_iter().map(|op| v1::Op { op: Some(op) }).collect(), ..Default::default() }
}

fn put_cluster(state: &State, change: impl FnOnce(&mut v1::Cluster)) -> Op {
    let mut cluster = state.cluster().unwrap().clone();
    change(&mut cluster);
    Op::PutCluster(cluster)
}

fn update(change: ServiceChange) -> Op {
    Op::UpdateService(v1::UpdateService { change: change.into(), ..Default::default() })
}

fn encrypt(network: u8, mtu: u32, keep_plain: bool) -> Op {
    Op::EncryptNetwork(v1::EncryptNetwork { network_id: id(network), mtu, keep_plain, ..Default::default() })
}

fn stored(state: &State, number: u8) -> &v1::Node {
    state.node(NodeId::from_bytes([number; 16])).unwrap()
}

#[test]
fn the_previous_format_admits_what_keeps_the_cluster_running() {
    let (state, older) = (world(PREVIOUS).state, world(PREVIOUS - 1).state);
    let ops = |state: &State| {
        [
            Op::CreateTask(Default::default()),
            Op::ReportTask(Default::default()),
            Op::EditVolumes(Default::default()),
            Op::CreateEndpoint(endpoint(1, 9, 1, "a")),
            Op::CreateNode(node(4)),
            Op::PutCertificate(Default::default()),
            Op::PutAlerting(v1::Alerting { alert_error: "refused".to_owned(), ..Default::default() }),
            update(ServiceChange::AutomaticRollback),
            encrypt(8, 0, false),
            put_cluster(state, |cluster| cluster.key_generation += 1),
            put_cluster(state, |cluster| cluster.unlock_key = vec![2; 32].into()),
            put_cluster(state, |cluster| (cluster.ca_key_pkcs8, cluster.certificate_life_s) = (id(1), 3_600)),
            put_cluster(state, |cluster| cluster.backup_status = Some(Default::default())),
            put_cluster(state, |cluster| cluster.backups.as_mut().unwrap().request = 9),
        ]
    };
    for (op, in_older) in ops(&state).into_iter().zip(ops(&older)) {
        assert!(migrate::admits(&state, &txn([op.clone()])), "{op:?}");
        assert!(!migrate::admits(&older, &txn([in_older])), "{op:?}");
    }
    assert!(migrate::admits(&state, &txn([Op::PutSecret(Default::default()), Op::PutCertificate(Default::default())])));
}

#[test]
fn specifications_and_settings_need_the_current_format() {
    let (state, current) = (world(PREVIOUS).state, world(CURRENT).state);
    for op in [
        Op::CreateService(Default::default()),
        update(ServiceChange::Update),
        update(ServiceChange::Rollback),
        Op::RemoveService(id(1)),
        Op::SaveStack(Default::default()),
        Op::BeginRelease(Default::default()),
        Op::StageRelease(Default::default()),
        Op::CommitRelease(Default::default()),
        Op::SetReleaseVerdict(Default::default()),
        Op::SetServiceVerdict(Default::default()),
        Op::PutSecret(Default::default()),
        Op::CreateNetwork(network(7, "new", &[])),
        Op::PutAlerting(v1::Alerting { delay_ms: 1, ..Default::default() }),
        encrypt(9, 0, false),
        encrypt(8, 1_300, false),
        encrypt(8, 0, true),
        put_cluster(&state, |_| ()),
        put_cluster(&state, |cluster| cluster.encrypt_overlays = true),
        put_cluster(&state, |cluster| cluster.certificate_life_s = 3_600),
        put_cluster(&state, |cluster| cluster.unlock_key.clear()),
        put_cluster(&state, |cluster| cluster.backups = None),
        put_cluster(&state, |cluster| (cluster.epoch, cluster.relay_port) = (2, 443)),
        put_cluster(&state, |cluster| (cluster.feature_level, cluster.relay_port) = (CURRENT, 443)),
    ] {
        let txn = txn([Op::CreateTask(Default::default()), op]);
        assert!(!migrate::admits(&state, &txn) && migrate::admits(&current, &txn), "{txn:?}");
    }
}

#[test]
fn every_earlier_format_is_migrated_when_its_last_manager_is_upgraded_or_demoted() {
    for format in 1..CURRENT {
        let mut world = world(format);
        let write = |world: &mut World, op: Op| {
            assert!(migrate::admits(&world.state, &txn([op.clone()])), "format {format}: {op:?}");
            world.apply([op]).unwrap();
        };
        assert_eq!(migrate::is_plannable(&world.state), format == PREVIOUS);
        let epoch = put_cluster(&world.state, |cluster| cluster.epoch += 1);
        write(&mut world, epoch);
        write(&mut world, describe(1, description(1, CURRENT + 1)));
        assert_eq!((migrate::managers_left(&world.state), migrate::next(&world.state)), (vec!["h2".to_owned()], None));
        assert!(migrate::encrypts_overlays(&world.state) && !migrate::is_outdated(&world.state, stored(&world.state, 3)));

        write(&mut world, Op::UpdateNodeSpec(v1::Node { role: v1::Role::Worker.into(), ..node(2) }));
        let next = migrate::next(&world.state).unwrap();
        write(&mut world, Op::PutCluster(next));
        assert!(migrate::is_current(&world.state) && migrate::next(&world.state).is_none());
        assert!(world.state.cluster().unwrap().encrypt_overlays);
        assert_eq!([1, 3].map(|number| migrate::is_outdated(&world.state, stored(&world.state, number))), [false, true]);

        let declined = put_cluster(&world.state, |cluster| cluster.encrypt_overlays = false);
        write(&mut world, declined);
        assert!(!migrate::encrypts_overlays(&world.state));
    }
}

#[test]
fn a_format_before_the_previous_one_stores_only_the_version_of_a_description_and_only_once() {
    let whole = v1::NodeDescription { behind_nat: true, ..description(1, CURRENT) };
    let restricted = |state: &State| {
        let mut txn = txn([describe(1, whole.clone())]);
        migrate::restrict(state, &mut txn);
        txn.ops.remove(0).op.unwrap()
    };
    assert_eq!(restricted(&world(PREVIOUS).state), describe(1, whole.clone()));
    let mut older = world(1);
    let op = restricted(&older.state);
    assert_eq!(op, describe(1, description(1, CURRENT)));
    older.apply([op]).unwrap();
    assert!(!migrate::admits(&older.state, &txn([describe(1, whole.clone())])));
}

#[test]
fn a_node_of_the_previous_format_keeps_its_session_but_joins_only_before_the_migration() {
    let (previous, current) = (world(PREVIOUS).state, world(CURRENT).state);
    let passes = |format| {
        let description = description(4, format);
        [migrate::check_session(&description), migrate::check_join(&previous, &description), migrate::check_join(&current, &description)]
            .map(|checked| checked.is_ok())
    };
    assert_eq!([PREVIOUS - 1, PREVIOUS, CURRENT, CURRENT + 1].map(passes), [[false; 3], [true, true, false], [true; 3], [true; 3]]);
    assert!(migrate::check_session(&description(4, 1)).unwrap_err().hint.unwrap().contains("upgrade rcon on h4"));
}
