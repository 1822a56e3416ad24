//! A cluster is upgraded while PostgreSQL commits and another volume's move is half done.

use std::process::Stdio;

use anyhow::ensure;
use rcon_lab::Workload;
use rcon_tests::{Cluster, Database, IMAGE, PREVIOUS_RELEASE, Programs, eventually, machine_can, older_build};

use super::{HOSTS, wait_for_migration};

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
#[ignore = "builds a release; `./dev test --all` runs it"]
fn a_database_keeps_committing_and_a_half_done_move_is_finished_after_the_upgrade() {
    let Some(release) = machine_can().then(|| older_build(PREVIOUS_RELEASE)) else { return };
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
    wait_for_migration(&cluster, &["h1"]);

    h1.line("volume move index h3").unwrap();
    assert_eq!(h1.line(CHECKSUMS).unwrap(), checksums);
    h1.line("service update --detach --no-resolve-image --force db").unwrap();
    assert_eq!(database.wait_for_task_after(&task.id).node, "h2");
    h1.line("volume move data h3").unwrap();
    database.assert_no_commit_is_lost("after its move");
    wait_for_volumes(&cluster, |rows| {
        rows == ["blobs h2 obsolete", "blobs h3", "data h2 obsolete", "data h3", "index h2 obsolete", "index h3"]
    });
}
