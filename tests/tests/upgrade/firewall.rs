//! Ports that were published while the host's firewall had no say.

use anyhow::ensure;
use rcon_tests::{Cluster, Programs, eventually, machine_can, older_build};

use super::wait_for_migration;
use crate::firewalls::{FIREWALL, SERVER, is_open, run_named_commands, shell};

/// The last release whose published ports ignore the rules for input.
const RELEASE: &str = "ed94cfbd";

#[test]
#[ignore = "builds a release; `./dev test --all` runs it"]
fn ports_from_before_the_upgrade_stay_open_and_status_lists_them_until_the_firewall_agrees() {
    let Some(release) = machine_can().then(|| older_build(RELEASE)) else { return };
    let programs = Programs::of(&release);
    let cluster = Cluster::hosts_with(vec![programs.host()]);
    let h1 = cluster.rconctl("h1");
    shell(&cluster, "h1", "rconctl swarm init --advertise-addr 10.99.0.11").unwrap();
    cluster.import_image("h1");
    shell(&cluster, "h1", FIREWALL).unwrap();
    let service = "service create -q --no-resolve-image --name web -p 8080:80 -p mode=host,published=8082,target=80";
    for command in [service, "run -d --restart always --name alone -p 8084:80"] {
        shell(&cluster, "h1", &format!("rconctl {command} {}", *SERVER)).unwrap();
    }
    let assert_open = || {
        for port in [8080, 8082, 8084] {
            eventually(&format!("{port} is open"), || is_open(&cluster, "10.99.0.11", port));
        }
    };
    assert_open();

    programs.upgrade(&cluster, "h1");
    wait_for_migration(&cluster, &["h1"]);
    let status = || h1.finish(&["status"]).unwrap().stdout;
    eventually("status lists the ports", || {
        let status = status();
        ensure!([8080, 8082, 8084].iter().all(|port| status.contains(&format!("port {port}/tcp is open"))));
        Ok(())
    });
    assert_open();
    h1.line("service update -q --no-resolve-image --publish-add 8086:80 --publish-add mode=host,published=8088,target=80 web").unwrap();
    cluster.lab.off("h1").unwrap();
    cluster.lab.on("h1").unwrap();
    shell(&cluster, "h1", FIREWALL).unwrap();
    assert_open();
    h1.line(&format!("run -d -p 8090:80 {}", *SERVER)).unwrap();
    for port in [8086, 8088, 8090] {
        eventually("the host reaches it", || shell(&cluster, "h1", &format!("busybox nc -w 2 127.0.0.1 {port} </dev/null")));
        assert!(is_open(&cluster, "10.99.0.11", port).is_err(), "{port}");
    }

    assert_eq!(run_named_commands(&cluster, "h1", &status()), 3);
    eventually("status has no port left", || {
        let status = status();
        ensure!(!status.contains("firewall"), "{status}");
        Ok(())
    });
}
