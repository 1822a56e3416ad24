//! What is backed up to a repository, when, what is kept, and what is reported.

use rcon_planner::backups::{DAY_MS, Schedule, Unit, Work, expired, validate};
use rcon_proto::{
    repository::{BACKUP_COMMAND_LABEL, BACKUP_LABEL},
    v1::{self, BackupKind, back_up_task::Source},
};

use crate::harness::{Cluster, specs::*};

const HOUR_MS: u64 = 3_600_000;
const SINCE_MS: u64 = 100 * DAY_MS;
const FAILING: &str = "Off-site backups are failing";
const PAUSE: Work = Work::Read(Source::Paused(true));

/// A leader with a clock of its own.
struct Leader {
    cluster: Cluster,
    schedule: Schedule,
    now_ms: u64,
    /// What a listing finds.
    stored: Vec<v1::StoredBackup>,
}

impl Leader {
    fn of(mut cluster: Cluster) -> Self {
        let repository =
            v1::BackupRepository { interval_ms: HOUR_MS, keep_days: 3, since_ms: SINCE_MS, checked_ms: SINCE_MS, ..Default::default() };
        cluster.edit_cluster(|cluster| cluster.repository = Some(repository));
        Self { cluster, schedule: Schedule::default(), now_ms: SINCE_MS, stored: Vec::new() }
    }

    fn start(&mut self) -> Vec<(String, Unit, u64)> {
        self.schedule.refresh(&self.cluster.log.state);
        self.schedule.start(self.now_ms)
    }

    /// Lets time pass, and ends each run at once, with `error` if that is not empty. Returns the names of all but listings and images.
    fn after(&mut self, time_ms: u64, error: &str) -> Vec<String> {
        self.now_ms += time_ms;
        let mut names = Vec::new();
        while let runs @ [_, ..] = &self.start()[..] {
            for (key, unit, _) in runs {
                names.extend((!matches!(unit.work, Work::List | Work::Image(_))).then(|| unit.name()));
                let stored = if unit.work == Work::List { self.stored.clone() } else { Vec::new() };
                let outcome = if error.is_empty() { Ok(stored) } else { Err(error.to_owned()) };
                self.schedule.finish(&self.cluster.log.state, key, outcome, self.now_ms);
            }
        }
        names.sort();
        names
    }

    /// The work for data on nodes.
    fn work(&mut self) -> Vec<Work> {
        self.schedule.refresh(&self.cluster.log.state);
        self.schedule.units.values().filter(|unit| !unit.nodes.is_empty()).map(|unit| unit.work.clone()).collect()
    }

    fn problems(&self) -> Vec<String> {
        self.schedule.problems(self.now_ms).into_iter().map(|problem| format!("{}: {}", problem.title, problem.detail)).collect()
    }

    fn backup(&self, kind: BackupKind, name: &str, taken_ms: u64) -> v1::StoredBackup {
        let (id, cluster_id) = (taken_ms.to_string(), self.cluster.log.state.cluster_id().unwrap().to_string());
        v1::StoredBackup { id, cluster_id, epoch: 1, kind: kind.into(), name: name.into(), taken_ms, ..Default::default() }
    }
}

fn labelled(spec: Spec, label: &str, value: &str) -> Spec {
    spec.with(|spec| drop(spec.labels.insert(label.into(), value.into())))
}

fn with_mount_label(spec: Spec, value: &str) -> Spec {
    spec.container(|container| {
        let Some(v1::mount::Source::Volume(volume)) = &mut container.mounts[0].source else { unreachable!() };
        volume.labels.insert(BACKUP_LABEL.into(), value.into());
    })
}

fn paused(spec: Spec) -> Spec {
    labelled(spec.volume(""), BACKUP_LABEL, "pause")
}

#[test]
fn data_without_a_choice_is_reported_and_never_copied() {
    let mut leader = Leader::of(Cluster::running(1, web(1).volume("")));
    leader.start();
    assert!(leader.problems().is_empty(), "the repository is not listed yet");
    leader.schedule = Schedule::default();
    assert_eq!(leader.after(0, ""), ["the cluster's state"]);
    assert_eq!(leader.problems(), ["Some data is not backed up: data on h1"]);
}

#[test]
fn the_label_of_a_mount_wins_over_that_of_its_service() {
    assert_eq!(Leader::of(Cluster::running(1, with_mount_label(paused(web(1)), "off"))).work(), []);
    let off = labelled(web(1).volume(""), BACKUP_LABEL, "off");
    assert_eq!(Leader::of(Cluster::running(1, with_mount_label(off, "pause"))).work(), [PAUSE]);
}

#[test]
fn wrong_labels_and_a_pause_of_external_storage_are_refused() {
    assert!(validate(&paused(web(1)).0).is_ok());
    assert!(validate(&labelled(web(1), BACKUP_LABEL, "yes").0).is_err());
    assert!(validate(&with_mount_label(web(1).volume("nfs"), "pause").0).is_err());
}

