//! The snapshots of a volume with a size, and rollbacks to them.

use anyhow::{Context, ensure};
use rcon_tests::{Cluster, IMAGE, Rconctl, Standby, eventually, machine_can};

use super::fixture::shell;

/// Runs `db` on h2, with `before` in `/data/rows`. The manager is h1.
fn start(labels: &str) -> Option<Cluster> {
    let cluster = (machine_can() && Standby::is_supported()).then(|| Cluster::one_manager_with(Cluster::own_disks(2)))?;
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    let flags = format!("--no-resolve-image --stop-signal KILL --update-monitor 1s --mount src=data,dst=/data,volume-label={labels}");
    h1.line("node update --availability pause h1").unwrap();
    h1.line(&format!("service create -d --name db {flags} {IMAGE} sleep 1000")).unwrap();
    h1.wait_for_tasks("db", 1);
    h1.line("node update --availability active h1").unwrap();
    write(h1, "before");
    Some(cluster)
}

fn write(manager: Rconctl<'_>, text: &str) {
    manager.line(&format!("service exec db.1 sh -c 'echo {text} >/data/rows'")).unwrap();
}

fn read(manager: Rconctl<'_>) -> String {
    manager.line("service exec db.1 cat /data/rows").unwrap()
}

/// The ids of the snapshots with one reason, the oldest first.
fn snapshots(manager: Rconctl<'_>, reason: &str) -> Vec<String> {
    let rows = manager.rows(&["volume", "snapshot", "ls", "data"]).unwrap();
    rows.iter().filter(|row| row["Reason"] == reason).map(|row| row["ID"].as_str().unwrap().to_owned()).collect()
}

/// Returns the command that undoes it.
fn roll_back(manager: Rconctl<'_>, snapshot: &str) -> String {
    let printed = manager.line(&format!("volume rollback data {snapshot}")).unwrap();
    printed.split('`').find_map(|text| text.strip_prefix("rconctl ")).context(printed.clone()).unwrap().to_owned()
}

#[test]
fn a_deploy_is_rolled_back_and_that_is_undone_on_the_promoted_standby() {
    let Some(cluster) = start("rcon.size=256M,volume-label=rcon.standby=1") else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    h1.line("service update --env-add VERSION=2 db").unwrap();
    write(h1, "migrated");
    let [deployed] = &snapshots(h1, "deploy")[..] else { panic!("{:?}", h1.line("volume snapshot ls data")) };

    let tasks = h1.tasks("db").unwrap().len();
    assert!(h1.fail(&["volume", "rollback", "data", "00000000"]).unwrap().contains("no snapshot 00000000"));
    h2.line(&format!("run -d --name dump --network none -v data:/data {IMAGE} sleep 1000")).unwrap();
    assert!(h1.fail(&["volume", "rollback", "data", deployed]).unwrap().contains("container `dump`"));
    h2.line("rm --force dump").unwrap();
    assert_eq!(h1.tasks("db").unwrap().len(), tasks, "a refusal stops nothing");

    h1.wait_for_standby("data", 0);
    let undo = roll_back(h1, deployed);
    assert_eq!(read(h1), "before");
    let manual = h1.line("volume snapshot create data").unwrap();
    h1.line("volume promote data").unwrap();
    assert_eq!(h1.wait_for_tasks("db", 1)[0].node, "h1");
    assert_eq!((snapshots(h1, "deploy"), snapshots(h1, "manual")), (vec![deployed.clone()], vec![manual.clone()]));
    h1.line(&undo).unwrap();
    assert_eq!(read(h1), "migrated");
    h1.line(&format!("volume snapshot rm data {manual}")).unwrap();
    assert_eq!(snapshots(h1, "manual"), [""; 0]);
}

#[test]
fn without_a_standby_a_rollback_is_undone_on_a_full_disk_and_a_move_keeps_the_history() {
    let Some(cluster) = start("rcon.size=256M") else { return };
    let h1 = cluster.rconctl("h1");
    let rewrite = || h1.line("service exec db.1 dd if=/dev/urandom of=/data/table bs=1M count=20 conv=fsync").unwrap();
    let checksum = || h1.line("service exec db.1 md5sum /data/table").unwrap();
    rewrite();
    let (old, snapshot) = (checksum(), h1.line("volume snapshot create data").unwrap());
    rewrite();
    let new = checksum();

    // What is left holds a container's records, and no copy of the table.
    shell(&cluster, "h2", "cd h2/data && fallocate -l $(($(df -k --output=avail . | tail -1) - 6000))k filler").unwrap();
    let undo = roll_back(h1, &snapshot);
    assert_eq!(checksum(), old);
    h1.line(&undo).unwrap();
    assert_eq!(checksum(), new);
    shell(&cluster, "h2", "rm h2/data/filler").unwrap();

    h1.line("volume move data h1").unwrap();
    assert_eq!(h1.wait_for_tasks("db", 1)[0].node, "h1");
    roll_back(h1, &snapshot);
    assert_eq!(checksum(), old);
    eventually("h2 has no copy", || {
        let nodes = h1.line("volume ls --cluster --filter name=data --format {{.Node}}")?;
        ensure!(nodes == "h1", "{nodes}");
        Ok(())
    });
}
