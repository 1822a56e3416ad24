//! Managers whose disks only people can open: `--autolock`.

use std::{fs, path::PathBuf};

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// Where the hosts of these tests say how they are.
const HEALTH: &str = "127.0.0.1:9324";

fn hosts(count: usize) -> Cluster {
    let daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), HEALTH.into()] };
    Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }; count])
}

/// The key in what a verb has printed.
fn key_in(said: &str) -> String {
    said.split_whitespace().find(|word| word.starts_with("RCKEY-1-")).unwrap_or_else(|| panic!("no key: {said}")).to_owned()
}

fn state(cluster: &Cluster, host: &str) -> anyhow::Result<String> {
    cluster.rconctl(host).run(&["info", "--format", "{{.Swarm.LocalNodeState}}"])
}

/// A file of what a host's daemon keeps on disk.
fn kept(cluster: &Cluster, host: &str, file: &str) -> PathBuf {
    cluster.lab.directory().join(host).join("data").join(file)
}

fn is_sealed(cluster: &Cluster, host: &str, file: &str) -> anyhow::Result<bool> {
    Ok(fs::read(kept(cluster, host, file))?.starts_with(b"RCONLCK1"))
}

/// Ends the daemon and starts it again; returns when it answers.
fn restart(cluster: &Cluster, host: &str) {
    cluster.lab.kill(host, None).unwrap();
    cluster.lab.start(host).unwrap();
    eventually("the daemon answers", || state(cluster, host));
}

fn unlock(cluster: &Cluster, host: &str, key: &str) -> anyhow::Result<String> {
    let line = format!("echo {key} | rconctl swarm unlock 2>&1");
    let finished = cluster.lab.run(host, &["sh", "-c", &line])?;
    ensure!(finished.status.success(), "{}", finished.stdout);
    Ok(finished.stdout)
}

/// The first line of an answer over HTTP, and its body.
fn probe(cluster: &Cluster, host: &str, path: &str) -> (String, String) {
    let request = format!("printf 'GET {path} HTTP/1.0\\r\\n\\r\\n' | busybox nc {} 2>&1", HEALTH.replace(':', " "));
    let answer = cluster.lab.run(host, &["sh", "-c", &request]).unwrap().stdout;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    (head.lines().next().unwrap_or_default().to_owned(), body.trim().to_owned())
}

