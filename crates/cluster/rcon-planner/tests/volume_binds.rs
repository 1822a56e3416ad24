//! Where slots run that bind a path of their host, or have changed an anonymous volume.

use rcon_proto::{
    convert::id_bytes,
    format,
    services::STACK_LABEL,
    v1::{
        self, Availability, TaskState, UpdateState,
        VolumeContent::{Data, Empty, External, NoDirectory},
    },
};
use rcon_state::PathWatch;

use crate::{
    harness::{Cluster, agent::report, log::node_id, specs::*},
    volumes::{assert_pending, crowd},
};

const PATH: &str = "/srv/db";

fn bind(spec: Spec, source: &str, read_only: bool) -> Spec {
    let source = Some(v1::mount::Source::Bind(v1::BindMount { source: source.into(), make_missing: true, ..Default::default() }));
    spec.container(|container| container.mounts.push(v1::Mount { target: "/data".into(), read_only, source }))
}

fn db(replicas: u64) -> Spec {
    bind(web(replicas), PATH, false)
}

/// Reports a state of the oldest unfinished task, with an anonymous volume at `/data`.
fn report_anonymous(cluster: &mut Cluster, state: TaskState, is_changed: bool) {
    let task = cluster.tasks().into_iter().find(|task| task.is_active()).unwrap().clone();
    if is_changed {
        cluster.put_volume((1..).find(|node| task.node() == Some(node_id(*node))).unwrap(), "anonymous", Data);
    }
    let anonymous_volumes = vec![v1::AnonymousVolume { name: "anonymous".into(), target: "/data".into(), is_changed }];
    cluster.log.apply(vec![report(&task, v1::TaskStatus { state: state.into(), anonymous_volumes, ..task.status.clone().unwrap() })]);
}

/// The targets of the anonymous volumes that the newest task was given.
fn targets(cluster: &Cluster) -> Vec<&str> {
    cluster.tasks().pop().unwrap().volumes.iter().map(|volume| volume.target.as_str()).collect()
}

#[test]
fn a_written_directory_ties_its_slot_until_a_copy_of_it_is_adopted() {
    let mut cluster = Cluster::running(2, db(1));
    assert_eq!(cluster.copies(), ["/srv/db h1 web.1"]);
    cluster.set_availability(1, Availability::Drain);
    assert_pending(&mut cluster, "copy the directory or its backup to node h2 and run `rconctl volume adopt /srv/db h2`");
    cluster.disconnect(1);
    let reason = cluster.pending_reasons().concat();
    assert!(reason.contains("`rconctl volume forget /srv/db`") && !reason.contains("import") && !reason.contains("move"), "{reason}");
    cluster.put_path(2, PATH, Data, 0);
    cluster.run(1);
    cluster.adopt(PATH, 2, "").unwrap();
    cluster.run(5);
    assert_eq!(cluster.nodes_of("web").last(), Some(&2));
}

#[test]
fn a_written_directory_has_one_writer_in_an_update() {
    let mut cluster = Cluster::running(2, db(1).start_first());
    cluster.update(db(1).start_first().image("v2"));
    assert_eq!(cluster.run(10), ["1 down 1 v1", "2 up 1 v2"]);
}

#[test]
fn a_bind_that_is_no_data_ties_nothing_and_needs_a_node_that_has_its_path() {
    for (spec, contents, expected) in [
        (db(2), [Some(NoDirectory), None, Some(NoDirectory)], [1, 0, 1]),
        (db(2), [Some(Empty), Some(External), Some(External)], [0, 1, 1]),
        (bind(web(2), PATH, true), [None, Some(Data), Some(Data)], [0, 1, 1]),
        (bind(web(2), PATH, true), [Some(Empty), Some(Data), Some(Data)], [0, 1, 1]),
        (bind(web(2), PATH, true), [Some(NoDirectory), Some(Empty), None], [2, 0, 0]),
        (bind(web(3), PATH, true), [None, Some(Empty), None], [1, 1, 1]),
        (bind(web(3), "/var/run/docker.sock", false), [None; 3], [1, 1, 1]),
        (bind(web(3), "/var/log", false), [None; 3], [1, 1, 1]),
        (bind(global(), PATH, false), [None; 3], [1, 1, 1]),
    ] {
        let mut cluster = Cluster::new(3);
        (1..).zip(contents).for_each(|(node, content)| content.into_iter().for_each(|content| cluster.put_path(node, PATH, content, 0)));
        cluster.create(spec);
        cluster.run(5);
        assert_eq!((cluster.spread(), cluster.copies()), (expected.to_vec(), vec![]), "{contents:?}");
    }
}

#[test]
fn readers_get_the_files_of_the_origin_and_not_those_of_another_checkout() {
    let mut cluster = Cluster::new(3);
    (1..).zip([1, 2, 2]).for_each(|(node, id)| cluster.put_path(node, PATH, Data, id));
    cluster.create(bind(web(4), PATH, true).with(|spec| spec.origin_node_id = id_bytes(node_id(3))));
    cluster.run(5);
    assert_eq!(cluster.spread(), [0, 2, 2]);
}

