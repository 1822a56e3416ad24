//! A host whose disk is completely full stays in its cluster, and can remove things to make room.

use anyhow::ensure;
use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// The only manager, and a worker.
const HOSTS: [&str; 2] = ["h1", "h2"];
/// Takes every block and inode that becomes free, for three minutes at most.
const WRITER: &str =
    "timeout 180 sh -c 'while usleep 2000; do cat /dev/zero >>/data/blocks; while true >/data/$((i += 1)); do :; done; done'";

/// Runs a script in a host's data directory.
fn shell(cluster: &Cluster, host: &str, script: &str) -> anyhow::Result<String> {
    let data = cluster.lab.status()?.hosts.into_iter().find(|known| known.name == host).unwrap().data_dir;
    Ok(cluster.lab.run(host, &["sh", "-ec", &format!("cd {}; {script}", data.display())])?.success()?.trim().to_owned())
}

/// Uses up all inodes and all blocks of a host's disk, in the directory `filler`.
fn fill(cluster: &Cluster, host: &str) {
    shell(cluster, host, "mkdir filler; touch filler/blocks; mkdir filler/inodes").unwrap();
    // In rounds, because the daemon may delete a file meanwhile.
    let round = "cd filler; seq -f inodes/$$-%g $(stat -f -c %d .) | xargs -r touch || true
        fallocate -o $(stat -c %s blocks) -l $(df -k --output=avail . | tail -1 | tr -d ' ')k blocks || true
        dd if=/dev/zero of=blocks bs=1k oflag=append conv=notrunc || sync -f .; stat -f -c '%a %d' .";
    eventually("no block and no inode is free", || {
        let free = shell(cluster, host, round)?;
        ensure!(free == "0 0", "{free}");
        Ok(())
    });
}

/// A cluster on small disks with the global service `web`.
fn cluster_with_a_service() -> Option<Cluster> {
    let options = HostOptions { data: DataDisk::Small { mebibytes: 128 }, ..HostOptions::default() };
    let cluster = machine_can().then(|| Cluster::hosts_with(vec![options; HOSTS.len()]))?;
    cluster.init();
    cluster.join("h2", "worker");
    HOSTS.iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    h1.line("network create -d overlay --opt encrypted back").unwrap();
    h1.line(&format!("service create -d --name web --mode global --network back --init --no-resolve-image {IMAGE} sleep 1000")).unwrap();
    h1.wait_for_tasks("web", 2);
    Some(cluster)
}

fn wait_for_worker(cluster: &Cluster, status: &str) {
    eventually(&format!("h1 is ready and h2 is {status}"), || {
        let mut statuses: Vec<String> = cluster.rconctl("h1").nodes()?.into_iter().map(|node| node.status).collect();
        statuses.sort();
        ensure!(statuses == [status, "Ready"], "{statuses:?}");
        Ok(())
    });
}

fn remove_the_service(cluster: &Cluster) {
    cluster.rconctl("h1").line("service rm web").unwrap();
    for host in HOSTS {
        eventually(&format!("the task on {host} is removed"), || {
            let left = cluster.rconctl(host).line("ps -aq --filter name=web")?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        });
    }
}

