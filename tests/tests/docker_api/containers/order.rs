//! A request reaches the object that it means, and what a client does after a response or a stream finds its effects complete.

use std::{
    io::{ErrorKind, Read, Write},
    os::unix::net::UnixStream,
    time::Duration,
};

use rcon_tests::{Docker, IMAGE, machine_can};
use serde_json::{Value, json};

use super::{
    host,
    streams::{UPGRADE, open, post, rest},
};

fn status(docker: &Docker<'_>, method: &str, target: &str) -> u16 {
    docker.request(method, target, &Value::Null).unwrap().status
}

#[test]
fn an_object_named_like_the_id_of_another_does_not_get_its_requests() {
    if !machine_can() {
        return;
    }
    let cluster = host();
    cluster.init();
    let docker = Docker::rcon(&cluster.lab, "h1");
    let run = |name: &str| {
        let id = post(&docker, &format!("/containers/create?name={name}"), &json!({"Image": IMAGE, "Cmd": ["sleep", "600"]}));
        post(&docker, &format!("/containers/{id}/start"), &Value::Null);
        id
    };
    let meant = run("meant");
    let other = run(&meant);
    let exec = post(&docker, "/containers/meant/exec", &json!({"Cmd": ["true"]}));
    assert_eq!(docker.get(&format!("/containers/json?filters={{\"since\":[\"{meant}\"]}}")).unwrap()[0]["Id"], other);
    assert_eq!(status(&docker, "DELETE", "/containers/meant?force=1"), 204);
    assert_eq!(status(&docker, "POST", &format!("/exec/{exec}/start")), 404, "the exec went with its container");
    assert_eq!(docker.get(&format!("/containers/{meant}/json")).unwrap()["Id"], other, "now it is only a name");

    let create = |name: &str, driver: &str| post(&docker, "/networks/create", &json!({"Name": name, "Driver": driver, "Attachable": true}));
    for (driver, shadowing_driver) in [("bridge", "bridge"), ("bridge", "overlay"), ("overlay", "bridge")] {
        let meant = create("meant", driver);
        let shadow = create(&meant, shadowing_driver);
        assert_eq!(cluster.rconctl("h1").run(&["network", "inspect", "-f", "{{.Name}}", &meant]).unwrap(), "meant");
        let connection = json!({"Container": other});
        post(&docker, &format!("/networks/{shadow}/connect"), &connection);
        post(&docker, &format!("/networks/{meant}/connect"), &connection);
        post(&docker, &format!("/networks/{meant}/disconnect"), &connection);
        let networks = docker.get(&format!("/containers/{other}/json")).unwrap()["NetworkSettings"]["Networks"].take();
        assert!(networks.get("meant").is_none() && networks.get(&meant).is_some(), "{driver}, {shadowing_driver}: {networks}");
        assert_eq!(status(&docker, "DELETE", &format!("/networks/{meant}")), 204);
        assert_eq!((status(&docker, "GET", "/networks/meant"), status(&docker, "GET", &format!("/networks/{shadow}"))), (404, 200));
    }
}

#[test]
fn when_a_stream_ends_the_exit_is_recorded_and_the_network_is_free() {
    if !machine_can() {
        return;
    }
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1");
    // Without curl, whose start would give the daemon time to catch up.
    let ask = |request: &str| open(&docker, request, "Connection: close\r\n", "");
    for is_attached in [true, false].repeat(3) {
        post(&docker, "/networks/create", &json!({"Name": "brief"}));
        let config = json!({"Image": IMAGE, "Cmd": ["sh", "-c", "sleep 0.1; exit 7"], "HostConfig": {"NetworkMode": "brief"}});
        let id = post(&docker, "/containers/create", &config);
        let attached = is_attached.then(|| open(&docker, &format!("POST /containers/{id}/attach?stream=1&stdout=1"), UPGRADE, ""));
        ask(&format!("POST /containers/{id}/start"));
        rest(attached.unwrap_or_else(|| ask(&format!("GET /containers/{id}/logs?follow=1&stdout=1"))).0);
        let (_, head) = ask("DELETE /networks/brief");
        assert!(head.starts_with("HTTP/1.1 204"), "{head}");
        assert_eq!(docker.get(&format!("/containers/{id}/json")).unwrap()["State"]["ExitCode"], 7);
    }
}

