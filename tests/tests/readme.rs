//! The pages that set up a cluster by hand: their commands work as they stand, one after the other, from three hosts to an encrypted network and
//! back out. What they do with packages is in `package.rs`.

use std::fs;

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, commands, eventually, machine_can};

/// The parts of these pages, in the order in which an operator follows them.
pub fn walkthrough() -> String {
    let read = |page: &str| fs::read_to_string(format!("{}/../{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let (package, clusters) = (read("deploy/README.md"), read("docs/clusters.md"));
    let (install, uninstall) = package.split_once("## Uninstall").unwrap();
    let (create, rest) = clusters.split_once("## Locking").unwrap();
    let (lock, leave) = rest.split_once("## Leaving").unwrap();
    [install, create, &read("docs/monitoring.md"), lock, &read("docs/operations.md"), leave, uninstall].concat()
}

#[test]
fn every_command_of_the_first_ten_minutes_works() {
    if !machine_can() {
        return;
    }
    let commands = commands(&walkthrough());
    assert!(commands.len() > 20, "{commands:?}");
    let daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), "127.0.0.1:9324".into()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }; 3]);
    // There is no registry; the others have it from here.
    cluster.import_image("h1");
    assert_eq!(IMAGE, "busybox");
    let mut token = String::new();
    // Packages and a configuration of their own are not on these hosts, and no manager is lost.
    let for_these = |host: &str| ["h1", "h2", "h3"].contains(&host);
    let is_here = |command: &str| !command.starts_with("echo 'metrics_address");
    for (host, command) in commands.iter().filter(|(host, command)| for_these(host) && is_here(command)) {
        if command == "systemctl restart rcond" {
            cluster.lab.kill(host, None).unwrap();
            cluster.lab.start(host).unwrap();
            eventually("the daemon answers", || cluster.rconctl(host).run(&["info"]));
            continue;
        }
        let line = command.replace("192.0.2.", "10.99.0.").replace("RCTKN-1-…", &token);
        let line = format!("cd {} && {line}", cluster.lab.directory().display());
        let run = || Ok(cluster.lab.run(host, &["sh", "-c", &line])?.success()?);
        // A host that was restarted is ready after a moment, and a busy one may not say in time that it has an image.
        let is_patient = command.contains("readyz") || command.contains("rconctl run ");
        let printed = if is_patient { eventually(command, run) } else { run().unwrap() };
        if command.contains("join-token") {
            token = printed.split_whitespace().find(|word| word.starts_with("RCTKN-1-")).unwrap().to_owned();
        }
        if command.contains("wget") && !command.contains("readyz") {
            assert_eq!(printed, "a page", "{command}");
        }
        if command.contains("node ls") || command.contains("swarm unlock <") {
            cluster.wait_until_whole(3);
        }
    }
}

#[test]
fn a_cluster_without_its_managers_comes_back_as_the_page_says() {
    if !machine_can() {
        return;
    }
    let page = commands(&walkthrough());
    let cluster = Cluster::up(3);
    let run = |part: &str, words: &str| {
        let (_, command) = page.iter().find(|(host, command)| host == part && command.contains(words)).unwrap();
        // Who is asked whether to go on says yes.
        let line = format!("cd {} && echo y | {}", cluster.lab.directory().display(), command.replace("192.0.2.", "10.99.0."));
        cluster.lab.run("h1", &["sh", "-c", &line])?.success()
    };
    run("h1", "backup").unwrap();
    ["h2", "h3"].iter().for_each(|host| cluster.lab.off(host).unwrap());
    eventually("one manager goes on alone", || Ok(run("survivor", "recover")?));
    cluster.rconctl("h1").run(&["swarm", "leave", "--force"]).unwrap();
    run("successor", "restore").unwrap();
    eventually("it leads the cluster of the backup", || {
        let nodes = cluster.rconctl("h1").nodes()?;
        ensure!(nodes.iter().any(|node| node.name == "h1" && node.manager == "Leader"), "{nodes:?}");
        Ok(())
    });
}
