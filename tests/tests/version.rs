//! Two builds can be told apart.

use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, Docker, machine_can};

#[test]
fn programs_nodes_and_metrics_show_the_version_with_its_commit() {
    if !machine_can() {
        return;
    }
    let daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), "127.0.0.1:9324".into()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]);
    cluster.init();
    let docker = Docker::rcon(&cluster.lab, "h1");
    let output = |command: &str| docker.sh(command).unwrap();

    let version = output("rcond --version").strip_prefix("rcond ").unwrap().to_owned();
    let (base, commit) = version.split_once('+').unwrap_or((&version, ""));
    assert_eq!(base, env!("CARGO_PKG_VERSION"));
    if std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.git")).exists() {
        assert!(regex::Regex::new(r"^\d+\.g[0-9a-f]{7}$").unwrap().is_match(commit), "{version}");
    } else {
        eprintln!("SKIPPED: the commit in the version: this is not a Git checkout");
    }
    assert_eq!(output("rconctl --version"), format!("rconctl {version}"));
    // Without the commit, so that a commit does not cause its slow, optimised build.
    assert!(output("rcon-shim --version").starts_with(&format!("rcon-shim {base},")));
    assert_eq!(output("rconctl version"), format!("Client: rconctl {version}\nServer: rcond {version}"));
    assert_eq!(output("rconctl node ls --format {{.EngineVersion}}"), version);
    assert!(output("curl -fsS http://127.0.0.1:9324/metrics").contains(&format!("rcon_build_info{{version=\"{version}\"}} 1")));
    // Docker's clients compare this field with Docker's releases.
    let document = docker.get("/version").unwrap();
    assert_eq!(document["Version"], "28.2.0+rcon");
    assert_eq!(document["Platform"]["Name"], format!("rcon {version}"));
}
