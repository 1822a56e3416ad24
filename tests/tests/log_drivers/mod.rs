//! The log drivers that forward to a collector: `syslog`, `gelf` and `fluentd`.

mod collector;
mod comparison;
mod delivery;
mod rsyslog;

use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, machine_can};

/// One host with the test image and a metrics endpoint.
fn host() -> Option<Cluster> {
    let daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), "127.0.0.1:9324".into()] };
    let cluster = machine_can().then(|| Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]))?;
    cluster.import_image("h1");
    Some(cluster)
}

/// The value of a counter of the driver `syslog`, such as `dropped_lines`.
fn syslog_counter(cluster: &Cluster, name: &str) -> anyhow::Result<usize> {
    let page = cluster.lab.run("h1", &["busybox", "wget", "-qO-", "http://127.0.0.1:9324/metrics"])?.success()?;
    let prefix = format!("rcon_log_{name}_total{{driver=\"syslog\"}} ");
    Ok(page.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap_or_default().parse()?)
}

/// `--log-driver` and a `--log-opt` for each word of `options`.
fn log_flags(driver: &str, options: &str) -> Vec<String> {
    let options = options.split_whitespace().map(|option| format!("--log-opt={option}"));
    [format!("--log-driver={driver}")].into_iter().chain(options).collect()
}

/// Runs a script in a container without a network.
fn run(cluster: &Cluster, flags: &str, log_flags: &[String], script: &str) -> String {
    let flags: Vec<&str> = flags.split_whitespace().chain(log_flags.iter().map(String::as_str)).collect();
    cluster.rconctl("h1").run(&[&["run", "--network", "none"], &flags[..], &[rcon_tests::IMAGE, "sh", "-c", script]].concat()).unwrap()
}
