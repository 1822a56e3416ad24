//! The leader's verdict: a command that waits exits with 0 only if its own change serves, and each wait ends.

use std::{fs, thread};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

const CREATE: &str = "service create --no-resolve-image --stop-grace-period 0s";

fn cluster(managers: usize) -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::up(managers))?;
    cluster.import_image("h1");
    Some(cluster)
}

/// What a command that must exit with 1 has written to standard error.
#[track_caller]
fn failure(cluster: &Cluster, line: &str) -> String {
    let finished = cluster.rconctl("h1").finish(&line.split_whitespace().collect::<Vec<_>>()).unwrap();
    assert_eq!(finished.status.code(), Some(1), "{finished:?}");
    finished.stderr
}

#[test]
fn a_task_without_a_node_a_job_that_hangs_and_a_route_to_a_closed_port_fail_the_wait() {
    let Some(cluster) = cluster(1) else { return };
    // The task gets half of the deadline to listen, and its container has to start in the other half.
    let route = "--update-monitor 100ms --update-deadline 40s --route host=a.test,port=81,tls=none";
    let cases = [
        ("nowhere", "--update-deadline 2s --constraint node.hostname==none", "sleep 1000", "within the deadline of 2 s"),
        ("hangs", "--update-deadline 2s --mode replicated-job", "sleep 1000", "job `hangs` has not ended within its deadline of 2 s"),
        ("web", route, "httpd -f -p 80 -h /www", "accepts no connections on port 81; it listens on port 80"),
    ];
    thread::scope(|scope| {
        for (name, flags, command, expected) in cases {
            let cluster = &cluster;
            scope.spawn(move || {
                let said = failure(cluster, &format!("{CREATE} --name {name} {flags} {IMAGE} {command}"));
                assert!(said.contains(expected), "{said}");
            });
        }
    });
    let fixed = cluster.rconctl("h1").line("service update --route-add host=a.test,port=80,tls=none web").unwrap();
    assert!(fixed.ends_with("verify: Service web converged\nhttp://a.test: serving"), "{fixed}");
}

#[test]
fn a_deploy_without_a_terminal_fails_with_the_log_and_ends_after_its_rollback() {
    let Some(cluster) = cluster(1) else { return };
    let file = cluster.lab.directory().join("compose.yaml");
    let deploy = |command: &str| {
        let settings = "stop_grace_period: 0s, deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 100ms}}";
        fs::write(&file, format!("services:\n  web: {{image: '{IMAGE}', command: [sh, -c, '{command}'], {settings}}}\n")).unwrap();
        format!("stack deploy -c {} shop", file.display())
    };
    let first = cluster.rconctl("h1").line(&deploy("exec sleep 1000")).unwrap();
    assert!(first.ends_with("verify: Service shop_web converged\nRelease 1 of stack shop is serving"), "{first}");
    let again = cluster.rconctl("h1").line(&deploy("exec sleep 1000")).unwrap();
    assert_eq!(again, "Service shop_web is up to date\nRelease 1 of stack shop is serving");

    let said = failure(&cluster, &deploy("echo no database; exit 3"));
    for expected in ["error: release 2 of stack shop has failed", "  | no database", "rolled back to release 1, and is serving"] {
        assert!(said.contains(expected), "{said}");
    }
    assert_eq!(cluster.rconctl("h1").running_tasks("shop_web").unwrap().len(), 1);
}

#[test]
fn a_wait_outlasts_a_change_of_leader_and_is_superseded_only_by_other_tasks() {
    let Some(cluster) = cluster(3) else { return };
    let h1 = cluster.rconctl("h1");
    let create =
        |name: &str| format!("{CREATE} --name {name} --update-monitor 100ms --constraint node.labels.{name}==yes {IMAGE} sleep 1000");
    thread::scope(|scope| {
        let followed = scope.spawn(|| cluster.rconctl("h1").line(&create("scaled")).unwrap());
        let superseded = scope.spawn(|| failure(&cluster, &create("replaced")));
        eventually("both services have a task", || {
            ensure!(h1.tasks("scaled")?.len() == 1 && h1.tasks("replaced")?.len() == 1, "one has none");
            Ok(())
        });
        h1.line("service scale -d scaled=2").unwrap();
        h1.line("service update -d --force replaced").unwrap();
        let said = superseded.join().unwrap();
        assert!(said.contains("another client has updated service `replaced`"), "{said}");

        let successor = if h1.leader().unwrap() == "h2" { "h3" } else { "h2" };
        h1.line(&format!("node transfer-leader {successor}")).unwrap();
        h1.line("node update --label-add scaled=yes h1").unwrap();
        let shown = followed.join().unwrap();
        assert!(shown.contains("2 out of 2 tasks") && shown.ends_with("Service scaled converged"), "{shown}");
    });
}
