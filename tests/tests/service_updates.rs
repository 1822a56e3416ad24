//! Changes of a service of nginx under load through the routing mesh. No request may fail.

use anyhow::ensure;
use rcon_lab::{Load, Nginx, network::GATEWAY_IPV4, nginx::HEALTH_CHECK};
use rcon_tests::{Cluster, eventually, machine_can};

/// Nginx, if this machine can run these tests.
fn prerequisites() -> Option<Nginx> {
    let found = machine_can().then(|| Load::check_installed().and_then(|()| Nginx::find()))?;
    found.inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()
}

/// Creates the published service `web` on `host`, which alone has the images.
fn create_web(cluster: &Cluster, nginx: &Nginx, host: &str, replicas: usize, flags: &str) {
    nginx.import(&cluster.lab, host, "rconctl").unwrap();
    let manager = cluster.rconctl(host);
    manager.line("network create --driver overlay --opt encrypted backend").unwrap();
    let common = format!("--name web --replicas {replicas} --network backend -p 8080:80 --stop-drain 5s {HEALTH_CHECK}");
    manager.line(&format!("service create -d {common} {flags} nginx")).unwrap();
    manager.wait_for_tasks("web", replicas);
}

/// Starts load on the port of each host, once that answers.
fn start_load(cluster: &Cluster, hosts: &[&str]) -> Load {
    for host in hosts {
        eventually(&format!("{host} publishes the service"), || cluster.page(host));
    }
    Load::start(&cluster.lab, &hosts.iter().map(|host| cluster.url(host)).collect::<Vec<_>>()).unwrap()
}

#[track_caller]
fn assert_no_request_failed(load: Load) {
    let report = load.stop().unwrap();
    assert!(report.failed == 0 && report.succeeded > 0, "{report:#?}");
}

#[test]
fn a_new_leader_continues_an_update_and_no_request_fails() {
    let Some(nginx) = prerequisites() else { return };
    let cluster = Cluster::up(3);
    create_web(&cluster, &nginx, "h2", 6, "--update-parallelism 2 --update-delay 2s --update-monitor 500ms");
    let h2 = cluster.rconctl("h2");
    if h2.leader().unwrap() != "h1" {
        h2.line("node transfer-leader h1").unwrap();
    }
    // A node without its daemon cannot learn of new backends, so the clients use the other two.
    let load = start_load(&cluster, &["h2", "h3"]);
    let updated = || h2.running_tasks("web").map(|tasks| tasks.iter().filter(|task| task.image.starts_with("nginx:next")).count());

    h2.line("service update -d --image nginx:next web").unwrap();
    let before = eventually("the first new task runs", || {
        let count = updated()?;
        ensure!(count > 0, "{:#?}", h2.tasks("web")?);
        Ok(count)
    });
    cluster.lab.kill("h1", None).unwrap();
    assert!(before < 6, "the update was over before the leader was killed");
    eventually("another manager leads", || {
        ensure!(h2.leader()? != "h1", "h1 still leads");
        Ok(())
    });
    cluster.lab.start("h1").unwrap();
    eventually("the update completes", || {
        ensure!(h2.update_state("web")? == "completed", "{:#?}", h2.tasks("web")?);
        Ok(())
    });

    assert_no_request_failed(load);
    let tasks = h2.tasks("web").unwrap();
    assert_eq!((updated().unwrap(), tasks.len()), (6, 12), "each slot is replaced exactly once: {tasks:#?}");
    assert!(cluster.page("h3").unwrap().starts_with("next "));
}

#[test]
fn a_bad_update_rolls_back_and_no_request_fails() {
    let Some(nginx) = prerequisites() else { return };
    let cluster = Cluster::one_manager(2);
    create_web(&cluster, &nginx, "h1", 3, "--update-failure-action rollback --rollback-monitor 500ms --restart-delay 200ms");
    let h1 = cluster.rconctl("h1");
    let before = h1.running_tasks("web").unwrap();
    let load = start_load(&cluster, &["h1", "h2"]);

    let complaint = h1.fail(&["service", "update", "-q", "--image", "nginx:next", "--args", "nginx -c /missing.conf", "web"]).unwrap();
    assert!(complaint.contains("roll") && complaint.contains("exit"), "{complaint}");
    assert_eq!(h1.update_state("web").unwrap(), "rollback_completed");

    assert_no_request_failed(load);
    let after = h1.wait_for_tasks("web", 3);
    assert_eq!(after, before, "the new task starts first, so no task that serves is replaced");
}

#[test]
fn a_drain_and_a_scale_down_fail_no_request() {
    let Some(nginx) = prerequisites() else { return };
    let cluster = Cluster::one_manager(3);
    create_web(&cluster, &nginx, "h1", 3, "--update-order start-first --update-monitor 500ms");
    let h1 = cluster.rconctl("h1");
    let containers = |host: &str| cluster.rconctl(host).rows(&["ps"]).map(|rows| rows.len());
    assert_eq!(containers("h2").unwrap(), 1);
    let load = start_load(&cluster, &["h1", "h2", "h3"]);

    h1.line("node update --availability drain --wait h2").unwrap();
    assert_eq!(containers("h2").unwrap(), 0);
    h1.wait_for_tasks("web", 3);
    let log = h1.line("service logs --raw web").unwrap();
    assert!(log.lines().count() > 0 && log.lines().all(|line| line.starts_with(&format!("{GATEWAY_IPV4} "))), "nginx saw others:\n{log}");

    h1.line("service scale -d web=1").unwrap();
    eventually("one container is left", || {
        ensure!(containers("h1")? + containers("h3")? == 1, "{:#?}", h1.tasks("web")?);
        Ok(())
    });
    assert_no_request_failed(load);
}
