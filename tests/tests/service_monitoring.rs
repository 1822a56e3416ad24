//! What a manager tells operators about services.

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, eventually, machine_can};

#[test]
fn managers_report_events_and_metrics_of_services() {
    if !machine_can() {
        return;
    }
    let daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), "127.0.0.1:9324".into()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]);
    cluster.init();
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let expect_event = |filter: &str, text: &str| {
        eventually(&format!("an event has `{text}`"), || {
            let events = h1.line(&format!("events --since 1h --until 0s --filter scope=swarm --filter {filter}"))?;
            ensure!(events.contains(text), "{events}");
            Ok(())
        });
    };

    h1.line("service create -d --name web --no-resolve-image --restart-delay 1ms --stop-signal KILL busybox sleep 1000").unwrap();
    h1.wait_for_tasks("web", 1);
    expect_event("service=web", "service create");
    h1.line(&format!("kill {}", h1.line("ps -q").unwrap())).unwrap();
    eventually("the metrics count the restart", || {
        let page = cluster.lab.run("h1", &["busybox", "wget", "-qO-", "http://127.0.0.1:9324/metrics"])?.success()?;
        for metric in ["desired_tasks", "running_tasks", "task_restarts_total", "task_failures_total"] {
            ensure!(page.contains(&format!("\nrcon_service_{metric}{{service=\"web\"}} 1\n")), "{metric} in\n{page}");
        }
        ensure!(page.contains("\nrcon_task_scheduling_seconds_count 2"), "{page}");
        Ok(())
    });

    h1.line("service scale -d web=0").unwrap();
    expect_event("service=web", "replicas.new=0, replicas.old=1");
    h1.line("node update --availability pause h1").unwrap();
    expect_event("node=h1", "availability.new=pause");
    h1.line("network create --driver overlay backend").unwrap();
    expect_event("type=network", "(name=backend, type=overlay)");
}
