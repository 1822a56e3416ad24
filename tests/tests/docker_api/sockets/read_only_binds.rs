//! Containers and services that bind Docker's socket, or its directory, read-only.

use std::path::Path;

use anyhow::ensure;
use rcon_lab::Binaries;
use rcon_tests::{Cluster, Docker, IMAGE, PREVIOUS_RELEASE, Programs, bind_program, eventually, machine_can, older_build};
use serde_json::Value;

const SOCKET: &str = "/var/run/docker.sock";
const READ_ONLY: &str = "type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock,readonly";

/// The flags that give a container curl as `/bin/program`.
fn curl() -> String {
    bind_program(Path::new("/usr/bin/curl"))
}

/// The status with which a socket in a container answers the creation of a volume.
fn change(host: &Docker<'_>, container: &str, socket: &str) -> anyhow::Result<String> {
    let request = format!("--unix-socket {socket} --json '{{}}' http://localhost/volumes/create");
    host.sh(&format!("rconctl exec {container} program -sS -o /dev/null -w '%{{http_code}}' {request}"))
}

/// The ids of the running containers of the service `proxy`, once there are so many.
fn tasks(host: &Docker<'_>, count: usize) -> Vec<String> {
    eventually("the tasks run", || {
        let ids: Vec<String> = host.sh("rconctl ps -q --filter name=proxy")?.lines().map(str::to_owned).collect();
        ensure!(ids.len() == count, "{ids:?}");
        Ok(ids)
    })
}

#[test]
fn a_read_only_bind_of_the_socket_reads_in_full_and_neither_changes_nor_extracts_anything() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.init();
    cluster.import_image("h1");
    let (full, curl) = (Docker::rcon(&cluster.lab, "h1"), curl());
    full.sh(&format!(
        "rconctl tag {IMAGE} team/tools:1
         echo settings | rconctl config create settings -
         rconctl run -d --name web --env KEY=hunter2 {IMAGE} sh -c 'echo hunter2; sleep 1000'
         rconctl service create --no-resolve-image --name proxy --init --env KEY=hunter2 {curl} --mount {READ_ONLY} \
             --update-monitor 1s {IMAGE} sh -c 'echo hunter2; sleep 1000'"
    ))
    .unwrap();
    let task = tasks(&full, 1).remove(0);
    let ask = |method: &str, path: &str| {
        let request = format!("-X {method} --max-time 60 --unix-socket {SOCKET} 'http://localhost{path}'");
        let answer = full.sh(&format!("rconctl exec {task} program -sS -w '%{{http_code}}' {request} | tr -cd '[:print:]'")).unwrap();
        let (body, status) = answer.split_at(answer.len() - 3);
        (status.to_owned(), body.to_owned())
    };
    for path in ["/containers/json", "/v1.41/containers/web/json", "/services", "/services/proxy", "/tasks"] {
        assert!(ask("GET", path).1.contains("hunter2"), "{path}");
    }
    for path in ["/containers/web/logs?stdout=1", "/services/proxy/logs?stdout=1"] {
        eventually("the log has its line", || {
            let (_, log) = ask("GET", path);
            ensure!(log.contains("hunter2"), "{path}: {log}");
            Ok(())
        });
    }
    let events = format!("/events?since=1&until={}", full.sh("date +%s.%N").unwrap());
    let reads = "/_ping /info /nodes /networks/bridge /volumes /images/json /images/team/tools:1/json /images/team/tools:1/history /secrets
        /configs/settings /system/df /containers/web/top /containers/web/changes /containers/web/stats?stream=0&one-shot=1";
    for path in reads.split_whitespace().chain([events.as_str()]) {
        assert_eq!(ask("GET", path).0, "200", "{path}");
    }
    let swarm: Value = serde_json::from_str(&ask("GET", "/swarm").1).unwrap();
    assert_eq!(swarm["ID"], full.get("/swarm").unwrap()["ID"]);
    assert_eq!(swarm["JoinTokens"], serde_json::json!({"Worker": "", "Manager": ""}));

    let extractions = "/containers/web/archive?path=/ /containers/web/export /containers/web/attach/ws?stdin=1 /images/get?names=team/tools
        /images/team/tools:1/get /images/team%2Fjson/get /v1.41//containers/web/export /swarm/unlockkey /images/search?term=localhost/x
        /distribution/localhost/tools/json";
    let changes = ["/containers/web/kill", "/containers/web/exec", "/containers/create", "/build", "/images/team/tools:1/json"];
    let others = [("DELETE", "/services/proxy"), ("PUT", "/containers/web/archive?path=/")];
    for (method, path) in extractions.split_whitespace().map(|path| ("GET", path)).chain(changes.map(|path| ("POST", path))).chain(others) {
        let (status, body) = ask(method, path);
        assert!(status == "403" && body.contains("mount it without `:ro`"), "{method} {path}: {status} {body}");
    }
    full.sh(&format!("rconctl service update --mount-add {} proxy", READ_ONLY.trim_end_matches(",readonly"))).unwrap();
    assert_eq!(change(&full, &tasks(&full, 1)[0], SOCKET).unwrap(), "201", "the remedy works");
}

