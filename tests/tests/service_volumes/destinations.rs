//! What `volume move` finds on other nodes.

use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

use super::{archives::shell, cluster, create, create_on_h2, wait_for_db};

#[test]
fn a_move_stops_no_task_if_the_destination_has_a_writer_or_lacks_its_disk() {
    let Some(cluster) = cluster(2) else { return };
    let (manager, h1) = (cluster.rconctl("h1"), |script: &str| shell(&cluster, "h1", script));
    create_on_h2(&cluster, "");
    let refused = |command: &str, why: &str| {
        let before = manager.running_tasks("db").unwrap();
        let said = h1(&format!("! rconctl volume {command}"));
        assert!(said.contains(why), "{said}");
        assert_eq!(manager.running_tasks("db").unwrap(), before);
    };
    h1(&format!("rconctl volume create data; rconctl run -d --name writer --network none -v data:/d {IMAGE} sleep 1000"));
    refused("move data h1", "in use by writer");
    h1("rconctl rm -f writer");

    // The slot runs on a disk of h1 and then returns to h2, which leaves a volume whose files are known to be on that disk.
    let point = manager.line("volume inspect -f {{.Mountpoint}} data").unwrap();
    h1(&format!("mkdir disk; mount --bind disk {point}; rconctl volume move data h1"));
    wait_for_db(manager, "h1", 2);
    h1("rconctl volume rm --node h2 data");
    h1("rconctl volume export -o data.tar data; rconctl volume import --node h2 data data.tar; rconctl volume adopt data h2");
    wait_for_db(manager, "h2", 3);
    h1(&format!("umount -l {point}"));
    refused("import data data.tar", "where nothing is mounted");
    refused("move data h1", "already has a volume");
    assert_eq!(h1(&format!("ls -A {point}")), "");
}

#[test]
fn a_move_keeps_the_files_that_the_destination_has_got_since_a_failed_attempt() {
    let Some(cluster) = cluster(2) else { return };
    let (manager, h1) = (cluster.rconctl("h1"), |script: &str| shell(&cluster, "h1", script));
    create_on_h2(&cluster, "--mount src=wal,dst=/wal");
    manager.line("service exec db.1 dd if=/dev/urandom of=/wal/segment bs=1024 count=1024").unwrap();
    h1("rconctl volume create data; rconctl volume create wal; echo mine >own");
    // `data` is copied and emptied again, while the copy of `wal` fails.
    h1("mount -t tmpfs -o size=64k tmpfs $(rconctl volume inspect --node h1 -f {{.Mountpoint}} wal)");
    let said = h1("! rconctl volume move data h1");
    assert!(said.contains("could not write volume `wal`"), "{said}");
    wait_for_db(manager, "h2", 2);

    for name in ["wal", "data"] {
        let said = h1(&format!("tar -c own | rconctl volume import {name}; ! rconctl volume move data h1"));
        assert!(said.contains(&format!("already has a volume `{name}`")), "{said}");
        assert_eq!(manager.line(&format!("run --rm --network none -v {name}:/d {IMAGE} cat /d/own")).unwrap(), "mine");
    }
}

#[test]
fn an_empty_volume_on_a_third_node_is_not_taken_for_the_source() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(3)) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    h1("echo kept >rows; tar -c rows | rconctl volume import data; rconctl volume create --node h3 data; rconctl volume move data h2");
    assert_eq!(h1("rconctl volume ls --cluster --format {{.Node}}; rconctl volume export --node h2 data | tar -xO"), "h1\nh2\nh3\nkept");
}

#[test]
fn a_move_is_cancelled_if_a_copy_loses_its_files_while_the_next_volume_is_copied() {
    let Some(cluster) = cluster(2) else { return };
    let manager = cluster.rconctl("h1");
    create_on_h2(&cluster, "--mount src=wal,dst=/wal");
    manager.line("service exec db.1 dd if=/dev/urandom of=/wal/segment bs=1024 count=16384").unwrap();
    shell(&cluster, "h2", "tc qdisc add dev eth0 root tbf rate 4mbit burst 70k latency 100ms");
    let said = std::thread::scope(|scope| {
        let moving = scope.spawn(|| shell(&cluster, "h1", "! rconctl volume move data h1"));
        eventually("the second volume is being copied", || manager.line("volume inspect --node h1 wal"));
        shell(&cluster, "h1", "rm $(rconctl volume inspect --node h1 -f {{.Mountpoint}} data)/starts");
        shell(&cluster, "h2", "tc qdisc del dev eth0 root");
        moving.join().unwrap()
    });
    assert!(said.contains("volume `data` or its copy may have changed"), "{said}");
    wait_for_db(manager, "h2", 2);
}

#[test]
fn a_move_does_not_succeed_with_the_volume_of_another_slot() {
    let Some(cluster) = cluster(3) else { return };
    let (manager, h1) = (cluster.rconctl("h1"), |script: &str| shell(&cluster, "h1", script));
    create(manager, "db", "--constraint node.hostname==h3");
    wait_for_db(manager, "h3", 1);
    create(manager, "other", "--constraint node.hostname==h2 --env OTHER=1");
    manager.wait_for_task_error("other", "volume forget");
    h1("rconctl volume forget -f --service other data");
    manager.wait_for_tasks("other", 1);
    h1("rconctl service update --detach --constraint-rm node.hostname==h3 db; rconctl volume move --from h3 data h1");
    h1("rconctl volume rm --node h3 data; rconctl volume move --from h3 data h1");
    let said = h1("! rconctl volume move --from h3 data h2");
    assert!(said.contains("node `h3` has no volume `data`"), "{said}");
    assert_eq!(h1("rconctl volume ls --cluster --format {{.Node}}"), "h1\nh2");
}
