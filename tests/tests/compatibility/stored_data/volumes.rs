//! The records of volumes that a release stored, in every state and in each phase of a move (`tests/fixtures/data-volumes.sh`).

use std::path::Path;

use rcon_tests::Cluster;

use super::{
    boot_from, data_of, eventually_prints,
    expected::{assert_as_recorded, run},
    restore_with_key,
    services::wait_until_pending,
};
use crate::compatibility::releases::releases_since_level_6;

#[test]
fn released_volume_records_open_in_every_state_and_interrupted_moves_end() {
    for data in data_of(releases_since_level_6) {
        let cluster = Cluster::hosts(2);
        boot_from(&cluster, "h1", &data.join("volumes-manager.tar.gz"));
        boot_worker(&cluster, &data);
        assert_as_recorded(&cluster, &data.join("volumes.json"));
        for slot in ["stopping.1", "returning.1", "copying.1", "stranded.1"] {
            wait_until_pending(&cluster, slot);
        }
        remove_lost_node(&cluster);
        assert_moves_end(&cluster);
        assert_idle_volumes_are_found(&cluster);
        for slot in ["missing.1", "stranded.1", "orphaned.1"] {
            wait_until_pending(&cluster, slot);
        }
    }
}

#[test]
fn a_released_backup_restores_the_records_of_volumes() {
    for data in data_of(releases_since_level_6) {
        let cluster = Cluster::hosts(2);
        restore_with_key(&cluster, &data, "volumes.backup");
        remove_lost_node(&cluster);
        boot_worker(&cluster, &data);
        assert_origin(&cluster, "current", "current.1 on h2");
        cluster.rconctl("h1").line("volume move --detach returning h2").unwrap();
        assert_origin(&cluster, "returning", "returning.1 on h2");
        // The right copies were lost with the manager's disk, and h2 has the ones that they replaced.
        for name in ["adopted", "forgotten", "committed"] {
            wait_until_pending(&cluster, &format!("{name}.1"));
            eventually_prints(&cluster, "h1", &format!("{} | grep h2", list_copies(name)), "h2 obsolete");
        }
    }
}

fn boot_worker(cluster: &Cluster, data: &Path) {
    boot_from(cluster, "h2", &data.join("volumes-worker.tar.gz"));
    eventually_prints(cluster, "h1", "rconctl volume inspect --node h2 --format {{.Name}} current", "current");
}

/// Each command that asks all nodes would wait for h3.
fn remove_lost_node(cluster: &Cluster) {
    eventually_prints(cluster, "h1", "rconctl node rm --force h3", "h3");
}

/// Finishes three moves, and cancels that of `returning`.
fn assert_moves_end(cluster: &Cluster) {
    let moves = [("stopping", "h1"), ("copying", "h1"), ("committed", "h1"), ("returning", "h2")];
    for (name, node) in moves {
        cluster.rconctl("h1").line(&format!("volume move --detach {name} {node}")).unwrap();
    }
    cluster.rconctl("h1").line("volume rm --node h2 stopping copying committed").unwrap();
    for (name, node) in moves {
        assert_origin(cluster, name, &format!("{name}.1 on h2"));
        eventually_prints(cluster, "h1", &format!("{} | xargs", list_copies(name)), node);
    }
    assert_eq!(run(cluster, "h1", "rconctl service exec copying.1 stat -c %s /large/file").unwrap(), (32 << 20).to_string());
}

/// Starts tasks for the volumes that none was using.
fn assert_idle_volumes_are_found(cluster: &Cluster) {
    let h1 = cluster.rconctl("h1");
    for name in ["left", "imported"] {
        let mounts = format!("--mount type=bind,src=/bin/busybox,dst=/bin/busybox,readonly --mount src={name},dst=/data");
        h1.line(&format!("service create --detach --name {name} --no-resolve-image {mounts} base:1 sleep 100000")).unwrap();
    }
    h1.line("service scale --detach reset=1").unwrap();
    h1.line("volume adopt forgotten h2").unwrap();
    assert_origin(cluster, "left", "left.1 on h2");
    assert_origin(cluster, "imported", "imported");
    assert_origin(cluster, "forgotten", "forgotten.1 on h2");
    for name in ["reset", "external"] {
        eventually_prints(cluster, "h1", &format!("rconctl service exec {name}.1 sh -c 'test ! -e /data/origin'"), "");
    }
}

#[track_caller]
fn assert_origin(cluster: &Cluster, service: &str, origin: &str) {
    eventually_prints(cluster, "h1", &format!("rconctl service exec {service}.1 cat /data/origin"), origin);
}

/// A command that prints the node and the status of each copy of a volume.
fn list_copies(name: &str) -> String {
    format!("rconctl volume ls --cluster --format '{{{{.Name}}}} {{{{.Node}}}} {{{{.Condition}}}}' | sed -n 's/^{name} //p'")
}
