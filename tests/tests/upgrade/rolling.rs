//! Three managers and a worker are upgraded under traffic, and the leader is killed halfway.

use std::{collections::BTreeSet, path::Path};

use anyhow::ensure;
use rcon_lab::{Binaries, Load};
use rcon_tests::{Cluster, IMAGE, PREVIOUS_RELEASE, Programs, eventually, machine_can, older_build};

use super::{HOSTS as MANAGERS, format_on, slot_data::SlotData, wait_for_migration};
use crate::services::SERVER;

const WORKER: &str = "h4";
const NODES: [&str; 4] = ["h1", "h2", "h3", WORKER];
/// Containers on h1 that each hold one TCP connection to the worker, and exit when it breaks: name, network and server.
const READERS: [(&str, &str, &str); 3] =
    [("via-encrypted", "encrypted", "web"), ("via-plain", "plain", "web"), ("via-port", "bridge", "10.99.0.14:8081")];

#[test]
#[ignore = "builds a release; `./dev test --all` runs it"]
fn a_cluster_of_the_previous_release_is_upgraded_under_traffic_with_a_lost_leader_and_no_container_restarts() {
    let Some(release) = machine_can().then(|| older_build(PREVIOUS_RELEASE)) else { return };
    let programs = NODES.map(|_| Programs::of(&release));
    let cluster = Cluster::hosts_with(programs.iter().map(Programs::host).collect());
    deploy(&cluster);
    let slot_data = SlotData::create(&cluster, ["h3", WORKER]);
    let before = steady_containers(&cluster);
    let load = Load::start(&cluster.lab, &NODES.map(|host| cluster.url(host))).unwrap();
    let upgrade = |host: &str| {
        programs[NODES.iter().position(|node| *node == host).unwrap()].upgrade(&cluster, host);
        assert_undisturbed(&cluster, &before);
    };

    let leader = cluster.rconctl("h1").leader().unwrap();
    let followers: Vec<&str> = MANAGERS.into_iter().filter(|host| *host != leader).collect();
    upgrade(followers[0]);
    assert_changes_are_refused(&cluster, followers[0], &[&leader, followers[1]]);
    assert_clients_of_another_version_are_refused(&cluster, &release, followers[0], &leader);
    assert_failed_task_is_replaced(&cluster, followers[0]);
    upgrade(followers[1]);

    cluster.lab.kill(&leader, None).unwrap();
    eventually("an upgraded manager leads", || {
        ensure!(cluster.rconctl(followers[0]).leader()? != leader);
        Ok(())
    });
    cluster.lab.start(&leader).unwrap();
    assert_undisturbed(&cluster, &before);
    assert_eq!(format_on(&cluster, followers[0]).unwrap(), rcon_proto::format::PREVIOUS);
    followers.iter().for_each(|host| assert_changes_are_refused(&cluster, host, &[&leader]));
    // The manager of the release follows what the new leader writes.
    assert_failed_task_is_replaced(&cluster, &leader);

    upgrade(&leader);
    wait_for_migration(&cluster, &MANAGERS);
    assert_worker_gets_only_its_own_slots(&cluster);

    upgrade(WORKER);
    let h1 = cluster.rconctl("h1");
    wait_for_status(&cluster, "h1", &[]);
    h1.line(&format!("service create --detach --no-resolve-image --name everywhere --mode global -p 8082:80 {SERVER}")).unwrap();
    h1.wait_for_tasks("everywhere", 4);
    h1.line("service update --quiet --update-monitor 1s --no-resolve-image --env-add UPGRADED=1 tied").unwrap();
    assert_eq!(h1.wait_for_tasks("tied", 1)[0].node, WORKER);
    slot_data.assert_kept();
    assert_wireguard_keeps_its_port(&cluster);
    assert_undisturbed(&cluster, &before);
    let report = load.stop().unwrap();
    assert!(report.failed == 0 && report.succeeded > 0, "{report:#?}");

    programs[2].replace(&cluster, "h3", &release);
    eventually("a downgraded manager says that it is too old", || {
        let warnings = cluster.rconctl("h3").line("info --format '{{json .Warnings}}'")?;
        ensure!(warnings.contains("too old") && warnings.contains("upgrade rcond on this node"), "{warnings}");
        Ok(())
    });
    programs[2].upgrade(&cluster, "h3");
    wait_until_ready(&cluster);
}

