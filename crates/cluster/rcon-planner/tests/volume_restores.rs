//! `volume restore`: which backup is read, which node gets it, and what the slots do then.

use rcon_planner::backups::restore::{Restore, Restorer};
use rcon_proto::{
    backups::RESTORING_LABEL,
    convert::id_bytes,
    repository::BACKUP_LABEL,
    v1::{self, BackupKind, RestoreVolumesRequest as Request, StoredBackup, VolumeContent},
};
use rcon_types::Failure;

use crate::harness::{Cluster, log::node_id, specs::*};

fn db(replicas: u64) -> Spec {
    web(replicas).volume("local")
}

/// Its slot writes to `data` and `wal`.
fn db_with_log() -> Spec {
    db(1).named_volume("wal", "local").container(|container| container.mounts.last_mut().unwrap().target = "/wal".into())
}

/// Its id is `NAME@TIME`.
fn backup(cluster: &Cluster, name: &str, slot: u64, taken_ms: u64) -> StoredBackup {
    StoredBackup {
        id: format!("{name}@{taken_ms}"),
        cluster_id: cluster.log.state.cluster_id().unwrap().to_string(),
        epoch: 1,
        name: name.into(),
        owner: format!("web.{slot}"),
        hostname: format!("h{slot}"),
        taken_ms,
        size_bytes: 1,
        ..Default::default()
    }
}

fn named(volume: &str) -> Request {
    Request { volume: volume.into(), ..Default::default() }
}

fn as_copy() -> Request {
    Request { new_name: "copy".into(), ..named("data") }
}

fn lost() -> Request {
    Request { lost: true, ..Default::default() }
}

fn plan(cluster: &Cluster, backups: &[StoredBackup], request: &Request) -> Result<(Vec<Restore>, Vec<Failure>), Failure> {
    Restorer { state: &cluster.log.state, request, backups, views: &[] }.plan()
}

/// The restores as `IDS TARGETS HOST`, and then the failures.
fn describe(cluster: &Cluster, backups: &[StoredBackup], request: &Request) -> Vec<String> {
    let (restores, failures) = plan(cluster, backups, request).unwrap_or_else(|failure| (Vec::new(), vec![failure]));
    let line = |Restore { node, task, .. }: &Restore| {
        let ids = Vec::from_iter(task.backups.iter().map(|backup| backup.id.as_str()));
        format!("{} {} h{}", ids.join(","), task.targets.join(","), number(*node))
    };
    restores.iter().map(line).chain(failures.iter().map(ToString::to_string)).collect()
}

fn number(node: rcon_types::NodeId) -> u16 {
    (1..10).find(|number| node_id(*number) == node).unwrap()
}

#[track_caller]
fn assert_refused(cluster: &Cluster, backups: &[StoredBackup], request: &Request, text: &str) {
    let lines = describe(cluster, backups, request);
    assert!(matches!(&lines[..], [only] if only.contains(text)), "{lines:?}");
}

fn restore_lost(cluster: &mut Cluster, backups: &[StoredBackup], content: VolumeContent) {
    for restore in plan(cluster, backups, &lost()).unwrap().0 {
        restore.task.targets.iter().for_each(|name| cluster.put_volume(number(restore.node), name, content));
        let decision = restore.adopt(&cluster.log.state).unwrap();
        cluster.carry_out(decision);
    }
    cluster.run(10);
}

#[test]
fn a_backup_is_chosen_by_time_or_id_and_a_new_volume_replaces_nothing() {
    let mut cluster = Cluster::running(2, db(1));
    let backups = [10, 20, 30].map(|taken_ms| backup(&cluster, "data", 1, taken_ms));
    assert_eq!(describe(&cluster, &backups, &as_copy()), ["data@30 copy h1"]);
    assert_eq!(describe(&cluster, &backups, &Request { at_ms: 29, node: "h2".into(), ..as_copy() }), ["data@20 copy h2"]);
    assert_eq!(describe(&cluster, &backups, &Request { backup_id: "data@1".into(), ..as_copy() }), ["data@10 copy h1"]);
    assert_refused(&cluster, &backups, &Request { at_ms: 9, ..as_copy() }, "no backup of `data` matches");
    cluster.put_volume(2, "copy", VolumeContent::Empty);
    assert_refused(&cluster, &backups, &as_copy(), "exists already");
}

