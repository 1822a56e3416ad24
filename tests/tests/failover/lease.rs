//! `failover: auto`: the lease, and the fence that follows it. The primary is h2, and the standby h3.

use std::time::Duration;

use anyhow::{Context, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use rcon_lab::process;
use rcon_tests::{Cluster, IMAGE, Standby, eventually, eventually_within, machine_can};

/// Longer than a lease, an election and a start.
const FAILOVER: Duration = Duration::from_secs(90);

/// Three managers, and an armed service whose page has a line for each of its starts.
fn armed_cluster() -> Option<Cluster> {
    let cluster = (machine_can() && Standby::is_supported()).then(|| Cluster::up(3))?;
    ["h1", "h2", "h3"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    h1.line("node update --availability pause h1").unwrap();
    h1.line("node update --availability pause h3").unwrap();
    let labels = ["=1", ".size=256M", ".interval=1s", ".failover=auto", ".failover-after=5s"];
    let labels = labels.map(|label| format!("volume-label=rcon.standby{label}")).join(",");
    let flags = format!("--stop-signal KILL -p published=8080,target=80,mode=host --mount src=data,dst=/data,{labels}");
    let server = "sh -c 'echo started >>/data/index.html; exec httpd -f -h /data'";
    h1.line(&format!("service create -d --name db {flags} {IMAGE} {server}")).unwrap();
    wait_for_starts(&cluster, "h2", 1);
    h1.line("node update --availability active h3").unwrap();
    assert_eq!(h1.wait_until_replicated("data").node, "h3");
    wait_until_armed(&cluster, true);
    Some(cluster)
}

#[track_caller]
fn wait_for_starts(cluster: &Cluster, host: &str, starts: usize) {
    eventually_within(FAILOVER, &format!("{host} answers after {starts} starts"), || {
        let page = cluster.page(host)?;
        ensure!(page.lines().count() == starts, "{page}");
        Ok(())
    });
}

#[track_caller]
fn wait_until_armed(cluster: &Cluster, is_armed: bool) {
    eventually(&format!("armed is {is_armed}"), || {
        let rows = cluster.rconctl("h1").rows(&["volume", "ls", "--cluster"])?;
        let row = rows.iter().find(|row| row["Node"] == "h2").context("h2 has no volume")?;
        ensure!((row["Replication"]["Armed"] == true) == is_armed, "{row:#}");
        Ok(())
    });
}

/// Whether a container of h2 has a fence. Its daemon need not run.
fn is_fenced(cluster: &Cluster) -> bool {
    let list = "for namespace in /run/rcond/netns/*; do nsenter --net=$namespace nft list tables; done";
    cluster.lab.run("h2", &["sh", "-ec", list]).unwrap().success().unwrap().contains("rcon_fence_")
}

/// Stops the daemon of h2 as an upgrade does, and waits until it has gone.
fn terminate_daemon(cluster: &Cluster) {
    let init = cluster.lab.status().unwrap().hosts.into_iter().find(|host| host.name == "h2").unwrap().pid.unwrap();
    let find = || process::in_pid_namespace_of(init).unwrap().into_iter().filter(move |one| one.pid != init && one.is_called("rcond"));
    let daemon = find().next().unwrap().pid;
    kill(Pid::from_raw(daemon), Signal::SIGTERM).unwrap();
    eventually("rcond has stopped", || {
        ensure!(find().all(|one| one.pid != daemon), "it runs");
        Ok(())
    });
}

#[test]
fn a_primary_that_loses_power_is_replaced_without_a_command() {
    let Some(cluster) = armed_cluster() else { return };
    assert!(is_fenced(&cluster));
    cluster.lab.off("h2").unwrap();
    wait_for_starts(&cluster, "h3", 2);
}

#[test]
fn a_restart_of_the_daemon_and_a_lost_standby_disarm_the_volume_and_stop_nothing() {
    let Some(cluster) = armed_cluster() else { return };
    terminate_daemon(&cluster);
    assert!(!is_fenced(&cluster));
    wait_for_starts(&cluster, "h2", 1);
    cluster.lab.start("h2").unwrap();
    wait_until_armed(&cluster, true);

    cluster.lab.off("h3").unwrap();
    eventually("the fence is removed", || {
        assert_eq!(cluster.page("h2").unwrap().lines().count(), 1);
        ensure!(!is_fenced(&cluster), "it is there");
        Ok(())
    });
    wait_until_armed(&cluster, false);
}

#[test]
#[ignore = "waits for a lease to run out; `./dev test --all` runs it"]
fn a_primary_whose_daemon_hangs_is_fenced_before_the_standby_answers() {
    let Some(cluster) = armed_cluster() else { return };
    // The fence of a container that starts while the volume is armed, in a namespace that an earlier process did not know.
    cluster.lab.kill("h2", None).unwrap();
    cluster.lab.start("h2").unwrap();
    eventually("db is restarted", || cluster.rconctl("h1").line("service update -d --force db"));
    wait_for_starts(&cluster, "h2", 2);
    cluster.rconctl("h1").wait_until_replicated("data");
    wait_until_armed(&cluster, true);
    cluster.with_frozen_daemon("h2", || {
        wait_for_starts(&cluster, "h3", 3);
        assert!(cluster.page("h2").is_err(), "both terms answer");
    });
}

#[test]
#[ignore = "starts a cluster of its own for a rare case; `./dev test --all` runs it"]
fn a_container_that_cannot_be_fenced_starts_only_after_the_volume_is_disarmed() {
    let Some(cluster) = armed_cluster() else { return };
    let h2 = cluster.rconctl("h2");
    for flags in ["--network host", "--network none --cap-add NET_ADMIN"] {
        h2.line(&format!("run -d --name reader {flags} -v data:/data:ro {IMAGE} sleep 1000")).unwrap();
        wait_until_armed(&cluster, false);
        h2.line("rm -f reader").unwrap();
        wait_until_armed(&cluster, true);
    }
    wait_for_starts(&cluster, "h2", 1);
}