/// Forms the cluster, with `site` on every node, `tied` on the worker's volume, and the readers.
fn deploy(cluster: &Cluster) {
    cluster.init();
    cluster.join("h2", "manager");
    cluster.join("h3", "manager");
    cluster.wait_until_whole(3);
    cluster.join(WORKER, "worker");
    NODES.into_iter().for_each(|host| cluster.import_image(host));
    let (h1, worker) = (cluster.rconctl("h1"), cluster.rconctl(WORKER));
    let create = "service create --quiet --update-monitor 1s --no-resolve-image --restart-delay 100ms";
    h1.line("network create -d overlay --attachable -o encrypted encrypted").unwrap();
    h1.line("network create -d overlay --attachable plain").unwrap();
    h1.line(&format!("{create} --name site --replicas 4 --network encrypted -p 8080:80 {SERVER}")).unwrap();
    h1.line(&format!("{create} --name tied --constraint node.role==worker --mount src=data,dst=/data {SERVER}")).unwrap();
    worker.line(&format!("run -d --name web --network encrypted -p 8081:80 {IMAGE} httpd -f -h /www")).unwrap();
    worker.line("network connect plain web").unwrap();
    for (name, network, server) in READERS {
        assert_new_container_reaches(cluster, network, server);
        h1.line(&format!("run -d --name {name} --network {network} {IMAGE} wget -qO- http://{server}/cgi-bin/ticks")).unwrap();
    }
    for host in NODES {
        eventually("the routing mesh answers", || cluster.page(host));
    }
}

