//! A cluster of level 6 is upgraded while PostgreSQL commits and another volume's move is half done.

use std::process::Stdio;

use anyhow::ensure;
use rcon_lab::{HostOptions, Workload};
use rcon_tests::{Cluster, Database, IMAGE, Programs, eventually, machine_can, older_build};

use super::{HOSTS, RELEASE_WITH_ROUTES, level};

const CHECKSUMS: &str = "service exec files.1 md5sum /index/file /blobs/file";

/// Creates the services `db` and `files` on h2, with nothing but their volumes to keep them there.
fn create_services(cluster: &Cluster, database: Database<'_>) {
    let h1 = cluster.rconctl("h1");
    let set = |availability: &str| ["h1", "h3"].map(|node| h1.line(&format!("node update --availability {availability} {node}")).unwrap());
    set("pause");
    h1.line("network create --driver overlay --attachable back").unwrap();
    h1.line(&format!("{} --stop-grace-period 1s --mount src=data,dst=/data --env PGDATA=/data/db postgres", Database::CREATE)).unwrap();
    let mounts = "--mount src=index,dst=/index --mount src=blobs,dst=/blobs";
    h1.line(&format!("service create --name files --no-resolve-image --stop-signal KILL {mounts} {IMAGE} sleep 1000")).unwrap();
    h1.line("service exec files.1 sh -c 'date >/index/file; head -c 16000000 /dev/urandom >/blobs/file'").unwrap();
    database.wait_for_task_after("");
    set("active");
}

/// Kills the manager when `index` has arrived on h3, and `blobs` is on its way.
fn interrupt_move(cluster: &Cluster) {
    let on_h2 = |line: &str| cluster.lab.run("h2", &["sh", "-c", line]).unwrap().success().unwrap();
    on_h2("tc qdisc add dev eth0 root tbf rate 4mbit burst 70k latency 100ms");
    let mut command = cluster.lab.command("h1", "rconctl").unwrap();
    let mut moving = command.args(["volume", "move", "index", "h3"]).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    eventually("the second volume is being copied", || cluster.rconctl("h3").line("volume inspect blobs"));
    cluster.lab.kill("h1", None).unwrap();
    assert!(!moving.wait().unwrap().success());
    on_h2("tc qdisc del dev eth0 root");
    cluster.lab.start("h1").unwrap();
}

fn wait_for_volumes(cluster: &Cluster, check: impl Fn(&[&str]) -> bool) {
    eventually("all nodes answer, and the volumes are as expected", || {
        let listed = cluster.rconctl("h1").finish(&["volume", "ls", "--cluster", "--format", "{{.Name}} {{.Node}} {{.Condition}}"])?;
        // The image may declare a volume, which gets a long random name.
        let rows: Vec<&str> = listed.stdout.lines().map(str::trim).filter(|row| row.len() < 64).collect();
        ensure!(listed.stderr.is_empty() && check(&rows), "{listed:?}");
        Ok(())
    });
}

#[test]
fn a_database_keeps_committing_and_a_half_done_move_is_finished_after_the_upgrade() {
    let Some(release) = machine_can().then(|| older_build(RELEASE_WITH_ROUTES)).flatten() else { return };
    let Some(postgres) = Workload::Postgres.find_or_skip() else { return };
    let programs = [(); 3].map(|()| Programs::of(&release));
    let cluster = Cluster::one_manager_with(programs.iter().map(Programs::host).collect());
    for host in HOSTS {
        cluster.import_image(host);
        postgres.import(&cluster.lab, host).unwrap();
    }
    let (h1, database) = (cluster.rconctl("h1"), Database::new(&cluster, "h3"));
    create_services(&cluster, database);
    database.start_writer();
    let (task, checksums) = (database.wait_for_task_after(""), h1.line(CHECKSUMS).unwrap());
    interrupt_move(&cluster);

    let half_done = ["blobs h2 moving to h3", "data h2", "index h2 moving to h3", "index h3 unfinished move"];
    for (programs, host) in programs.iter().zip(HOSTS) {
        programs.upgrade(&cluster, host);
        wait_for_volumes(&cluster, |rows| half_done.iter().all(|row| rows.contains(row)));
        database.assert_no_commit_is_lost(&format!("after the upgrade of {host}"));
        assert_eq!(database.wait_for_task_after("").id, task.id, "the upgrade of {host} has restarted the database");
    }
    assert_eq!(level(&cluster, "h1").unwrap(), rcon_proto::levels::feature_level());

    h1.line("volume move index h3").unwrap();
    assert_eq!(h1.line(CHECKSUMS).unwrap(), checksums);
    h1.line("service update --detach --no-resolve-image --force db").unwrap();
    assert_eq!(database.wait_for_task_after(&task.id).node, "h2");
    h1.line("volume move data h3").unwrap();
    database.assert_no_commit_is_lost("after its move");
    wait_for_volumes(&cluster, |rows| rows == ["blobs h3", "data h3", "index h3"]);
}

