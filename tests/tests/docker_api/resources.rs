//! Images, networks, volumes and the daemon.

mod bollard;
mod networks;
mod python;
mod registries;

use anyhow::ensure;
use rcon_tests::{Cluster, Docker, IMAGE, eventually, machine_can};
use serde_json::{Value, json};

/// Sends a request that must get this status, and returns the JSON body, if any.
#[track_caller]
fn expect(docker: &Docker<'_>, status: u16, request: &str, body: Value) -> Value {
    let (method, target) = request.split_once(' ').unwrap();
    let response = docker.request(method, target, &body).unwrap();
    assert_eq!(response.status, status, "{request}: {}", response.body);
    serde_json::from_str(&response.body).unwrap_or_default()
}

/// One field of each document of a list.
fn column(list: &Value, field: &str) -> Vec<String> {
    list.as_array().unwrap().iter().map(|entry| entry[field].as_str().unwrap().to_owned()).collect()
}

#[test]
fn resources_follow_the_api_version_and_prunes_take_only_what_their_filters_select() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let docker = Docker::rcon(&cluster.lab, "h1");
    let ping = docker.sh("curl -sSfI --unix-socket /run/rcond/docker.sock http://localhost/_ping").unwrap().to_lowercase();
    assert!(["api-version: 1.50", "builder-version: 1", "swarm: inactive"].iter().all(|header| ping.contains(header)), "{ping}");
    volumes_are_pruned_by_version(&docker);
    a_reaper_removes_what_has_its_label(&docker);

    let usage = docker.get("/system/df?type=volume").unwrap();
    assert!(usage["Images"].is_null() && usage["Volumes"][0]["UsageData"]["RefCount"] == 0, "{usage}");
    assert!(docker.get("/v1.41/system/df?type=volume").unwrap()["Images"].is_array());
    expect(&docker, 400, "GET /system/df?type=secret", Value::Null);
    assert_eq!(docker.get("/images/json?shared-size=1").unwrap()[0]["SharedSize"], 0);
    assert_eq!(docker.get("/v1.24/images/json?filter=nothing").unwrap(), json!([]));
    expect(&docker, 404, r#"GET /images/busybox/json?platform={"os":"linux","architecture":"s390x"}"#, Value::Null);
    expect(&docker, 400, "POST /networks/create", json!({"Name": "v6", "EnableIPv4": false}));
    expect(&docker, 503, "POST /networks/create", json!({"Name": "wide", "Driver": "overlay"}));
    expect(&docker, 201, "POST /networks/create", json!({"Name": "create", "IPAM": {"Config": [{"Subnet": "10.7.0.0/24"}]}}));
    expect(&docker, 403, "POST /networks/create", json!({"Name": "second", "IPAM": {"Config": [{"Subnet": "10.7.0.0/25"}]}}));
    expect(&docker, 204, "DELETE /networks/create", Value::Null);
    let options = docker.get("/networks/bridge").unwrap()["Options"].take();
    docker.sh(&format!("ip link show {}", options["com.docker.network.bridge.name"])).unwrap();

    // An event is selected by its time to the nanosecond.
    let created = |range: &str| {
        let target = format!(r#"/events?{range}&filters={{"type":["network"],"event":["create"]}}"#);
        let lines = docker.request("GET", &target, &Value::Null).unwrap().body;
        lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["timeNano"].as_u64().unwrap()).collect::<Vec<_>>()
    };
    let seconds = |ns: u64| format!("{}.{:09}", ns / 1_000_000_000, ns % 1_000_000_000);
    let now = docker.sh("date +%s.%N").unwrap();
    let last = *created(&format!("until={now}")).last().unwrap();
    assert_eq!(created(&format!("since={0}&until={0}", seconds(last))), [last]);
    assert_eq!(created(&format!("since={}&until={now}", seconds(last + 1))), [0_u64; 0]);
}

fn volumes_are_pruned_by_version(docker: &Docker<'_>) {
    let anonymous = expect(docker, 201, "POST /volumes/create", json!({}));
    expect(docker, 201, "POST /volumes/create", json!({"Name": "prune"}));
    expect(docker, 201, "POST /volumes/create", json!({"Name": "memory", "DriverOpts": {"type": "tmpfs", "device": "tmpfs"}}));
    expect(docker, 501, "POST /volumes/create", json!({"Name": "csi", "ClusterVolumeSpec": {}}));
    expect(docker, 503, "PUT /volumes/prune?version=1", json!({}));
    assert_eq!(docker.get("/volumes/prune").unwrap()["Name"], "prune");
    assert_eq!(expect(docker, 200, "POST /v1.42/volumes/prune", Value::Null)["VolumesDeleted"], json!([anonymous["Name"]]));
    assert_eq!(expect(docker, 200, "POST /v1.41/volumes/prune", Value::Null)["VolumesDeleted"], json!(["prune"]));
    assert_eq!(column(&docker.get("/volumes").unwrap()["Volumes"], "Name"), ["memory"]);
}

