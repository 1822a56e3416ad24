//! The sockets themselves: who may use them, containers that bind them, and clients that misbehave.

mod read_only_binds;

use std::{
    io::{Read, Write},
    net::Shutdown,
    os::unix::net::UnixStream,
    time::Duration,
};

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Client, Cluster, Docker, IMAGE, Programs, eventually, machine_can};
use serde_json::{Value, json};

const READ_ONLY_SOCKET: &str = "/run/rcond/docker-ro.sock";

fn host_with(arguments: &[&str]) -> HostOptions {
    let arguments = arguments.iter().map(|&argument| argument.to_owned()).collect();
    HostOptions { daemon: Daemon::Rcond { arguments }, ..HostOptions::default() }
}

/// The flags that give a container Docker's client as `/docker`, with the libraries that it may need.
fn client_mounts() -> Option<String> {
    let cli = machine_can().then(|| Client::CurrentCli.find_or_skip()).flatten()?;
    let libraries = ["/lib", "/lib64"].into_iter().filter(|path| std::path::Path::new(path).exists());
    Some(libraries.fold(format!("-v {}:/docker:ro", cli.display()), |flags, path| format!("{flags} -v {path}:{path}:ro")))
}

fn connect(docker: &Docker<'_>) -> UnixStream {
    let stream = UnixStream::connect(docker.socket_from_outside()).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream
}

/// Sends bytes, half-closes, and returns all that comes back.
fn exchange(docker: &Docker<'_>, request: &[u8]) -> String {
    let mut stream = connect(docker);
    // The server may answer and close before it has read everything.
    let _ = stream.write_all(request).and_then(|()| stream.shutdown(Shutdown::Write));
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

fn post(target: &str, length: usize, body: &str) -> Vec<u8> {
    format!("POST {target} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}").into_bytes()
}

#[test]
fn the_socket_has_the_owner_and_mode_of_the_control_socket_and_can_be_switched_off() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![host_with(&[]), host_with(&["--socket-group", "daemon"]), host_with(&["--docker-api=false"])]);
    let sockets =
        |host: &str| Docker::rcon(&cluster.lab, host).sh("cd /run/rcond && stat -c '%n %U:%G %a' rcond.sock docker*.sock || true");
    assert_eq!(sockets("h1").unwrap(), "rcond.sock root:root 600\ndocker.sock root:root 600");
    assert_eq!(sockets("h2").unwrap(), "rcond.sock root:daemon 660\ndocker.sock root:daemon 660");
    assert_eq!(sockets("h3").unwrap(), "rcond.sock root:root 600");
    let as_nobody = "setpriv --reuid nobody --regid nogroup --clear-groups test -e /run/rcond/container-sockets/docker-ro.sock";
    assert!(Docker::rcon(&cluster.lab, "h1").sh(as_nobody).is_err(), "the containers' read-only socket is closed to users of the host");
}

#[test]
fn a_container_that_binds_the_socket_keeps_a_working_one_through_restarts_and_upgrades() {
    let Some(client) = client_mounts() else { return };
    let programs = Programs::tested();
    let cluster = Cluster::hosts_with(vec![programs.host()]);
    cluster.import_image("h1");
    let host = Docker::rcon(&cluster.lab, "h1");
    for (name, flags) in [
        ("plain", "-v /var/run/docker.sock:/var/run/docker.sock -v /run/rcond/rcond.sock:/rcond.sock"),
        ("locked", "--read-only --mount type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock,readonly"),
        ("flag", "--use-api-socket"),
        ("monitor", "--user 1000 -v /var/run/docker-ro.sock:/var/run/docker.sock"),
    ] {
        host.sh(&format!("rconctl run -d --name {name} {client} {flags} {IMAGE} sleep 1000")).unwrap();
    }
    let mounts = |name: &str| host.sh(&format!("rconctl exec {name} cut -d' ' -f5,6 /proc/self/mountinfo | cut -d, -f1 | sort")).unwrap();
    let before = ["plain", "locked", "monitor"].map(mounts);
    let check = || {
        for name in ["plain", "locked", "flag", "monitor"] {
            let listed = host.sh(&format!("rconctl exec {name} /docker ps --format '{{{{.Names}}}}' | sort")).unwrap();
            assert_eq!(listed, "flag\nlocked\nmonitor\nplain", "in {name}");
        }
        for name in ["monitor", "locked"] {
            assert!(format!("{:#}", host.sh(&format!("rconctl exec {name} /docker kill plain")).unwrap_err()).contains("read-only"));
        }
        assert_eq!(host.sh("rconctl exec plain stat -c %i /rcond.sock").unwrap(), host.sh("stat -c %i /run/rcond/rcond.sock").unwrap());
        assert_eq!(["plain", "locked", "monitor"].map(mounts), before, "mounts neither pile up nor change");
    };
    check();
    assert_eq!(host.get("/containers/locked/json").unwrap()["Mounts"].as_array().unwrap().iter().filter(is_docker_socket).count(), 1);
    assert!(host.sh("test -e /run/docker.sock").is_err(), "nothing is created at Docker's path on the host");

    host.sh("rconctl pause flag").unwrap();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    host.sh("rconctl unpause flag").unwrap();
    check();
    programs.upgrade(&cluster, "h1");
    check();
}