#[test]
fn no_client_waits_for_nothing_or_misses_a_refusal_or_an_event() {
    if !machine_can() {
        return;
    }
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1");
    post(&docker, "/containers/create?name=idle", &json!({"Image": IMAGE, "Cmd": ["sleep", "600"]}));
    post(&docker, "/containers/idle/start", &Value::Null);

    let exec = post(&docker, "/containers/idle/exec", &json!({"Cmd": ["sleep", "600"]}));
    assert_eq!(rest(open(&docker, &format!("POST /exec/{exec}/start"), UPGRADE, "{}").0), "");
    assert_eq!(docker.get(&format!("/exec/{exec}/json")).unwrap()["Running"], true);
    assert_eq!(rest(open(&docker, "POST /containers/idle/attach?stream=1", UPGRADE, "").0), "");

    let (mut client, body) = (UnixStream::connect(docker.socket_from_outside()).unwrap(), vec![0; 8 << 20]);
    write!(client, "PUT /containers/idle/archive?path=/bin/busybox/ HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n", body.len())
        .unwrap();
    client.write_all(&body).unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).unwrap();
    assert!(response.contains("not a directory"), "{response}");

    let (_, head) = open(&docker, "GET /nothing", "", &" ".repeat(8 << 20));
    assert!(head.contains("Connection: close"), "{head}");

    let script = "for round in $(seq 10); do
        api() { curl -sS --unix-socket ${DOCKER_HOST#unix://} \"$@\"; }
        time=$(api -X POST localhost/containers/idle/rename?name=round$round --next --unix-socket ${DOCKER_HOST#unix://} localhost/info |
               grep -o 'SystemTime\":\"[^\"]*' | cut -d'\"' -f3)
        api \"localhost/events?since=0&until=$(date -d $time +%s.%N)\" | tail -1 | grep -c round$round
        api -X POST localhost/containers/round$round/rename?name=idle
    done";
    assert_eq!(docker.sh(script).unwrap().lines().count(), 10);
}

#[test]
fn a_small_upload_is_refused_after_its_end_unless_the_client_waits_or_stalls() {
    if !machine_can() {
        return;
    }
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1");
    let begin = |headers: &str| {
        let mut client = UnixStream::connect(docker.socket_from_outside()).unwrap();
        write!(client, "PUT /containers/absent/archive?path=/ HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n{headers}\r\n").unwrap();
        client
    };
    let responses = |mut client: UnixStream| {
        let mut text = String::new();
        client.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        client.read_to_string(&mut text).unwrap();
        text
    };
    let (mut slow, waiting, stalled) = (begin(""), begin("Expect: 100-continue\r\n"), begin(""));
    slow.write_all(b"1\r\na\r\n").unwrap();
    slow.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    assert_eq!(slow.read(&mut [0]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock), "a response came before the body's end");
    slow.write_all(b"0\r\n\r\nGET /_ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let both = responses(slow);
    assert!(both.starts_with("HTTP/1.1 404") && both.contains("HTTP/1.1 200"), "{both}");
    for client in [waiting, stalled] {
        let response = responses(client);
        assert!(response.starts_with("HTTP/1.1 404"), "{response}");
    }
}

#[test]
fn the_chunked_body_of_an_attach_without_an_upgrade_is_the_containers_input() {
    if !machine_can() {
        return;
    }
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1");
    post(&docker, "/containers/create?name=reader", &json!({"Image": IMAGE, "Cmd": ["grep", "-m1", "last"], "OpenStdin": true}));
    post(&docker, "/containers/reader/start", &Value::Null);
    let head = "POST /containers/reader/attach?stream=1&stdin=1&stdout=1 HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";
    let mut client = UnixStream::connect(docker.socket_from_outside()).unwrap();
    // The HTTP server may take the first chunks before the connection is hijacked.
    client.write_all(format!("{head}{}5\r\nlast\n\r\n", "1\r\n\n\r\n".repeat(8)).as_bytes()).unwrap();
    client.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let mut output = String::new();
    client.read_to_string(&mut output).unwrap();
    assert!(output.ends_with("last\n"), "{output:?}");
}
