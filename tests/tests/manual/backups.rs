//! The guide to backups: restic backs the shop up to MinIO, and the shop returns after its database's host is lost.

use std::{fs, thread, time::Duration};

use anyhow::ensure;
use rcon_lab::{Binaries, Workload, WorkloadImage};
use rcon_tests::{Cluster, IMAGE, eventually, eventually_within, machine_can};

use super::{REPOSITORY, read, script};

pub const PAGE: &str = "docs/backups.md";
/// MinIO runs on h1, with the credentials that the page shows.
const S3: &str = "http://10.99.0.11:9000";
const MINIO_SETTINGS: &str = "MINIO_UPDATE=off MINIO_BROWSER=off MINIO_ROOT_USER=your-access-key MINIO_ROOT_PASSWORD=your-secret-key";
/// The images of the example, and their names there.
const IMAGES: [(Workload, &str); 4] = [
    (Workload::Restic, "restic/restic:0.18.0"),
    (Workload::Nginx, "nginx:1.27-alpine"),
    (Workload::Redis, "redis:7-alpine"),
    (Workload::Postgres, "postgres:17-alpine"),
];
/// The shortest schedule is every minute.
const SCHEDULE_DEADLINE: Duration = Duration::from_secs(150);

fn cluster_with_s3() -> Option<Cluster> {
    let minio = Binaries::find().unwrap().directory().with_file_name("minio").join("bin/minio");
    if !minio.is_file() {
        eprintln!("SKIPPED: `{}` is not installed; `./dev test` does that with micromamba", minio.display());
        return None;
    }
    let cluster = cluster_with_shop()?;
    let on_h1 = |line: &str| script::shell(&cluster, "h1", line);
    on_h1(&format!("HOME=$PWD {MINIO_SETTINGS} setsid {} server --address 10.99.0.11:9000 s3 >minio.log 2>&1 &", minio.display())).unwrap();
    eventually("MinIO is ready", || on_h1(&format!("curl -fsS {S3}/minio/health/cluster")));
    Some(cluster)
}

/// Three hosts with the example in their working directory. Only h2 takes tasks, so it gets all volumes.
pub fn cluster_with_shop() -> Option<Cluster> {
    let images: Vec<WorkloadImage> = IMAGES.iter().map(|(workload, _)| workload.find_or_skip()).collect::<Option<_>>()?;
    let cluster = machine_can().then(|| Cluster::one_manager(3))?;
    let on_h1 = |line: &str| script::shell(&cluster, "h1", line);
    let example = fs::canonicalize(REPOSITORY).unwrap().join("deploy/shop");
    on_h1(&format!("cp -r {}/* . && echo secret >db_password && echo 'BACKUP_SCHEDULE=* * * * *' >.env", example.display())).unwrap();
    on_h1("rconctl node update --availability pause h1 && rconctl node update --availability pause h3").unwrap();

    thread::scope(|scope| {
        for (image, (workload, name)) in images.iter().zip(IMAGES) {
            let lab = &cluster.lab;
            let hosts = ["h2", "h3"].into_iter().chain((workload == Workload::Restic).then_some("h1"));
            scope.spawn(move || {
                for host in hosts {
                    image.import(lab, host).unwrap();
                    lab.run(host, &["rconctl", "tag", workload.name(), name]).unwrap().success().unwrap();
                }
            });
        }
    });
    for host in ["h2", "h3"] {
        cluster.import_image(host);
        cluster.rconctl(host).line(&format!("tag {IMAGE} busybox:1.37")).unwrap();
    }
    Some(cluster)
}

#[test]
fn the_shop_is_restored_from_s3_with_its_orders_after_the_host_of_all_its_volumes_is_lost() {
    let Some(cluster) = cluster_with_s3() else { return };
    let h1 = cluster.rconctl("h1");
    let page = read(PAGE).replace("https://s3.example.com", S3);
    let (backup, rest) = page.split_once("## Restore after").unwrap();
    let (restore, start) = rest.split_once("### Start the database").unwrap();
    script::run(&cluster, backup);

    // The server refuses pg_basebackup, while restic succeeds: the newest snapshot is now one that the restore must not take.
    h1.fail(&["service", "update", "--no-resolve-image", "--env-add", "PGUSER=nobody", "shop_backup-now"]).unwrap();
    let logs = script::shell(&cluster, "h1", "rconctl service logs shop_backup-now 2>&1").unwrap();
    assert!(logs.contains("pg_basebackup: error"), "{logs}");

    h1.line("node update --availability active h3").unwrap();
    script::run(&cluster, restore);
    let databases = h1.tasks("shop_db").unwrap();
    assert!(databases.iter().all(|task| task.node != "h3"), "it must wait for `volume adopt`: {databases:#?}");
    script::run(&cluster, &start.replace("--force shop_backup-now", "--force --env-add PGUSER=shop shop_backup-now"));
    assert_eq!(h1.line("service exec shop_db.1 psql -U shop -Atc 'SELECT item FROM orders'").unwrap(), "tea");

    eventually_within(SCHEDULE_DEADLINE, "a scheduled backup completes", || {
        let tasks = h1.tasks("shop_backup")?;
        ensure!(tasks.iter().any(|task| task.state == "Complete"), "{tasks:#?}");
        Ok(())
    });
}
