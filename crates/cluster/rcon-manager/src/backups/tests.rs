use rcon_backup::PrivateKey;
use rcon_proto::backups::INTERVAL_MS;
use rcon_types::Role;

use super::{plan::Changes, *};
use crate::{
    fixture::{Fixture, description},
    limits::{BACKUP_DELAY_MS, BACKUP_RETRY_MS},
};

const START: u64 = 100 * INTERVAL_MS;

/// A manager and three workers, with backups just turned on.
fn four_nodes() -> (Fixture, [NodeId; 4]) {
    let mut fixture = Fixture::new();
    let nodes = [1, 2, 3, 4].map(|number| if number == 1 { fixture.founded.node_id } else { fixture.add_node(number, Role::Worker) });
    nodes.iter().for_each(|node| fixture.set_state(*node, v1::NodeState::Ready));
    assert_eq!(due_soon(&fixture, START), None);
    let mut cluster = fixture.state.cluster().unwrap().clone();
    let asked = v1::UpdateClusterRequest { backup_keys: Some(PrivateKey::generate().for_managers()), ..Default::default() };
    settings::update(&fixture.state, &mut cluster, &asked, START).unwrap();
    fixture.apply(vec![v1::op::Op::PutCluster(cluster)]);
    (fixture, nodes)
}

fn record(fixture: &mut Fixture, nodes: &[NodeId], now_ms: u64) -> v1::BackupStatus {
    let mut attempt = Attempt::new(&fixture.state, Reason::Change, now_ms);
    attempt.node_ids = nodes.iter().copied().map(convert::id_bytes).collect();
    let status = attempt.status(&fixture.state);
    let cluster = v1::Cluster { backup_status: Some(status.clone()), ..fixture.state.cluster().unwrap().clone() };
    fixture.apply(vec![v1::op::Op::PutCluster(cluster)]);
    status
}

/// What a new leader decides at `now_ms`, or after the delay for changes.
fn due_soon(fixture: &Fixture, now_ms: u64) -> Option<Reason> {
    let mut changes = Changes::default();
    changes.due(&fixture.state, now_ms).or_else(|| changes.due(&fixture.state, now_ms + 2 * BACKUP_DELAY_MS))
}

#[test]
fn a_backup_is_due_at_once_and_every_twelve_hours_whatever_came_between() {
    let (mut fixture, nodes) = four_nodes();
    assert_eq!(due_soon(&fixture, START), Some(Reason::Requested));
    record(&mut fixture, &nodes[..3], START);
    record(&mut fixture, &nodes[..3], START + INTERVAL_MS / 2);
    let due = [START + INTERVAL_MS - 60_000, START + INTERVAL_MS, 0].map(|now_ms| due_soon(&fixture, now_ms));
    assert_eq!(due, [None, Some(Reason::Scheduled), Some(Reason::Scheduled)]);
}

#[test]
fn a_deploy_or_a_lost_copy_makes_a_backup_due_and_a_task_does_not() {
    let (mut fixture, nodes) = four_nodes();
    record(&mut fixture, &nodes[..3], START);
    let service = fixture.add_service("web", &[], None);
    assert_eq!(Changes::default().due(&fixture.state, START), None, "the rest of the deploy is waited for");
    assert_eq!(due_soon(&fixture, START), Some(Reason::Change));
    record(&mut fixture, &nodes[..3], START);
    fixture.run_task(service, 1, nodes[0]);
    assert_eq!(due_soon(&fixture, START), None);
    fixture.set_state(nodes[1], v1::NodeState::Down);
    assert_eq!(due_soon(&fixture, START), Some(Reason::Change));
}

#[test]
fn a_failed_backup_keeps_the_record_of_the_last_and_is_retried_after_a_pause() {
    let (mut fixture, nodes) = four_nodes();
    for (stored, now_ms) in [(2, START), (0, START + 1)] {
        let status = record(&mut fixture, &nodes[..stored], now_ms);
        assert!(status.error.contains(&format!("{stored} of 3")), "{status:?}");
        assert_eq!((status.created_ms, status.node_ids.len()), (START, 2));
        assert_eq!([now_ms, now_ms + BACKUP_RETRY_MS].map(|now_ms| due_soon(&fixture, now_ms)), [None, Some(Reason::Change)]);
    }
}

#[test]
fn the_error_of_a_backup_ends_once_the_nodes_that_missed_it_are_down() {
    let (mut fixture, nodes) = four_nodes();
    assert!(record(&mut fixture, &nodes[..2], START).error.contains("2 of 3"));
    nodes[2..].iter().for_each(|node| fixture.set_state(*node, v1::NodeState::Down));
    assert_eq!(due_soon(&fixture, START + BACKUP_RETRY_MS), Some(Reason::Change));
    assert_eq!(record(&mut fixture, &nodes[..2], START + BACKUP_RETRY_MS).error, "");
    assert_eq!(due_soon(&fixture, START + 2 * BACKUP_RETRY_MS), None);
}

#[test]
fn backups_go_to_managers_first_and_behind_nat_last() {
    let (mut fixture, nodes) = four_nodes();
    let manager = fixture.add_manager(5);
    fixture.set_state(manager, v1::NodeState::Ready);
    let description = Some(v1::NodeDescription { behind_nat: true, ..description(2) });
    fixture.apply(vec![v1::op::Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(nodes[1]), description })]);
    let chosen: Vec<NodeId> = plan::candidates(&fixture.state, manager).into_iter().map(|(node, _)| node).collect();
    assert_eq!(chosen, [manager, nodes[0], nodes[2], nodes[3], nodes[1]]);
}

#[test]
fn a_new_registry_login_makes_a_backup_due() {
    let (mut fixture, nodes) = four_nodes();
    let service = fixture.add_service("web", &[], None);
    record(&mut fixture, &nodes[..3], START);
    let container = fixture.state.service(service).and_then(|service| service.spec.clone()?.task?.container).unwrap();
    let image = rcon_types::registry::ImageParts::of(&container.image);
    fixture.apply(vec![v1::op::Op::PutRegistryLogin(v1::RegistryLogin {
        host: image.host.into(),
        repository: image.repository.into(),
        service_id: convert::id_bytes(service),
        user: "deploy".to_owned(),
        secret: "rotated".to_owned(),
    })]);
    assert_eq!(due_soon(&fixture, START), Some(Reason::Change));
}

#[test]
fn after_a_recovery_a_node_is_owed_a_backup_only_once_it_has_reported() {
    let (mut fixture, nodes) = four_nodes();
    let report = |fixture: &mut Fixture, node: NodeId| {
        let update = v1::UpdateVolumeInventory { node_id: convert::id_bytes(node), is_last: true, ..Default::default() };
        fixture.apply(vec![v1::op::Op::UpdateVolumeInventory(update)]);
    };
    report(&mut fixture, nodes[3]);
    fixture.state = crate::recovery::alone(&fixture.state, nodes[0], "192.168.0.1:2377", crate::fixture::now()).unwrap();
    report(&mut fixture, nodes[0]);
    assert_eq!(plan::candidates(&fixture.state, nodes[0]).len(), 1);
    assert_eq!(record(&mut fixture, &nodes[..1], START).error, "");
    assert_eq!(due_soon(&fixture, START), None);
    report(&mut fixture, nodes[1]);
    assert_eq!(due_soon(&fixture, START), Some(Reason::Change));
    assert!(record(&mut fixture, &nodes[..1], START).error.contains("1 of 2"));
}
