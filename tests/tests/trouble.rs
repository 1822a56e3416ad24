//! What befalls a host, and what becomes of it: a clear error, nothing lost or half done, and containers that go on.

use std::{fs, path::PathBuf};

use anyhow::ensure;
use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};
use serde_json::Value;

/// Room for a daemon, an image and a Raft log with its ballast.
const SMALL_DISK: DataDisk = DataDisk::Small { mebibytes: 160 };

fn data_directory(cluster: &Cluster, host: &str) -> PathBuf {
    let hosts = cluster.lab.status().unwrap().hosts;
    hosts.into_iter().find(|known| known.name == host).unwrap().data_dir
}

/// Starts a container that does nothing for a long time.
fn sleeper(rconctl: Rconctl<'_>, name: &str) {
    rconctl.run(&["run", "-d", "--name", name, "--network", "none", IMAGE, "sleep", "1000"]).unwrap();
}

fn state(rconctl: Rconctl<'_>, name: &str) -> anyhow::Result<Value> {
    Ok(rconctl.object(&["container", "inspect", name])?["State"].clone())
}

#[test]
fn a_damaged_log_is_refused_with_a_clear_error_while_containers_go_on() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    sleeper(h1, "one");
    let process = || state(h1, "one").unwrap()["Pid"].clone();
    let before = process();
    cluster.lab.kill("h1", None).unwrap();
    let logs = fs::read_dir(data_directory(&cluster, "h1").join("raft/log")).unwrap().map(|entry| entry.unwrap().path());
    let log = logs.filter(|path| path.extension().is_some_and(|extension| extension == "wal")).min().unwrap();
    let sound = fs::read(&log).unwrap();
    let mut damaged = sound.clone();
    damaged[sound.len() / 2] ^= 1;
    fs::write(&log, &damaged).unwrap();

    cluster.lab.start("h1").unwrap();
    let complaint = h1.fail(&["node", "ls"]).unwrap();
    assert!(complaint.contains("is damaged at byte") && complaint.contains("hint:"), "{complaint}");
    assert_eq!(process(), before);
    h1.run(&["exec", "one", "true"]).unwrap();
    sleeper(h1, "two");
    assert_eq!(fs::read(&log).unwrap(), damaged, "it is never mended silently");

    // Whoever has the log somewhere else puts it back, and the manager is there again.
    fs::write(&log, &sound).unwrap();
    cluster.wait_until_whole(1);
}

#[test]
fn a_second_daemon_on_a_data_directory_is_refused_and_the_first_goes_on() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(1);
    let data = data_directory(&cluster, "h1");
    let second = cluster.lab.run("h1", &["rcond", "--data-dir", data.to_str().unwrap(), "--run-dir", "/run/second"]).unwrap();
    assert!(!second.status.success());
    assert!(second.stderr.contains("another rcond") && second.stderr.contains("hint"), "{}", second.stderr);
    cluster.wait_until_whole(1);
}

#[test]
fn a_container_whose_shim_was_killed_has_ended_and_can_be_started_again() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    sleeper(h1, "one");
    let pid = state(h1, "one").unwrap()["Pid"].to_string();
    cluster.lab.kill("h1", Some("rcon-shim")).unwrap();
    eventually("its end is known", || {
        let state = state(h1, "one")?;
        ensure!(state["Running"] == false && state["ExitCode"] == 255, "{state}");
        Ok(())
    });
    eventually("nothing of it runs any more", || {
        let left = cluster.lab.run("h1", &["test", "-e", &format!("/proc/{pid}")])?;
        ensure!(!left.status.success(), "process {pid} is there");
        Ok(())
    });
    h1.run(&["start", "one"]).unwrap();
    h1.run(&["exec", "one", "true"]).unwrap();
}

/// Takes all that is left of a host's disk; gives what has to go so that there is room again.
fn fill(cluster: &Cluster, host: &str) -> PathBuf {
    let filler = data_directory(cluster, host).join("filler");
    // It ends when the disk is full, which is what it is for.
    let line = format!("dd if=/dev/zero of={0} bs=1M; dd if=/dev/zero of={0} bs=4k oflag=append conv=notrunc", filler.display());
    cluster.lab.run(host, &["sh", "-c", &line]).unwrap();
    filler
}

#[test]
fn a_full_disk_stops_what_needs_room_and_nothing_else() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions { data: SMALL_DISK, ..HostOptions::default() }; 2]);
    cluster.init();
    cluster.join("h2", "worker");
    cluster.import_image("h2");
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    sleeper(h2, "before");
    let fillers = ["h1", "h2"].map(|host| (host, fill(&cluster, host)));

    let create = ["network", "create", "--driver", "overlay", "backend"];
    eventually("the manager refuses to write", || {
        let complaint = h1.fail(&create)?;
        ensure!(complaint.contains("disk") && complaint.contains("full") && complaint.contains("hint: free some space"), "{complaint}");
        Ok(())
    });
    assert_eq!(h1.nodes().unwrap().len(), 2, "it still answers");
    let run = ["run", "--rm", "--network", "none", IMAGE, "true"];
    let complaint = h2.fail(&run).unwrap();
    assert!(complaint.to_lowercase().contains("no space left") && complaint.contains("hint:"), "{complaint}");
    h2.run(&["exec", "before", "true"]).unwrap();

    for (host, filler) in fillers {
        cluster.lab.run(host, &["rm", filler.to_str().unwrap()]).unwrap().success().unwrap();
    }
    eventually("the manager writes again", || h1.run(&create));
    eventually("containers are made again", || h2.run(&run));
    assert_eq!(h2.rows(&["ps", "--all"]).unwrap().len(), 1, "nothing is left of what failed");
}
