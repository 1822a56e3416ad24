//! Volumes with a standby. `database` has the faults at random moments.

use std::{fs::File, io::Write, time::Duration};

use anyhow::ensure;
use rcon_lab::{Direction, Nat};
use rcon_tests::{Cluster, IMAGE, Rconctl, Standby, eventually, machine_can};

use super::{SERVER, advised, cluster, create_on_h2, lab_file, wait_for_db, wait_for_volumes};

fn three_hosts() -> Option<Cluster> {
    Standby::is_supported().then(|| cluster(3))?
}

/// Runs `db` on h2, with its standby on h3. It has then started twice.
fn replicate(cluster: &Cluster, service_flags: &str, interval: &str) {
    create_on_h2(cluster, service_flags);
    let h1 = cluster.rconctl("h1");
    assert_eq!(h1.line(&format!("volume replicate --size 256M --interval {interval} --standby h3 data")).unwrap(), "data");
    wait_for_db(h1, "h2", 2);
}

/// Runs `db` on h2, on a new volume that asks for a standby.
fn create_with_labels(manager: Rconctl<'_>) {
    let mount = "src=data,dst=/data,volume-label=rcon.standby=1,volume-label=rcon.standby.size=256M";
    manager.line(&format!("service create -d --name db --stop-signal KILL --mount {mount} {IMAGE} {SERVER}")).unwrap();
    wait_for_db(manager, "h2", 1);
}

fn shell(cluster: &Cluster, host: &str, line: &str) -> anyhow::Result<String> {
    Ok(cluster.lab.run(host, &["sh", "-ec", line])?.success()?.trim().to_owned())
}

#[track_caller]
fn assert_refused(manager: Rconctl<'_>, line: &str, reason: &str) {
    let error = manager.fail(&line.split(' ').collect::<Vec<_>>()).unwrap();
    assert!(error.contains(reason), "{error}");
}

#[track_caller]
fn wait_until_no_image_is_left(cluster: &Cluster) {
    let directory = cluster.lab.directory();
    eventually("all images are deleted", || {
        let left = shell(cluster, "h1", &format!("find {} -type f -size +200M", directory.display()))?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    });
}

#[test]
fn after_a_host_is_lost_its_standby_is_promoted_and_the_old_copy_is_kept_but_never_runs() {
    let Some(cluster) = three_hosts() else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    replicate(&cluster, "", "1s");
    h1.line("node update --availability pause h1").unwrap();
    h1.wait_until_replicated("data");
    assert!(h1.line("volume promote --dry-run data").unwrap().contains("No write will be lost if h2 still answers"));
    cluster.lab.partition(&["h2"], Direction::Both).unwrap();
    shell(&cluster, "h2", "rconctl exec $(rconctl ps -q) sh -c 'echo late >/data/late; sync /data/late'").unwrap();
    cluster.lab.off("h2").unwrap();

    let promote = advised(h1, "volume promote");
    assert!(h1.line("volume promote --dry-run data").unwrap().contains("will be LOST"));
    assert_refused(h1, &promote, "h2 is powered off");
    assert_refused(h1, "volume replicate --off data", "--force");
    shell(&cluster, "h1", &format!("echo y | rconctl {promote}")).unwrap();
    wait_for_db(h1, "h3", 3);
    assert_eq!(h1.line("service exec db.1 ls /data").unwrap(), "starts");

    // It boots without a manager, and with assignments that tell it to run the task.
    cluster.lab.on("h2").unwrap();
    let old_files = format!("run --rm --network none -v data:/data:ro {IMAGE} cat /data/starts /data/late");
    assert_eq!(h2.line(&old_files).unwrap(), "started\nstarted\nlate");
    cluster.lab.heal().unwrap();
    h1.wait_for_node("h2", "Ready");
    wait_for_volumes(h1, &["data h2 obsolete", "data h3 db.1"]);
    h2.line("system prune --force --volumes").unwrap();
    h2.line("volume prune --all --force").unwrap();
    let saved = shell(&cluster, "h1", "rconctl volume export --node h2 data | tar -xO ./late").unwrap();
    assert_eq!(saved.trim(), "late");

    eventually("the old copy is removed", || h1.line("volume rm --force --node h2 data"));
    assert_eq!(h1.wait_until_replicated("data").node, "h2");
    h1.line("volume promote data").unwrap();
    wait_for_db(h1, "h2", 4);
    assert_eq!(h1.line("service exec db.1 ls /data").unwrap(), "starts");
}