/// Host, name, process and id of the containers that the test never stops.
fn steady_containers(cluster: &Cluster) -> BTreeSet<String> {
    let on = |host| {
        let ids = cluster.rconctl(host).line("ps -q --filter name=^site --filter name=^web --filter name=^via-").unwrap();
        let format = "{{.Name}} {{.State.Pid}} {{.Id}}";
        let described = cluster.rconctl(host).line(&format!("container inspect --format '{host} {format}' {ids}")).unwrap();
        described.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let containers: BTreeSet<String> = NODES.into_iter().flat_map(on).collect();
    assert_eq!(containers.len(), 4 + 1 + READERS.len(), "{containers:#?}");
    containers
}

fn wait_until_ready(cluster: &Cluster) {
    for host in MANAGERS {
        eventually("all nodes are ready", || {
            let nodes = cluster.rconctl(host).nodes()?;
            ensure!(nodes.len() == 4 && nodes.iter().all(|node| node.status == "Ready" && node.manager != "Unreachable"), "{nodes:?}");
            Ok(())
        });
    }
}

fn assert_undisturbed(cluster: &Cluster, before: &BTreeSet<String>) {
    wait_until_ready(cluster);
    for (name, network, server) in READERS {
        let ticks = || cluster.rconctl("h1").run(&["logs", name]).map(|log| log.lines().count());
        let seen = ticks().unwrap();
        eventually(&format!("{name} goes on reading"), || {
            ensure!(ticks()? > seen + 2, "it stays at {seen} lines");
            Ok(())
        });
        assert_new_container_reaches(cluster, network, server);
    }
    assert_eq!(&steady_containers(cluster), before);
}

/// Firewalls have opened the port that the cluster was created with, and not the default of a new cluster.
fn assert_wireguard_keeps_its_port(cluster: &Cluster) {
    for host in NODES {
        let sockets = cluster.lab.run(host, &["ss", "-Hlun"]).unwrap().success().unwrap();
        assert!(sockets.contains(":51820 ") && !sockets.contains(":2377 "), "{host}: {sockets}");
    }
}

fn assert_new_container_reaches(cluster: &Cluster, network: &str, server: &str) {
    let read = format!("run --rm --network {network} {IMAGE} wget -qO- http://{server}");
    assert_eq!(eventually("a new container reaches the server", || cluster.rconctl("h1").line(&read)), "a page");
}

/// Waits until `status` has a problem about the version of exactly these nodes.
fn wait_for_status(cluster: &Cluster, manager: &str, left: &[&str]) {
    eventually("status names the hosts that are left", || {
        let status = cluster.rconctl(manager).finish(&["status"])?.stdout;
        let title = status.lines().find(|line| line.contains("an upgrade")).unwrap_or_default();
        ensure!(NODES.iter().all(|host| title.contains(host) == left.contains(host)), "{status}");
        Ok(())
    });
}

fn assert_changes_are_refused(cluster: &Cluster, upgraded: &str, managers_left: &[&str]) {
    wait_for_status(cluster, upgraded, &[managers_left, &[WORKER]].concat());
    for change in
        ["service scale --detach site=5", "network create -d overlay early", "swarm update --encrypt-overlays=false", "stack rm absent"]
    {
        let refusal = format!("{:#}", cluster.rconctl(upgraded).line(change).unwrap_err());
        assert!(refusal.contains("swarm provision") && managers_left.iter().all(|host| refusal.contains(host)), "{refusal}");
    }
    assert_eq!(cluster.rconctl(upgraded).tasks("site").unwrap().len(), 4);
}

fn assert_clients_of_another_version_are_refused(cluster: &Cluster, release: &Path, upgraded: &str, left: &str) {
    for (host, client) in [(upgraded, release), (left, Binaries::find().unwrap().directory())] {
        let refused = cluster.lab.run(host, &[client.join("rconctl").to_str().unwrap(), "volume", "create", "refused"]).unwrap();
        assert!(!refused.status.success() && refused.stderr.to_lowercase().contains("upgrade"), "{refused:?}");
        assert_eq!(cluster.rconctl(host).line("volume ls -q --filter name=refused").unwrap(), "");
    }
}

/// Kills the container of `tied`, and waits until `manager` lists its replacement.
fn assert_failed_task_is_replaced(cluster: &Cluster, manager: &str) {
    let (failed, worker) = (cluster.rconctl(manager).wait_for_tasks("tied", 1).remove(0), cluster.rconctl(WORKER));
    worker.line(&format!("kill {}", worker.line("ps -q --filter name=tied").unwrap())).unwrap();
    eventually("the task is replaced on its node", || {
        let running = cluster.rconctl(manager).running_tasks("tied")?;
        ensure!(matches!(&running[..], [task] if task.id != failed.id && task.node == WORKER), "{running:?}");
        Ok(())
    });
}

fn assert_worker_gets_only_its_own_slots(cluster: &Cluster) {
    let h1 = cluster.rconctl("h1");
    wait_for_status(cluster, "h1", &[WORKER]);
    assert_failed_task_is_replaced(cluster, "h1");
    let create = "service create --detach --no-resolve-image";
    for change in [
        "service update --detach --no-resolve-image --env-add UPGRADED=1 tied".to_owned(),
        format!("{create} --mode global {SERVER}"),
        format!("{create} -p 8082:80 {SERVER}"),
        format!("run -d --node {WORKER} {IMAGE} true"),
    ] {
        let refusal = format!("{:#}", h1.line(&change).unwrap_err());
        assert!(refusal.contains("rcond is outdated") && refusal.contains("swarm provision"), "{refusal}");
    }
    h1.line(&format!("{create} --name spread --replicas 4 {SERVER}")).unwrap();
    assert!(h1.wait_for_tasks("spread", 4).iter().all(|task| task.node != WORKER));
}
