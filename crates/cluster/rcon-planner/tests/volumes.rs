//! Where slots with named volumes run.

use rcon_planner::volumes::warnings;
use rcon_proto::v1::{self, Availability, FailureAction, UpdateState, VolumeContent};

use crate::harness::{Cluster, specs::*};

fn db(replicas: u64) -> Spec {
    web(replicas).volume("local")
}

fn read_only(spec: Spec) -> Spec {
    spec.container(|container| container.mounts.iter_mut().for_each(|mount| mount.read_only = true))
}

/// Makes a node the one that the scheduler would choose last.
pub fn crowd(cluster: &mut Cluster, node: u16) {
    cluster.create(web(5).named(&format!("crowd{node}")).constraint(&format!("node.hostname==h{node}")));
    cluster.run(5);
}

#[track_caller]
pub fn assert_pending(cluster: &mut Cluster, text: &str) {
    cluster.run(30);
    let reasons = cluster.pending_reasons();
    assert!(matches!(&reasons[..], [reason] if reason.contains(text)), "{reasons:#?}");
}

#[test]
fn with_a_repository_the_way_out_is_a_restore_from_it() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.edit_cluster(|cluster| cluster.repository = Some(Default::default()));
    cluster.disconnect(1);
    cluster.run(120);
    assert_pending(&mut cluster, "restore its backup with `rconctl node rm --force h1` and `rconctl volume restore data`, or start empty");
    cluster.remove_node(1);
    assert_pending(&mut cluster, "restore its backup with `rconctl volume restore data`, or start empty");
}

#[test]
fn a_slot_waits_for_the_node_of_its_volume_and_names_the_ways_out() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.disconnect(1);
    assert!(cluster.run(120).is_empty());
    let reason = "no suitable node (volume `data` is on node h1, which is down); start that node, or restore a backup with \
                  `rconctl volume import --node h2 data FILE` and `rconctl volume adopt data h2`, or start empty with `rconctl volume forget data`";
    assert_eq!(cluster.pending_reasons(), [reason]);
    cluster.reconnect(1);
    assert_eq!((cluster.run(5), cluster.placement()), (vec![], "1:h1".to_owned()));
    cluster.set_availability(1, Availability::Drain);
    assert_pending(&mut cluster, "`rconctl node update --availability active h1`, or move the volume with `rconctl volume move data h2`");
}

#[test]
fn a_slot_finds_its_volume_after_its_service_was_removed_renamed_scaled_away_or_rolled_back() {
    type Detour = fn(&mut Cluster) -> &'static str;
    let detours: [Detour; 4] = [
        |cluster| {
            cluster.remove_service("web");
            cluster.create(db(1));
            "web"
        },
        |cluster| {
            cluster.remove_service("web");
            cluster.run(5);
            cluster.create(db(1).named("renamed"));
            "renamed"
        },
        |cluster| {
            cluster.update(db(0));
            cluster.run(5);
            cluster.update(db(1));
            "web"
        },
        |cluster| {
            cluster.update(web(1).image("crash").on_failure(FailureAction::Rollback));
            "web"
        },
    ];
    for (number, detour) in detours.into_iter().enumerate() {
        let mut cluster = Cluster::running(2, db(1));
        crowd(&mut cluster, 1);
        let service = detour(&mut cluster);
        cluster.run(30);
        assert_eq!((cluster.nodes_of(service), cluster.copies()), (vec![1], vec![format!("data h1 {service}.1")]), "detour {number}");
    }
}

#[test]
fn a_pin_outlives_scaling_down() {
    let mut cluster = Cluster::running(1, db(2));
    cluster.add_node(2);
    for replicas in [0, 3] {
        cluster.update(db(replicas));
        cluster.run(5);
    }
    assert_eq!(cluster.placement(), "1:h1 2:h1 3:h1");
}

#[test]
fn scaling_down_keeps_the_lowest_slots_even_if_their_node_is_down() {
    let mut cluster = Cluster::with_copy_per_replica(2, db(2));
    cluster.disconnect(1);
    cluster.update(db(1));
    cluster.run(30);
    assert_eq!(cluster.tasks().iter().map(|task| task.slot).max(), Some(1));
}