#[test]
fn a_move_does_not_fill_an_empty_volume_of_an_older_node() {
    let Some(release) = machine_can().then(|| older_build(RELEASE_WITH_ROUTES)).flatten() else { return };
    let older = Programs::of(&release);
    let cluster = Cluster::one_manager_with(vec![HostOptions::default(), older.host()]);
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("run --rm --network none -v data:/d {IMAGE} touch /d/rows")).unwrap();
    h1.line("node update --availability pause h2").unwrap();
    h1.line(&format!("service create --name db --no-resolve-image --stop-signal KILL --mount src=data,dst=/d {IMAGE} sleep 1000")).unwrap();
    h1.line("node update --availability active h2").unwrap();
    cluster.rconctl("h2").line("volume create data").unwrap();

    let tasks = h1.running_tasks("db").unwrap();
    assert!(h1.line("volume move data h2").unwrap_err().to_string().contains("`rconctl volume rm --node h2 data`"));
    assert_eq!(h1.running_tasks("db").unwrap(), tasks);
    h1.line("volume rm --node h2 data").unwrap();
    h1.line("volume move data h2").unwrap();
    assert_eq!(h1.line("service exec db.1 ls /d").unwrap(), "rows");
}

#[test]
fn a_repeated_move_removes_the_original_of_a_copy_that_an_older_release_made() {
    let Some(release) = machine_can().then(|| older_build(RELEASE_WITH_ROUTES)).flatten() else { return };
    let programs = [(); 2].map(|()| Programs::of(&release));
    let cluster = Cluster::one_manager_with(programs.iter().map(Programs::host).collect());
    cluster.import_image("h2");
    let h1 = cluster.rconctl("h1");
    let on_h2 = |line: &str| cluster.lab.run("h2", &["sh", "-c", line]).unwrap().success().unwrap();
    h1.line("node update --availability pause h1").unwrap();
    h1.line(&format!("service create --name db --no-resolve-image --stop-signal KILL --mount src=data,dst=/d {IMAGE} sleep 1000")).unwrap();
    h1.line("service exec db.1 sh -c 'date >/d/rows'").unwrap();
    h1.line("service scale db=0").unwrap();
    h1.line("node update --availability active h1").unwrap();
    // A mount point cannot be renamed, so the original stays.
    let directory = "$(dirname $(rconctl volume inspect -f {{.Mountpoint}} data))";
    on_h2(&format!("mount --bind {directory} {directory}"));
    h1.line("volume move data h1").unwrap();
    on_h2(&format!("umount {directory}"));

    programs[0].upgrade(&cluster, "h1");
    wait_for_volumes(&cluster, |rows| rows == ["data h1", "data h2 obsolete"]);
    h1.line("volume move data h1").unwrap();
    assert_eq!(cluster.rconctl("h2").line("volume ls -q").unwrap(), "");
}

#[test]
fn a_move_from_an_older_node_is_cancelled_if_its_host_changes_a_file_during_the_copy() {
    let Some(release) = machine_can().then(|| older_build(RELEASE_WITH_ROUTES)).flatten() else { return };
    let older = Programs::of(&release);
    let cluster = Cluster::one_manager_with(vec![HostOptions::default(), older.host()]);
    let h1 = cluster.rconctl("h1");
    let in_volume = |host: &str, line: &str| {
        let line = format!("set -e; directory=$(rconctl volume inspect -f {{{{.Mountpoint}}}} data); cd ${{directory:?}}; {line}");
        cluster.lab.run(host, &["sh", "-c", &line]).unwrap().success().unwrap()
    };
    cluster.rconctl("h2").line("volume create data").unwrap();
    in_volume("h2", "echo old >orders; head -c 32000000 /dev/urandom >rows");
    in_volume("h2", "tc qdisc add dev eth0 root tbf rate 4mbit burst 70k latency 100ms");
    let refusal = std::thread::scope(|scope| {
        let moving = scope.spawn(|| cluster.rconctl("h1").line("volume move data h1"));
        eventually("h2 has sent the first file", || {
            let sent = in_volume("h2", "tc -s qdisc show dev eth0 | awk '/Sent/ { print $2 }'");
            ensure!(sent.trim().parse::<u64>()? > 500_000, "{sent} bytes");
            Ok(())
        });
        in_volume("h2", "modified=$(stat -c %y orders); echo new >orders; touch -d \"$modified\" orders; tc qdisc del dev eth0 root");
        moving.join().unwrap().unwrap_err().to_string()
    });
    assert!(refusal.contains("stays on node `h2`") && refusal.contains("has been written to"), "{refusal}");

    // Each read of such a file can turn more of its holes into data.
    in_volume("h2", "fallocate -l 64M log; dd if=rows of=log bs=1M count=1 conv=notrunc,fsync; dd if=log iflag=nocache count=0");
    let moved = h1.finish(&["volume", "move", "data", "h1"]).unwrap();
    assert!(moved.stderr.contains("node h2 runs an older release"), "{moved:?}");
    assert_eq!(in_volume("h1", "cat orders").trim(), "new");
    assert_eq!(cluster.rconctl("h2").line("volume ls -q").unwrap(), "");
}