#[test]
fn removing_the_standby_of_a_lost_primary_warns_and_its_host_can_bring_it_back() {
    let Some(cluster) = three_hosts() else { return };
    let h1 = cluster.rconctl("h1");
    replicate(&cluster, "", "1s");
    h1.wait_until_replicated("data");
    cluster.lab.off("h2").unwrap();
    h1.wait_for_node("h2", "Down");
    assert_refused(h1, "node update --availability drain --wait h2", "still has a replicated volume");
    let warned = h1.finish(&["node", "rm", "--force", "h3", "h2"]).unwrap().stderr;
    assert!(warned.contains("may be its last copy") && warned.contains("`rconctl volume promote data h3`"), "{warned}");
    assert!(warned.contains("node `h2` has the only copy"), "{warned}");

    assert_refused(h1, "volume promote --dry-run data", "join that host again");
    assert_refused(h1, "volume promote --dry-run date", "the cluster knows no volume `date`");
    let left = cluster.rconctl("h3").finish(&["swarm", "leave"]).unwrap();
    assert!(left.status.success() && left.stderr.contains("the standby of volume `data` stays on this host"), "{left:?}");
    cluster.join("h3", "worker");
    eventually("h3 reports its snapshot", || h1.line("volume promote --dry-run data h3"));
    shell(&cluster, "h1", "echo y | rconctl volume promote data h3").unwrap();
    wait_for_db(h1, "h3", 3);
}

#[test]
fn moves_and_a_drain_lose_nothing_of_any_volume_however_old_the_standby_is() {
    let Some(cluster) = three_hosts() else { return };
    let h1 = cluster.rconctl("h1");
    replicate(&cluster, "--mount src=wal,dst=/wal", "1h");
    let commands = [("volume move data h3", "h3"), ("volume move wal h1", "h1"), ("node update --availability drain --wait h1", "h3")];
    for (starts, (command, node)) in (3..).zip(commands) {
        h1.wait_for_standby("data", 0);
        h1.line(&format!("service exec db.1 touch /wal/{starts}")).unwrap();
        let done = h1.finish(&command.split(' ').collect::<Vec<_>>()).unwrap();
        assert!(done.status.success() && done.stderr.is_empty(), "{done:?}");
        h1.line(&format!("service exec db.1 ls /wal/{starts}")).unwrap();
        wait_for_db(h1, node, starts);
    }
}

#[test]
fn a_volume_is_converted_and_converted_back_with_its_files_and_their_owners() {
    let Some(cluster) = three_hosts() else { return };
    let h1 = cluster.rconctl("h1");
    create_on_h2(&cluster, "");
    h1.line("service exec db.1 sh -ec 'cd /data; echo row >a; ln a b; ln -s a c; chown 70:71 . a; chmod 2750 . a'").unwrap();
    let files = || h1.line("service exec db.1 sh -ec 'cd /data; stat -c %a:%u:%g .; stat -c %N:%a:%u:%g:%h:%s:%Y a b c'").unwrap();
    let before = files();
    assert_refused(h1, "volume replicate data", "size");
    assert_refused(h1, "volume promote data", "volume replicate");
    for command in ["volume replicate --size 256M --standby h3 data", "volume replicate --interval 1s data", "volume move data h3"] {
        h1.line(command).unwrap();
        assert_eq!(files(), before, "after {command}");
    }
    wait_for_db(h1, "h3", 3);
    let id = h1.line("node inspect --format {{.ID}} h3").unwrap();
    assert_eq!(h1.line(&format!("volume promote --dry-run data {id}")).unwrap(), "h3 is the primary already.");
    let standby = h1.wait_until_replicated("data").node;
    assert_refused(h1, &format!("volume rm --force --node {standby} data"), "volume replicate --off data");
    h1.line("volume replicate --off data").unwrap();
    assert_eq!(files(), before);
    wait_for_volumes(h1, &["data h3 db.1"]);
    wait_until_no_image_is_left(&cluster);
}

#[test]
fn a_promotion_is_refused_while_a_standalone_container_uses_the_volume_even_if_the_loss_is_accepted() {
    let Some(cluster) = three_hosts() else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    replicate(&cluster, "", "1s");
    h2.line(&format!("run -d --name dump --network none -v data:/data {IMAGE} sleep 1000")).unwrap();
    assert_refused(h1, "volume promote --force --accept-loss data", "a container still uses it on node h2");
    wait_for_db(h1, "h2", 3);
    h2.line("rm --force dump").unwrap();
    h1.line("volume promote --force --accept-loss data").unwrap();
    wait_for_db(h1, "h3", 4);
}