#[test]
fn another_clusters_backup_is_used_only_for_a_named_volume_that_no_other_has() {
    let mut cluster = Cluster::running(2, db(1));
    let of = |id: &str, taken_ms| StoredBackup { cluster_id: id.into(), ..backup(&cluster, "data", 1, taken_ms) };
    let (own, first, second) = (backup(&cluster, "data", 1, 10), of("first", 20), of("second", 30));
    let rehearsal = StoredBackup { epoch: 2, ..backup(&cluster, "data", 1, 40) };
    assert_eq!(describe(&cluster, &[own, first.clone(), rehearsal], &as_copy()), ["data@10 copy h1"]);
    assert_refused(&cluster, &[first.clone(), second], &as_copy(), "web.1 of cluster first (data@20), web.1 of cluster second");
    let foreign = [first];
    assert_eq!(describe(&cluster, &foreign, &as_copy()), ["data@20 copy h1"]);
    cluster.remove_node(1);
    assert_refused(&cluster, &foreign, &lost(), "has no backup");
}

#[test]
fn each_replica_gets_its_own_backup_on_a_node_of_its_own() {
    let mut cluster = Cluster::with_copy_per_replica(3, db(3));
    let backups = [1, 2, 3].map(|slot| backup(&cluster, "data", slot, slot * 10));
    assert_refused(&cluster, &backups, &as_copy(), "--from OWNER");
    for from in ["web.2", "h2"] {
        assert_eq!(describe(&cluster, &backups, &Request { from: from.into(), ..as_copy() }), ["data@20 copy h2"]);
    }
    cluster.remove_node(2);
    cluster.remove_node(3);
    cluster.add_node(4);
    let lines = describe(&cluster, &backups, &lost());
    assert!(lines.len() == 2 && lines[0] == "data@20 data h4" && lines[1].contains("no node can take"), "{lines:?}");
    cluster.add_node(5);
    restore_lost(&mut cluster, &backups, VolumeContent::Data);
    assert_eq!(cluster.placement(), "1:h1 2:h4 3:h5");
}

#[test]
fn plain_volumes_are_replaced_together_and_only_while_no_task_uses_them() {
    let mut cluster = Cluster::running(1, db_with_log());
    let backups = [("data", 10), ("wal", 10), ("data", 20), ("wal", 20)].map(|(name, taken_ms)| backup(&cluster, name, 1, taken_ms));
    let request = Request { at_ms: 15, all: true, ..named("data") };
    assert_refused(&cluster, &backups, &named("data"), "add --all");
    assert_refused(&cluster, &backups, &request, "`rconctl service scale web=0`");
    cluster.update(db_with_log().with(|spec| spec.replicas = Some(0)));
    cluster.run(30);
    assert_eq!(describe(&cluster, &backups, &request), ["data@10,wal@10 data,wal h1"]);
}

#[test]
fn a_lost_slot_returns_on_one_node_that_suits_it_and_not_while_its_node_is_only_down() {
    let mut cluster = Cluster::running(3, db_with_log().constraint("node.hostname!=h2"));
    let backups = ["data", "wal"].map(|name| backup(&cluster, name, 1, 10));
    assert!(describe(&cluster, &backups, &lost()).is_empty());
    cluster.disconnect(1);
    assert_refused(&cluster, &backups, &lost(), "which is down");
    assert_refused(&cluster, &backups, &named("data"), "which is down");
    cluster.remove_node(1);
    assert_eq!(describe(&cluster, &backups, &lost()), ["data@10,wal@10 data,wal h3"]);
    restore_lost(&mut cluster, &backups, VolumeContent::Data);
    assert_eq!(cluster.placement(), "1:h3");
    assert!(describe(&cluster, &backups, &lost()).is_empty());
}

