//! Alerts and the heartbeat URL, against receivers in the lab.

pub mod receiver;
mod standby;

use std::time::{Duration, Instant};

use anyhow::ensure;
use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{Cluster, Docker, IMAGE, eventually, eventually_within, machine_can};
use serde_json::json;

use self::receiver::{Receiver, TOKEN};

/// Runs a script in a host's data directory.
fn shell(cluster: &Cluster, host: &str, script: &str) -> anyhow::Result<String> {
    let data = cluster.lab.status()?.hosts.into_iter().find(|known| known.name == host).unwrap().data_dir;
    Ok(cluster.lab.run(host, &["sh", "-ec", &format!("cd {}; {script}", data.display())])?.success()?.trim().to_owned())
}

/// For tests that count alerts: a fault that coincides with a backup would be reported for that too.
fn without_backups(cluster: &Cluster) {
    cluster.rconctl("h1").run(&["swarm", "update", "--backup-key", ""]).unwrap();
}

#[track_caller]
fn expect_status(cluster: &Cluster, text: &str) {
    eventually(&format!("status prints `{text}`"), || {
        let printed = cluster.rconctl("h1").finish(&["status"])?.stdout;
        assert!(!printed.contains(TOKEN), "{printed}");
        ensure!(printed.contains(text), "{printed}");
        Ok(())
    });
}

#[test]
fn a_test_alert_arrives_in_each_format_and_its_url_stays_secret() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager_with(Cluster::own_disks(2))) else { return };
    let (h1, receiver) = (cluster.rconctl("h1"), Receiver::start(&cluster, 2));
    let (test, url) = (["swarm", "update", "--alert-test"], receiver.url.replace("//", "//user:pass@"));
    assert!(h1.fail(&test).unwrap().contains("--alert-url"));
    let mut shown = shell(&cluster, "h1", &format!("echo {url} | rconctl swarm update --alert-url - --alert-test")).unwrap();
    let plain = receiver.request(0);
    assert!(plain.json()["status"] == "test" && plain.head.contains("authorization: Basic dXNlcjpwYXNz"), "{plain:?}");

    // Neither an empty input nor a client that knows nothing of alerts removes the URL.
    assert!(shell(&cluster, "h1", "true | rconctl swarm update --alert-url -").is_err());
    let docker = Docker::rcon(&cluster.lab, "h1");
    let mut swarm = docker.get("/swarm").unwrap();
    swarm["Spec"]["Orchestration"]["TaskHistoryRetentionLimit"] = json!(3);
    assert_eq!(
        docker.request("POST", &format!("/swarm/update?version={}", swarm["Version"]["Index"]), &swarm["Spec"]).unwrap().status,
        200
    );

    for format in ["slack", "discord", "ntfy"] {
        shown += &h1.line(&format!("swarm update --alert-format {format} --alert-test")).unwrap();
    }
    let [slack, discord, ntfy] = [1, 2, 3].map(|index| receiver.request(index));
    assert!(slack.json()["text"] == "Test alert" && slack.json()["blocks"][0]["text"]["type"] == "plain_text", "{slack:?}");
    assert!(discord.head.contains("?wait=true ") && discord.json()["allowed_mentions"] == json!({ "parse": [] }), "{discord:?}");
    assert!(ntfy.head.contains("?title=Test+alert&") && ntfy.body.starts_with("Test alert. Sent by h1"), "{ntfy:?}");

    for status in [302, 404] {
        receiver.answer(Some(status));
        shown += &h1.fail(&test).unwrap();
        assert!(shown.contains(&format!("the receiver answered {status}")), "{shown}");
    }
    expect_status(&cluster, "The last alert was not delivered");
    receiver.answer(Some(200));
    h1.run(&test).unwrap();
    expect_status(&cluster, "No problems found.");
    for wrong in [format!("http://127.0.0.1:1/{TOKEN}"), format!("ftp://127.0.0.1/{TOKEN}"), format!("@{TOKEN}")] {
        shown += &h1.fail(&["swarm", "update", "--alert-url", &wrong, "--alert-test"]).unwrap();
    }

    shown.extend([swarm.to_string(), docker.get("/info").unwrap().to_string()]);
    shown.extend(["info", "node inspect h1 h2", "events --since 1h --until 0s"].map(|line| h1.line(line).unwrap()));
    shown.extend(["h1", "h2"].map(|host| std::fs::read_to_string(cluster.lab.daemon_log(host)).unwrap()));
    assert!(!shown.contains(TOKEN), "{shown}");
    for host in ["h1", "h2"] {
        assert_eq!(shell(&cluster, host, &format!("grep -rls {TOKEN} . || true")).unwrap(), "");
    }
    assert!(h1.run(&["swarm", "update", "--alert-url", ""]).unwrap().contains("Alerts are off."));
    expect_status(&cluster, "No problems found.");
}