#[test]
fn files_on_several_nodes_need_an_origin_or_a_choice_unless_they_are_the_same() {
    for (origin, ids, expected) in [(None, [1, 2], [0, 0, 0]), (Some(3), [1, 2], [0, 0, 2]), (None, [1, 1], [0, 1, 1])] {
        let mut cluster = Cluster::new(3);
        (2..).zip(ids).for_each(|(node, id)| cluster.put_path(node, PATH, Data, id));
        cluster.create(db(2).with(|spec| spec.origin_node_id = origin.map(node_id).map(id_bytes).unwrap_or_default()));
        cluster.run(5);
        assert_eq!(cluster.spread(), expected, "{origin:?} {ids:?}");
    }
}

#[test]
fn a_new_directory_is_made_on_the_origin_while_other_nodes_are_down_or_outdated() {
    let mut cluster = Cluster::new(4);
    crowd(&mut cluster, 2);
    cluster.disconnect(3);
    cluster.log.describe_node(4, |node| node.feature_level = format::PREVIOUS);
    cluster.create(db(1).with(|spec| spec.origin_node_id = id_bytes(node_id(2))));
    assert_eq!((cluster.run(5), cluster.placement()), (vec!["1 up 1 v1".to_owned()], "1:h2".to_owned()));
}

#[test]
fn the_services_of_a_stack_that_bind_one_directory_or_a_part_of_it_run_together() {
    let mut cluster = Cluster::new(3);
    let services =
        [("backup", "/srv", true), ("web", "/srv/app", false), ("worker", "/srv/app/uploads", false), ("proxy", "/srv/app", true)];
    for (name, path, read_only) in services {
        cluster.create(bind(web(1).named(name), path, read_only).with(|spec| drop(spec.labels.insert(STACK_LABEL.into(), "shop".into()))));
    }
    cluster.run(10);
    assert_eq!(services.map(|(name, ..)| cluster.nodes_of(name)), [[1]; 4]);
}

#[test]
fn at_the_upgrade_each_replica_keeps_the_directory_of_its_node() {
    let mut cluster = Cluster::at_format(2, format::PREVIOUS);
    cluster.create(db(2));
    cluster.run(10);
    [1, 2].into_iter().for_each(|node| cluster.put_path(node, PATH, Data, 0));
    cluster.log.migrate();
    cluster.log.upgrade_node(1);
    assert!(cluster.run(5).is_empty());
    cluster.exit(2, 1);
    cluster.run(30);
    assert_eq!((cluster.placement(), cluster.copies()), ("1:h1 2:h2".to_owned(), vec!["/srv/db h1 web.1".to_owned()]));
    assert!(targets(&cluster).is_empty());
    cluster.log.upgrade_node(2);
    assert!(cluster.run(5).is_empty());
    assert_eq!(cluster.copies(), ["/srv/db h1 web.1", "/srv/db h2 web.2"]);
}

/// A cluster that was migrated while `db` ran, with these contents at its path. No node is upgraded.
fn migrated(replicas: u64, contents: [v1::VolumeContent; 2]) -> Cluster {
    let mut cluster = Cluster::at_format(2, format::PREVIOUS);
    cluster.create(db(replicas));
    cluster.run(10);
    (1..).zip(contents).for_each(|(node, content)| cluster.put_path(node, PATH, content, node.into()));
    cluster.log.migrate();
    cluster
}

#[test]
fn a_directory_from_before_the_upgrade_may_be_emptied_but_not_unmounted() {
    for (directory_id, is_missing) in [(1, false), (9, true)] {
        let mut cluster = migrated(1, [Data, Empty]);
        cluster.log.upgrade_node(1);
        cluster.run(5);
        cluster.put_path(1, PATH, Empty, directory_id);
        cluster.run(5);
        let state = &cluster.log.state;
        assert_eq!(state.is_copy_missing(state.volume_copy(PATH, node_id(1)).unwrap()), is_missing);
    }
}

#[test]
fn a_new_slot_waits_for_the_outdated_node_that_writes_to_its_path() {
    let mut cluster = migrated(1, [Data, Empty]);
    cluster.log.upgrade_node(2);
    cluster.update(db(2));
    cluster.run(5);
    assert!(cluster.pending_reasons().concat().contains("waiting for node h1 to look for `/srv/db`"));
    cluster.log.upgrade_node(1);
    cluster.run(30);
    assert_eq!(cluster.placement(), "1:h1 2:h1");
}

#[test]
fn the_upgrade_does_not_tie_the_replica_on_a_file_server() {
    let mut cluster = migrated(2, [Data, External]);
    [1, 2].into_iter().for_each(|node| cluster.log.upgrade_node(node));
    assert!(cluster.run(5).is_empty() && cluster.copies().is_empty());
}

#[test]
fn a_directory_that_is_removed_after_its_service_is_forgotten() {
    let mut cluster = Cluster::running(1, db(1));
    cluster.remove_service("web");
    cluster.run(30);
    cluster.remove_volume(1, PATH);
    assert!(cluster.copies().is_empty());
}

