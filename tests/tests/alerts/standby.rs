//! A standby volume in alerts, in `rconctl status` and in the metrics.

use anyhow::ensure;
use rcon_lab::Daemon;
use rcon_tests::{Cluster, IMAGE, Standby, eventually, machine_can};

use super::{Receiver, expect_status, shell, without_backups};

#[test]
fn a_missing_standby_is_an_alert_and_a_lost_primary_is_part_of_that_of_its_host() {
    let mut hosts = Cluster::own_disks(2);
    hosts[0].daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), "127.0.0.1:9324".into()] };
    let Some(cluster) = (machine_can() && Standby::is_supported()).then(|| Cluster::one_manager_with(hosts)) else { return };
    let expect_metric = |name: &str, expected: &dyn Fn() -> u64| {
        eventually(&format!("the metric {name} is right"), || {
            let value = expected();
            let metrics = shell(&cluster, "h1", "busybox wget -qO- http://127.0.0.1:9324/metrics | grep ^rcon_volume_standby_")?;
            let is_expected =
                |line: &str| line.starts_with(&format!("rcon_volume_standby_{name}{{")) && line.contains(&format!("}} {value}"));
            ensure!(metrics.lines().any(is_expected), "{metrics}");
            Ok(())
        });
    };
    without_backups(&cluster);
    cluster.import_image("h2");
    let (h1, receiver) = (cluster.rconctl("h1"), Receiver::start(&cluster, 1));
    h1.line("node update --availability drain h1").unwrap();
    let mount = "src=rows,dst=/rows,volume-label=rcon.standby=1,volume-label=rcon.standby.size=256M";
    h1.line(&format!("service create -d --name db --mount {mount} --no-resolve-image --init {IMAGE} sleep 1000")).unwrap();
    h1.wait_for_tasks("db", 1);
    h1.line(&format!("swarm update --alert-url {} --alert-after 2s", receiver.url)).unwrap();
    let title = "Volume rows on h2 has no standby";
    expect_status(&cluster, title);
    assert_eq!(receiver.request(0).json()["title"], title);
    expect_metric("healthy", &|| 0);

    h1.line("node update --availability active h1").unwrap();
    expect_metric("healthy", &|| 1);
    expect_metric("armed", &|| 0);
    expect_metric("recovery_point_seconds", &|| h1.wait_for_standby("rows", 0).recovery_point_ms / 1_000);
    assert_eq!(receiver.request(1).json()["title"], format!("Resolved: {title}"));
    cluster.lab.off("h2").unwrap();
    let lost = receiver.request(2).json();
    assert!(lost["title"] == "Node h2 is down" && lost["effects"].to_string().contains("Volume rows on h2 is unavailable"), "{lost}");
    assert!(lost["firing"][0]["hint"].to_string().contains("`rconctl volume promote --from-node h2`"), "{lost}");
}