#[test]
fn the_loss_of_a_host_is_one_alert_also_across_a_change_of_leader() {
    let Some(cluster) = machine_can().then(|| Cluster::up_with(Cluster::own_disks(3))) else { return };
    cluster.import_image("h1");
    let (h3, receiver, heartbeat) = (cluster.rconctl("h3"), Receiver::start(&cluster, 3), Receiver::start(&cluster, 3));
    without_backups(&cluster);
    let create = |name: &str, host: &str, flags: &str| {
        h3.line(&format!(
            "service create -d --name {name} --constraint node.hostname=={host} {flags} --no-resolve-image --init {IMAGE} sleep 1000"
        ))
    };
    for (name, flags) in [("web", "--replicas 1"), ("agent", "--mode global"), ("db", "--mount src=rows,dst=/rows")] {
        create(name, "h1", flags).unwrap();
        h3.wait_for_tasks(name, 1);
    }
    h3.line(&format!("swarm update --alert-url {} --heartbeat-url {} --alert-after 8s --alert-test", receiver.url, heartbeat.url)).unwrap();
    assert_eq!(receiver.request(0).json()["manager"], "h1", "the leader sends it");
    assert!(heartbeat.request(0).head.starts_with("GET "));

    cluster.lab.off("h1").unwrap();
    let lost = receiver.request(1).json();
    assert_eq!(lost["title"], "Node h1 is down", "{lost}");
    assert_eq!(lost["effects"].as_array().unwrap().len(), 4, "the quorum and three services: {lost}");
    heartbeat.request(1);

    // A repeated alert would arrive before that of a later problem, or in it.
    create("nowhere", "none", "--replicas 1").unwrap();
    let leader = h3.leader().unwrap();
    cluster.lab.kill(&leader, None).unwrap();
    cluster.lab.start(&leader).unwrap();
    let later = receiver.request(2).json();
    assert!(later["title"] == "Service nowhere runs 0 of 1 tasks" && later["open"] == 2, "{later}");

    cluster.lab.on("h1").unwrap();
    let back = receiver.request(3).json();
    assert!(back["title"] == "Resolved: Node h1 is down" && back["resolved"][0]["id"] == lost["firing"][0]["id"], "{back}");
}

#[test]
fn a_manager_that_restarts_more_often_than_the_delay_still_sends_alerts() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager_with(Cluster::own_disks(1))) else { return };
    let (h1, receiver) = (cluster.rconctl("h1"), Receiver::start(&cluster, 1));
    h1.line(&format!("swarm update --alert-url {} --alert-after 6s", receiver.url)).unwrap();
    h1.line(&format!("service create -d --name nowhere --constraint node.hostname==none --no-resolve-image {IMAGE} true")).unwrap();
    let mut started = Instant::now();
    eventually_within(Duration::from_secs(90), "an alert arrives", || {
        if started.elapsed() > Duration::from_secs(2) {
            cluster.lab.kill("h1", None).unwrap();
            cluster.lab.start("h1").unwrap();
            eventually("h1 leads", || h1.line("service ls"));
            started = Instant::now();
        }
        ensure!(receiver.count() > 0);
        Ok(())
    });
    assert_eq!(receiver.request(0).json()["title"], "Service nowhere runs 0 of 1 tasks");
}

#[test]
fn crashes_failed_jobs_and_full_disks_are_reported_once_a_hanging_receiver_answers() {
    let small = HostOptions { data: DataDisk::Small { mebibytes: 128 }, ..HostOptions::default() };
    let Some(cluster) = machine_can().then(|| Cluster::one_manager_with([Cluster::own_disks(1), vec![small]].concat())) else { return };
    cluster.import_image("h1");
    let (h1, receiver, heartbeat) = (cluster.rconctl("h1"), Receiver::start(&cluster, 1), Receiver::start(&cluster, 1));
    without_backups(&cluster);
    receiver.answer(None);
    shell(&cluster, "h1", &format!("echo {} >url; rconctl swarm update --alert-url @url --alert-after 2s; rm url", receiver.url)).unwrap();
    for flags in ["--name web --restart-delay 100ms", "--name job --mode replicated-job --restart-condition none"] {
        h1.line(&format!("service create -d {flags} --constraint node.hostname==h1 --no-resolve-image {IMAGE} false")).unwrap();
    }
    shell(&cluster, "h2", "fallocate -l $(($(df -k --output=avail . | tail -1) - 6000))k filler").unwrap();
    let titles = ["Job job has failed", "Service web keeps failing", "The disk of node h2 is filling up"];
    titles.iter().for_each(|title| expect_status(&cluster, title));
    h1.line(&format!("swarm update --heartbeat-url {}", heartbeat.url)).unwrap();
    heartbeat.request(0);
    expect_status(&cluster, "the receiver did not answer");
    for remedy in ["system df --node h2", "system prune --force --node h2"] {
        h1.line(remedy).unwrap();
    }

    receiver.answer(Some(200));
    let alert = receiver.request(0).json();
    assert_eq!(alert["firing"].as_array().unwrap().iter().map(|problem| problem["title"].as_str().unwrap()).collect::<Vec<_>>(), titles);
    shell(&cluster, "h2", "rm filler").unwrap();
    assert_eq!(receiver.request(1).json()["title"], format!("Resolved: {}", titles[2]));
    h1.line("service rm web job").unwrap();
    assert_eq!(receiver.request(2).json()["status"], "resolved");
    expect_status(&cluster, "No problems found.");
}

#[test]
fn a_failing_backup_and_a_certificate_that_cannot_be_ordered_are_reported() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager_with(Cluster::own_disks(1))) else { return };
    cluster.import_image("h1");
    let (h1, receiver) = (cluster.rconctl("h1"), Receiver::start(&cluster, 1));
    h1.line(&format!("swarm update --alert-url {} --alert-after 2s", receiver.url)).unwrap();
    shell(&cluster, "h1", "rm -r backups; touch backups; ! rconctl swarm backup --now").unwrap();
    let title = "The last backup of the cluster's state failed or lacks copies";
    assert_eq!(receiver.request(0).json()["title"], title);
    shell(&cluster, "h1", "rm backups; rconctl swarm backup --now").unwrap();
    assert_eq!(receiver.request(1).json()["title"], format!("Resolved: {title}"));

    h1.line("swarm update --acme-directory https://127.0.0.1:1/directory --acme-email ops@example.org").unwrap();
    h1.line(&format!("service create -d --name web --route host=web.example.org,port=80 --init {IMAGE} httpd -f")).unwrap();
    assert_eq!(receiver.request(2).json()["title"], "No valid certificate for web.example.org");
}
