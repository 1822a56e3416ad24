//! One lost host is one problem with one remedy.

use anyhow::{Context, ensure};
use rcon_tests::{Cluster, IMAGE, Standby, eventually, machine_can};
use serde_json::Value;

#[test]
fn a_lost_host_is_one_problem_whose_remedy_brings_all_its_services_back() {
    let Some(cluster) = (machine_can() && Standby::is_supported()).then(|| Cluster::one_manager(2)) else { return };
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    let labels = ",volume-label=rcon.standby=1,volume-label=rcon.standby.size=256M,volume-label=rcon.standby.interval=1s";
    h1.line("node update --availability pause h1").unwrap();
    for (name, labels) in [("orders", labels), ("mail", labels), ("cache", "")] {
        let flags = format!("-d --name {name} --mount src={name},dst=/data{labels} --no-resolve-image --stop-signal KILL");
        h1.line(&format!("service create {flags} {IMAGE} sleep 1000")).unwrap();
    }
    for name in ["orders", "mail", "cache"] {
        eventually("it runs", || h1.line(&format!("service exec {name}.1 touch /data/{name}")));
    }
    h1.line("node update --availability active h1").unwrap();
    for name in ["orders", "mail"] {
        h1.wait_until_replicated(name);
    }
    cluster.lab.off("h2").unwrap();

    let remedy = eventually("status has one problem about h2", || {
        let status = h1.finish(&["status", "--format", "json"])?;
        let problems = status.stdout.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        let is_related = |problem: &&Value| problem["Kind"] != "backup" && !problem["Title"].to_string().contains("disk of node");
        let [lost] = problems.iter().filter(is_related).collect::<Vec<_>>()[..] else { anyhow::bail!("{problems:#?}") };
        ensure!(status.status.code() == Some(3) && lost["Title"] == "Node h2 is down", "{lost}");
        for effect in ["Service orders runs 0 of 1", "Service cache runs 0 of 1", "Volume mail on h2 is unavailable"] {
            ensure!(lost["Detail"].to_string().contains(effect), "{lost}");
        }
        lost["Hint"].as_str().and_then(|hint| hint.split('`').nth(1)).map(str::to_owned).context("no command")
    });
    assert_eq!(remedy, "rconctl volume promote --from-node h2");

    let unconfirmed = h1.fail(&["volume", "promote", "--from-node", "h2", "--force"]).unwrap();
    assert!(unconfirmed.contains("--host-is-off"), "{unconfirmed}");
    let done = cluster.lab.run("h1", &["sh", "-c", &format!("echo y | {remedy}")]).unwrap();
    let asked = ["will be LOST", "Are you sure"].map(|part| done.stderr.matches(part).count());
    assert_eq!(asked, [2, 1], "the refused command has changed nothing: {done:?}");
    assert!(done.status.code() == Some(1) && done.stderr.contains("error: volume `cache` has no standby"), "{done:?}");
    for name in ["orders", "mail"] {
        assert_eq!(h1.line(&format!("service exec {name}.1 ls /data")).unwrap(), name);
    }

    h1.line("service rm cache").unwrap();
    assert_eq!(h1.line("volume promote --from-node h2").unwrap(), "Nothing on h2 can be promoted.");
}