#[test]
fn the_host_with_the_lost_nodes_name_is_preferred() {
    let mut cluster = Cluster::running(3, db(1));
    cluster.remove_node(1);
    cluster.log.describe_node(3, |description| description.hostname = "h1".into());
    assert_eq!(describe(&cluster, &[backup(&cluster, "data", 1, 10)], &lost()), ["data@10 data h3"]);
}

#[test]
fn the_slot_of_a_volume_that_was_empty_starts_again() {
    let mut cluster = Cluster::running(2, db(1));
    let backups = [StoredBackup { size_bytes: 0, ..backup(&cluster, "data", 1, 10) }];
    cluster.remove_node(1);
    restore_lost(&mut cluster, &backups, VolumeContent::Empty);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn a_dump_becomes_another_volume_and_data_with_backups_off_is_named() {
    let mut cluster = Cluster::running(2, db(1));
    let dump = [StoredBackup { kind: BackupKind::Dump.into(), ..backup(&cluster, "data", 1, 10) }];
    assert_refused(&cluster, &dump, &named("data"), "--as NAME");
    cluster.remove_node(1);
    assert_eq!(describe(&cluster, &dump, &lost())[0], "data@10 data-dump h2");
    cluster.put_volume(2, "data-dump", VolumeContent::Data);
    assert_refused(&cluster, &dump, &lost(), "`rconctl volume forget --from h1 data`");
    cluster.update(db(1).with(|spec| spec.labels.extend([(BACKUP_LABEL.to_owned(), "off".to_owned())])));
    assert_refused(&cluster, &dump, &lost(), "has `backup: off`");
}

#[test]
fn a_standby_with_a_later_snapshot_is_promoted_instead() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.remove_node(1);
    let backups = [backup(&cluster, "data", 1, 10)];
    let plan = |recovery_point_ms| {
        let replication = Some(v1::ReplicationView { primary: "h1".into(), recovery_point_ms, ..Default::default() });
        let standby =
            v1::VolumeView { name: "data".into(), node_id: id_bytes(node_id(2)), is_standby: true, replication, ..Default::default() };
        Restorer { state: &cluster.log.state, request: &named("data"), backups: &backups, views: &[standby] }.plan()
    };
    assert!(plan(Some(11)).unwrap_err().to_string().contains("`rconctl volume promote data h2`"));
    assert_eq!([Some(9), None].map(|point_ms| plan(point_ms).unwrap().0.len()), [1, 1]);
}

#[test]
fn a_paused_node_gets_lost_data_only_during_the_restore_of_the_cluster() {
    let mut cluster = Cluster::running(2, db(1));
    let backups = [backup(&cluster, "data", 1, 10)];
    cluster.remove_node(1);
    cluster.set_availability(2, v1::Availability::Pause);
    assert_refused(&cluster, &backups, &lost(), "no node can take");
    cluster.label(2, RESTORING_LABEL, "");
    assert_eq!(describe(&cluster, &backups, &lost()), ["data@10 data h2"]);
}

#[test]
fn a_global_services_volume_that_is_younger_than_its_hosts_backup_is_restored_once() {
    let mut cluster = Cluster::running(1, global().volume("local"));
    let of_host = |taken_ms| [StoredBackup { owner: "web.h1".into(), ..backup(&cluster, "data", 1, taken_ms) }];
    let (earlier, later) = (of_host(10), of_host(cluster.log.now_ms));
    assert!(describe(&cluster, &later, &lost()).is_empty());
    assert_refused(&cluster, &earlier, &lost(), "service `web` uses `data`");
    cluster.put_volume(1, "data", VolumeContent::Data);
    assert!(describe(&cluster, &earlier, &lost()).is_empty());
}

#[test]
fn a_global_services_volume_of_a_host_without_a_namesake_is_named() {
    let cluster = Cluster::running(1, global().volume("local"));
    let backups = [1, 2].map(|host| StoredBackup { owner: format!("web.h{host}"), ..backup(&cluster, "data", host, 10) });
    let warnings = Restorer { state: &cluster.log.state, request: &lost(), backups: &backups, views: &[] }.warnings(&[]);
    assert!(matches!(&warnings[..], [only] if only.contains("restore data --from web.h2 --as NAME")), "{warnings:?}");
}