#[test]
fn a_drain_fails_while_a_replicated_volume_cannot_leave_the_node() {
    let Some(cluster) = Standby::is_supported().then(|| cluster(2)).flatten() else { return };
    let h1 = cluster.rconctl("h1");
    h1.line("node update --availability pause h1").unwrap();
    create_with_labels(h1);
    // The second command finds the node drained already.
    for _ in 0..2 {
        assert_refused(h1, "node update --availability drain --wait h2", "node `h2` still has a replicated volume");
        wait_for_db(h1, "h2", 1);
    }
}

#[test]
#[ignore = "takes minutes; `./dev test --all` runs it"]
fn a_drain_fails_while_a_process_of_the_host_has_a_file_open_and_loses_none_of_its_writes() {
    let Some(cluster) = three_hosts() else { return };
    let h1 = cluster.rconctl("h1");
    replicate(&cluster, "", "1s");
    h1.wait_for_standby("data", 0);
    // The volume is mounted only in the namespace of its host.
    let init = cluster.lab.status().unwrap().hosts.into_iter().find(|host| host.name == "h2").unwrap().pid.unwrap();
    let directory = cluster.rconctl("h2").line("volume inspect -f {{.Mountpoint}} data").unwrap();
    let mut writer = File::create(format!("/proc/{init}/root{directory}/log")).unwrap();
    let drain = ["rconctl", "node", "update", "--availability", "drain", "--wait", "h2"];
    let refused = cluster.lab.run_within("h1", &drain, Duration::from_secs(240)).unwrap();
    assert!(!refused.status.success() && refused.stderr.contains("has `log` open for writing"), "{refused:?}");
    writer.write_all(b"late").unwrap();
    drop(writer);
    cluster.lab.run_within("h1", &drain, Duration::from_secs(240)).unwrap().success().unwrap();
    assert_eq!(h1.line("service exec db.1 cat /data/log").unwrap(), "late");
}

#[test]
fn a_volume_that_is_removed_and_at_once_created_again_is_in_a_new_image() {
    let Some(cluster) = Standby::is_supported().then(|| cluster(2)).flatten() else { return };
    let h1 = cluster.rconctl("h1");
    h1.line("node update --availability pause h1").unwrap();
    for _ in 0..3 {
        create_with_labels(h1);
        h1.line("service exec db.1 grep -q '/data btrfs' /proc/mounts").unwrap();
        h1.line("service rm db").unwrap();
        eventually("the volume is removed", || h1.line("volume rm --node h2 data"));
    }
}

#[test]
fn a_size_that_exceeds_the_disk_fails_and_a_smaller_one_corrects_it() {
    let Some(cluster) = three_hosts() else { return };
    let h1 = cluster.rconctl("h1");
    replicate(&cluster, "", "1s");
    assert_refused(h1, "volume replicate --size 16T data", "MiB more free space");
    h1.line("volume replicate --size 300M data").unwrap();
    assert_eq!(shell(&cluster, "h1", &format!("find {} -name '*.img' -size +320M", cluster.lab.directory().display())).unwrap(), "");
}

