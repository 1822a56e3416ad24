//! `swarm provision` through real sshd, on hosts that run this build already. `package/provision.rs` has the tests that install.

use std::{
    fs,
    time::{Duration, Instant},
};

use rcon_proto::{convert, v1};
use rcon_rpc::v1::doctor_client::DoctorClient;
use rcon_tests::{Cluster, Laptop, eventually, machine_can};

/// Several logins and joins, also on a starved machine.
const DEADLINE: Duration = Duration::from_secs(240);

#[test]
fn provisioning_forms_and_extends_a_cluster_and_refuses_a_host_of_another() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    ["h2", "h3"].into_iter().for_each(|host| laptop.start_server(host));
    laptop.run(r#"sed -i '1a echo "$*" >>$HOME/ssh-arguments; env >>$HOME/ssh-arguments' bin/ssh"#).unwrap();
    let provision = |words: &str| laptop.run_within(&format!("rconctl swarm provision {words}"), DEADLINE);
    let assert_refused = |words: &str, reason: &str| {
        let error = provision(words).unwrap_err().to_string();
        assert!(error.contains(reason), "{words}: {error}");
    };
    let (two, three) = ("root@10.99.0.11 root@10.99.0.12", "root@10.99.0.11 root@10.99.0.12 root@10.99.0.13");

    assert_refused("root@10.99.0.11 root@10.99.0.12:2", "could not log in to root@10.99.0.12:2");
    assert_refused("root@10.99.0.11 gateway", "are the same host");
    laptop.run("mkdir packages && cd packages && touch rcon-99-riscv64.tar.gz rcon-99-s390x.tar.gz rcon-98-$(uname -m).tar.gz").unwrap();
    assert_refused(&format!("--package packages {two}"), "the package is for riscv64 and s390x");
    let steps = [
        "1. root@10.99.0.11: run the doctor",
        "1. root@10.99.0.12: run the doctor",
        "2. root@10.99.0.11: create the cluster at 10.99.0.11; wait until the node is ready",
        "3. root@10.99.0.12: join as a worker; wait until the node is ready",
        "4. create the context `h1` for ssh://root@10.99.0.11, and use it",
    ];
    assert_eq!(provision(&format!("--dry-run {two}")).unwrap(), steps.join("\n"));
    assert_eq!(cluster.rconctl("h1").line("info --format '{{.Swarm.LocalNodeState}}'").unwrap(), "inactive");
    let said = provision(two).unwrap();
    assert!(said.contains("Encrypted traffic is direct between root@10.99.0.11 and root@10.99.0.12."), "{said}");
    assert!(said.ends_with("The cluster is ready. The current context is `h1` (ssh://root@10.99.0.11)."));
    let key = laptop.run("ls $HOME/.config/rcon/backup-*.key").unwrap();
    assert!(said.contains(&format!("A new backup key is in {key}.")), "{said}");
    assert!(laptop.run("rconctl swarm backup --status").unwrap().ends_with("Stored on: h1, h2"));
    assert_eq!(laptop.run("rconctl network ls -q --filter driver=overlay").unwrap(), "");
    let subnet = "rconctl network inspect --format '{{range .IPAM.Config}}{{.Subnet}}{{end}}' $(rconctl network create -d overlay first)";
    assert_eq!(laptop.run(subnet).unwrap(), "10.72.0.0/24");
    assert_eq!(laptop.run("rconctl info --format '{{.Name}} {{.Swarm.Nodes}} {{.Swarm.Managers}}'").unwrap(), "h1 2 1");
    assert_eq!(laptop.run("rconctl info --format '{{.Swarm.Cluster.EncryptOverlays}}'").unwrap(), "true");

    let is_separate = |hosts: &str| provision(&format!("--dry-run {hosts} 2>&1")).unwrap().contains("name root@10.99.0.11 first");
    assert!(is_separate("root@10.99.0.13") && !is_separate(three));

    cluster.rconctl("h3").line("swarm init --advertise-addr 10.99.0.13").unwrap();
    assert_refused(three, "root@10.99.0.13 is in another cluster");
    cluster.rconctl("h3").line("swarm leave --force").unwrap();
    assert!(provision(three).unwrap().contains("root@10.99.0.12: promote to a manager"));
    cluster.wait_until_whole(3);

    let contexts = || fs::read_to_string(laptop.home().join(".config/rcon/contexts.json")).unwrap();
    let before = contexts();
    let again = provision(three).unwrap();
    // A starved node may miss its heartbeats, and is then waited for.
    assert!(
        again.lines().all(|line| line.contains("ready") || line.starts_with("The cluster is") || line.contains("is direct")),
        "{again}"
    );
    assert_eq!(contexts(), before);
    let arguments = fs::read_to_string(laptop.home().join("ssh-arguments")).unwrap();
    assert!(arguments.contains("dial-stdio") && !arguments.contains("RCTKN"));

    the_context_outlives_its_manager(&cluster, &laptop);
}

