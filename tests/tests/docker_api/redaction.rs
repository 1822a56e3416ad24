//! What the read-only socket hides.

use rcon_tests::{Cluster, Docker, IMAGE, eventually, machine_can};
use serde_json::{Value, json};

const MARKER: &str = "hunter2";

#[test]
fn no_route_of_the_read_only_socket_shows_a_marker_from_any_secret_place() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.init();
    cluster.import_image("h1");
    let full = Docker::rcon(&cluster.lab, "h1");
    let reader = Docker::at(&cluster.lab, "h1", "/run/rcond/container-sockets/docker-ro.sock");
    let volume = format!("type=volume,dst=/data,volume-opt=type=tmpfs,volume-opt=device={MARKER}");
    let hidden = format!("--init --env KEY={MARKER} --log-opt tag={MARKER} --mount {volume} --health-interval 100ms --health-retries 1");
    full.sh(&format!(
        "rconctl network create --driver overlay --attachable over
         rconctl run -d --name web --network over --annotation key={MARKER} {hidden} --health-cmd 'echo $KEY' {IMAGE} sh -c 'sleep 1000' {MARKER}
         rconctl exec web echo {MARKER}
         ! rconctl run --name broken --entrypoint /{MARKER} {IMAGE}
         echo {MARKER} | rconctl secret create key -
         echo {MARKER} | rconctl config create settings -
         rconctl service create -d --no-resolve-image --name missing --restart-condition none --entrypoint /{MARKER} {IMAGE}
         rconctl service create --no-resolve-image --name shop --network over --secret key --config settings {hidden} {IMAGE} sleep 1000
         rconctl service update -d --health-cmd 'echo $KEY; false' shop"
    ))
    .unwrap();
    let commit = full.request("POST", &format!("/commit?container=web&repo=copy&comment={MARKER}"), &json!({})).unwrap();
    assert_eq!(commit.status, 201, "{commit:?}");
    eventually("the update is paused by the health check's output", || {
        let status = &full.get("/services/shop")?["UpdateStatus"];
        anyhow::ensure!(status["Message"].as_str().is_some_and(|message| message.contains(MARKER)), "{status}");
        Ok(())
    });

    let mut paths =
        ["/version", "/info", "/plugins", "/images/json", "/containers/web/stats?stream=0&one-shot=1"].map(str::to_owned).to_vec();
    paths.push(format!("/events?since=1&until={}", full.sh("date +%s.%N").unwrap()));
    for (list, id, one) in [
        ("/containers/json?all=1", "Id", "/containers/*/json"),
        ("/networks", "Id", "/networks/*?verbose=1"),
        ("/volumes", "Name", "/volumes/*"),
        ("/nodes", "ID", "/nodes/*"),
        ("/services?status=1", "ID", "/services/*?insertDefaults=1"),
        ("/tasks", "ID", "/tasks/*"),
    ] {
        let listed = reader.get(list).unwrap();
        let objects = listed.get("Volumes").unwrap_or(&listed).as_array().unwrap();
        assert!(!objects.is_empty(), "{list}");
        paths.extend(objects.iter().map(|object| one.replace('*', object[id].as_str().unwrap())).chain([list.to_owned()]));
    }
    for path in &paths {
        let response = reader.request("GET", path, &Value::Null).unwrap();
        // The failing tasks and their containers are being replaced.
        assert!([200, 404].contains(&response.status) && !response.body.contains(MARKER), "{path}: {response:?}");
    }
    for (path, field) in [("/containers/broken/json", "/State/Error"), ("/containers/web/json", "/HostConfig/Annotations/key")] {
        assert!(full.get(path).unwrap().pointer(field).unwrap().to_string().contains(MARKER), "{path} has no marker in {field}");
    }
}
