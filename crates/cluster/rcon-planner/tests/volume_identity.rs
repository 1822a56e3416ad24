//! A copy is recognised by its id, and an empty volume is neither taken for it nor in the way.

use rcon_planner::volumes::{only_copies, services_needing};
use rcon_proto::v1::{self, VolumeContent};
use rcon_state::Claimed;

use crate::{
    harness::{Cluster, log::node_id, specs::*, upgrade::WITHOUT_IDS},
    volumes::{assert_pending, crowd},
};

fn db(replicas: u64) -> Spec {
    web(replicas).volume("local")
}

fn with_mount(spec: Spec, edit: impl FnOnce(&mut v1::VolumeMount)) -> Spec {
    spec.container(|container| {
        let Some(v1::mount::Source::Volume(volume)) = &mut container.mounts[0].source else { unreachable!() };
        edit(volume);
    })
}

fn bound() -> Spec {
    with_mount(db(1), |volume| volume.options = [("o".into(), "bind".into()), ("device".into(), "/srv".into())].into())
}

fn labelled(spec: Spec, label: &str) -> Spec {
    with_mount(spec, |volume| volume.labels = [(label.into(), "true".into())].into())
}

fn volume(cluster: &mut Cluster, node: u16) -> &mut v1::NodeVolume {
    cluster.disks.get_mut(&node).unwrap().get_mut("data").unwrap()
}

fn stopped(nodes: u16) -> Cluster {
    let mut cluster = Cluster::running(nodes, db(1));
    cluster.update(db(0));
    cluster.run(5);
    cluster
}

#[test]
fn a_clone_with_the_id_of_a_copy_needs_an_adopt_which_issues_another_id() {
    for (hostname, is_original_up) in [("h1", true), ("h2", true), ("h2", false)] {
        let mut cluster = Cluster::running(1, db(1));
        if !is_original_up {
            cluster.disconnect(1);
        }
        cluster.disks.insert(2, cluster.disks[&1].clone());
        cluster.add_node(2);
        cluster.log.describe_node(2, |node| node.hostname = hostname.into());
        assert!(cluster.run(5).is_empty());
        cluster.remove_node(1);
        assert_pending(&mut cluster, "use the copy on node");
        cluster.adopt("data", 2, "").unwrap();
        assert_eq!(cluster.run(5), ["1 up 1 v1"]);
        assert_ne!(cluster.disks[&1]["data"].copy_id, cluster.disks[&2]["data"].copy_id);
    }
}

#[test]
fn a_volume_with_the_host_name_and_the_creation_time_of_a_copy_is_not_that_copy() {
    for content in [VolumeContent::Empty, VolumeContent::Data] {
        let mut cluster = Cluster::running(2, db(1));
        cluster.log.describe_node(2, |node| node.hostname = "h1".into());
        let twin = v1::NodeVolume { copy_id: 0, content: content.into(), ..cluster.disks[&1]["data"].clone() };
        cluster.disks.insert(2, [("data".to_owned(), twin)].into());
        cluster.run(1);
        cluster.remove_node(1);
        assert_pending(&mut cluster, "which was removed");
    }
}

#[test]
fn an_emptied_copy_is_missing_until_it_is_forgotten_and_then_its_directory_is_used_again() {
    for content in [VolumeContent::Empty, VolumeContent::InUse, VolumeContent::Unused, VolumeContent::Lost] {
        let mut cluster = stopped(1);
        volume(&mut cluster, 1).set_content(content);
        cluster.update(db(1));
        assert_pending(&mut cluster, "volume `data` is missing on node h1");
        assert!(cluster.adopt("data", 1, "").unwrap_err().message.contains("has no data"));
        cluster.forget("data", "", "").unwrap();
        cluster.run(5);
        assert_eq!(cluster.nodes_of("web"), [1], "{content:?}");
    }
}

#[test]
fn files_that_no_import_has_put_in_the_place_of_a_copy_need_an_adopt() {
    let mut cluster = stopped(1);
    cluster.put_volume(1, "data", VolumeContent::Empty);
    volume(&mut cluster, 1).set_content(VolumeContent::Data);
    cluster.update(db(1));
    assert_pending(&mut cluster, "use the copy on node h1 with `rconctl volume adopt data h1`");
    cluster.adopt("data", 1, "").unwrap();
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
}

#[test]
fn empty_volumes_that_a_container_holds_are_not_in_the_way_and_not_recommended() {
    let mut cluster = Cluster::new(3);
    (1..=3).for_each(|node| cluster.put_volume(node, "data", VolumeContent::InUse));
    cluster.create(db(1));
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
    let moved = cluster.begin_move("data", 2).unwrap();
    cluster.end_move(&moved, false).unwrap();
    cluster.disconnect(1);
    assert_pending(&mut cluster, "restore a backup with `rconctl volume import --node h2");
    assert!(cluster.adopt("data", 3, "").unwrap_err().message.contains("has no data"));
}