#[test]
fn the_standby_of_a_stack_outlasts_a_rollback_prunes_and_a_reboot_of_all_hosts() {
    let Some(cluster) = three_hosts() else { return };
    let (h1, file) = (cluster.rconctl("h1"), lab_file(&cluster, "compose.yaml"));
    let deploy = |volume: &str| {
        let timing = "deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}, restart_policy: {delay: 100ms}}";
        let service = format!("{{image: {IMAGE}, command: \"{SERVER}\", stop_signal: KILL, volumes: ['data:/data'], {timing}}}");
        std::fs::write(&file, format!("services:\n  db: {service}\nvolumes:\n  data: {{{volume}}}\n")).unwrap();
        h1.line(&format!("stack deploy --resolve-image never --detach=false -c {file} shop")).unwrap();
    };
    deploy("");
    h1.line("service exec shop_db.1 touch /data/order").unwrap();
    deploy("x-rcon: {standby: 1, size: 256M, interval: 1s}");
    let standby = h1.wait_until_replicated("shop_data").node;
    assert_refused(h1, "volume replicate --off shop_data", "shop_db");
    h1.line("stack rollback shop").unwrap();
    h1.line("service scale shop_db=0").unwrap();
    let hosts = ["h1", "h2", "h3"];
    for host in hosts {
        shell(&cluster, host, "rconctl system prune --force --volumes; rconctl volume prune --all --force").unwrap();
    }
    h1.line("service scale shop_db=1").unwrap();
    hosts.into_iter().for_each(|host| cluster.lab.off(host).unwrap());
    hosts.into_iter().rev().for_each(|host| cluster.lab.on(host).unwrap());
    eventually("the service runs with its data", || h1.line("service exec shop_db.1 ls /data/order"));
    assert_eq!(h1.wait_until_replicated("shop_data").node, standby);
    h1.line("volume promote shop_data").unwrap();
    h1.line("service exec shop_db.1 ls /data/order").unwrap();

    h1.line("stack rm --detach=false shop").unwrap();
    eventually("the volume is removed", || h1.line(&format!("volume rm --node {standby} shop_data")));
    eventually("only the standby is left", || {
        let listed = h1.line("volume ls --cluster --format {{.Condition}}")?;
        ensure!(listed.starts_with("former standby") && listed.lines().count() == 1, "{listed}");
        Ok(())
    });
    h1.line("volume replicate --off --force shop_data").unwrap();
    wait_for_volumes(h1, &[]);
    wait_until_no_image_is_left(&cluster);
}

#[test]
fn a_new_leader_knows_the_recovery_point_of_a_volume_that_was_lost_with_the_old_one() {
    if !machine_can() || !Standby::is_supported() {
        return;
    }
    let cluster = Cluster::up(3);
    let h1 = cluster.rconctl("h1");
    ["h2", "h3"].into_iter().for_each(|host| cluster.import_image(host));
    replicate(&cluster, "", "1s");
    h1.line("node transfer-leader h2").unwrap();
    let before = h1.wait_until_replicated("data");
    cluster.lab.off("h2").unwrap();
    h1.wait_for_node("h2", "Down");
    h1.wait_for_standby("data", before.recovery_point_ms - 1);
    h1.line("volume promote --host-is-off --force data").unwrap();
    wait_for_db(h1, "h3", 3);
    assert_eq!(h1.wait_until_replicated("data").node, "h1");
}

#[test]
fn a_volume_is_replicated_and_moved_between_two_nodes_behind_nat() {
    if !machine_can() || !Standby::is_supported() {
        return;
    }
    let cluster = crate::nat::cluster_behind(&[Nat::Masquerade, Nat::Masquerade]);
    let h1 = cluster.rconctl("h1");
    replicate(&cluster, "", "1s");
    h1.line("volume move data h3").unwrap();
    wait_for_db(h1, "h3", 3);
    assert_eq!(h1.wait_until_replicated("data").node, "h2");

    // The command comes before the managers have noticed the loss.
    cluster.lab.off("h3").unwrap();
    h1.line("volume promote --host-is-off --force data").unwrap();
    wait_for_db(h1, "h2", 4);
}

#[test]
fn a_standby_never_starts_beside_a_primary_with_a_one_way_partition_or_a_frozen_daemon() {
    let Some(cluster) = three_hosts() else { return };
    let h1 = cluster.rconctl("h1");
    replicate(&cluster, "", "1s");
    let try_everything = || {
        // The first command comes while the node still counts as ready.
        h1.fail(&["volume", "promote", "--force", "--accept-loss", "data"]).unwrap();
        h1.wait_for_node("h2", "Down");
        h1.line("node update --availability drain h2").unwrap();
        assert_refused(h1, "volume promote --force data", "--host-is-off");
        h1.fail(&["volume", "move", "data", "h3"]).unwrap();
        advised(h1, "volume promote");
        h1.line("node update --availability active h2").unwrap();
        assert_eq!(cluster.rconctl("h3").line("ps --all --quiet").unwrap(), "");
    };
    cluster.with_frozen_daemon("h2", try_everything);
    h1.wait_for_node("h2", "Ready");
    h1.wait_for_tasks("db", 1);
    h1.wait_until_replicated("data");
    cluster.lab.partition(&["h2"], Direction::OneWay).unwrap();
    try_everything();
    cluster.lab.heal().unwrap();
    // A promotion that begins before the node counts as down restarts the task, so the number of starts varies.
    eventually("db runs on h2", || h1.line("service exec db.1 test -s /data/starts"));
    assert_eq!(h1.wait_for_tasks("db", 1)[0].node, "h2");
}
