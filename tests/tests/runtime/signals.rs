//! Signals, and the end of containers when the host goes down.

use anyhow::ensure;
use rcon_tests::{IMAGE, eventually};

use super::Host;

/// Starts a container that runs `handler` on a signal, and waits until it is ready for that.
fn start_with_handler(host: &Host, name: &str, flags: &str, trap: &str) {
    let script = format!("trap {trap}; echo ready; while :; do sleep 1000 & wait; done");
    let start = format!("run -d --name {name} {flags} {IMAGE} sh -c");
    let h1 = host.0.rconctl("h1");
    h1.run(&start.split_whitespace().chain([script.as_str()]).collect::<Vec<_>>()).unwrap();
    eventually("the handler is set", || {
        ensure!(h1.run(&["logs", name])? == "ready");
        Ok(())
    });
}

#[test]
fn kill_returns_when_the_container_has_ended() {
    let Some(host) = Host::new() else { return };
    host.shell("rconctl run -d --name db -p 8080:80 busybox sh -c 'dd if=/dev/zero bs=100M count=1 | sleep 1000'");
    host.check(&[
        ("rconctl kill db; rconctl inspect -f '{{.State.Status}} {{.State.ExitCode}}' db", "db\nexited 137"),
        ("rconctl start db; rconctl kill db; rconctl rm db", "db\ndb\ndb"),
    ]);
}

#[test]
fn real_time_signals_are_delivered_and_their_exit_codes_reported() {
    let Some(host) = Host::new() else { return };
    start_with_handler(&host, "init", "--network none --stop-signal SIGRTMIN+3", "'exit 7' 37");
    host.check(&[
        ("rconctl exec init sh -c 'kill -38 $$' || echo $?", "166"),
        ("rconctl stop -t 100 init; rconctl inspect -f '{{.State.ExitCode}}' init", "init\n7"),
    ]);
}

#[test]
fn containers_stop_in_order_with_their_own_signals_when_the_host_goes_down() {
    let Some(host) = Host::new() else { return };
    let shared = format!("-v {}:/lab", host.0.lab.directory().display());
    let note = |name: &str, signal: &str| format!("'echo {name} >> /lab/stopped; exit 0' {signal}");
    start_with_handler(&host, "db", &format!("{shared} --stop-signal USR1 --stop-timeout 100 --restart on-failure"), &note("db", "USR1"));
    start_with_handler(&host, "app", &format!("{shared} --link db --stop-timeout 100 --restart unless-stopped"), &note("app", "TERM"));
    start_with_handler(&host, "once", &format!("{shared} --network container:app --stop-timeout 100"), &note("once", "TERM"));
    start_with_handler(&host, "deaf", "--network none --stop-timeout 1", "'' TERM");

    host.shell("kill -s PWR $(cat h1/data/lock)");
    eventually("the daemon has ended", || Ok(host.0.lab.run("h1", &["sh", "-c", "! pgrep -x rcond"])?.success()?));
    assert_eq!(host.shell("cat stopped"), "once\napp\ndb");

    host.0.lab.off("h1").unwrap();
    host.0.lab.on("h1").unwrap();
    eventually("those with a restart policy run again", || {
        let states = host.shell("rconctl inspect -f '{{.State.Status}} {{.State.ExitCode}}' db app once deaf");
        ensure!(states == "running 0\nrunning 0\nexited 0\nexited 137", "{states}");
        Ok(())
    });
}
