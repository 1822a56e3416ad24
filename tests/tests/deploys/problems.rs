//! The one list of problems: what nodes know reaches `status` and the alerts, on whichever manager.

use std::time::Duration;

use rcon_lab::Nat;
use rcon_tests::{Cluster, IMAGE, eventually, eventually_within, machine_can};
use serde_json::{Value, json};

use crate::{alerts::receiver::Receiver, nat::cluster_behind};

/// Sends the alerts to a receiver on h1.
fn receiver(cluster: &Cluster) -> Receiver {
    let receiver = Receiver::start(cluster, 1);
    cluster.rconctl("h1").run(&["swarm", "update", "--backup-key", "", "--alert-url", &receiver.url, "--alert-after", "1s"]).unwrap();
    receiver
}

/// Waits for an entry with this text in the list `firing` or `resolved` of any alert.
#[track_caller]
fn alert(receiver: &Receiver, list: &str, text: &str) -> Value {
    eventually_within(Duration::from_secs(60), &format!("`{text}` is {list}"), || {
        let alerts: Vec<Value> = (0..receiver.count()).map(|index| receiver.request(index).json()).collect();
        let mut entries = alerts.iter().flat_map(|alert| alert[list].as_array().unwrap());
        entries.find(|entry| entry.to_string().contains(text)).cloned().ok_or_else(|| anyhow::anyhow!("{alerts:?}"))
    })
}

fn status(cluster: &Cluster, host: &str) -> String {
    cluster.rconctl(host).finish(&["status"]).unwrap().stdout
}

#[test]
fn a_missing_path_between_nodes_raises_an_alert_and_resolves_it() {
    let Some(cluster) = machine_can().then(|| cluster_behind(&[Nat::FullyRandom])) else { return };
    let (h1, receiver) = (cluster.rconctl("h1"), receiver(&cluster));
    h1.line("network create --driver overlay --opt encrypted=false plain").unwrap();
    h1.line(&format!("service create -d --name web --mode global --network plain --init {IMAGE} sleep 1000")).unwrap();
    let firing = alert(&receiver, "firing", "network encrypt plain");
    assert!(firing["kind"] == "path" && firing["detail"].as_str().unwrap().contains("h1 and h2"), "{firing}");
    assert!(status(&cluster, "h1").contains("error: Some nodes cannot reach each other"));

    h1.line("network encrypt plain").unwrap();
    assert_eq!(alert(&receiver, "resolved", "cannot reach each other")["id"], firing["id"]);
}

#[test]
fn a_proxy_that_hangs_raises_an_alert_and_resolves_it() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager_with(Cluster::own_disks(1))) else { return };
    cluster.import_image("h1");
    let receiver = receiver(&cluster);
    let shell = |script: &str| -> anyhow::Result<String> { Ok(cluster.lab.run("h1", &["sh", "-ec", script])?.success()?) };
    shell(&format!("rconctl service create -d --name web --route host=a.test,port=80,tls=none {IMAGE} httpd -f -h /www")).unwrap();
    let proxy = eventually("the proxy runs", || shell("pgrep -x rcond-ingress"));

    shell(&format!("kill -STOP {proxy}")).unwrap();
    let firing = alert(&receiver, "firing", "but does not respond");
    assert!(firing["severity"] == "error" && firing["detail"].as_str().unwrap().contains("rcond ingress"), "{firing}");
    assert!(status(&cluster, "h1").contains("error: Node h1 reports a problem"));

    shell(&format!("kill -CONT {proxy}")).unwrap();
    alert(&receiver, "resolved", firing["id"].as_str().unwrap());
}

#[test]
fn every_manager_lists_a_failed_release_and_a_failing_container_and_alerts_have_no_log_line() {
    let Some(cluster) = machine_can().then(|| Cluster::up(3)) else { return };
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let (h1, h2, receiver) = (cluster.rconctl("h1"), cluster.rconctl("h2"), receiver(&cluster));
    let file = cluster.lab.directory().join("compose.yaml");
    let deploys = |script: &str| {
        let deploy = json!({"update_config": {"monitor": "1s"}, "placement": {"constraints": ["node.hostname==h1"]}});
        let web = json!({"image": IMAGE, "command": ["sh", "-c", script], "stop_grace_period": "0s", "deploy": deploy});
        std::fs::write(&file, json!({"services": {"web": web}}).to_string()).unwrap();
        h1.finish(&["stack", "deploy", "-c", file.to_str().unwrap(), "shop"]).unwrap().status.success()
    };
    h2.line(&format!("run -d --name loop --restart always {IMAGE} false")).unwrap();
    assert!(deploys("sleep 1000"));
    assert!(!deploys("echo private line; exit 1"));

    let rolled_back = "Release 2 of stack shop failed and was rolled back to release 1";
    for host in ["h1", "h3"] {
        let listed = status(&cluster, host);
        assert!(listed.contains(rolled_back) && listed.contains("its log: private line") && !listed.contains("The update of"), "{listed}");
    }
    alert(&receiver, "firing", rolled_back);
    alert(&receiver, "firing", "Container loop on h2 keeps restarting");

    assert!(deploys("sleep 2000"));
    h2.line("rm -f loop").unwrap();
    let listed = status(&cluster, "h3");
    assert!(!listed.contains("shop") && !listed.contains("loop"), "the list is current: {listed}");
    alert(&receiver, "resolved", rolled_back);
    assert!((0..receiver.count()).all(|index| !receiver.request(index).body.contains("private line")));
}