#[test]
fn a_path_is_awaited_from_the_creation_of_its_service_until_its_report() {
    let (mut cluster, mut watch) = (Cluster::running(1, web(1).named("other")), PathWatch::default());
    assert!(!watch.awaits_report(&cluster.log.state, node_id(1)));
    cluster.create(db(1));
    assert!((0..2).all(|_| watch.awaits_report(&cluster.log.state, node_id(1))));
    cluster.run(5);
    assert!(!watch.awaits_report(&cluster.log.state, node_id(1)));
}

#[test]
fn each_slot_that_reports_an_anonymous_volume_claims_it() {
    let mut cluster = Cluster::running(1, web(2));
    cluster.put_volume(1, "anonymous", Data);
    for task in cluster.tasks().into_iter().cloned().collect::<Vec<_>>() {
        let anonymous_volumes = vec![v1::AnonymousVolume { name: "anonymous".into(), target: "/data".into(), is_changed: true }];
        cluster.log.apply(vec![report(&task, v1::TaskStatus { anonymous_volumes, ..task.status.clone().unwrap() })]);
    }
    assert_eq!(cluster.copies(), ["anonymous h1 web.1,web.2"]);
}

#[test]
fn an_anonymous_volume_is_not_moved_to_an_outdated_node() {
    let mut cluster = Cluster::running(2, web(1));
    report_anonymous(&mut cluster, TaskState::Running, true);
    cluster.log.describe_node(2, |node| node.feature_level = format::PREVIOUS);
    assert!(cluster.begin_move("anonymous", 2).unwrap_err().to_string().contains("node h2 is outdated"));
}

#[test]
fn a_global_task_that_has_inherited_its_volume_is_not_prepared_twice() {
    let mut cluster = Cluster::running(1, global());
    for image in ["v2", "v3"] {
        report_anonymous(&mut cluster, TaskState::Running, true);
        cluster.update(global().image(image));
        cluster.run(30);
    }
    assert!(cluster.tasks().iter().rev().take(2).all(|task| task.running_ms != 0));
}

#[test]
fn an_anonymous_volume_ties_its_slot_once_it_has_changed_and_until_it_is_forgotten() {
    for is_changed in [false, true] {
        let mut cluster = Cluster::running(2, web(1));
        report_anonymous(&mut cluster, TaskState::Running, is_changed);
        assert!(cluster.run(5).is_empty());
        cluster.set_availability(1, Availability::Drain);
        if is_changed {
            assert_pending(&mut cluster, "`rconctl volume move anonymous h2`");
            cluster.forget("anonymous", "", "").unwrap();
        }
        cluster.run(30);
        assert_eq!((cluster.placement(), targets(&cluster)), ("1:h2".to_owned(), vec![]));
    }
}

#[test]
fn a_claimed_anonymous_volume_has_one_writer_and_gives_way_to_another_mount() {
    let mut cluster = Cluster::running(2, web(1).start_first());
    report_anonymous(&mut cluster, TaskState::Running, true);
    cluster.update(web(1).start_first().image("v2"));
    assert_eq!(cluster.run(10), ["1 down 1 v1", "2 up 1 v2"]);
    assert_eq!((cluster.placement(), targets(&cluster)), ("1:h1".to_owned(), vec!["/data"]));
    cluster.update(web(1).volume(""));
    cluster.run(10);
    assert_eq!(targets(&cluster), [""]);
}

#[test]
fn a_replacement_never_starts_without_what_its_predecessor_has_written_at_the_stop_signal() {
    for (spec, expected) in [(web(1), vec!["/data"]), (global().constraint("node.hostname==h1"), vec![])] {
        let mut cluster = Cluster::running(2, spec.clone().image("stubborn"));
        report_anonymous(&mut cluster, TaskState::Running, false);
        cluster.update(spec.image("v2"));
        assert!(cluster.run(5).is_empty());
        report_anonymous(&mut cluster, TaskState::Shutdown, true);
        assert_eq!(cluster.run(30).len(), 1);
        let have_run: Vec<bool> = cluster.tasks().iter().map(|task| task.running_ms != 0).collect();
        assert_eq!((have_run, targets(&cluster)), (vec![true, false, true], expected));
        assert_eq!((cluster.nodes_of("web"), cluster.update_state()), (vec![1], UpdateState::Completed));
    }
}

#[test]
fn an_automatic_order_stops_a_task_with_an_anonymous_volume_first_but_not_for_a_bad_image() {
    let server = web(1).image("server").on_small_network().automatic_order();
    let mut cluster = Cluster::running(2, server.clone());
    report_anonymous(&mut cluster, TaskState::Running, false);
    cluster.update(server.clone().image("missing"));
    assert!(cluster.run(10).iter().all(|event| !event.contains("down")));
    cluster.update(server.forced());
    let events = cluster.run(120);
    let position = |word: &str| events.iter().position(|event| event.contains(word)).unwrap();
    assert!(position("down") < position("up"), "{events:?}");
}
