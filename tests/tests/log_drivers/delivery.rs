//! What reaches a collector when it is down or stalls, and when the daemon or the container restarts.

use anyhow::ensure;
use rcon_tests::{Cluster, eventually};

use super::{
    collector::{Collector, listen},
    host, log_flags, run, syslog_counter,
};

/// Runs a script whose lines go to a port of the host, tagged with the container's name.
fn run_logged(cluster: &Cluster, flags: &str, options: &str, script: &str) -> String {
    run(cluster, flags, &log_flags("syslog", &format!("tag={{{{.Name}}}} {options}")), script)
}

/// The process id of the sender and the number of each line of a container.
fn lines(collector: &Collector, container: &str) -> Vec<(String, usize)> {
    let text = String::from_utf8(collector.received().concat()).unwrap();
    let parse = |line: &str| {
        let (pid, number) = line.strip_suffix('\n')?.split_once(&format!(" {container}["))?.1.split_once("]: ")?;
        Some((pid.to_owned(), number.parse().unwrap()))
    };
    text.split_inclusive('\n').filter_map(parse).collect()
}

/// Waits for the line `last`, and returns all numbers so far.
fn numbers_until(collector: &Collector, container: &str, last: usize) -> Vec<usize> {
    eventually(&format!("line {last} of {container} has arrived"), || {
        let numbers: Vec<usize> = lines(collector, container).into_iter().map(|(_, number)| number).collect();
        ensure!(numbers.last() == Some(&last), "the last is {:?}", numbers.last());
        Ok(numbers)
    })
}

#[test]
fn a_collector_that_is_down_or_stalls_blocks_no_container_and_every_line_is_sent_or_counted() {
    const TOTAL: usize = 100_000;
    let Some(cluster) = host() else { return };
    let small = "cache-max-size=100k cache-max-file=2";
    let stalled = listen(&cluster, 5515);
    run_logged(&cluster, "--rm --name stream", "syslog-address=tcp://localhost:5514", "seq 3");
    run_logged(&cluster, "--rm --name datagrams", "syslog-address=udp://127.0.0.1:5514", "seq 3");
    run_logged(&cluster, "--name down", &format!("syslog-address=tcp://127.0.0.1:5514 {small}"), &format!("seq {TOTAL}"));
    eventually("drops are visible during the outage", || {
        let log = std::fs::read_to_string(cluster.lab.daemon_log("h1"))?;
        ensure!(log.contains("log lines were dropped") && log.contains("could not send to the log collector"));
        ensure!(syslog_counter(&cluster, "dropped_lines")? > TOTAL / 2 && syslog_counter(&cluster, "collector_errors")? > 0);
        Ok(())
    });
    assert_eq!(syslog_counter(&cluster, "sent_lines").unwrap(), 0);
    run_logged(&cluster, "--rm --name slow", "syslog-address=tcp://127.0.0.1:5515", &format!("seq {TOTAL}"));
    assert_eq!(cluster.rconctl("h1").run(&["logs", "--tail", "1", "down"]).unwrap(), TOTAL.to_string());

    let (tcp, udp, slow) = (Collector::tcp(listen(&cluster, 5514)), Collector::udp(&cluster, 5514), Collector::tcp(stalled));
    assert_eq!([numbers_until(&tcp, "stream", 3), numbers_until(&udp, "datagrams", 3)], [[1, 2, 3]; 2]);
    assert!(numbers_until(&slow, "slow", TOTAL).into_iter().eq(1..=TOTAL));
    let arrived = numbers_until(&tcp, "down", TOTAL);
    assert!(arrived.is_sorted_by(|earlier, later| earlier < later));
    let unsent = cluster.lab.status().unwrap().hosts[0].data_dir.join("unsent-logs");
    eventually("the counters add up, and the logs of removed containers are gone", || {
        let counted = [syslog_counter(&cluster, "sent_lines")?, syslog_counter(&cluster, "dropped_lines")?];
        ensure!(counted == [6 + TOTAL + arrived.len(), TOTAL - arrived.len()], "{counted:?}, and {} arrived", arrived.len());
        ensure!(cluster.lab.run("h1", &["ls", &unsent.display().to_string()])?.success()?.trim().is_empty());
        Ok(())
    });
}

#[test]
fn no_line_is_lost_or_repeated_when_the_daemon_the_collector_or_the_container_restarts() {
    let Some(cluster) = host() else { return };
    let (h1, address) = (cluster.rconctl("h1"), "syslog-address=tcp://127.0.0.1:5514");
    let first = Collector::tcp(listen(&cluster, 5514));
    let count = "n=0; until test -e /end; do n=$((n+1)); echo $n; usleep 2000; done; echo $n > /end; sleep 1000";
    run_logged(&cluster, "-d --name counter", address, count);
    // Its collector comes only after both restarts of the daemon.
    run_logged(&cluster, "--rm --name removed", "syslog-address=tcp://127.0.0.1:5515", "seq 3");

    let daemon = eventually("lines arrive", || lines(&first, "counter").pop().ok_or(anyhow::anyhow!("none yet"))).0;
    cluster.lab.run("h1", &["sh", "-c", &format!("kill -TERM {daemon}")]).unwrap().success().unwrap();
    eventually("the daemon starts again", || Ok(cluster.lab.start("h1")?));
    eventually("the new daemon forwards", || {
        ensure!(lines(&first, "counter").last().is_some_and(|(pid, _)| *pid != daemon));
        Ok(())
    });
    h1.run(&["exec", "counter", "touch", "/end"]).unwrap();
    let last: usize = eventually("the counter has stopped", || Ok(h1.run(&["exec", "counter", "cat", "/end"])?.parse()?));
    assert!(numbers_until(&first, "counter", last).into_iter().eq(1..=last));

    // The connection that the daemon holds is closed now, and must swallow nothing.
    drop(first);
    h1.run(&["exec", "counter", "sh", "-c", "seq 5 > /proc/1/fd/1"]).unwrap();
    eventually("the daemon notices", || {
        ensure!(syslog_counter(&cluster, "collector_errors")? > 0);
        Ok(())
    });
    cluster.lab.kill("h1", None).unwrap();
    let (second, late) = (Collector::tcp(listen(&cluster, 5514)), Collector::tcp(listen(&cluster, 5515)));
    cluster.lab.start("h1").unwrap();
    assert_eq!(numbers_until(&second, "counter", 5), [1, 2, 3, 4, 5]);
    assert_eq!(numbers_until(&late, "removed", 3), [1, 2, 3]);

    run_logged(&cluster, "--name twice", address, "test -e /ran && seq 3 4 || seq 2; touch /ran");
    h1.run(&["start", "--attach", "twice"]).unwrap();
    assert_eq!(numbers_until(&second, "twice", 4), [1, 2, 3, 4]);
}