fn is_docker_socket(mount: &&Value) -> bool {
    mount["Source"] == "/var/run/docker.sock"
}

#[test]
fn the_read_only_socket_lists_and_watches_but_shows_no_secrets_and_changes_nothing() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![host_with(&["--docker-read-only-group", "daemon"])]);
    cluster.init();
    cluster.import_image("h1");
    let (full, reader) = (Docker::rcon(&cluster.lab, "h1"), Docker::at(&cluster.lab, "h1", READ_ONLY_SOCKET));
    let hidden = "--env KEY=hunter2 --health-cmd 'echo hunter2' --health-interval 100ms --label route=/shop";
    full.sh(&format!(
        "rconctl volume create --opt type=tmpfs --opt device=tmpfs --opt o=hunter2 data
         rconctl run -d --name web {hidden} {IMAGE} sh -c 'echo hunter2; sleep 1000'
         rconctl exec web echo hunter2
         echo hunter2 | rconctl config create settings -
         rconctl service create --no-resolve-image --name shop --update-monitor 1s --config settings {hidden} \
             {IMAGE} sh -c 'echo hunter2; sleep 1000'
         rconctl service update --detach --label-add version=2 shop"
    ))
    .unwrap();
    assert_eq!(reader.sh(&format!("stat -c '%U:%G %a' {READ_ONLY_SOCKET}")).unwrap(), "root:daemon 660");

    let events = format!("/events?since=1&until={}", full.sh("date +%s.%N").unwrap());
    let with_secrets = ["/containers/json", "/containers/web/json", "/volumes", "/volumes/data", "/services", "/services/shop", "/tasks"];
    for path in with_secrets.into_iter().chain([events.as_str()]) {
        let [whole, redacted] = [&full, &reader].map(|docker| docker.request("GET", path, &Value::Null).unwrap());
        assert!(whole.body.contains("hunter2"), "{path}: {whole:?}");
        assert!(redacted.status == 200 && !redacted.body.contains("hunter2"), "{path}: {redacted:?}");
    }
    for path in ["/version", "/info", "/nodes", "/networks", "/images/json", "/containers/web/stats?stream=0&one-shot=1"] {
        assert!(!reader.get(path).unwrap().to_string().contains("hunter2"), "{path}");
    }
    assert_eq!(reader.get("/containers/web/json").unwrap()["Config"]["Labels"]["route"], "/shop");

    let reads = ["/containers/web/logs?stdout=1", "/containers/web/archive?path=/", "/containers/web/export", "/configs", "/swarm"];
    let disguised = ["/v1.41//containers/web/export", "/networks/..%2Fswarm/x", "/images/busybox/get"];
    let costly = ["/system/df", "/containers/json?size=1"];
    let writes = [("POST", "/containers/web/kill"), ("DELETE", "/services/shop"), ("POST", "/volumes/prune"), ("PUT", "/volumes/data")];
    for (method, path) in reads.into_iter().chain(disguised).chain(costly).map(|path| ("GET", path)).chain(writes) {
        assert_eq!(reader.request(method, path, &Value::Null).unwrap().status, 403, "{method} {path}");
    }
    assert_eq!(full.get("/containers/web/json").unwrap()["State"]["Running"], true);
}