#[test]
fn an_external_volume_that_no_node_has_holds_the_task_back() {
    for spec in [db(1), global().volume("local").constraint("node.hostname==h2")] {
        let mut cluster = Cluster::running(2, spec.with(|spec| spec.required_volumes.push("data".into())));
        assert_pending(&mut cluster, "volume `data` is external, and no node has it");
        let said = rcon_planner::volumes::warnings(&cluster.log.state, None, cluster.service().spec.as_ref().unwrap());
        assert!(said[0].contains("no node has the external volume `data`"), "{said:?}");
        cluster.put_volume(2, "data", VolumeContent::Empty);
        cluster.run(5);
        assert_eq!(cluster.nodes_of("web"), [2]);
    }
}

#[test]
fn a_bound_directory_ties_its_slot_and_has_one_writer_also_if_it_is_older_than_the_upgrade() {
    let spec = bound().start_first();
    for is_older in [true, false] {
        let mut cluster = Cluster::running(2, spec.clone());
        (1..=2).for_each(|node| cluster.put_volume(node, "data", VolumeContent::Data));
        if is_older {
            cluster.store_as(WITHOUT_IDS);
            cluster.log.edit_stored(|snapshot| {
                let volumes = snapshot.volumes.as_mut().unwrap();
                (volumes.copies, volumes.claims) = (Vec::new(), Vec::new());
                snapshot.tasks.iter_mut().for_each(|task| task.volumes.clear());
            });
            cluster.upgrade();
        }
        crowd(&mut cluster, 1);
        cluster.update(spec.clone().image("v2"));
        assert_eq!(cluster.run(10), ["1 down 1 v1", "2 up 1 v2"]);
        assert_eq!(cluster.copies(), ["data h1 web.1"]);
    }
}

#[test]
fn a_stored_copy_gets_its_id_without_a_restart_once_its_node_can_store_it() {
    let mut cluster = Cluster::running(1, db(1));
    cluster.store_as(WITHOUT_IDS);
    let copy = |cluster: &Cluster| cluster.log.state.volume_copy("data", node_id(1)).unwrap().clone();
    assert_eq!((copy(&cluster).id, copy(&cluster).had_files), (0, false));
    cluster.log.migrate();
    assert!(cluster.run(5).is_empty());
    let issued = copy(&cluster);
    assert!(issued.id != 0 && issued.had_files && issued.stored_id == 0, "{issued:?}");
    cluster.log.upgrade_node(1);
    assert!(cluster.run(5).is_empty());
    assert_eq!([copy(&cluster).stored_id, cluster.disks[&1]["data"].copy_id], [issued.id; 2]);
}

#[test]
fn the_later_claim_is_that_of_the_later_entry_whatever_the_clock_says() {
    let mut cluster = stopped(1);
    cluster.log.now_ms -= 60_000;
    cluster.log.change_leader();
    cluster.create(db(1).named("other"));
    cluster.run(5);
    let [first, second] = ["web", "other"].map(|service| cluster.log.state.volume_claim(service, 1, "data").unwrap());
    assert!(second.claimed_ms < first.claimed_ms && second.is_later_than(first));
}

#[test]
fn a_service_needs_its_copy_and_a_restored_backup_but_not_what_was_given_up() {
    let mut cluster = stopped(2);
    let needed = |cluster: &Cluster| [1, 2].map(|node| services_needing(&cluster.log.state, "data", node_id(node)).concat());
    let only = |cluster: &Cluster| [1, 2].map(|node| only_copies(&cluster.log.state, node_id(node)).len());
    cluster.put_volume(2, "data", VolumeContent::Data);
    assert_eq!(needed(&cluster), ["web", "web"]);
    assert_eq!(only(&cluster), [1, 0]);
    cluster.adopt("data", 2, "").unwrap();
    assert_eq!(needed(&cluster), ["", "web"]);
    assert_eq!(only(&cluster), [0, 1]);
    cluster.disconnect(2);
    assert_eq!(needed(&cluster), ["web", "web"], "the obsolete copy may have the last files");
    cluster.remove_service("web");
    assert_eq!(needed(&cluster), ["", ""]);
    cluster.create(web(0).named_volume("db-{{.Task.Slot}}", ""));
    assert_eq!(services_needing(&cluster.log.state, "db-12", node_id(1)), ["web"]);
}

