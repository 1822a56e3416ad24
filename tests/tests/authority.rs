//! Another root for a cluster that goes on meanwhile: `swarm ca --rotate`.

use std::{fs, process::Stdio};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// The root that a host trusts; an error while there are two.
fn root(cluster: &Cluster, host: &str) -> anyhow::Result<String> {
    let roots = cluster.rconctl(host).run(&["swarm", "ca"])?;
    ensure!(roots.matches("BEGIN CERTIFICATE").count() == 1, "{host} trusts several");
    Ok(roots)
}

#[test]
fn all_nodes_turn_to_another_root_and_neither_traffic_nor_sessions_break() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    cluster.init();
    cluster.join("h2", "worker");
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", "sealed"]).unwrap();
    for host in ["h1", "h2"] {
        cluster.import_image(host);
        cluster.rconctl(host).run(&["run", "-d", "--name", host, "--network", "sealed", IMAGE, "sleep", "10000"]).unwrap();
    }
    eventually("the containers reach each other", || h1.run(&["exec", "h1", "ping", "-c", "1", "-W", "1", "h2"]));
    let (before, token) = (root(&cluster, "h2").unwrap(), h1.run(&["swarm", "join-token", "-q", "worker"]).unwrap());
    let sessions = || fs::read_to_string(cluster.lab.daemon_log("h2")).unwrap().matches("session ended").count();
    let ended = sessions();
    let mut ping = cluster.lab.command("h1", "rconctl").unwrap();
    ping.args(["exec", "h1", "ping", "-i", "0.05", "-c", "120", "h2"]).stdin(Stdio::null()).stdout(Stdio::piped());
    let ping = ping.spawn().unwrap();

    let rotated = h1.finish(&["swarm", "ca", "--rotate", "--cert-expiry", "48h"]).unwrap();
    assert!(rotated.status.success(), "{}", rotated.stderr);
    assert!(
        rotated.stderr.contains("desired root digest: sha256:") && rotated.stderr.contains("CA certificates: 2/2 nodes"),
        "{}",
        rotated.stderr
    );
    for host in ["h1", "h2"] {
        let now = root(&cluster, host).unwrap();
        assert!(now != before && now == rotated.stdout.trim_end(), "{host}: {now}");
    }
    let heard = String::from_utf8(ping.wait_with_output().unwrap().stdout).unwrap();
    assert!(heard.contains(" 0% packet loss"), "{heard}");
    assert_eq!(sessions(), ended, "the worker's session went on");
    assert_eq!(h1.run(&["info", "--format", "{{.Swarm.Cluster.CertificateLifeHours}}"]).unwrap(), "48");

    let refusal = cluster.rconctl("h3").fail(&["swarm", "join", "--token", &token, "10.99.0.11:2377"]).unwrap();
    assert!(refusal.contains("root CA does not match the join token"), "{refusal}");
    cluster.join("h3", "worker");
}

#[test]
fn a_rotation_goes_on_with_the_next_leader_and_waits_for_a_node_that_is_off() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(4);
    cluster.init();
    for (host, role) in [("h2", "manager"), ("h3", "manager"), ("h4", "worker")] {
        cluster.join(host, role);
    }
    let h1 = cluster.rconctl("h1");
    eventually("all are ready", || {
        let nodes = h1.nodes()?;
        ensure!(nodes.len() == 4 && nodes.iter().all(|node| node.status == "Ready" && node.manager != "Learner"), "{nodes:?}");
        Ok(())
    });
    let before = root(&cluster, "h1").unwrap();
    cluster.lab.off("h4").unwrap();
    let leader = h1.leader().unwrap();
    let other = if leader == "h2" { "h3" } else { "h2" };
    cluster.rconctl(other).run(&["swarm", "ca", "--rotate", "--detach"]).unwrap();
    cluster.lab.kill(&leader, None).unwrap();
    let refusal = eventually("there is another leader", || {
        let refusal = cluster.rconctl(other).fail(&["swarm", "ca", "--rotate"])?;
        ensure!(refusal.contains("waits for") && refusal.contains("h4"), "{refusal}");
        Ok(refusal)
    });
    assert!(refusal.contains("node rm --force"), "{refusal}");
    cluster.lab.start(&leader).unwrap();

    // As if the power had gone between the new roots and the new certificate.
    let roots_of = |host: &str| cluster.lab.directory().join(host).join("data/identity/roots.crt");
    eventually("there are two roots", || {
        ensure!(root(&cluster, other).is_err());
        Ok(fs::copy(roots_of(other), roots_of("h4"))?)
    });
    cluster.lab.on("h4").unwrap();
    eventually("all trust the new root alone", || {
        let roots = ["h1", "h2", "h3", "h4"].into_iter().map(|host| root(&cluster, host)).collect::<anyhow::Result<Vec<_>>>()?;
        ensure!(roots.iter().all(|root| *root == roots[0] && *root != before));
        Ok(())
    });
    // Connections of before are gone with their daemons.
    for host in ["h1", "h2", "h3", "h4"] {
        cluster.lab.kill(host, None).unwrap();
        cluster.lab.start(host).unwrap();
    }
    eventually("all find each other by it", || {
        let nodes = h1.nodes()?;
        ensure!(nodes.iter().all(|node| node.status == "Ready" && node.manager != "Unreachable"), "{nodes:?}");
        Ok(())
    });
}

#[test]
fn a_root_that_people_have_made_takes_over() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.init();
    let h1 = cluster.rconctl("h1");
    let directory = cluster.lab.directory();
    let make = |organisation: &str| {
        let line = format!(
            "cd {} && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 3650 -keyout key.pem -out root.pem -subj \"/O={organisation}/CN=root\"",
            directory.display()
        );
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap().success()
    };
    if let Err(error) = make("somebody") {
        eprintln!("SKIPPED: there is no openssl: {error}");
        return;
    }
    let [certificate, key] = ["root.pem", "key.pem"].map(|name| directory.join(name).display().to_string());
    let rotate = ["swarm", "ca", "--rotate", "--quiet", "--ca-cert", &certificate, "--ca-key", &key];
    let refusal = h1.fail(&rotate).unwrap();
    assert!(refusal.contains("organization") && refusal.contains("openssl req"), "{refusal}");
    make("$(rconctl info --format '{{.Swarm.ClusterID}}')/OU=a/OU=b").unwrap();
    let refusal = h1.fail(&rotate).unwrap();
    assert!(refusal.contains("would not trust"), "{refusal}");
    make("$(rconctl info --format '{{.Swarm.ClusterID}}')").unwrap();
    let printed = h1.run(&rotate).unwrap();
    assert_eq!(printed, fs::read_to_string(&certificate).unwrap().trim_end());
    eventually("it is the only one", || {
        ensure!(root(&cluster, "h1")? == printed);
        Ok(())
    });
}