#[test]
fn a_first_task_goes_to_the_node_that_has_the_volume() {
    for content in [VolumeContent::Data, VolumeContent::InUse, VolumeContent::Empty, VolumeContent::External] {
        let mut cluster = Cluster::new(3);
        crowd(&mut cluster, 2);
        cluster.put_volume(2, "data", content);
        cluster.create(db(1));
        cluster.run(5);
        assert_eq!(cluster.placement(), "1:h2", "{content:?}");
    }
}

#[test]
fn replicas_share_one_copy() {
    for content in [VolumeContent::Data, VolumeContent::Empty] {
        let mut cluster = Cluster::new(3);
        cluster.put_volume(2, "data", content);
        cluster.create(db(3));
        cluster.run(5);
        assert_eq!(cluster.spread(), [0, 3, 0], "{content:?}");
    }
    let mut cluster = Cluster::running(3, db(2).one_per_node());
    assert_pending(&mut cluster, "give each replica its own files with {{.Task.Slot}}");
}

#[test]
fn replicas_keep_their_copies_and_a_further_one_waits_for_the_choice_among_them() {
    let mut cluster = Cluster::with_copy_per_replica(3, db(2));
    cluster.update(db(3));
    assert_pending(&mut cluster, "exists on nodes h1, h2, and the right copy is not known");
    cluster.adopt("data", 2, "").unwrap();
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h1 2:h2 3:h2");
}

#[test]
fn with_files_on_several_nodes_readers_spread_and_writers_wait() {
    for (spec, expected) in [(read_only(db(2)), [0, 1, 1]), (db(2), [0, 0, 0])] {
        let mut cluster = Cluster::new(3);
        [2, 3].into_iter().for_each(|node| cluster.put_volume(node, "data", VolumeContent::Data));
        cluster.create(spec);
        cluster.run(5);
        assert_eq!(cluster.spread(), expected);
    }
}

#[test]
fn with_data_on_two_nodes_a_slot_waits_unless_a_constraint_or_the_operator_chooses() {
    let mut cluster = Cluster::new(3);
    [2, 3].into_iter().for_each(|node| cluster.put_volume(node, "data", VolumeContent::Data));
    cluster.create(db(1));
    assert_pending(
        &mut cluster,
        "exists on nodes h2, h3, and the right copy is not known); choose one, as with `rconctl volume adopt data h2`",
    );
    cluster.update(db(1).constraint("node.hostname!=h2"));
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h3");
}

#[test]
fn after_a_restore_no_volume_is_created_until_every_node_has_reported() {
    let mut cluster = Cluster::new(2);
    cluster.run(1);
    cluster.disconnect(2);
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.edit_cluster(|cluster| cluster.epoch += 1);
    cluster.create(db(1));
    assert_pending(&mut cluster, "volume `data` may be on node h2, whose volumes are not known yet");
    cluster.reconnect(2);
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn a_host_that_joins_again_brings_its_volume_along() {
    for leaves_first in [true, false] {
        let mut cluster = Cluster::running(2, db(1));
        cluster.disconnect(1);
        if leaves_first {
            cluster.remove_node(1);
            assert_pending(&mut cluster, "volume `data` is on node h1, which was removed");
        }
        cluster.disks.insert(3, cluster.disks[&1].clone());
        cluster.add_node(3);
        if !leaves_first {
            cluster.log.describe_node(3, |node| node.hostname = "h1".into());
            assert_pending(&mut cluster, "if that host has joined again, remove its old entry");
            cluster.remove_node(1);
        }
        cluster.run(30);
        assert_eq!(cluster.copies(), [if leaves_first { "data h3 web.1" } else { "data h1 web.1" }]);
        assert_eq!(cluster.nodes_of("web"), [3]);
    }
}

#[test]
fn a_volume_that_was_removed_is_missed_by_its_service_and_forgotten_without_one() {
    let mut cluster = Cluster::running(1, db(1));
    cluster.update(db(0));
    cluster.run(5);
    cluster.remove_volume(1, "data");
    cluster.update(db(1));
    assert_pending(&mut cluster, "volume `data` is missing on node h1");
    cluster.put_volume(1, "data", VolumeContent::Empty);
    assert_pending(&mut cluster, "volume `data` is missing on node h1");
    cluster.put_volume(1, "data", VolumeContent::Data);
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);

    cluster.remove_service("web");
    cluster.run(5);
    cluster.remove_volume(1, "data");
    assert!(cluster.copies().is_empty());
    cluster.create(db(1));
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
}

