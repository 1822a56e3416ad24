//! rcon beside other firewalls: what the doctor says about them, and that the documented remedies work.

use std::process::Command;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

const BESIDE_DOCKER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/beside-docker.sh");

fn shell(cluster: &Cluster, host: &str, script: &str) -> anyhow::Result<String> {
    Ok(cluster.lab.run(host, &["sh", "-ec", script])?.success()?)
}

/// The doctor's findings on the firewall of h1, as lines of JSON.
fn findings(cluster: &Cluster) -> String {
    let report = cluster.rconctl("h1").finish(&["doctor", "--format", "json"]).unwrap().stdout;
    report.lines().filter(|line| line.contains(r#""Subject":"firewall""#)).collect::<Vec<_>>().join("\n")
}

#[test]
fn plain_overlays_pass_a_firewall_that_opens_their_port_for_new_connections() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.rconctl("h1").run(&["network", "create", "--driver", "overlay", "--attachable", "plain"]).unwrap();
    for host in ["h1", "h2"] {
        cluster.import_image(host);
        cluster.rconctl(host).run(&["run", "-d", "--name", &format!("on-{host}"), "--network", "plain", IMAGE, "sleep", "1000"]).unwrap();
    }
    let is_untracked = || shell(&cluster, "h1", "nft list table inet rcon").unwrap().contains("notrack");
    assert!(is_untracked());
    let rules = "ct state established,related accept; ct state new tcp dport 2377 accept; ct state new udp dport { 4789, 51820 } accept";
    let table = format!("table inet filter {{ chain input {{ type filter hook input priority 0; policy drop; {rules}; }}; }}");
    cluster.lab.run("h1", &["nft", &table]).unwrap().success().unwrap();
    eventually("the overlay passes", || cluster.rconctl("h1").run(&["network", "doctor", "on-h1", "on-h2"]));
    let found = findings(&cluster);
    assert!(found.contains(r#""ok""#), "{found}");

    shell(&cluster, "h1", "nft delete table inet filter").unwrap();
    eventually("tracking ends with the firewall", || {
        ensure!(is_untracked());
        Ok(())
    });
}

#[test]
fn a_warning_about_another_firewall_ends_with_its_cause() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.run(&["run", "-d", IMAGE, "sleep", "1000"]).unwrap();
    let mentions_it = |verb: &str| {
        let said = h1.finish(&[verb]).unwrap();
        format!("{}{}", said.stdout, said.stderr).contains("drops forwarded")
    };
    for program in ["iptables-nft", "iptables-legacy"] {
        if let Err(error) = shell(&cluster, "h1", &format!("{program} -P FORWARD DROP")) {
            eprintln!("SKIPPED: `{program}` does not work here: {error}");
            continue;
        }
        eventually(&format!("the daemon warns of {program}"), || {
            // Has the rules read now: the kernel announces no change of legacy iptables.
            h1.finish(&["network", "doctor", "h1", "198.51.100.1"])?;
            ensure!(mentions_it("info"));
            Ok(())
        });
        assert!(mentions_it("doctor"));
        shell(&cluster, "h1", &format!("{program} -A FORWARD -i rc+ -j ACCEPT; {program} -A FORWARD -o rc+ -j ACCEPT")).unwrap();
        assert!(!mentions_it("doctor") && !mentions_it("info"), "the rules of {program} accept rcon's interfaces");
    }
}

#[test]
fn one_step_beside_docker_opens_all_networks_and_those_created_later() {
    if !machine_can() {
        return;
    }
    if Command::new("iptables").arg("--version").output().is_err() {
        return eprintln!("SKIPPED: there is no `iptables`");
    }
    let cluster = Cluster::up(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let docker = "iptables -N DOCKER-USER; iptables -A DOCKER-USER -j RETURN; iptables -A FORWARD -j DOCKER-USER; iptables -P FORWARD DROP";
    shell(&cluster, "h1", docker).unwrap();
    let found = findings(&cluster);
    assert!(found.contains("warning") && found.contains("systemctl enable --now rcon-beside-docker"), "{found}");

    let before = shell(&cluster, "h1", "iptables -S").unwrap();
    shell(&cluster, "h1", &format!("sh {BESIDE_DOCKER} start; sh {BESIDE_DOCKER} start")).unwrap();
    h1.run(&["network", "create", "local"]).unwrap();
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "over"]).unwrap();
    for (network, port) in [("bridge", 8080), ("local", 8081), ("over", 8082)] {
        let publish = format!("{port}:80");
        h1.run(&["run", "-d", "--name", &format!("on-{network}"), "--network", network, "-p", &publish, IMAGE, "httpd", "-f"]).unwrap();
        h1.run(&["network", "doctor", &format!("on-{network}"), "198.51.100.1"]).unwrap();
        eventually("the port answers", || shell(&cluster, "fabric", &format!("busybox nc -w 2 10.99.0.11 {port} </dev/null")));
    }
    let found = findings(&cluster);
    assert!(found.contains(r#""ok""#), "{found}");
    assert_eq!(shell(&cluster, "h1", &format!("sh {BESIDE_DOCKER} stop; iptables -S")).unwrap(), before);
}
