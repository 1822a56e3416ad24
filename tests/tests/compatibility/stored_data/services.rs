//! Services, jobs, secrets, stacks, registry logins and contexts that a release stored.
//!
//! Where a slot's volume is, is checked by what its task finds, never by how the cluster records it.

use std::path::Path;

use anyhow::ensure;
use rcon_tests::{
    Cluster, eventually,
    registry::{Registry, Security},
};

use super::{
    boot_from, data_of, eventually_prints,
    expected::{assert_as_recorded, run},
    quoted, restore_with_key,
};
use crate::compatibility::releases::releases_with_services;

/// The registry that the recorded logins are for, on h1.
const REGISTRY: &str = "127.0.0.1:5000";

#[test]
fn released_services_open_and_their_tasks_find_their_volumes_and_secrets() {
    for data in data_of(releases_with_services) {
        let cluster = Cluster::hosts(2);
        boot_from(&cluster, "h1", &data.join("services-manager.tar.gz"));
        assert_as_recorded(&cluster, &data.join("services.json"));
        assert_slot_waits_for_its_node(&cluster, &data);
        assert_as_recorded(&cluster, &data.join("pins.json"));
        assert_as_recorded(&cluster, &data.join("tasks.json"));
        assert_updates_and_schedules_continue(&cluster);
        assert_stack_is_unchanged(&cluster, &data);
        run(&cluster, "h1", &format!("mkdir /run/client && tar -C /run/client -xzf {}", quoted(&data.join("client.tar.gz")))).unwrap();
        assert_as_recorded(&cluster, &data.join("client.json"));
        assert_logins_work(&cluster);
        assert_slots_stay_on_a_drained_node(&cluster, &data);
    }
}

#[test]
fn a_released_backup_of_services_restores_and_their_slots_return_to_their_volumes() {
    for data in data_of(releases_with_services) {
        let cluster = Cluster::hosts(2);
        restore_with_key(&cluster, &data, "services.backup");
        assert_as_recorded(&cluster, &data.join("services.json"));
        assert_slot_waits_for_its_node(&cluster, &data);
        eventually_prints(&cluster, "h1", "rconctl service exec db.1 cat /data/origin", "db.1 on h2");
        eventually_prints(&cluster, "h1", "rconctl service exec behind.h2 cat /run/secrets/password", "first password");
    }
}

/// Scales `parked` up from 0 while h2, which has its volume, is down. Then boots h2.
fn assert_slot_waits_for_its_node(cluster: &Cluster, data: &Path) {
    eventually_prints(cluster, "h1", "rconctl node ls --format '{{.Hostname}} {{.Status}}' | grep h2", "h2 Down");
    cluster.rconctl("h1").line("service scale --detach parked=1").unwrap();
    wait_until_pending(cluster, "parked.1");
    boot_from(cluster, "h2", &data.join("services-worker.tar.gz"));
    eventually_prints(cluster, "h1", "rconctl service exec parked.1 cat /data/origin", "parked.1 on h2");
}

fn assert_updates_and_schedules_continue(cluster: &Cluster) {
    let h1 = cluster.rconctl("h1");
    for slot in [1, 2] {
        eventually_prints(cluster, "h1", &format!("rconctl service exec rolling.{slot} sh -c 'echo $VERSION'"), "2");
    }
    // Its delay of an hour also follows the last slot.
    assert_eq!(h1.update_state("rolling").unwrap(), "updating");
    assert_eq!(h1.update_state("paused").unwrap(), "paused");
    h1.line("service rollback --detach paused").unwrap();
    h1.wait_for_tasks("paused", 2);
    // The job had not run when it was recorded.
    eventually("the scheduled job makes up for a missed run", || {
        let tasks = h1.tasks("nightly")?;
        ensure!(tasks.iter().any(|task| task.state == "Complete"), "{tasks:#?}");
        Ok(())
    });
}