#[test]
fn a_task_that_never_started_binds_nothing() {
    let mut cluster = Cluster::running(2, db(1).image("missing"));
    cluster.set_availability(1, Availability::Drain);
    cluster.update(db(1));
    cluster.run(30);
    assert_eq!((cluster.placement(), cluster.copies()), ("1:h2".to_owned(), vec!["data h2 web.1".to_owned()]));
}

#[test]
fn an_external_volume_binds_nothing_but_needs_a_node_that_has_it() {
    let mut cluster = Cluster::new(3);
    [1, 3].into_iter().for_each(|node| cluster.put_volume(node, "data", VolumeContent::External));
    cluster.create(db(1));
    cluster.run(5);
    cluster.disconnect(1);
    cluster.confirm_off(1);
    cluster.run(30);
    assert_eq!(cluster.placement(), "1:h3");
    cluster.remove_node(1);
    cluster.remove_node(3);
    assert_pending(&mut cluster, "`rconctl volume create --node h2 --driver DRIVER --opt KEY=VALUE data`");
}

#[test]
fn services_and_jobs_that_name_a_volume_run_where_it_is() {
    let mut cluster = Cluster::new(3);
    cluster.create(web(2).named_volume("db-{{.Task.Slot}}", ""));
    cluster.create(web(2).named("reader").named_volume("db-1", ""));
    cluster.run(5);
    cluster.create(job(1).named("backup").named_volume("db-2", "").with(|spec| spec.schedule = "* * * * *".into()));
    cluster.create(global_job().named("sweep").named_volume("db-2", ""));
    cluster.run(70);
    let [first, second] = cluster.nodes_of("web")[..] else { panic!("{}", cluster.placement()) };
    assert_eq!(cluster.nodes_of("reader"), [first, first]);
    assert_eq!([cluster.completions_of("backup"), cluster.completions_of("sweep")], [[second], [second]]);
}

#[test]
fn start_first_becomes_stop_first_without_a_timeout() {
    for (spec, expected) in [(web(1), ["100 down 1 stubborn", "101 up 1 v2"]), (global(), ["100 down h1 stubborn", "101 up h1 v2"])] {
        let spec = spec.volume("local").start_first();
        let mut cluster = Cluster::running(1, spec.clone().image("stubborn"));
        cluster.update(spec.image("v2"));
        assert_eq!(cluster.run(110), expected);
    }
}

#[test]
fn start_first_is_honoured_unless_a_task_has_to_be_the_only_writer_and_then_the_command_says_so() {
    for (spec, content, starts_first) in
        [(read_only(db(1)), VolumeContent::Data, true), (db(1), VolumeContent::External, false), (db(1), VolumeContent::Data, false)]
    {
        let mut cluster = Cluster::new(1);
        cluster.put_volume(1, "data", content);
        let spec = spec.start_first();
        cluster.create(spec.clone());
        cluster.run(10);
        cluster.update(spec.clone().image("v2"));
        assert_eq!(cluster.run(10), if starts_first { ["1 up 1 v2", "2 down 1 v1"] } else { ["1 down 1 v1", "2 up 1 v2"] });
        assert_eq!(cluster.update_state(), UpdateState::Completed);
        assert_eq!(warnings(&cluster.log.state, None, &spec.0).is_empty(), starts_first);
    }
}

