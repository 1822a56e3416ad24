//! `swarm provision` through real sshd, on hosts that run this build already. `package/provision.rs` has the tests that install.

use std::{fs, time::Duration};

use rcon_tests::{Cluster, Laptop, machine_can};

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
    let steps = [
        "1. root@10.99.0.11: run the doctor",
        "1. root@10.99.0.12: run the doctor",
        "2. root@10.99.0.11: create the cluster at 10.99.0.11; wait until the node is ready",
        "3. root@10.99.0.12: join as a worker; wait until the node is ready",
        "4. create the context `h1` for ssh://root@10.99.0.11, and use it",
    ];
    assert_eq!(provision(&format!("--dry-run {two}")).unwrap(), steps.join("\n"));
    assert_eq!(cluster.rconctl("h1").line("info --format '{{.Swarm.LocalNodeState}}'").unwrap(), "inactive");
    assert!(provision(two).unwrap().ends_with("The cluster is ready. The current context is `h1` (ssh://root@10.99.0.11)."));
    assert_eq!(laptop.run("rconctl info --format '{{.Name}} {{.Swarm.Nodes}} {{.Swarm.Managers}}'").unwrap(), "h1 2 1");
    assert_eq!(laptop.run("rconctl info --format '{{.Swarm.Cluster.EncryptOverlays}}'").unwrap(), "true");

    cluster.rconctl("h3").line("swarm init --advertise-addr 10.99.0.13").unwrap();
    assert_refused(three, "root@10.99.0.13 is in another cluster");
    cluster.rconctl("h3").line("swarm leave --force").unwrap();
    assert!(provision(three).unwrap().contains("root@10.99.0.12: promote to a manager"));
    cluster.wait_until_whole(3);

    let contexts = || fs::read_to_string(laptop.home().join(".config/rcon/contexts.json")).unwrap();
    let before = contexts();
    let again = provision(three).unwrap();
    // A starved node may miss its heartbeats, and is then waited for.
    assert!(again.lines().all(|line| line.contains("ready") || line.starts_with("The cluster is")), "{again}");
    assert_eq!(contexts(), before);
    let arguments = fs::read_to_string(laptop.home().join("ssh-arguments")).unwrap();
    assert!(arguments.contains("dial-stdio") && !arguments.contains("RCTKN"));
}