#[test]
fn a_locked_manager_says_so_everywhere_while_its_containers_and_networks_go_on() {
    if !machine_can() {
        return;
    }
    let cluster = hosts(3);
    let (h1, h3) = (cluster.rconctl("h1"), cluster.rconctl("h3"));
    let key = key_in(&h1.run(&["swarm", "init", "--autolock", "--advertise-addr", "10.99.0.11"]).unwrap());
    assert_eq!(h1.run(&["swarm", "unlock-key", "--quiet"]).unwrap(), key);
    cluster.join("h2", "manager");
    cluster.join("h3", "manager");
    cluster.wait_until_whole(3);
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", "sealed"]).unwrap();
    for host in ["h1", "h3"] {
        cluster.import_image(host);
    }
    h3.run(&["run", "-d", "--name", "web", "--network", "sealed", IMAGE, "httpd", "-f", "-h", "/www"]).unwrap();
    h1.run(&["run", "-d", "--name", "reader", "--network", "sealed", IMAGE, "sleep", "10000"]).unwrap();
    let page = || h1.run(&["exec", "reader", "wget", "-qO-", "http://web"]);
    eventually("the page is read", page);
    eventually("h3 is ready", || {
        let (status, body) = probe(&cluster, "h3", "/readyz");
        ensure!(status.contains(" 200 ") && body == r#"{"status":"ok","problems":[]}"#, "{status} {body}");
        Ok(())
    });

    // Whoever joined was locked without being told.
    restart(&cluster, "h3");
    assert_eq!(state(&cluster, "h3").unwrap(), "locked");
    let create = ["network", "create", "--driver", "overlay", "other"];
    let verbs: [&[&str]; 8] = [
        &["node", "ls"],
        &create,
        &["swarm", "join-token", "worker"],
        &["swarm", "unlock-key"],
        &["swarm", "ca"],
        &["swarm", "backup", "--output", "/dev/null"],
        &["swarm", "recover", "--force"],
        &["run", "--rm", "--network", "sealed", IMAGE, "true"],
    ];
    for verb in verbs {
        let complaint = h3.fail(verb).unwrap();
        assert!(complaint.contains("locked") && complaint.contains("rconctl swarm unlock"), "{verb:?}: {complaint}");
    }
    let (status, body) = probe(&cluster, "h3", "/readyz");
    assert!(status.contains(" 503 ") && body.contains(r#""part":"lock""#) && body.contains("rconctl swarm unlock"), "{status} {body}");
    assert!(probe(&cluster, "h3", "/healthz").0.contains(" 200 "), "a restart would mend nothing");
    assert_eq!(page().unwrap(), "a page", "its container and network go on");
    assert_eq!(h3.run(&["exec", "web", "wget", "-qO-", "http://web"]).unwrap(), "a page", "and so do names there");

    assert!(is_sealed(&cluster, "h3", "identity/node.key").unwrap(), "its key is not for everybody who has the disk");
    let wrong = format!("RCKEY-1-{}", "1".repeat(50));
    let refusal = unlock(&cluster, "h3", &wrong).unwrap_err().to_string();
    assert!(refusal.contains("wrong unlock key") && !refusal.contains(&wrong), "{refusal}");
    assert_eq!(state(&cluster, "h3").unwrap(), "locked");
    unlock(&cluster, "h3", &key).unwrap();
    cluster.wait_until_whole(3);
    assert!(unlock(&cluster, "h3", &key).unwrap_err().to_string().contains("swarm is not locked"));
}

#[test]
fn another_unlock_key_reaches_managers_that_were_down_and_none_opens_them_again() {
    if !machine_can() {
        return;
    }
    let cluster = hosts(3);
    cluster.init();
    cluster.join("h2", "manager");
    cluster.join("h3", "manager");
    cluster.wait_until_whole(3);
    let h1 = cluster.rconctl("h1");
    assert!(h1.fail(&["swarm", "unlock-key"]).unwrap().contains("no unlock key is set"));
    assert!(h1.fail(&["swarm", "unlock-key", "--rotate"]).unwrap().contains("autolock is not turned on"));
    let first = key_in(&h1.run(&["swarm", "update", "--autolock"]).unwrap());
    for host in ["h1", "h2", "h3"] {
        eventually("the manager is locked", || {
            // The lock itself is sealed last.
            ensure!(is_sealed(&cluster, host, "raft/seal.key")? && is_sealed(&cluster, host, "identity/lock")?, "{host} is open");
            Ok(())
        });
    }

    cluster.lab.kill("h3", None).unwrap();
    eventually("h3 is down", || {
        let nodes = h1.nodes()?;
        ensure!(nodes.iter().any(|node| node.name == "h3" && node.status == "Down"), "{nodes:?}");
        Ok(())
    });
    let rotated = h1.finish(&["swarm", "unlock-key", "--rotate"]).unwrap();
    assert!(rotated.stderr.contains("down") && rotated.stderr.contains("h3"), "{}", rotated.stderr);
    let second = key_in(&rotated.stdout);
    assert_ne!(first, second);
    cluster.lab.start("h3").unwrap();
    eventually("h3 answers", || state(&cluster, "h3"));
    let refusal = unlock(&cluster, "h3", &second).unwrap_err().to_string();
    assert!(refusal.contains("the previous key"), "{refusal}");
    let lock = kept(&cluster, "h3", "identity/lock");
    let old_lock = fs::read(&lock).unwrap();
    unlock(&cluster, "h3", &first).unwrap();
    cluster.wait_until_whole(3);
    // A restart before that would lock it under the first key again.
    eventually("h3 has stored the other key", || {
        ensure!(fs::read(&lock)? != old_lock && is_sealed(&cluster, "h3", "identity/lock")?);
        Ok(())
    });
    restart(&cluster, "h3");
    unlock(&cluster, "h3", &second).unwrap();
    cluster.wait_until_whole(3);

    h1.run(&["swarm", "update", "--autolock=false"]).unwrap();
    eventually("h2 is open", || {
        ensure!(!kept(&cluster, "h2", "identity/lock").exists(), "there still is a lock");
        Ok(())
    });
    restart(&cluster, "h2");
    cluster.wait_until_whole(3);
}

#[test]
fn a_locked_cluster_goes_on_with_one_manager_and_comes_back_from_a_backup() {
    if !machine_can() {
        return;
    }
    let cluster = hosts(2);
    let h1 = cluster.rconctl("h1");
    let key = key_in(&h1.run(&["swarm", "init", "--autolock", "--advertise-addr", "10.99.0.11"]).unwrap());
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "backend"]).unwrap();
    let backup = cluster.lab.directory().join("cluster.backup").display().to_string();
    h1.run(&["swarm", "backup", "--output", &backup]).unwrap();
    let networks = || h1.run(&["network", "ls", "--format", "{{.Name}}"]);

    restart(&cluster, "h1");
    unlock(&cluster, "h1", &key).unwrap();
    eventually("it has its network", || {
        ensure!(networks()?.contains("backend"));
        Ok(())
    });

    cluster.lab.off("h1").unwrap();
    let h2 = cluster.rconctl("h2");
    let restore = |key: &str| {
        let line = format!("echo {key} | rconctl swarm restore --advertise-addr 10.99.0.12 {backup} 2>&1");
        cluster.lab.run("h2", &["sh", "-c", &line]).unwrap()
    };
    let refused = restore(&format!("RCKEY-1-{}", "1".repeat(50)));
    assert!(!refused.status.success() && refused.stdout.contains("could not open the backup"), "{}", refused.stdout);
    assert!(restore(&key).status.success());
    assert!(h2.run(&["network", "ls", "--format", "{{.Name}}"]).unwrap().contains("backend"));
    restart(&cluster, "h2");
    assert_eq!(state(&cluster, "h2").unwrap(), "locked");
    unlock(&cluster, "h2", &key).unwrap();
    eventually("it leads", || h2.leader());
}

#[test]
fn the_lock_covers_what_a_recovery_leaves_and_goes_with_the_role() {
    if !machine_can() {
        return;
    }
    let cluster = hosts(4);
    cluster.init();
    cluster.join("h2", "manager");
    cluster.join("h3", "manager");
    cluster.wait_until_whole(3);
    let h1 = cluster.rconctl("h1");
    h1.run(&["swarm", "update", "--autolock"]).unwrap();
    cluster.lab.off("h2").unwrap();
    cluster.lab.off("h3").unwrap();
    eventually("h1 goes on alone", || h1.run(&["swarm", "recover", "--force"]));
    let old_key = "raft.before-epoch-2/seal.key";
    eventually("the lock is taken away", || h1.run(&["swarm", "update", "--autolock=false"]));
    assert!(!is_sealed(&cluster, "h1", old_key).unwrap(), "the log of before can still be read");
    h1.run(&["swarm", "update", "--autolock"]).unwrap();
    assert!(is_sealed(&cluster, "h1", old_key).unwrap(), "it has the cluster's keys, too");

    cluster.join("h4", "worker");
    for (verb, is_manager) in [("promote", true), ("demote", false)] {
        h1.run(&["node", verb, "h4"]).unwrap();
        eventually("managers are locked, workers are not", || {
            ensure!(is_sealed(&cluster, "h4", "identity/node.key")? == is_manager && kept(&cluster, "h4", "raft").exists() == is_manager);
            Ok(())
        });
    }
    h1.run(&["swarm", "leave", "--force"]).unwrap();
    assert!(!kept(&cluster, "h1", old_key).exists());
}