#[test]
fn new_driver_options_are_refused_and_stored_ones_leave_the_slot_with_its_data() {
    let with_options = db(1).container(|container| {
        let Some(v1::mount::Source::Volume(volume)) = &mut container.mounts[0].source else { unreachable!() };
        volume.options = [("type".to_owned(), "nfs".to_owned())].into();
    });
    let mut cluster = Cluster::running(2, db(1));
    crowd(&mut cluster, 1);
    cluster.remove_service("web");
    let said = rcon_planner::volumes::check_settings(&cluster.log.state, None, &with_options.0).unwrap_err().message;
    assert!(said.starts_with("volume `data` exists on node h1 with another driver or other options"), "{said}");
    cluster.create(with_options);
    cluster.run(10);
    assert_eq!(cluster.placement(), "1:h1");
}

#[test]
fn the_reason_of_a_pinned_slot_names_its_own_volume() {
    let mut cluster = Cluster::running(2, web(1).named_volume("db-{{.Task.Slot}}-{{.Node.Hostname}}", "local"));
    cluster.disconnect(1);
    assert_pending(&mut cluster, "volume `db-1-h1` is on node h1");
}

#[test]
fn a_volume_for_each_task_is_not_recorded() {
    let cluster = Cluster::running(1, web(1).named_volume("scratch-{{.Task.ID}}", "local"));
    assert_eq!((cluster.placement(), cluster.copies()), ("1:h1".to_owned(), vec![]));
}

#[test]
fn a_job_that_runs_while_a_service_is_scaled_away_or_removed_does_not_take_its_volume() {
    for is_removed in [false, true] {
        let mut cluster = Cluster::running(3, db(2));
        if is_removed {
            cluster.remove_service("web")
        } else {
            cluster.update(db(0))
        }
        cluster.run(5);
        cluster.create(job(1).named("backup").volume(""));
        crowd(&mut cluster, 1);
        if is_removed {
            cluster.create(db(2))
        } else {
            cluster.update(db(2))
        }
        cluster.run(5);
        assert_eq!((cluster.completions_of("backup"), cluster.placement()), (vec![1], "1:h1 2:h1".to_owned()));
    }
}

#[test]
fn after_a_restore_a_further_replica_waits_for_the_nodes_that_may_have_its_volume() {
    let mut cluster = Cluster::running(3, db(1));
    cluster.disconnect(3);
    cluster.put_volume(3, "data", VolumeContent::Data);
    cluster.edit_cluster(|cluster| cluster.epoch += 1);
    cluster.update(db(2));
    assert_pending(&mut cluster, "volume `data` may be on node h3");
    cluster.reconnect(3);
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h1 2:h1");
}

#[test]
fn a_run_of_a_global_job_waits_for_its_volume() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.create(global_job().named("backup").volume("").with(|spec| spec.schedule = "* * * * *".into()));
    cluster.remove_node(1);
    cluster.run(200);
    let job = cluster.log.service("backup").status.clone().unwrap().job.unwrap();
    assert_eq!((job.iteration, job.finished_ms), (1, 0));
}

#[test]
fn no_architecture_is_built_while_that_of_a_slots_volume_has_no_ready_node() {
    for (arm64_node, expected) in [(1, vec![("arm64", false)]), (2, vec![("amd64", true), ("arm64", false)])] {
        let mut cluster = Cluster::running(2, db(1));
        cluster.log.describe_node(arm64_node, |node| node.architecture = "aarch64".into());
        cluster.disconnect(arm64_node);
        cluster.run(10);
        let (state, spec) = (&cluster.log.state, cluster.service().spec.as_ref().unwrap());
        let mut chosen = rcon_planner::build_nodes(&state.nodes().map(|(_, node)| node).collect::<Vec<_>>(), spec.task.as_ref());
        rcon_planner::require_volume_architectures(state, spec, &mut chosen);
        assert_eq!(Vec::from_iter(chosen.into_iter().map(|(name, node)| (name, node.is_some()))), expected);
    }
}