#[test]
fn an_unchanged_seed_is_no_data() {
    let mut leader = Leader::of(Cluster::running(1, paused(web(1))));
    leader.cluster.disks.get_mut(&1).unwrap().get_mut("data").unwrap().equals_seed = true;
    leader.cluster.run(1);
    assert_eq!(leader.work(), []);
}

#[test]
fn the_data_of_a_removed_service_is_backed_up_if_it_was_before() {
    let mut leader = Leader::of(Cluster::running(1, paused(web(1))));
    leader.after(0, "");
    leader.cluster.remove_service("web");
    leader.cluster.run(20);
    assert_eq!(leader.work(), [PAUSE]);
    leader.schedule = Schedule::default();
    assert!(matches!(leader.work()[..], [Work::Skipped(_)]));
}

#[test]
fn a_dump_is_not_late_while_its_service_is_scaled_to_0() {
    let spec = |replicas| labelled(web(replicas).volume(""), BACKUP_COMMAND_LABEL, "cat /data/db");
    let mut leader = Leader::of(Cluster::running(1, spec(1)));
    assert!(matches!(leader.work()[..], [Work::Read(Source::Dump(_))]));
    leader.after(0, "");
    leader.cluster.update(spec(0));
    leader.cluster.run(20);
    for _ in 0..5 {
        assert_eq!(leader.after(HOUR_MS, ""), ["the cluster's state"]);
        assert!(leader.problems().is_empty());
    }
}

#[test]
fn an_emptied_volume_is_not_backed_up_and_its_problem_names_the_label() {
    let mut leader = Leader::of(Cluster::running(1, paused(web(1))));
    leader.after(0, "");
    leader.cluster.put_volume(1, "data", v1::VolumeContent::Lost);
    for _ in 0..3 {
        assert_eq!(leader.after(HOUR_MS, ""), ["the cluster's state"]);
    }
    assert!(leader.problems().concat().contains("`rcon.may-be-empty=true`"), "{:?}", leader.problems());
}

#[test]
fn the_copy_of_a_node_that_is_down_gets_late_without_a_run() {
    let mut leader = Leader::of(Cluster::running(1, paused(web(1))));
    leader.after(0, "");
    leader.cluster.disconnect(1);
    for _ in 0..3 {
        assert!(leader.problems().is_empty());
        assert_eq!(leader.after(HOUR_MS, ""), ["the cluster's state"]);
    }
    assert_eq!(leader.problems(), [format!("{FAILING}: data on h1 (last success 3 hours ago): node down")]);
}

#[test]
fn the_bound_directory_of_a_global_service_is_reported_unless_its_backups_are_off() {
    let source = Some(v1::mount::Source::Bind(v1::BindMount { source: "/srv/logs".into(), ..Default::default() }));
    let spec = global().container(|container| container.mounts.push(v1::Mount { target: "/logs".into(), source, ..Default::default() }));
    let mut leader = Leader::of(Cluster::running(1, spec.clone()));
    leader.after(0, "");
    assert_eq!(leader.problems(), ["Some data is not backed up: /srv/logs on the nodes of web"]);
    leader.cluster.update(labelled(spec, BACKUP_LABEL, "off"));
    leader.after(0, "");
    assert!(leader.problems().is_empty());
}

#[test]
fn a_prune_runs_alone_and_holds_nothing_up_while_it_waits() {
    let mut leader = Leader::of(Cluster::new(1));
    leader.after(0, "");
    // Ends a run, asks for others, and returns the keys of those that begin.
    let mut step = |ended: &str, requested: &[&str]| {
        leader.schedule.finish(&leader.cluster.log.state, ended, Ok(Vec::new()), leader.now_ms);
        for key in requested {
            leader.schedule.request(key);
        }
        Vec::from_iter(leader.start().into_iter().map(|(key, ..)| key)).join(" ")
    };
    assert_eq!(step("", &["check"]), "check");
    assert_eq!(step("", &["prune", "state"]), "state");
    assert_eq!(step("check", &[]), "");
    assert_eq!(step("state", &[]), "prune");
    assert_eq!(step("", &["state"]), "");
    assert_eq!(step("prune", &[]), "state");
}

#[test]
fn backups_follow_the_interval_a_change_of_the_state_and_a_clock_that_is_set_back() {
    let (mut leader, both) = (Leader::of(Cluster::running(1, paused(web(1)))), ["data on h1", "the cluster's state"]);
    assert_eq!(leader.after(0, ""), both);
    assert!(leader.after(HOUR_MS - 1, "").is_empty());
    assert_eq!(leader.after(1, ""), both);
    leader.schedule.changed_ms = leader.now_ms + 1;
    assert!(leader.after(15_000, "").is_empty());
    assert_eq!(leader.after(1, ""), ["the cluster's state"]);
    leader.now_ms -= 5 * HOUR_MS;
    assert_eq!(leader.after(0, ""), both);
}