/// The calls of Ryuk, the reaper of Testcontainers.
fn a_reaper_removes_what_has_its_label(docker: &Docker<'_>) {
    for session in ["ours", "theirs"] {
        let labels = json!({ "session": session });
        expect(docker, 201, "POST /networks/create", json!({"Name": session, "Labels": labels}));
        expect(docker, 201, "POST /volumes/create", json!({"Name": session, "Labels": labels}));
        let container = json!({"Image": IMAGE, "Cmd": ["sleep", "600"], "Labels": labels, "HostConfig": {"NetworkMode": session}});
        expect(docker, 201, &format!("POST /containers/create?name={session}"), container);
        expect(docker, 204, &format!("POST /containers/{session}/start"), Value::Null);
        expect(docker, 201, &format!("POST /commit?container={session}&repo={session}"), Value::Null);
    }
    let label = r#""label":{"session=ours":true}"#;
    for id in column(&docker.get(&format!("/containers/json?all=1&filters={{{label}}}")).unwrap(), "Id") {
        expect(docker, 204, &format!("DELETE /containers/{id}?force=1&v=1"), Value::Null);
    }
    let prune = |kind: &str, more: &str| expect(docker, 200, &format!("POST /{kind}/prune?filters={{{label}{more}}}"), Value::Null);
    assert_eq!(prune("networks", "")["NetworksDeleted"], json!(["ours"]));
    assert_eq!(prune("volumes", r#","all":{"true":true}"#)["VolumesDeleted"], json!(["ours"]));
    assert_eq!(prune("images", r#","dangling":{"false":true}"#)["ImagesDeleted"][0], json!({"Untagged": "ours:latest"}));
    assert_eq!(docker.get("/images/theirs/json").unwrap()["Parent"], docker.get("/images/busybox/json").unwrap()["Id"]);
    expect(docker, 200, "DELETE /images/theirs", Value::Null);
}

#[test]
fn overlays_are_shown_with_their_services_and_removed_once_the_tasks_have_stopped() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let (docker, h1) = (Docker::rcon(&cluster.lab, "h1"), cluster.rconctl("h1"));
    let create = |name: &str| {
        let body = json!({"Name": name, "Driver": "overlay", "Attachable": true, "Options": {"encrypted": ""}});
        expect(&docker, 201, "POST /networks/create", body)["Id"].as_str().unwrap().to_owned()
    };
    let [id, _, _] = ["used", "unused", "reserved"].map(create);
    expect(&docker, 409, "POST /networks/create", json!({"Name": "used"}));
    h1.run(&["create", "--network", "reserved", IMAGE, "true"]).unwrap();
    h1.line(&format!("service create --name web --network used --stop-grace-period 2s --update-monitor 1s {IMAGE} sleep 600")).unwrap();

    let network = eventually("the task is on the network", || {
        let network = docker.get(&format!("/networks/{}?verbose=true&scope=swarm", &id[..12]))?;
        ensure!(network["Containers"].as_object().is_some_and(|containers| containers.len() == 1), "{network}");
        Ok(network)
    });
    assert_eq!((&network["Options"]["encrypted"], &network["Peers"][0]["IP"]), (&json!(""), &json!("10.99.0.11")), "{network}");
    assert_eq!(network["Services"]["web"]["Tasks"].as_array().map(Vec::len), Some(1), "{network}");
    expect(&docker, 404, "GET /networks/used?scope=local", Value::Null);
    assert_eq!(column(&docker.get(r#"/networks?filters={"dangling":["true"]}"#).unwrap(), "Name"), ["reserved", "unused"]);
    assert_eq!(expect(&docker, 200, "POST /networks/prune", Value::Null)["NetworksDeleted"], json!(["unused"]));

    expect(&docker, 400, "DELETE /networks/used", Value::Null);
    expect(&docker, 200, "DELETE /services/web", Value::Null);
    expect(&docker, 204, "DELETE /networks/used", Value::Null);
    expect(&docker, 404, "GET /networks/used", Value::Null);
}