#[test]
fn daemons_restart_and_remove_things_while_a_container_takes_all_space_that_becomes_free() {
    let Some(cluster) = cluster_with_a_service() else { return };
    let h1 = cluster.rconctl("h1");
    let tasks = h1.running_tasks("web").unwrap();
    let spares = "find disk-reserve -type f -size 0 -printf '%b\\n' | grep -cvx 0";
    for host in HOSTS {
        let rconctl = cluster.rconctl(host);
        for name in ["one", "two"] {
            rconctl.line(&format!("run --name {name} --network none -v {name}:/data {IMAGE} touch /{name} /data/file")).unwrap();
            rconctl.line(&format!("commit {name} {name}")).unwrap();
            rconctl.line(&format!("network create {name}")).unwrap();
        }
        rconctl.line(&format!("run -d --name always --restart always --init --network none {IMAGE} sleep 1000")).unwrap();
        rconctl.line(&format!("run -d --name writer --restart always --network none -v data:/data {IMAGE} sleep 1000")).unwrap();
        assert_eq!(shell(&cluster, host, spares).unwrap(), "32");
        fill(&cluster, host);
        rconctl.run(&["exec", "-d", "writer", "sh", "-c", &format!("{WRITER} 2>/dev/null")]).unwrap();
        cluster.lab.kill(host, None).unwrap();
        cluster.lab.start(host).unwrap();
    }
    wait_for_worker(&cluster, "Ready");
    assert_eq!(h1.running_tasks("web").unwrap(), tasks);
    let refusal = h1.fail(&["service", "create", "-d", "--name", "more", "--no-resolve-image", IMAGE]).unwrap();
    assert!(refusal.contains("is full") && refusal.contains("hint:"), "{refusal}");

    for host in HOSTS {
        let rconctl = cluster.rconctl(host);
        let task = rconctl.line("ps -q --filter name=web").unwrap();
        eventually("the task reaches its service by name", || rconctl.line(&format!("exec {task} ping -c 1 -W 1 tasks.web")));
        assert_eq!(rconctl.line("info --format '{{json .Warnings}}'").unwrap(), "[]");
        for line in [&["create", IMAGE, "true"][..], &["volume", "create", "more"], &["commit", "one", "more"]] {
            let refusal = rconctl.fail(line).unwrap();
            assert!(refusal.contains("the disk is full"), "{refusal}");
        }
        for line in ["stop always", "rm one", "volume rm one", "rmi one", "network rm one", "system prune -af", "volume prune -af"] {
            rconctl.line(line).unwrap();
        }
    }
    remove_the_service(&cluster);

    for host in HOSTS {
        let rconctl = cluster.rconctl(host);
        eventually("only the writer's files are left", || {
            let left = shell(&cluster, host, "ls containers | wc -l; ls -A volumes; ls layers | grep -vx tmp | wc -l; ls layers/tmp")?;
            ensure!(left == "1\ndata\n1", "{left}");
            Ok(())
        });
        eventually("the writer has taken the freed space", || shell(&cluster, host, "test -s volumes/data/_data/blocks"));
        rconctl.line("rm -f writer").unwrap();
        rconctl.line("volume rm data").unwrap();
        shell(&cluster, host, "rm -r filler").unwrap();
        rconctl.line(&format!("run --rm -v again:/data {IMAGE} touch /data/file")).unwrap();
    }
    eventually("the manager accepts new objects", || h1.line("network create -d overlay front"));
    for host in HOSTS {
        eventually("the reserve is complete again", || {
            let count = shell(&cluster, host, spares)?;
            ensure!(count == "32", "{count}");
            Ok(())
        });
    }
}

#[test]
fn hosts_with_full_disks_return_after_a_power_loss_and_make_room() {
    let Some(cluster) = cluster_with_a_service() else { return };
    for host in HOSTS {
        cluster.rconctl(host).line("volume create data").unwrap();
        fill(&cluster, host);
    }
    HOSTS.iter().for_each(|host| cluster.lab.off(host).unwrap());
    cluster.lab.on("h1").unwrap();
    wait_for_worker(&cluster, "Down");
    cluster.lab.on("h2").unwrap();
    wait_for_worker(&cluster, "Ready");
    remove_the_service(&cluster);
    for host in HOSTS {
        shell(&cluster, host, "mv filler volumes/data/_data/").unwrap();
        cluster.rconctl(host).line("volume rm data").unwrap();
        cluster.rconctl(host).line(&format!("run --rm {IMAGE} true")).unwrap();
    }
}

#[test]
fn a_daemon_starts_on_a_disk_that_filled_up_before_it_had_a_reserve() {
    let Some(cluster) = cluster_with_a_service() else { return };
    let h2 = cluster.rconctl("h2");
    let task = h2.line("ps -q").unwrap();
    h2.line("volume create data").unwrap();
    cluster.lab.kill("h2", None).unwrap();
    shell(&cluster, "h2", "rm -r disk-reserve; cp --sparse=always engine.redb sparse; mv sparse engine.redb; sync -f .").unwrap();
    fill(&cluster, "h2");
    cluster.lab.start("h2").unwrap();
    wait_for_worker(&cluster, "Ready");
    assert_eq!((h2.line("ps -q").unwrap(), h2.line("volume ls -q").unwrap()), (task, "data".to_owned()));

    shell(&cluster, "h2", "rm -r filler").unwrap();
    h2.line("volume rm data").unwrap();
    eventually("the reserve is created", || shell(&cluster, "h2", "test -e disk-reserve/31"));
}
