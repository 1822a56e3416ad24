//! A task leaves the routing mesh before its stop signal, also when the stop begins on its own node.

use std::time::{Duration, Instant};

use anyhow::ensure;
use rcon_lab::Direction;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// Serves its host's name once its trap is set. At SIGTERM it closes its port, notes that in the lab's directory, and lingers.
const SERVER: &str = "mkdir -p /tmp/www; httpd -f -h /tmp/www & \
                      trap \"kill $!; touch /lab/signalled\" TERM; echo $NODE >/tmp/www/index.html; while :; do sleep 0.1; done";

/// Runs a published task on both hosts, has `stop` end the one on h2, and checks that h1 had stopped using it by its signal.
fn assert_withdrawn_first(stop: impl FnOnce(&Cluster, &str)) {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    cluster.import_image("h1");
    let directory = cluster.lab.directory();
    let flags = format!(
        "--mode global -p 8080:80 -e 'NODE={{{{.Node.Hostname}}}}' --mount type=bind,src={},dst=/lab --stop-grace-period 1m \
         --health-cmd 'test ! -e /tmp/sick' --health-interval 200ms --health-retries 1 --health-timeout 30s",
        directory.display()
    );
    cluster.rconctl("h1").line(&format!("service create -d --name web {flags} {IMAGE} sh -c '{SERVER}'")).unwrap();
    for host in ["h1", "h2"] {
        eventually(&format!("the task on {host} serves clients of h1"), || {
            ensure!(cluster.page("h1")?.trim() == host);
            Ok(())
        });
    }
    stop(&cluster, cluster.rconctl("h2").line("ps -q").unwrap().trim());
    eventually("the task on h2 has got its signal", || Ok(std::fs::metadata(directory.join("signalled"))?));
    for _ in 0..12 {
        assert_eq!(cluster.page("h1").unwrap().trim(), "h1");
    }
}

#[test]
fn an_unhealthy_task_is_withdrawn_before_its_signal() {
    assert_withdrawn_first(|cluster, task| {
        cluster.rconctl("h2").line(&format!("exec {task} touch /tmp/sick")).unwrap();
    });
}

#[test]
fn a_task_is_withdrawn_before_a_users_signal() {
    assert_withdrawn_first(|cluster, task| {
        cluster.rconctl("h2").line(&format!("kill -s TERM {task}")).unwrap();
    });
}

#[test]
fn a_task_is_withdrawn_before_its_host_shuts_down() {
    assert_withdrawn_first(|cluster, _| {
        let signal = format!("kill -s PWR $(cat {}/h2/data/lock)", cluster.lab.directory().display());
        cluster.lab.run("h2", &["sh", "-c", &signal]).unwrap().success().unwrap();
    });
}

#[test]
fn a_task_is_withdrawn_before_the_signal_of_a_users_stop() {
    assert_withdrawn_first(|cluster, task| {
        // The command returns only after the grace period.
        let stop = format!("setsid -f rconctl stop {task} </dev/null >/dev/null 2>&1");
        cluster.lab.run("h2", &["sh", "-c", &stop]).unwrap().success().unwrap();
    });
}

/// SIGKILL leaves no trace of when it came, so the manager is cut off, and the removal has to wait until the node gives up.
#[test]
fn a_forced_removal_of_a_task_waits_for_its_withdrawal() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    cluster.import_image("h1");
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    h1.line(&format!("service create -d --name web --constraint node.hostname==h2 -p 8080:80 {IMAGE} httpd -f -h /www")).unwrap();
    eventually("the task serves clients of h1", || cluster.page("h1"));
    let task = h2.line("ps -q").unwrap();
    cluster.lab.partition(&["h2"], Direction::Both).unwrap();
    let started = Instant::now();
    h2.run(&["rm", "-f", task.trim()]).unwrap();
    assert!(started.elapsed() >= Duration::from_secs(3), "{:?}", started.elapsed());
    assert_eq!(h2.line("ps -aq").unwrap(), "");
}
