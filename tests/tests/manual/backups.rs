//! The guide to backups: the shop's table is dropped and rolled back, and the shop returns from MinIO after all its hosts are lost.
//!
//! A writer commits throughout, so each snapshot and backup is of a database under load.

use std::{
    fs::{self, File},
    os::unix::fs::symlink,
    path::PathBuf,
    process::{Child, Stdio},
};

use anyhow::ensure;
use rcon_lab::{Minio, Pebble};
use rcon_tests::{Cluster, Laptop, Standby, eventually, eventually_within};

use super::{read, script};
use crate::{
    shop::{EXAMPLE, Images},
    volume_backups::fixture::{find_restic, has_s3, replace_disk, wait_for_clean_status},
};

pub const PAGE: &str = "docs/backups.md";
/// The snapshot that the page rolls back to.
const SNAPSHOT: &str = "7c41e09b";
/// Each line has a shell of its own.
const ENVIRONMENT: &str = "set -a; . ./restic.env; RESTIC_CACHE_DIR=$HOME/cache RCON_HOST=ssh://root@10.99.0.11 no_proxy='*'";
const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// psql prints a row once its transaction is acknowledged. The key is the time in microseconds.
const COMMITS: &str =
    r"echo 'INSERT INTO commits VALUES (extract(epoch FROM clock_timestamp()) * 1e6) RETURNING time \watch 0.05' | psql -U shop -qAt";

#[test]
fn the_shop_is_rolled_back_after_a_dropped_table_and_restored_from_s3_with_every_commit_after_all_hosts_are_lost() {
    let has_pebble = || Pebble::find().inspect_err(|error| eprintln!("SKIPPED: {error}")).is_ok();
    let Some((images, restic)) = Images::find().zip(find_restic()).filter(|_| has_s3() && has_pebble() && Standby::is_supported()) else {
        return;
    };
    let cluster = Cluster::up_with(Cluster::own_disks(3));
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    // Without a bucket: rcon creates it.
    let (_minio, _pebble) = (Minio::start(&cluster.lab, &[]).unwrap(), start_ca(&cluster));
    let h1 = cluster.rconctl("h1");
    images.import(&cluster, "h1");
    symlink(restic, laptop.home().join("bin/restic")).unwrap();
    laptop.run(&format!("cp -r {EXAMPLE}/* . && echo secret >db_password")).unwrap();
    let page = read(PAGE).replace("https://s3.example.com", &Minio::url()).replace("size: 20G", "size: 512M");
    let follow = |sections: &str| {
        script::run_with(&cluster, sections, laptop.home(), |_, line| {
            laptop.run_within(&format!("{ENVIRONMENT}; {line}"), 2 * script::DEADLINE)
        });
    };
    let between = |start: &str, end: &str| page.split_once(start).unwrap().1.split_once(end).unwrap().0;

    follow(between("## Set up", "## Roll back"));
    query(&cluster, "CREATE TABLE commits (time bigint PRIMARY KEY)");
    let writer = Writer::start(&cluster);
    let before = writer.wait_for_more();
    follow(between("## Roll back", "A rollback stops"));
    writer.wait_for_more();
    let snapshots = h1.line("volume snapshot ls shop_orders").unwrap();
    let manual = snapshots.lines().find(|line| line.contains("manual")).and_then(|line| line.split_whitespace().next()).unwrap();
    follow(&between("A rollback stops", "## Check").replace(SNAPSHOT, manual));
    let kept = writer.assert_one_moment_is_stored(&cluster, &[], before);

    let writer = Writer::start(&cluster);
    let before = writer.wait_for_more();
    follow(between("## Check", "## Restore a volume"));
    writer.wait_for_more();
    wait_for_clean_status(&cluster);
    let image = h1.line("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} shop_app").unwrap();

    // All at once, so that no host hands anything over.
    HOSTS.into_iter().for_each(|host| cluster.lab.freeze(host).unwrap());
    HOSTS.into_iter().for_each(|host| cluster.lab.off(host).unwrap());
    for host in HOSTS {
        replace_disk(&cluster, host);
        laptop.start_server(host);
        assert_eq!(cluster.rconctl(host).line("image ls -q").unwrap() + &cluster.rconctl(host).line("volume ls -q").unwrap(), "");
    }
    follow(between("## Restore everything", "## Restore with restic"));
    writer.assert_one_moment_is_stored(&cluster, &kept, before);
    h1.wait_for_tasks("shop_app", 2);
    assert_eq!(h1.line("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} shop_app").unwrap(), image);
    h1.line(&format!("image inspect {}", image.split_once('@').unwrap().0)).unwrap();
    cluster.wait_until_whole(3);
    wait_for_clean_status(&cluster);

    follow(between("## Restore a volume", "## Restore everything"));
    follow(between("## Restore with restic", "## Settings"));
    let by_rcon = cluster.rconctl("h2").line("volume inspect --format {{.Mountpoint}} staging_orders").unwrap();
    let by_restic = laptop.home().join("restored/volumes/shop_orders");
    assert!(by_restic.join("global/pg_control").is_file());
    script::shell(&cluster, "h2", &format!("diff -r {by_rcon} {} >&2", by_restic.display())).unwrap();
}

