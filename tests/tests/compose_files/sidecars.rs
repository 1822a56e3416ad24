//! Services that run beside another one, and services that finish.

use std::fs;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

const QUICK: &str = "stop_grace_period: 0s, deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}";

/// Deploys `home`. Each service is a name and its keys in flow style.
fn deploy(cluster: &Cluster, services: &[(&str, &str)]) -> anyhow::Result<String> {
    let file = cluster.lab.directory().join("compose.yaml");
    let lines = Vec::from_iter(services.iter().map(|(name, keys)| format!("  {name}: {{image: {IMAGE}, {QUICK}, {keys}}}")));
    fs::write(&file, format!("services:\n{}\n", lines.join("\n")))?;
    cluster.rconctl("h1").line(&format!("stack deploy --detach=false -c {} home", file.display()))
}

#[test]
fn a_sidecar_serves_the_port_of_its_primary_through_an_update_and_a_drain() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h1");
    cluster.import_image("h2");
    let h1 = cluster.rconctl("h1");
    let vpn = |version: u32| {
        let health = "healthcheck: {test: [CMD, 'true'], interval: 200ms}";
        format!("command: [sleep, '1000'], environment: {{V: '{version}'}}, ports: ['8080:80'], {health}")
    };
    let client = "network_mode: 'service:vpn', depends_on: {vpn: {condition: service_healthy}}, \
                  command: [sh, -c, 'mkdir /site; echo client >/site/index.html; exec httpd -f -p 80 -h /site']";
    let shared_node = || {
        eventually("the sidecar answers on the port of its primary", || {
            let (primary, sidecar) = (h1.running_tasks("home_vpn")?, h1.running_tasks("home_client")?);
            ensure!(primary.len() == 1 && sidecar.len() == 1 && primary[0].node == sidecar[0].node, "{primary:?} {sidecar:?}");
            ensure!(cluster.page("h1")?.trim() == "client");
            Ok(primary[0].node.clone())
        })
    };
    for version in [1, 2] {
        deploy(&cluster, &[("vpn", vpn(version).as_str()), ("client", client)]).unwrap();
        shared_node();
    }
    let drained = shared_node();
    h1.line(&format!("node update --availability drain {drained}")).unwrap();
    eventually("both have left the drained node", || {
        ensure!(shared_node() != drained);
        Ok(())
    });

    let refusal = h1.fail(&["service", "update", "--publish-add", "8081:80", "home_client"]).unwrap();
    assert!(refusal.contains("cannot have published ports"), "{refusal}");
    h1.line("service rm home_vpn").unwrap();
    h1.wait_for_task_error("home_client", "a task of service home_vpn");
    h1.line("stack rm home").unwrap();
}

#[test]
fn a_service_that_exits_with_0_is_complete_and_runs_again_only_when_it_changes() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let app = ("app", "command: [sleep, '1000'], depends_on: [seed], volumes_from: [seed]");
    for (version, runs) in [(1, 1), (1, 1), (2, 2)] {
        let seed = format!("command: [touch, /seeded/{version}], restart: 'no', volumes: [/seeded]");
        deploy(&cluster, &[("seed", seed.as_str()), app]).unwrap();
        eventually("the seed is complete, and its sidecar has its file", || {
            let rows = h1.rows(&["service", "ls", "--filter", "name=home_seed"])?;
            ensure!(rows.iter().any(|row| row["Replicas"] == "0/0 (1/1 completed)"), "{rows:?}");
            h1.line(&format!("service exec home_app.1 test -e /seeded/{version}"))
        });
        assert_eq!(h1.tasks("home_seed").unwrap().len(), runs);
    }
    let status = h1.finish(&["status"]).unwrap();
    assert!(status.status.code() != Some(3) && !status.stdout.contains("Service home_seed"), "{status:?}");
}
