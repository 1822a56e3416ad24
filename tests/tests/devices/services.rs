//! Devices that tasks reserve.

use std::fs;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

use super::Vendor;

/// Waits until the containers of the running tasks have these devices, as `HOST:PATH`, and each has what its task was assigned.
#[track_caller]
fn wait_for_devices(cluster: &Cluster, service: &str, version: &str, expected: &str) {
    let h1 = cluster.rconctl("h1");
    eventually(&format!("version {version} of {service} has {expected}"), || {
        let mut found = Vec::new();
        for task in h1.running_tasks(service)? {
            let task_document = h1.object(&["inspect", "--type", "task", &task.id])?;
            let container = task_document["Status"]["ContainerStatus"]["ContainerID"].as_str().unwrap_or_default();
            let inside = cluster.rconctl(&task.node).run(&["exec", container, "sh", "-c", "echo $VERSION /dev/gpu*"])?;
            let assigned = task_document["GenericResources"].as_array().into_iter().flatten();
            let assigned = assigned.map(|named| format!("/dev/gpu{}", named["NamedResourceSpec"]["Value"].as_str().unwrap_or_default()));
            let assigned = assigned.collect::<Vec<_>>().join(" ");
            ensure!(inside == format!("{version} {assigned}"), "{inside}, assigned {assigned}");
            found.push(format!("{}:{assigned}", task.node));
        }
        found.sort();
        ensure!(found.join(" ") == expected, "{found:?}: {:#?}", h1.tasks(service)?);
        Ok(())
    });
}

#[test]
fn tasks_keep_devices_of_their_own_through_update_rollback_restart_and_drain() {
    if !machine_can() {
        return;
    }
    let vendors = [Vendor::new(), Vendor::new()];
    vendors[1].install(2);
    let cluster = Cluster::hosts_with(vendors.iter().map(Vendor::host).collect());
    cluster.init();
    cluster.join("h2", "worker");
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    let flags = "--update-order start-first --update-monitor 0s --rollback-monitor 0s --init -e VERSION=1";
    h1.line(&format!("service create -d --no-resolve-image --name ai --replicas 3 --gpus 1 {flags} {IMAGE} sleep 1000")).unwrap();
    wait_for_devices(&cluster, "ai", "1", "h2:/dev/gpu0 h2:/dev/gpu1");
    let reason = h1.wait_for_task_error("ai", "CDI devices reserved by other tasks").error;
    assert!(reason.contains("missing CDI devices"), "{reason}");

    let all = "h1:/dev/gpu0 h2:/dev/gpu0 h2:/dev/gpu1";
    vendors[0].install(1);
    wait_for_devices(&cluster, "ai", "1", all);
    h1.line("service update -d --no-resolve-image --env-add VERSION=2 ai").unwrap();
    wait_for_devices(&cluster, "ai", "2", all);
    h1.line("service rollback -d ai").unwrap();
    wait_for_devices(&cluster, "ai", "1", all);

    let file = vendors[0].path("stack.yaml");
    let service = format!("{{image: '{IMAGE}', command: sleep 1000, init: true, environment: [VERSION=1], gpus: all}}");
    fs::write(&file, format!("services: {{whole: {service}}}")).unwrap();
    h1.line(&format!("stack deploy -d --resolve-image never -c {} s", file.display())).unwrap();
    let before = h1.running_tasks("ai").unwrap();
    for host in ["h2", "h1"] {
        cluster.lab.kill(host, None).unwrap();
        cluster.lab.start(host).unwrap();
    }
    h1.wait_for_task_error("s_whole", "on 2 nodes: CDI devices reserved by other tasks");
    wait_for_devices(&cluster, "ai", "1", all);
    assert_eq!(h1.running_tasks("ai").unwrap(), before);

    h1.line("stack rm s").unwrap();
    vendors[0].install(3);
    h1.line("node update --availability drain h2").unwrap();
    wait_for_devices(&cluster, "ai", "1", "h1:/dev/gpu0 h1:/dev/gpu1 h1:/dev/gpu2");
    h1.line("node update --availability active h2").unwrap();
    h1.line(&format!("stack deploy -d --resolve-image never -c {} s", file.display())).unwrap();
    wait_for_devices(&cluster, "s_whole", "1", "h2:/dev/gpu0 /dev/gpu1");
}