/// Without a certificate, the shop's route is a problem in `status`.
fn start_ca(cluster: &Cluster) -> Pebble {
    let pebble = Pebble::start(&cluster.lab, Pebble::NINETY_DAYS).unwrap();
    pebble.set_addresses("shop.example.org", &[cluster.lab.status().unwrap().hosts[0].address]).unwrap();
    cluster.rconctl("h1").line(&format!("swarm update {}", pebble.flags())).unwrap();
    pebble
}

fn query(cluster: &Cluster, sql: &str) -> String {
    let arguments = ["service", "exec", "shop_db.1", "psql", "-U", "shop", "-Atc", sql];
    eventually_within(script::DEADLINE, "the database answers", || cluster.rconctl("h1").run(&arguments))
}

/// Commits 20 times a second until the database stops. Its record is outside the hosts.
struct Writer {
    process: Child,
    record: PathBuf,
}

impl Writer {
    fn start(cluster: &Cluster) -> Self {
        let record = cluster.lab.directory().join("commits");
        let mut command = cluster.lab.command("h1", "rconctl").unwrap();
        command.args(["service", "exec", "shop_db.1", "sh", "-c", COMMITS]).stdin(Stdio::null()).stdout(File::create(&record).unwrap());
        Self { process: command.spawn().unwrap(), record }
    }

    fn acknowledged(&self) -> Vec<u64> {
        keys(fs::read_to_string(&self.record).unwrap().rsplit_once('\n').map_or("", |(complete, _)| complete))
    }

    /// Waits for ten further commits, and returns the number of all.
    fn wait_for_more(&self) -> usize {
        let least = self.acknowledged().len() + 10;
        eventually("the writer commits", || {
            let count = self.acknowledged().len();
            ensure!(count >= least, "{count} commits");
            Ok(count)
        })
    }

    /// The table must have `earlier`, then this writer's commits up to one moment: at least `least` of them, and not the last.
    /// Returns its keys.
    #[track_caller]
    fn assert_one_moment_is_stored(self, cluster: &Cluster, earlier: &[u64], least: usize) -> Vec<u64> {
        let all = [earlier, &self.acknowledged()].concat();
        let stored = keys(&query(cluster, "SELECT time FROM commits ORDER BY 1"));
        assert!(all.starts_with(&stored), "the stored commits {stored:?} are not the first of {all:?}");
        let expected = earlier.len() + least..all.len();
        assert!(expected.contains(&stored.len()), "{} commits are stored instead of {expected:?}", stored.len());
        stored
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // It has usually ended with the database.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn keys(text: &str) -> Vec<u64> {
    text.lines().filter(|line| !line.is_empty()).map(|line| line.parse().unwrap()).collect()
}
