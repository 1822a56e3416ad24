//! Keys of encrypted networks come and go while traffic flows.

use std::{
    process::{Child, Stdio},
    time::{Duration, Instant, SystemTime},
};

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, Programs, eventually, eventually_within, machine_can};

/// A cluster with an encrypted network, and a container of it on each host: `c1`, `c2`, …
fn cluster(hosts: usize) -> Cluster {
    cluster_of(vec![HostOptions::default(); hosts])
}

fn cluster_of(options: Vec<HostOptions>) -> Cluster {
    let hosts = options.len();
    let cluster = Cluster::hosts_with(options);
    cluster.init();
    (2..=hosts).for_each(|number| cluster.join(&format!("h{number}"), "worker"));
    cluster.rconctl("h1").run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", "sealed"]).unwrap();
    for number in 1..=hosts {
        let host = format!("h{number}");
        cluster.import_image(&host);
        let name = format!("c{number}");
        cluster.rconctl(&host).run(&["run", "-d", "--name", &name, "--network", "sealed", IMAGE, "sleep", "10000"]).unwrap();
    }
    cluster
}

/// The namespace of a container's network, and its address there.
fn place(cluster: &Cluster, host: &str, container: &str) -> (String, String) {
    let object = cluster.rconctl(host).object(&["inspect", container]).unwrap();
    let address = object["NetworkSettings"]["Networks"]["sealed"]["IPAddress"].as_str().unwrap().to_owned();
    (format!("--net=/run/rcond/netns/{}", object["Id"].as_str().unwrap()), address)
}

/// Pings for some seconds, a hundred times a second, from a container's network.
fn ping(cluster: &Cluster, host: &str, from: &str, to: &str, seconds: &str) -> Child {
    let mut command = cluster.lab.command(host, "nsenter").unwrap();
    command.args([from, "ping", "-i", "0.01", "-w", seconds, to]);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap()
}

/// Waits for the end of a ping: how many were sent, and which got no answer. Not by its own sum, which takes what is on its way at the end
/// for lost: the last two seconds do not count.
fn lost(ping: Child) -> (usize, Vec<usize>) {
    let heard = String::from_utf8(ping.wait_with_output().unwrap().stdout).unwrap();
    let sent: usize = heard.lines().find_map(|line| line.split_once(" packets transmitted")?.0.parse().ok()).unwrap();
    let counted = sent.saturating_sub(200).max(sent / 2);
    (counted, (1..counted).filter(|number| !heard.contains(&format!("icmp_seq={number} ttl="))).collect())
}

fn keys(cluster: &Cluster) -> Vec<String> {
    let node = |host: &str| cluster.rconctl("h1").object(&["node", "inspect", host]).unwrap();
    ["h1", "h2"].map(|host| node(host)["Description"]["WireGuardPublicKey"].to_string()).to_vec()
}

#[test]
fn all_nodes_change_their_keys_without_losing_a_packet() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(2);
    let (from, _) = place(&cluster, "h1", "c1");
    let (_, to) = place(&cluster, "h2", "c2");
    eventually("the containers reach each other", || {
        cluster.lab.run("h1", &["nsenter", &from, "ping", "-c", "1", "-W", "1", &to])?.success()?;
        Ok(())
    });
    let before = keys(&cluster);
    let pinging = ping(&cluster, "h1", &from, &to, "14");
    let said = cluster.rconctl("h1").run(&["swarm", "rotate-keys"]).unwrap();
    assert_eq!(said, "2 nodes are rotating their WireGuard keys");
    eventually("the cluster knows two new keys", || {
        let now = keys(&cluster);
        ensure!(now.iter().zip(&before).all(|(now, before)| now != before && now.len() > 60), "{before:?} {now:?}");
        Ok(())
    });
    // A month later: whatever the cluster says next has the node look at its key's age.
    let hosts = cluster.lab.status().unwrap().hosts;
    let key = hosts.iter().find(|host| host.name == "h2").unwrap().data_dir.join("identity/wireguard.key");
    let month = SystemTime::now() - Duration::from_secs(31 * 24 * 3600);
    std::fs::File::options().append(true).open(&key).unwrap().set_modified(month).unwrap();
    let before = keys(&cluster);
    cluster.rconctl("h2").run(&["run", "--rm", "--network", "sealed", IMAGE, "true"]).unwrap();
    eventually("the old key is replaced, and no other", || {
        let now = keys(&cluster);
        ensure!(now[0] == before[0] && now[1] != before[1], "{before:?} {now:?}");
        Ok(())
    });
    let (sent, lost) = lost(pinging);
    assert!(lost.is_empty(), "of {sent}: {lost:?}");
    // With the tunnels' sessions gone, only the new keys can bring others.
    for host in ["h1", "h2"] {
        cluster.lab.kill(host, Some("rcond tunnel")).unwrap();
    }
    eventually("hands are shaken with the new keys", || {
        cluster.lab.run("h1", &["nsenter", &from, "ping", "-c", "1", "-W", "1", &to])?.success()?;
        Ok(())
    });
}

