//! Containers and exec.

mod compose;
mod order;
mod streams;

use rcon_tests::{Client, Cluster, DOCKER_SOCKET, Docker, IMAGE, eventually, machine_can};
use serde_json::{Value, json};

/// One host with the image.
fn host() -> Cluster {
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    cluster
}

#[test]
fn inspect_returns_what_was_sent_after_a_restart_and_describes_any_container_well_enough_to_create_it_again() {
    let Some(cli) = machine_can().then(|| Client::CurrentCli.find_or_skip()).flatten() else { return };
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    let flags = "-e A=1 -l tier=front -u 5 -p 80 -v data:/data:ro --tmpfs /t:size=1m --mount type=volume,dst=/m --cap-drop NET_RAW \
                 --memory 64m --network back --network-alias db --health-cmd true --security-opt no-new-privileges --entrypoint sleep";
    docker
        .sh(&format!(
            "rconctl network create back; docker create --name api {flags} {IMAGE} 9; rconctl create --name own {flags} {IMAGE} 9"
        ))
        .unwrap();
    let inspect = |name: &str| docker.get(&format!("/containers/{name}/json")).unwrap();
    let before = ["api", "own"].map(inspect);

    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    eventually("the API answers again", || docker.get("/containers/json"));
    assert_eq!(["api", "own"].map(inspect), before);

    for (number, original) in before.iter().enumerate() {
        let mut body = original["Config"].clone();
        body["HostConfig"] = original["HostConfig"].clone();
        body["NetworkingConfig"] = json!({"EndpointsConfig": original["NetworkSettings"]["Networks"]});
        let response = docker.request("POST", &format!("/containers/create?name=copy{number}"), &body).unwrap();
        assert_eq!((response.status, &response.json()["Warnings"]), (201, &json!([])), "{response:?}");
        let copy = inspect(&format!("copy{number}"));
        for part in ["Config", "HostConfig", "NetworkSettings"] {
            assert_eq!(copy[part], original[part], "{part} of {}", original["Name"]);
        }
    }
}

#[test]
fn routes_answer_with_dockers_status_codes() {
    if !machine_can() {
        return;
    }
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1");
    let sleeper = json!({"Image": IMAGE, "Cmd": ["sleep", "600"], "HostConfig": {"ReadonlyRootfs": true}});
    for (method, target, body, status) in [
        ("POST", "/containers/create", json!({"Image": "absent"}), 404),
        ("POST", "/containers/create", json!({"Image": IMAGE, "Cmd": ["x"], "HostConfig": {"NetworkMode": "absent"}}), 400),
        ("POST", "/containers/create", json!({"Image": IMAGE, "Cmd": ["x"], "HostConfig": {"DeviceRequests": [{"Count": "1"}]}}), 400),
        ("POST", "/containers/create", json!({"Image": "one:two:three"}), 400),
        ("POST", "/images/create?fromSrc=-&repo=empty", Value::Null, 200),
        ("GET", "/images/empty/json", Value::Null, 200),
        ("GET", "/images/UPPER/json", Value::Null, 400),
        ("POST", "/images/create?fromSrc=%252Fnowhere", Value::Null, 400),
        (
            "POST",
            "/containers/create",
            json!({"Image": IMAGE, "Volumes": {"/v": {}}, "HostConfig": {"VolumeDriver": "absent"}, "Cmd": "x"}),
            404,
        ),
        (
            "POST",
            "/containers/create?name=brief",
            json!({"Image": IMAGE, "Cmd": [""], "HostConfig": {"AutoRemove": true, "NetworkMode": "none"}}),
            201,
        ),
        ("POST", "/containers/brief/update", json!({"RestartPolicy": {"Name": "always"}}), 409),
        ("POST", "/networks/none/disconnect", json!({"Container": "brief"}), 200),
        ("POST", "/networks/none/connect", json!({"Container": "brief"}), 200),
        ("POST", "/containers/brief/start", Value::Null, 400),
        ("POST", "/containers/create?platform=linux/s390x", sleeper.clone(), 404),
        ("POST", "/containers/create?name=web", sleeper.clone(), 201),
        ("POST", "/containers/create?name=web", sleeper, 409),
        ("POST", "/containers/web/stop", Value::Null, 304),
        ("POST", "/containers/web/wait?condition=soon", Value::Null, 400),
        ("POST", "/containers/web/resize?h=1&w=1", Value::Null, 409),
        ("POST", "/containers/web/exec", json!({"Cmd": ["true"]}), 409),
        ("POST", "/containers/web/start", json!({"Privileged": true}), 400),
        ("POST", "/containers/web/start", Value::Null, 204),
        ("POST", "/containers/web/start", Value::Null, 304),
        ("POST", "/containers/web/exec", json!({}), 400),
        ("POST", "/containers/web/exec", json!({"Cmd": ["true"], "User": "stranger"}), 400),
        ("POST", "/containers/web/exec", json!({"Cmd": ["true"], "DetachKeys": "ctrl-Q"}), 400),
        ("POST", "/containers/web/kill?signal=SIG40", Value::Null, 400),
        ("POST", "/containers/web/stop?signal=SIG40", Value::Null, 400),
        ("POST", "/exec/absent/start", json!({}), 404),
        ("GET", "/containers/web/logs", Value::Null, 400),
        ("GET", "/containers/web/stats?one-shot=1", Value::Null, 400),
        ("GET", "/containers/web/archive?path=/absent", Value::Null, 404),
        ("PUT", "/containers/web/archive?path=/tmp", Value::Null, 403),
        ("DELETE", "/containers/web", Value::Null, 409),
        ("POST", "/commit?container=web&repo=saved", json!({"Env": ["A=it's $B"], "Labels": {"a b": "c"}, "Volumes": {"/v": {}}}), 201),
        ("DELETE", "/containers/web?force=1", Value::Null, 204),
        ("GET", "/containers/web/json", Value::Null, 404),
        ("POST", "/containers/create?name=web", json!({"Image": "saved", "Entrypoint": []}), 201),
    ] {
        let response = docker.request(method, target, &body).unwrap();
        assert_eq!(response.status, status, "{method} {target} {body}: {response:?}");
    }
    let config = docker.get("/containers/web/json").unwrap()["Config"].clone();
    assert_eq!(
        (&config["Cmd"], &config["Labels"], &config["Volumes"]),
        (&json!(["sleep", "600"]), &json!({"a b": "c"}), &json!({"/v": {}}))
    );
    assert!(config["Env"].as_array().unwrap().contains(&json!("A=it's $B")), "{config}");
}