#[test]
fn no_spelling_or_directory_gives_a_read_only_bind_a_socket_that_allows_changes() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let (host, curl) = (Docker::rcon(&cluster.lab, "h1"), curl());
    host.sh("ln -s rcond/docker.sock /run/docker.sock; ln -s /var/run/docker.sock /run/alias").unwrap();
    let start =
        |name: &str, flags: &str| host.sh(&format!("rconctl run -d --name {name} --network none {curl} {flags} {IMAGE} sleep 1000"));
    start("writer", "-v /var/run/docker.sock:/s -v /run:/r").unwrap();
    let binds = [
        ("-v /:/host:ro,rslave", "/host/run/rcond/docker.sock"),
        ("-v /var/run/docker.sock:/s:ro", "/s"),
        ("-v /run/rcond/../docker.sock:/s:ro", "/s"),
        ("-v /run/alias:/s:ro", "/s"),
        ("--volumes-from writer:ro", "/s"),
        ("--volumes-from writer:ro", "/r/docker.sock"),
        ("-v /run/rcond/:/d:ro", "/d/docker.sock"),
        ("-v /var/run:/var/run:ro", SOCKET),
    ];
    for (number, (flags, _)) in binds.iter().enumerate() {
        start(&format!("reader{number}"), flags).unwrap();
    }
    let check = || {
        for (number, (flags, socket)) in binds.iter().enumerate() {
            assert_eq!(change(&host, &format!("reader{number}"), socket).unwrap(), "403", "{flags}");
        }
        assert_eq!(host.sh("rconctl exec reader0 ls /host/run/rcond").unwrap(), "docker.sock");
        assert_eq!(["/s", "/r/docker.sock"].map(|socket| change(&host, "writer", socket).unwrap()), ["201", "201"]);
    };
    check();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    check();
    host.sh("rconctl restart -t 0 $(rconctl ps -q)").unwrap();
    check();

    start("hidden", "-v /run:/r:ro --tmpfs /r/rcond").unwrap();
    assert_eq!(host.sh("rconctl exec hidden ls /r/rcond").unwrap(), "");
    start("flat", "--mount type=bind,src=/,dst=/host,readonly,bind-recursive=disabled").unwrap();
    let refusal = format!("{:#}", start("control", "-v /run/rcond/rcond.sock:/s:ro").unwrap_err());
    assert!(refusal.contains("rcond.sock has no read-only mode"), "{refusal}");
}

#[test]
#[ignore = "builds a release; `./dev test --all` runs it"]
fn containers_and_services_of_an_earlier_release_keep_their_access_until_they_are_deployed_again() {
    let Some(release) = machine_can().then(|| older_build(PREVIOUS_RELEASE)) else { return };
    let programs = Programs::of(&release);
    let cluster = Cluster::hosts_with(vec![programs.host()]);
    let (host, curl) = (Docker::rcon(&cluster.lab, "h1"), curl());
    let rconctl = release.join("rconctl").display().to_string();
    host.sh(&format!("{rconctl} swarm init")).unwrap();
    cluster.import_image("h1");
    host.sh(&format!(
        "{rconctl} run -d --name old {curl} --mount {READ_ONLY} {IMAGE} sleep 1000
         {rconctl} service create --no-resolve-image --name proxy --init {curl} --mount {READ_ONLY} {IMAGE} sleep 1000"
    ))
    .unwrap();
    let first = tasks(&host, 1).remove(0);
    programs.install(Binaries::find().unwrap().directory());
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    assert_eq!(change(&host, "old", SOCKET).unwrap(), "201");
    host.sh("rconctl restart -t 0 old").unwrap();
    assert_eq!(change(&host, "old", SOCKET).unwrap(), "201");

    eventually("the manager is back", || host.sh("rconctl service ls"));
    let answers = |command: &str| {
        host.sh(&format!("rconctl service {command}")).unwrap();
        tasks(&host, 2).iter().map(|task| change(&host, task, SOCKET).unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(answers("scale proxy=2"), ["201", "201"]);
    assert!(tasks(&host, 2).contains(&first), "scaling replaces no task");
    assert_eq!(answers("update --label-add deployed=again proxy"), ["403", "403"]);
    assert_eq!(answers("rollback proxy"), ["201", "201"]);
}
