//! Compose, current and Debian's.

use std::fs;

use rcon_tests::{Client, Docker, eventually, machine_can};

use super::host;

const FILE: &str = r#"
version: "2.4"
services:
  db:
    image: busybox
    init: true
    command: [sh, -c, "echo starting; sleep 0.3; echo $$GREETING >/data/index.html; exec httpd -f -h /data"]
    environment: {GREETING: hello}
    volumes: ["data:/data"]
    networks: [back]
    healthcheck: {test: "test -s /data/index.html", interval: 100ms, retries: 600}
  web:
    image: busybox
    init: true
    command: [sh, -c, "wget -qO- db >>/state/index.html; exec httpd -f -h /state"]
    environment: {REVISION: "${REVISION}"}
    volumes: [/state]
    ports: ["8080:80"]
    networks: [default, back]
    depends_on: {db: {condition: service_healthy}}
networks: {back: {}}
volumes: {data: {}}
"#;

#[test]
fn current_compose_runs_a_project() {
    run_project(Client::CurrentCompose, "up --wait");
}

#[test]
fn debians_compose_runs_a_project() {
    run_project(Client::DebianCompose, "up -d");
}

fn run_project(client: Client, up: &str) {
    let Some(program) = machine_can().then(|| client.find_or_skip()).flatten() else { return };
    let cluster = host();
    let docker = Docker::rcon(&cluster.lab, "h1");
    let file = cluster.lab.directory().join("compose.yml");
    fs::write(&file, FILE).unwrap();
    let line =
        |revision: u32, arguments: &str| format!("REVISION={revision} {} -p shop -f {} {arguments}", program.display(), file.display());
    let compose = |revision: u32, arguments: &str| docker.sh(&line(revision, arguments)).unwrap();
    let ids = || ["db", "web"].map(|service| docker.sh(&format!("rconctl ps -q -f label=com.docker.compose.service={service}")).unwrap());
    let await_page =
        |page: &str| eventually("web serves what db said", || docker.sh(&format!("test \"$(curl -sS 127.0.0.1:8080)\" = '{page}'")));

    compose(1, up);
    await_page("hello");
    let listed = compose(1, "ps");
    assert!(listed.contains("healthy") && listed.contains("8080->80/tcp"), "{listed}");
    assert!(compose(1, "logs db").contains("starting"));
    assert_eq!(compose(1, "exec -T web sh -c 'echo $REVISION' </dev/null"), "1");
    let one_off = docker.finish(&line(1, "run --rm -T web sh -c 'wget -qO- db; exit 3' </dev/null")).unwrap();
    assert_eq!((one_off.stdout.trim(), one_off.status.code()), ("hello", Some(3)), "{}", one_off.stderr);

    let first = ids();
    compose(1, up);
    assert_eq!(ids(), first, "nothing has changed");
    compose(2, up);
    let second = ids();
    assert!(second[0] == first[0] && second[1] != first[1], "only web has changed: {first:?}, {second:?}");
    // The new container has taken over the anonymous volume.
    await_page("hello\nhello");

    compose(2, "down -v");
    assert_eq!(docker.sh("rconctl ps -aq; rconctl volume ls -q -f name=shop; rconctl network ls -q -f name=shop").unwrap(), "");
}