#[test]
fn bad_slow_and_vanished_clients_get_an_error_and_leave_nothing_behind() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let docker = Docker::rcon(&cluster.lab, "h1");
    let create = "/containers/create?name=half";
    let valid = json!({"Image": IMAGE, "Cmd": ["true"]}).to_string();
    let (large, deep) = (" ".repeat(5 << 20), "[".repeat(100_000));
    for (request, status) in [
        (b"GET /_ping HTTP/1.0\r\n\r\n".to_vec(), "200"),
        (b"GET /v1.24/version HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(), "200"),
        (b"GET /v1.23/version HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(), "400"),
        (b"GET /v1.99/version HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(), "400"),
        (b"GET /nothing HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(), "404"),
        (b"GET /containers/%ff/json HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(), "400"),
        (b"GET /containers/json?filters=%7B HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(), "400"),
        (post("/build?version=2", 3, "tar"), "501"),
        (post("/plugins/pull", 0, ""), "501"),
        (post("/containers/x/checkpoints", 0, ""), "501"),
        (post("/build/prune", 0, ""), "200"),
        (post(create, 0, ""), "400"),
        (post(create, 9, r#"{"Image":"#), "400"),
        (post(create, 11, r#"{"Image":1}"#), "400"),
        (post(create, deep.len(), &deep), "400"),
        (post(create, large.len(), &large), "413"),
        (post(create, valid.len() + 1, &valid), "400"),
    ] {
        let response = exchange(&docker, &request);
        let shown = String::from_utf8_lossy(&request[..request.len().min(120)]);
        assert_eq!(response.split(' ').nth(1), Some(status), "{shown}: {response}");
        assert!(status == "200" || response.contains(r#"{"message":""#), "{shown}: {response}");
    }
    assert!(exchange(&docker, b"\x16\x03\x01 not HTTP\r\n\r\n").starts_with("HTTP/1.1 400"));
    assert!(!exchange(&docker, format!("GET /_ping HTTP/1.1\r\nX: {large}\r\n\r\n").as_bytes()).contains("200"));
    assert_eq!(docker.get("/containers/json?all=1").unwrap(), json!([]));

    // Clients that stall in the head, in the body, and in a stream that has nothing to send.
    let descriptors = || -> usize { docker.sh("ls /proc/$(pgrep -xo rcond)/fd | wc -l").unwrap().parse().unwrap() };
    let at_rest = descriptors();
    let stalls = [b"GET /inf".to_vec(), post(create, valid.len() + 1, &valid), b"GET /events HTTP/1.1\r\nHost: x\r\n\r\n".to_vec()];
    let stall = |request: &Vec<u8>| {
        let mut stream = connect(&docker);
        stream.write_all(request).unwrap();
        stream
    };
    let stalled: Vec<UnixStream> = stalls.iter().cycle().take(150).map(stall).collect();
    assert_eq!(docker.get("/containers/json?all=1").unwrap(), json!([]));
    assert!(descriptors() >= at_rest + stalled.len());
    drop(stalled);
    eventually("the daemon has closed their connections", || {
        let open = descriptors();
        ensure!(open <= at_rest, "{open} descriptors are open, {at_rest} were");
        Ok(())
    });
    assert_eq!(docker.get("/containers/json?all=1").unwrap(), json!([]));
}

#[test]
fn the_link_at_dockers_path_never_takes_the_place_of_a_live_socket() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let host = Docker::rcon(&cluster.lab, "h1");
    // The machine's own units say nothing about this host.
    let script = format!(
        r#"systemctl() {{ test -e /run/docker-is-enabled; }}
        export -f systemctl
        provide() {{ bash {}/../deploy/docker-socket.sh "$1"; stat -c %F /run/docker.sock 2>/dev/null || echo nothing; }}
        provide link
        curl -sS --unix-socket /var/run/docker.sock http://localhost/_ping; echo
        touch /run/docker-is-enabled; provide link; rm /run/docker-is-enabled
        python3 -c 'import socket, time; s = socket.socket(socket.AF_UNIX); s.bind("/run/docker.sock"); s.listen(); time.sleep(60)' &
        until test -S /run/docker.sock; do sleep 0.05; done
        provide link
        provide unlink
        kill $!; wait $! || true
        provide link
        provide unlink"#,
        env!("CARGO_MANIFEST_DIR")
    );
    assert_eq!(host.sh(&script).unwrap(), "symbolic link\nOK\nnothing\nsocket\nsocket\nsymbolic link\nnothing");
}
