//! The same specification and requests on rcon and on a real Engine.

use rcon_lab::{Daemon, DockerEngine, HostOptions, rootfs};
use rcon_tests::{Client, Cluster, Docker, IMAGE, machine_can};
use serde_json::{Value, json};

use super::{LOOK, Vendor};

#[test]
fn devices_are_those_that_a_real_engine_gives() {
    let Some(cli) = machine_can().then(|| Client::CurrentCli.find_or_skip()).flatten() else { return };
    let vendor = Vendor::new();
    vendor.install(2);
    let cluster = Cluster::hosts_with(vec![vendor.host(), HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]);
    let lab = &cluster.lab;
    let Some(engine) = DockerEngine::start_with_cdi(lab, "h2", &vendor.path("cdi")).unwrap() else {
        eprintln!("SKIPPED: no Docker Engine 28 or later is installed, and older ones have no CDI by default");
        return;
    };
    let root = lab.directory().join("rootfs");
    rootfs::make(&root, "a page\n").unwrap();
    std::fs::write(root.join("look"), LOOK).unwrap();
    let [ours, theirs] = [Docker::rcon(lab, "h1"), Docker::engine(lab, "h2", &engine)].map(|docker| {
        let docker = docker.with_cli(&cli);
        docker.sh(&format!("tar -C {} -c . | docker import - {IMAGE}", root.display())).unwrap();
        observe(&docker, &vendor)
    });
    let differences: Vec<_> = ours.iter().zip(&theirs).filter(|(ours, theirs)| ours != theirs).collect();
    assert!(differences.is_empty(), "(rcon, Docker): {differences:#?}");
}

fn observe(docker: &Docker<'_>, vendor: &Vendor) -> Vec<String> {
    let info = docker.get("/v1.50/info").unwrap();
    let mut seen = vec![info["CDISpecDirs"].to_string(), info["DiscoveredDevices"].to_string()];
    for flags in [
        "--device vendor.com/gpu=1 -e VENDOR=own",
        "--device vendor.com/gpu=all",
        "--device vendor.com/gpu=GPU-0 --device vendor.com/gpu=1 --device /dev/null:/dev/gpu9 --read-only",
    ] {
        // Engine 28 drops `additionalGids`, which the specification says to apply.
        let script = format!("docker run --name gpu --network none --group-add 44 {flags} {IMAGE} sh /look 2>&1");
        seen.push(docker.sh(&script).unwrap());
        seen.push(docker.get("/containers/gpu/json").unwrap()["HostConfig"]["DeviceRequests"].to_string());
        docker.sh("docker rm gpu").unwrap();
        seen.push(vendor.take_log());
    }
    for request in [
        json!({"Driver": "cdi", "DeviceIDs": ["vendor.com/gpu=7"]}),
        json!({"Driver": "cdi", "DeviceIDs": ["vendor.com/gpu=0"], "Count": 1}),
        json!({"Driver": "cdi", "DeviceIDs": [], "Capabilities": [["gpu"]], "Options": {}}),
        json!({"driver": "absent", "count": -1, "capabilities": [["gpu", "compute"], ["tpu"]], "options": {"a": "b"}}),
        json!({"Count": 1}),
    ] {
        let body = json!({"Image": IMAGE, "Cmd": ["true"], "HostConfig": {"NetworkMode": "none", "DeviceRequests": [request]}});
        let created = docker.request("POST", "/containers/create?name=gpu", &body).unwrap().status;
        let started = docker.request("POST", "/containers/gpu/start", &Value::Null).unwrap().status;
        seen.push(format!("{created} {started} {}", docker.get("/containers/gpu/json").unwrap()["HostConfig"]["DeviceRequests"]));
        docker.sh("docker rm -f gpu").unwrap();
    }
    seen
}