fn assert_stack_is_unchanged(cluster: &Cluster, data: &Path) {
    let versions = || cluster.rconctl("h1").line("service inspect --format {{.Version.Index}} shop_store shop_app").unwrap();
    let tasks = || cluster.rconctl("h1").line("stack ps --quiet shop").unwrap();
    let before = tasks();
    eventually_prints(cluster, "h1", "rconctl stack history --format {{.ID}} shop", "1");
    let file = quoted(&data.join("stack.yaml"));
    // The stack's network is plain until this deploy.
    cluster.watch_overlays("h1");
    let deploy = format!("TOKEN=token rconctl stack deploy --compose-file {file} --resolve-image never shop");
    // The first deploy leaves the update order to the managers.
    run(cluster, "h1", &deploy).unwrap();
    assert_eq!(tasks(), before, "deploying the same file replaced a task");
    let before = versions();
    run(cluster, "h1", &deploy).unwrap();
    assert_eq!(versions(), before, "deploying the same file updated a service");
    assert_eq!(cluster.rconctl("h1").line("network inspect --format {{.Encrypted}} shop_default").unwrap(), "true");

    // The stack as it was stored is the target of the first rollback.
    let (h1, label) =
        (cluster.rconctl("h1"), "rconctl service inspect --format '{{json .Spec.Labels}}' shop_app | grep -c upgraded || true");
    h1.line("service update --detach --label-add upgraded=yes shop_app").unwrap();
    assert_eq!(run(cluster, "h1", label).unwrap(), "1");
    h1.line("stack rollback --detach --to 1 shop").unwrap();
    assert_eq!(run(cluster, "h1", label).unwrap(), "0");
}

/// Pushes an image with the client's login; the service `private` pulls it with the cluster's.
fn assert_logins_work(cluster: &Cluster) {
    if !Registry::is_installed() {
        return;
    }
    let _registry = Registry::start(&cluster.lab, "h1", REGISTRY, Security::Password);
    let image = format!("{REGISTRY}/private:1");
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("tag base:1 {image}")).unwrap();
    h1.line(&format!("--config /run/client push {image}")).unwrap();
    h1.line(&format!("rmi {image}")).unwrap();
    h1.line("service scale --detach private=1").unwrap();
    h1.wait_for_tasks("private", 1);
}

/// h1 has room for the tasks of h2, and even a volume with the name of that of `db`.
fn assert_slots_stay_on_a_drained_node(cluster: &Cluster, data: &Path) {
    let h1 = cluster.rconctl("h1");
    let tasks = ["shard", "db", "parked", "shop_store"].into_iter().flat_map(|service| h1.running_tasks(service).unwrap());
    let slots: Vec<String> = tasks.filter(|task| task.node == "h2").map(|task| task.name).collect();
    assert!(slots.len() >= 3, "{slots:?}");
    h1.line("node update --availability drain h2").unwrap();
    for slot in &slots {
        let tasks = h1.running_tasks(slot.split_once('.').unwrap().0).unwrap();
        assert!(tasks.iter().any(|task| task.name == *slot && task.error.contains("it stays on the drained node")), "{tasks:#?}");
    }
    h1.line("node update --availability active h2").unwrap();
    assert_as_recorded(cluster, &data.join("pins.json"));
}

/// Waits until a slot has a task that says why it is pending, and none that runs on a node that is up.
pub fn wait_until_pending(cluster: &Cluster, slot: &str) {
    let (service, _) = slot.split_once('.').unwrap();
    eventually(&format!("{slot} is pending"), || {
        let mut tasks = cluster.rconctl("h1").tasks(service)?;
        tasks.retain(|task| task.name == slot);
        let awaits_node = |task: &rcon_tests::Task| task.error.contains("which is down");
        ensure!(tasks.iter().all(|task| task.state != "Running" || awaits_node(task)), "{tasks:#?}");
        ensure!(tasks.iter().any(|task| (task.state == "Pending" && !task.error.is_empty()) || awaits_node(task)), "{tasks:#?}");
        Ok(())
    });
}
