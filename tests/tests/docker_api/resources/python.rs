//! The Python packages `docker` and `testcontainers`, by the scripts beside this file.

use rcon_tests::{Client, Cluster, Docker, machine_can};

#[test]
fn the_python_sdk_and_testcontainers_run_containers_with_ports_networks_and_logs() {
    let Some(python) = machine_can().then(|| Client::Python.find_or_skip()).flatten() else { return };
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let scripts = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/docker_api/resources");
    // The reaper's image is on Docker Hub. The connection mode is otherwise guessed from whether the test machine is a container.
    let settings = "TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CONNECTION_MODE=docker_host";
    let pytest = format!("{} -B -m pytest --quiet -p no:cacheprovider", python.display());
    let report =
        Docker::rcon(&cluster.lab, "h1").sh(&format!("{settings} {pytest} {scripts}/test_sdk.py {scripts}/test_testcontainers.py"));
    let report = report.unwrap();
    assert!(report.contains(" passed") && !report.contains("skipped"), "{report}");
}