#[test]
fn a_removed_nodes_key_stops_working_everywhere_at_once() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(3);
    let (thief, _) = place(&cluster, "h2", "c2");
    let witnesses = [("h1", "c1"), ("h3", "c3")].map(|(host, container)| (host, place(&cluster, host, container)));
    // Its daemon hears nothing of the removal; its tunnel and its containers go on.
    cluster.lab.kill("h2", None).unwrap();
    let mut pings: Vec<Child> = witnesses.iter().map(|(_, (_, address))| ping(&cluster, "h2", &thief, address, "60")).collect();
    let received = |host: &str, namespace: &str| {
        let table = cluster.lab.run(host, &["nsenter", namespace, "cat", "/proc/thread-self/net/dev"]).unwrap().success().unwrap();
        let line = table.lines().find_map(|line| line.trim().strip_prefix("eth0:")).unwrap().to_owned();
        line.split_ascii_whitespace().nth(1).unwrap().parse::<u64>().unwrap()
    };
    for (host, (namespace, _)) in &witnesses {
        let before = received(host, namespace);
        eventually("the removed node's containers are heard at first", || {
            let now = received(host, namespace);
            ensure!(now > before + 50, "{before} {now}");
            Ok(())
        });
    }
    cluster.rconctl("h1").run(&["node", "rm", "--force", "h2"]).unwrap();
    let removed = Instant::now();
    // Room for a busy machine, and far too little for a node that is not told and looks by itself.
    eventually_within(Duration::from_secs(5), "each witness knows the other alone", || {
        for (host, _) in &witnesses {
            let peers = cluster.wireguard_peers(host)?;
            ensure!(peers.len() == 1, "{host}: {peers:?}");
        }
        Ok(())
    });
    println!("the key was gone everywhere after {} ms", removed.elapsed().as_millis());
    let (_never, second) = std::sync::mpsc::channel::<()>();
    let counted = witnesses.each_ref().map(|(host, (namespace, _))| received(host, namespace));
    let _ = second.recv_timeout(Duration::from_secs(1));
    for ((host, (namespace, _)), before) in witnesses.iter().zip(counted) {
        let more = received(host, namespace) - before;
        assert!(more <= 2, "{more} packets still arrive on {host}");
    }
    for ping in &mut pings {
        let _ = ping.kill();
        let _ = ping.wait();
    }
}

#[test]
fn after_an_upgrade_the_tunnel_is_of_the_new_build_and_traffic_went_on() {
    if !machine_can() {
        return;
    }
    let programs = Programs::tested();
    let cluster = cluster_of(vec![programs.host(), HostOptions::default()]);
    let (from, _) = place(&cluster, "h1", "c1");
    let (_, to) = place(&cluster, "h2", "c2");
    let reach = || {
        cluster.lab.run("h1", &["nsenter", &from, "ping", "-c", "1", "-W", "1", &to])?.success()?;
        Ok(())
    };
    eventually("the containers reach each other", reach);
    let pinging = ping(&cluster, "h1", &from, &to, "8");
    programs.upgrade(&cluster, "h1");
    eventually("the tunnel is of the new build", || {
        // The old one may end between the two commands.
        let file = cluster.lab.run("h1", &["sh", "-c", "readlink /proc/$(pgrep -of '^rcond tunnel')/exe"])?.success()?;
        ensure!(file.trim().ends_with("/rcond"), "{file}");
        Ok(())
    });
    eventually("the containers reach each other", reach);
    let (sent, lost) = lost(pinging);
    assert!(lost.len() * 20 < sent, "of {sent}: {lost:?}");
}

#[test]
fn the_batch_cipher_is_switched_off_in_a_tunnel_that_runs() {
    if !machine_can() {
        return;
    }
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, "batch_cipher = true\n").unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".into(), config.path().display().to_string()] };
    let cluster = cluster_of(vec![HostOptions::default(), HostOptions { daemon, ..HostOptions::default() }]);
    std::fs::write(&config, "batch_cipher = false\n").unwrap();
    cluster.lab.kill("h2", None).unwrap();
    cluster.lab.start("h2").unwrap();
    eventually("the only tunnel is one without it", || {
        let tunnels = cluster.lab.run("h2", &["pgrep", "--list-full", "--full", "^rcond tunnel"])?.success()?;
        ensure!(tunnels.lines().all(|tunnel| tunnel.contains(" --no-batch-cipher ")), "{tunnels}");
        cluster.rconctl("h1").run(&["exec", "c1", "ping", "-c", "1", "-W", "1", "c2"])
    });
}