fn the_context_outlives_its_manager(cluster: &Cluster, laptop: &Laptop<'_>) {
    let assert_fails_over = || {
        let (began, said) = (Instant::now(), laptop.finish("rconctl info --format '{{.Name}}'"));
        assert!(said.stderr.contains("ssh://root@10.99.0.11 is not available"), "{}", said.stderr);
        assert!(["h2", "h3"].contains(&said.success().unwrap().trim()) && began.elapsed() < Duration::from_secs(20));
    };
    filter_input(cluster, "h1", "tcp dport 22 drop");
    assert_fails_over();
    filter_input(cluster, "h1", "tcp dport 22 accept");
    laptop.run("rconctl swarm leave --force").unwrap();
    assert_fails_over();
    // This must not take the next manager out.
    assert!(laptop.finish("rconctl swarm leave --force").stderr.contains("not part of a cluster"));
    laptop.run("rconctl context update h1 --host ssh://root@10.99.0.13").unwrap();
    let others = laptop.run("rconctl context inspect --format '{{json .FallbackHosts}}'").unwrap();
    assert_eq!(others, r#"["ssh://root@10.99.0.12","ssh://root@10.99.0.11"]"#);
}

#[test]
fn a_firewalled_host_becomes_a_relayed_worker_and_its_closed_ports_are_named() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(2);
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    laptop.start_server("h2");
    filter_input(&cluster, "h1", "iifname eth0 meta l4proto { tcp, udp } th dport { 2377, 4789 } reject");
    let provision = |flags: &str| laptop.run_within(&format!("rconctl swarm provision 10.99.0.11 10.99.0.12 {flags}"), DEADLINE);

    let refusal = provision("--dry-run --managers 2").unwrap_err().to_string();
    assert!(refusal.contains("10.99.0.12 cannot connect to 10.99.0.11") && refusal.contains("--managers 1"), "{refusal}");
    let said = provision("2>&1").unwrap();
    for words in [
        "10.99.0.12: create the cluster at 10.99.0.12",
        "Encrypted traffic is relayed by h2 between 10.99.0.11 and 10.99.0.12.",
        "2377/tcp (the control port) of 10.99.0.11 is closed to 10.99.0.12",
        "2377/udp (WireGuard) is closed between",
    ] {
        assert!(said.contains(words), "{words}: {said}");
    }
}

/// Replaces the host's own firewall by one rule.
fn filter_input(cluster: &Cluster, host: &str, rule: &str) {
    let rules =
        format!("table inet own; flush table inet own; table inet own {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}");
    cluster.lab.run(host, &["nft", &rules]).unwrap().success().unwrap();
}

#[test]
fn a_host_outside_the_cluster_tells_a_member_from_another_listener() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    cluster.init();
    cluster.join("h2", "worker");
    let node: rcon_types::NodeId = cluster.rconctl("h2").line("info --format '{{.Swarm.NodeID}}'").unwrap().parse().unwrap();
    let reached = |roots_of: &str| {
        let probed = |address: &str| v1::ProbedAddress { address: address.into(), node_id: convert::id_bytes(node), ..Default::default() };
        let request = v1::ProbeAddressesRequest {
            addresses: ["10.99.0.11:2377", "10.99.0.12:2377"].map(probed).into(),
            root_certificates_pem: cluster.rconctl(roots_of).line("swarm ca").unwrap().into(),
        };
        cluster.with_channel("h3", async |channel| DoctorClient::new(channel).probe_addresses(request).await.unwrap().into_inner().reached)
    };
    eventually("only the worker counts", || {
        let reached = reached("h1");
        anyhow::ensure!(reached == [false, true], "{reached:?}");
        Ok(())
    });
    cluster.rconctl("h3").line("swarm init --advertise-addr 10.99.0.13").unwrap();
    assert_eq!(reached("h3"), [false, false]);
}