#[test]
fn a_body_must_be_json_an_exec_needs_its_container_and_a_late_health_check_keeps_its_output() {
    if !machine_can() {
        return;
    }
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1");
    for (media_type, status) in
        [("text/plain", "400"), ("application/x-www-form-urlencoded", "201"), ("application/json; charset=utf-8", "201")]
    {
        let curl =
            format!("curl -s -o /dev/null -w '%{{http_code}}' --unix-socket {DOCKER_SOCKET} -H 'Content-Type: {media_type}' -d '{{}}'");
        assert_eq!(docker.sh(&format!("{curl} http://localhost/volumes/create")).unwrap(), status, "{media_type}");
    }
    let health = "--health-cmd 'echo waiting; sleep 600' --health-timeout 1s --health-interval 100ms";
    docker.sh(&format!("rconctl run -d --name web --network none {health} {IMAGE} sleep 600")).unwrap();
    eventually("the log of the health check has its output", || {
        let log = docker.get("/containers/web/json")?["State"]["Health"]["Log"].to_string();
        anyhow::ensure!(log.contains("timed out after 1000 ms: waiting"), "{log}");
        Ok(())
    });
    let guest = json!({"Image": IMAGE, "Cmd": "true", "HostConfig": {"NetworkMode": "container:web", "Dns": ["192.0.2.53"]}});
    assert!(docker.request("POST", "/containers/create", &guest).unwrap().body.contains("have no effect"));
    assert_eq!(docker.request("PUT", "/containers/web/archive?path=/tmp", &Value::Null).unwrap().status, 200, "an archive of no bytes");
    let exec = docker.request("POST", "/containers/web/exec", &json!({"Cmd": ["true"], "Tty": true})).unwrap().json();
    let resize = format!("/exec/{}/resize?h=30&w=90", exec["Id"].as_str().unwrap());
    docker.sh("rconctl stop -t 0 web").unwrap();
    assert_eq!(docker.request("POST", &resize, &Value::Null).unwrap().status, 409);
}

#[test]
fn a_container_that_exits_between_the_stop_signal_and_sigkill_is_restarted() {
    if !machine_can() {
        return;
    }
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1");
    docker.sh(&format!("rconctl run -d --name quick --init --network none {IMAGE} sleep 600")).unwrap();
    for _ in 0..20 {
        let response = docker.request("POST", "/containers/quick/restart?t=0", &Value::Null).unwrap();
        assert_eq!(response.status, 204, "{response:?}");
    }
}
