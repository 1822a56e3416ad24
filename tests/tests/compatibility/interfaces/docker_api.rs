//! The routes of the Docker Engine API, with the status, the headers and the JSON fields of their answers.

use rcon_tests::{Cluster, DOCKER_SOCKET, Docker};

use super::{facts::Facts, json::describe_output};

/// One request a line, sent in this order to h1 of the sample cluster: the method, the target, and any JSON body.
const REQUESTS: &str = include_str!("docker_requests.txt");

/// Headers that describe the transfer and not the API.
const TRANSPORT_HEADERS: [&str; 4] = ["connection", "content-length", "date", "transfer-encoding"];

/// Fields whose presence or type depends on the machine or the moment.
const UNSTABLE: &[&str] = &[
    "GET /v1.24/info .Warnings[]",
    "GET /v1.50/info .Warnings[]",
    "GET /v1.50/containers/json?all=1&size=1 [].NetworkSettings.Networks.*",
    "GET /v1.50/system/df .Containers[].NetworkSettings.Networks.*",
    "GET /v1.50/containers/rich/stats?stream=0&one-shot=1 .blkio_stats.",
    "GET /v1.50/containers/rich/stats?stream=0&one-shot=1 .cpu_stats.cpu_usage.percpu_usage",
    "GET /v1.50/containers/rich/stats?stream=0&one-shot=1 .memory_stats.failcnt",
    "GET /v1.50/containers/rich/stats?stream=0&one-shot=1 .memory_stats.max_usage",
    "GET /v1.50/containers/rich/stats?stream=0&one-shot=1 .memory_stats.stats.",
];

/// Sends the requests.
pub fn observe(cluster: &Cluster) -> Facts {
    observe_requests(cluster, REQUESTS)
}

/// Sends other requests of the same form. A body `@PATH` is a file of h1.
pub fn observe_requests(cluster: &Cluster, requests: &str) -> Facts {
    let mut facts = Facts::default();
    for line in requests.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let mut words = line.splitn(3, ' ');
        let (method, target) = (words.next().unwrap(), words.next().unwrap());
        let response = send(cluster, method, &fill_placeholders(cluster, target), words.next());
        describe(&format!("{method} {target}"), &response, &mut facts);
    }
    UNSTABLE.iter().for_each(|field| facts.remove_subjects(field));
    facts
}

/// Replaces `{task}`, `{exec}`, `{now}`, and `{version}`: that of the object which the target updates.
fn fill_placeholders(cluster: &Cluster, target: &str) -> String {
    let Some((before, rest)) = target.split_once('{') else { return target.to_owned() };
    let (name, after) = rest.split_once('}').unwrap();
    let docker = Docker::rcon(&cluster.lab, "h1");
    let value = match name {
        "task" => cluster.rconctl("h1").wait_for_tasks("app", 1).remove(0).id,
        "exec" => {
            let created = docker.request("POST", "/containers/rich/exec", &serde_json::json!({"Cmd": ["true"]})).unwrap();
            created.json()["Id"].as_str().unwrap().to_owned()
        }
        "now" => std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().to_string(),
        "version" => docker.get(before.split_once("/update").unwrap().0).unwrap()["Version"]["Index"].to_string(),
        _ => panic!("`{target}` has an unknown placeholder"),
    };
    format!("{before}{value}{after}")
}

/// Returns the head of the response, and its body if that is JSON.
fn send(cluster: &Cluster, method: &str, target: &str, body: Option<&str>) -> String {
    let file = cluster.lab.directory().join("docker-response");
    let url = format!("http://localhost{target}");
    let mut line = vec!["curl", "-sSg", "--max-time", "60", "--unix-socket", DOCKER_SOCKET, "-D", "-", "-o", file.to_str().unwrap(), &url];
    line.extend(if method == "HEAD" { vec!["--head"] } else { vec!["-X", method] });
    line.extend(body.into_iter().flat_map(|body| ["-H", "Content-Type: application/json", "--data-binary", body]));
    std::fs::write(&file, "").unwrap();
    let head = cluster.lab.run("h1", &line).unwrap().success().unwrap().replace('\r', "");
    let has_json = method != "HEAD" && head.to_lowercase().contains("content-type: application/json");
    format!("{}\n\n{}", head.trim_end(), if has_json { std::fs::read_to_string(&file).unwrap() } else { String::new() })
}

fn describe(request: &str, response: &str, facts: &mut Facts) {
    let (head, body) = response.split_once("\n\n").unwrap();
    let mut lines = head.lines();
    // What is not implemented now may be later.
    match lines.next().unwrap().split(' ').nth(1).unwrap() {
        "501" => return facts.add(request, "is a route"),
        status => facts.add(request, format!("status {status}")),
    }
    // An unknown route and an unknown object both have the status 404.
    if !body.contains("page not found") {
        facts.add(request, "is a route");
    }
    for (name, value) in lines.filter_map(|line| line.split_once(": ")) {
        match name.to_lowercase().as_str() {
            "content-type" => facts.add(request, format!("returns {value}")),
            name if TRANSPORT_HEADERS.contains(&name) => {}
            // All responses have the headers of a ping.
            "api-version" | "docker-experimental" | "ostype" | "server" if !request.ends_with("/_ping") => {}
            name => facts.add(request, format!("has header {name}")),
        }
    }
    describe_output(request, body, facts);
}

#[test]
fn a_docker_route_that_disappears_or_changes_its_answer_is_detected() {
    const RESPONSE: &str = "HTTP/1.1 404 Not Found\ncontent-type: application/json\nswarm: active\n\n{\"message\": \"No such image\"}";
    let facts = |response: &str| {
        let mut facts = Facts::default();
        describe("GET /x", response, &mut facts);
        facts
    };
    let broken = |from: &str, to: &str| facts(RESPONSE).broken_by(&facts(&RESPONSE.replace(from, to))).join("\n");
    assert_eq!(broken("{", "{\"added\": 1, "), "");
    assert!(broken("No such image", "page not found").starts_with("GET /x: was `is a route`"));
    assert!(broken("404", "500").starts_with("GET /x: was `status 404`"));
    assert!(broken("swarm: active\n", "").starts_with("GET /x: was `has header swarm`"));
    assert_eq!(broken("message", "error"), "GET /x .message: was `string`, is gone");
}