#[test]
fn failures_are_retried_with_backoff_and_become_one_problem() {
    let mut leader = Leader::of(Cluster::running(2, paused(global())));
    assert_eq!(leader.after(0, ""), ["data on h1", "data on h2", "the cluster's state"]);
    assert_eq!([HOUR_MS, 4_999, 1, 9_999, 1].map(|time_ms| leader.after(time_ms, "refused").len()), [3, 0, 3, 0, 3]);
    assert!(leader.problems().is_empty());
    leader.after(2 * HOUR_MS, "refused");
    assert!(matches!(&leader.problems()[..], [only] if only.starts_with(FAILING) && only.ends_with(": refused")));
    leader.after(HOUR_MS, "");
    assert!(leader.problems().is_empty());
}

#[test]
fn a_leader_that_cannot_list_the_repository_says_so() {
    let mut leader = Leader::of(Cluster::new(1));
    assert!(leader.after(0, "refused").is_empty());
    assert_eq!(leader.problems(), [format!("{FAILING}: the repository: refused")]);
}

#[test]
fn four_backups_run_at_once_and_one_on_each_node() {
    for (nodes, expected) in [(2, 2), (6, 4)] {
        let mut cluster = Cluster::running(nodes, paused(global()));
        cluster.create(labelled(global().named("other").named_volume("more", ""), BACKUP_LABEL, "pause"));
        cluster.run(10);
        let mut leader = Leader::of(cluster);
        leader.after(0, "");
        leader.now_ms += HOUR_MS;
        let busy: Vec<_> = leader.start().into_iter().flat_map(|(_, unit, _)| unit.nodes).collect();
        assert_eq!((busy.len(), std::collections::BTreeSet::from_iter(&busy).len()), (expected, expected));
        assert!(leader.start().is_empty());
    }
}

#[test]
fn a_request_waits_for_a_run_that_begins_after_it() {
    let mut leader = Leader::of(Cluster::new(1));
    leader.after(0, "");
    leader.now_ms += HOUR_MS;
    assert_eq!(leader.start()[0].2, 6 * HOUR_MS);
    leader.schedule.request("state");
    leader.schedule.finish(&leader.cluster.log.state, "state", Ok(Vec::new()), leader.now_ms);
    assert_eq!(leader.schedule.outcome("state"), None);
    assert_eq!(leader.start()[0].2, 20 * HOUR_MS);
    leader.schedule.finish(&leader.cluster.log.state, "state", Err("refused".into()), leader.now_ms);
    assert_eq!(leader.schedule.outcome("state"), Some("refused"));
}

#[test]
fn a_restored_cluster_waits_and_makes_no_backups_while_the_original_does() {
    for original_runs in [false, true] {
        let mut leader = Leader::of(Cluster::new(1));
        leader.cluster.edit_cluster(|cluster| cluster.repository.as_mut().unwrap().is_restored = true);
        leader.stored = vec![v1::StoredBackup { epoch: 0, ..leader.backup(BackupKind::State, "", SINCE_MS - DAY_MS) }];
        assert!(leader.after(0, "").is_empty() && leader.after(HOUR_MS, "").is_empty() && leader.problems().is_empty());
        let newer = v1::StoredBackup { taken_ms: leader.now_ms, ..leader.stored[0].clone() };
        leader.stored.extend(original_runs.then_some(newer));
        // The check would end `is_restored`.
        let mut started = Vec::new();
        leader.now_ms += HOUR_MS / 2;
        for _ in 0..2 {
            for (key, ..) in leader.start() {
                leader.schedule.finish(&leader.cluster.log.state, &key, Ok(leader.stored.clone()), leader.now_ms);
                started.push(key);
            }
        }
        assert_eq!(started, if original_runs { vec!["list"] } else { vec!["list", "check", "state"] });
        assert_eq!(leader.problems().len(), usize::from(original_runs));
    }
}

#[test]
fn the_retention_keeps_recent_hourly_and_daily_backups_of_this_cluster_whatever_is_dated_in_the_future() {
    let leader = Leader::of(Cluster::new(1));
    let times = (0..10 * 48).map(|half_hour| half_hour * HOUR_MS / 2).chain([900 * DAY_MS]);
    let mut stored: Vec<_> = times.map(|taken_ms| leader.backup(BackupKind::Files, "data", taken_ms)).collect();
    stored.insert(0, v1::StoredBackup { id: "foreign".into(), cluster_id: "other".into(), ..stored[0].clone() });
    let gone = expired(&leader.cluster.log.state, &stored, 500 * DAY_MS);
    let kept: Vec<u64> = stored.iter().filter(|backup| !gone.contains(&backup.id)).map(|backup| backup.taken_ms * 2 / HOUR_MS).collect();
    let expected = [0, 383, 431].into_iter().chain((433..456).step_by(2)).chain(456..480).chain([900 * 48]);
    assert_eq!(kept, Vec::from_iter(expected));
}

#[test]
fn the_backups_of_an_image_expire_only_when_no_service_needs_it() {
    let leader = Leader::of(Cluster::running(1, web(1).image("web:1@sha256:1")));
    let stored = [leader.backup(BackupKind::Image, "web:1@sha256:1", 1), leader.backup(BackupKind::Image, "web:0@sha256:0", 2)];
    assert!(expired(&leader.cluster.log.state, &stored, 3 * DAY_MS).is_empty());
    assert_eq!(expired(&leader.cluster.log.state, &stored, 4 * DAY_MS), ["2"]);
}
