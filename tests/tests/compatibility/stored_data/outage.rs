//! Three managers of a release after a power loss, with a standby, a saved stack, alerts and backups (`tests/fixtures/data-outage.sh`).

use std::{
    fs,
    path::{Path, PathBuf},
};

use rcon_tests::{Cluster, Standby};

use super::{
    boot_from, data_of, eventually_prints,
    expected::{assert_as_recorded, run},
    quoted,
};
use crate::compatibility::releases::releases_since_level_7;

#[test]
fn released_managers_keep_their_writes_standbys_stacks_alerts_and_backups_through_a_power_loss() {
    for data in data_of(releases_since_level_7).into_iter().filter(|_| Standby::is_supported()) {
        let cluster = Cluster::hosts(3);
        boot_from(&cluster, "h1", &data.join("outage-h1.tar.gz"));
        run(&cluster, "h1", "receive-alerts").unwrap();
        // The standby is years behind, so h1 would replace it if h3 connected a moment later.
        cluster.lab.kill("h1", None).unwrap();
        for host in ["h2", "h3"] {
            boot_from(&cluster, host, &data.join(format!("outage-{host}.tar.gz")));
        }
        assert_eq!(cluster.rconctl("h2").wait_until_replicated("orders").node, "h3");
        let refusal = cluster.rconctl("h2").fail(&["service", "scale", "--detach", "site_web=2"]).unwrap();
        assert!(refusal.contains("h1") && refusal.contains("swarm provision"), "h1 is not known to be upgraded: {refusal}");
        cluster.lab.start("h1").unwrap();
        assert_as_recorded(&cluster, &data.join("outage.json"));
        let lost =
            format!("rconctl config ls --format {{{{.Name}}}} | sort | comm -13 - <(sort {})", quoted(&data.join("acknowledged-writes")));
        eventually_prints(&cluster, "h1", &lost, "");
        assert_backups_continue(&cluster, &data);
        assert_open_alert_resolves(&cluster);
        assert_standby_takes_over(&cluster);
        assert_stack_rolls_back(&cluster);
    }
}

#[test]
fn a_released_automatic_backup_restores_with_its_saved_stack() {
    for data in data_of(releases_since_level_7) {
        let cluster = Cluster::hosts(1);
        let [backup, key] = [automatic_backup(&data), data.join("age-key")].map(|path| quoted(&path));
        run(&cluster, "h1", &format!("rconctl swarm restore --advertise-addr 10.99.0.11 --key-file {key} {backup}")).unwrap();
        assert_as_recorded(&cluster, &data.join("outage.json"));
        roll_back_stack(&cluster);
        eventually_prints(&cluster, "h1", "rconctl stack services --format {{.Name}} site", "site_web");
    }
}

fn automatic_backup(data: &Path) -> PathBuf {
    let mut files = fs::read_dir(data).unwrap().map(|entry| entry.unwrap().path());
    files.find(|path| path.extension().is_some_and(|extension| extension == "age")).unwrap()
}

/// The stored backup is listed, and the stored key makes another.
fn assert_backups_continue(cluster: &Cluster, data: &Path) {
    let (h1, recorded) = (cluster.rconctl("h1"), automatic_backup(data));
    let name = recorded.file_name().unwrap().to_str().unwrap();
    assert!(h1.line("swarm backup --list").unwrap().contains(name));
    eventually_prints(cluster, "h1", "rconctl node ls --format {{.Status}} | xargs", "Ready Ready Ready");
    h1.line("swarm backup --now").unwrap();
    assert!(!h1.line("swarm backup --list").unwrap().ends_with(name));
}

/// The release has reported `unplaced`, so only its end is news.
fn assert_open_alert_resolves(cluster: &Cluster) {
    let count = |list: &str| {
        format!(r#"grep -ao '^{{.*}}' /run/alerts | jq -s '[.[].{list}[]? | select(.title | contains("unplaced"))] | length'"#)
    };
    eventually_prints(cluster, "h1", "grep -aom1 'GET /heartbeat' /run/alerts", "GET /heartbeat");
    cluster.rconctl("h1").line("service rm unplaced").unwrap();
    eventually_prints(cluster, "h1", &count("resolved"), "1");
    assert_eq!(run(cluster, "h1", &count("firing")).unwrap(), "0");
}

fn assert_standby_takes_over(cluster: &Cluster) {
    let (h1, read) = (cluster.rconctl("h1"), "rconctl service exec orders.1 cat /data/origin /data/written");
    eventually_prints(cluster, "h1", read, "orders.1 on h2\nin the image");
    h1.line("service exec orders.1 sh -c 'echo after the outage >>/data/written'").unwrap();
    assert_eq!(h1.wait_until_replicated("orders").node, "h3");
    h1.line("volume promote orders").unwrap();
    eventually_prints(cluster, "h1", "rconctl service ps --filter desired-state=running --format {{.Node}} orders", "h3");
    eventually_prints(cluster, "h1", read, "orders.1 on h2\nin the image\nafter the outage");
}

/// The two recorded deploys have become releases, and the first is the target.
fn roll_back_stack(cluster: &Cluster) {
    let history = "rconctl stack history --format {{.ID}} site | xargs";
    eventually_prints(cluster, "h1", history, "2 1");
    let output = cluster.rconctl("h1").line("stack rollback --detach site").unwrap();
    assert!(output.contains("Stack site returns to release 1"), "{output}");
    assert_eq!(run(cluster, "h1", history).unwrap(), "3 2 1");
}

fn assert_stack_rolls_back(cluster: &Cluster) {
    let versions = "rconctl service exec site_web.1 sh -c 'echo $VERSION $(cat /run/secrets/token)'";
    eventually_prints(cluster, "h1", versions, "2 2");
    roll_back_stack(cluster);
    eventually_prints(cluster, "h1", versions, "1 1");
    eventually_prints(cluster, "h1", "rconctl stack services --format {{.Name}} site", "site_web");
    eventually_prints(cluster, "h2", "curl -fsS --noproxy '*' -m 3 -H Host:site.test http://10.99.0.11/app/", "page of the image");
}