#[test]
fn a_global_service_needs_the_volume_that_a_rollback_would_mount() {
    let mut cluster = Cluster::running(1, global().volume(""));
    cluster.update(global().named_volume("other", ""));
    cluster.run(10);
    assert_eq!(services_needing(&cluster.log.state, "data", node_id(1)), ["web"]);
}

#[test]
fn a_label_lets_a_service_empty_its_volume_for_good() {
    let mut cluster = stopped(1);
    volume(&mut cluster, 1).set_content(VolumeContent::Lost);
    cluster.update(db(1));
    assert_pending(&mut cluster, "`rcon.may-be-empty=true`");
    for spec in [labelled(db(1), "rcon.may-be-empty"), db(1)] {
        volume(&mut cluster, 1).set_content(VolumeContent::Lost);
        let emptied = volume(&mut cluster, 1).clone();
        cluster.update(spec);
        assert_eq!(cluster.run(10), ["1 up 1 v1"]);
        assert!(cluster.tasks().last().unwrap().volumes[0].accepts(Some(&emptied)));
        cluster.update(db(0));
        cluster.run(5);
    }
}

#[test]
fn a_bound_directory_that_is_only_read_or_is_labelled_as_shared_ties_no_slot() {
    for spec in [bound().container(|container| container.mounts[0].read_only = true), labelled(bound(), "rcon.shared")] {
        let mut cluster = Cluster::new(2);
        cluster.put_volume(1, "data", VolumeContent::Data);
        cluster.create(spec);
        cluster.run(5);
        cluster.disconnect(1);
        cluster.confirm_off(1);
        cluster.run(30);
        assert_eq!(cluster.nodes_of("web"), [2]);
    }
}

#[test]
fn files_with_the_id_of_another_copy_are_not_mounted() {
    let mut cluster = stopped(1);
    volume(&mut cluster, 1).copy_id ^= 1;
    cluster.update(db(1));
    assert_pending(&mut cluster, "volume `data` is missing on node h1");
}

#[test]
fn a_global_service_waits_for_the_files_of_a_volume_that_it_writes_to() {
    for spec in [global().mount("data", true), labelled(global().volume(""), "rcon.may-be-empty")] {
        let mut cluster = Cluster::new(2);
        cluster.put_volume(1, "data", VolumeContent::Lost);
        cluster.create(global().volume(""));
        assert_pending(&mut cluster, "`rconctl volume rm --force --node h1 data`");
        assert_eq!(cluster.nodes_of("web"), [2]);
        cluster.update(spec);
        cluster.run(120);
        assert_eq!(cluster.nodes_of("web"), [1, 2]);
    }
}

#[test]
fn an_update_that_needs_volumes_of_two_nodes_advises_a_move_while_the_old_task_runs() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.update(web(1).mount("wal", false).constraint("node.hostname==h2"));
    cluster.run(30);
    assert_eq!(cluster.nodes_of("web"), [2]);
    cluster.update(web(1).mount("data", false).mount("wal", false));
    assert_pending(&mut cluster, "`rconctl volume move wal h1`");
}

#[test]
fn giving_up_one_volume_of_a_move_cancels_that_for_the_others() {
    let mut cluster = Cluster::running(2, web(1).mount("data", false).mount("wal", false));
    let moving = cluster.begin_move("wal", 2).unwrap();
    cluster.forget("data", "", "").unwrap();
    assert!(cluster.log.state.volume_copy("wal", node_id(1)).unwrap().is_mountable());
    assert_ne!(cluster.begin_move("wal", 2).unwrap().previous_id, moving.id);
}

#[test]
fn a_replica_that_was_to_start_empty_keeps_the_copy_that_it_has_got_under_another_name() {
    let mut cluster = Cluster::with_copy_per_replica(3, db(2));
    cluster.forget("data", "h1", "").unwrap();
    for (old, new) in [("web", "renamed"), ("renamed", "web")] {
        cluster.remove_service(old);
        cluster.create(db(2).named(new));
        cluster.run(30);
        assert_eq!(cluster.nodes_of(new), [2, 2], "{new}");
    }
}

#[test]
fn a_constraint_does_not_choose_the_empty_volume_of_a_service_that_was_set_apart() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.create(db(1).named("apart").constraint("node.hostname==h2"));
    cluster.run(1);
    cluster.forget("data", "", "apart").unwrap();
    let plan = cluster.log.plan_if_due();
    cluster.log.apply(plan);
    assert!(!cluster.log.state.volume_copy("data", node_id(2)).unwrap().had_files);
    cluster.create(db(1).named("report").constraint("node.hostname==h2"));
    let plan = cluster.log.plan_if_due();
    cluster.log.apply(plan);
    assert_eq!(cluster.log.state.pending_tasks().count(), 1);
    assert_eq!(cluster.log.state.volume_claim("report", 1, "data"), None);
}
