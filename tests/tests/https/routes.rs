//! Routes without certificates: how they change with their service, and their paths to nodes behind NAT.

use anyhow::ensure;
use rcon_lab::{HostOptions, Nat, Site};
use rcon_tests::{Cluster, Docker, IMAGE, eventually, machine_can};
use serde_json::json;

use crate::nat::cluster_of;

const SERVER: &str = "httpd -f -h /www";

fn route(host: &str, port: u16) -> String {
    format!("host={host},port={port},tls=none")
}

/// Waits until the proxy on `node` answers a request for `host` from its own loopback with a status.
#[track_caller]
pub(super) fn wait_for_status(cluster: &Cluster, node: &str, host: &str, status: &str) {
    let header = format!("Host: {host}");
    let curl = ["curl", "-s", "--noproxy", "*", "--max-time", "10", "-o", "/dev/null", "-w", "%{http_code}", "-H", &header, "127.0.0.1"];
    eventually(&format!("{node} answers {host} with {status}"), || {
        let seen = cluster.lab.run(node, &curl)?.stdout;
        ensure!(seen == status, "it answers {seen}");
        Ok(())
    });
}

fn listed(cluster: &Cluster) -> anyhow::Result<String> {
    cluster.rconctl("h1").run(&["route", "ls", "--format", "{{.Name}} {{.Service}} {{.Tasks}} {{.Error}}"])
}

#[test]
fn routes_change_through_flags_a_rollback_and_dockers_label_while_the_task_stays() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_of(vec![HostOptions::default(); 2]);
    let h1 = cluster.rconctl("h1");
    let flags = format!("--name web --constraint node.hostname==h2 --route {}", route("a.test", 80));
    h1.line(&format!("service create -d --no-resolve-image {flags} {IMAGE} {SERVER}")).unwrap();
    let task = h1.wait_for_tasks("web", 1).remove(0).id;
    let serves = |host: &str, status: &str| ["h1", "h2"].into_iter().for_each(|node| wait_for_status(&cluster, node, host, status));
    serves("a.test", "200");
    assert_eq!(listed(&cluster).unwrap(), "a.test web 1");

    for (flags, refusal) in
        [("--route=a.test:81", "a.test is in use by service `web`"), ("-p80:80", "in use by the routes of service `web`")]
    {
        let message = h1.fail(&["service", "create", "-d", "--no-resolve-image", flags, IMAGE]).unwrap();
        assert!(message.contains(refusal), "{message}");
    }

    let refusal = h1.fail(&["service", "update", "-d", "--route-add", &route("a.test", 81), "web"]).unwrap();
    assert!(refusal.contains("a.test would stop serving: service `web` does not listen on port 81"), "{refusal}");
    h1.line(&format!("service update -d --route-rm a.test --route-add {} web", route("c.test", 81))).unwrap();
    serves("c.test", "502");
    let verdict = h1.finish(&["network", "doctor", "h1", "web"]).unwrap().stdout;
    assert!(verdict.contains("route c.test on node h1 does not reach") && verdict.contains("a task on node h2 accepts no"), "{verdict}");
    h1.line("service rollback -d web").unwrap();
    serves("a.test", "200");

    let docker = Docker::rcon(&cluster.lab, "h1");
    let mut service = docker.get("/services/web").unwrap();
    assert_eq!(service["Spec"]["Labels"], json!({"rcon.routes": route("a.test", 80)}));
    service["Spec"]["Labels"]["rcon.routes"] = route("b.test", 80).into();
    let target = format!("/services/web/update?version={}", service["Version"]["Index"]);
    assert_eq!(docker.request("POST", &target, &service["Spec"]).unwrap().status, 200);
    serves("b.test", "200");
    serves("a.test", "404");
    assert_eq!(docker.get("/services/web").unwrap()["Spec"]["UpdateConfig"]["Order"], "start-first");

    h1.line("swarm update --ingress-constraint node.hostname==h1").unwrap();
    assert!(h1.line("info").unwrap().contains("\n Ingress Constraints: node.hostname==h1\n"));
    wait_for_status(&cluster, "h2", "b.test", "000");
    wait_for_status(&cluster, "h1", "b.test", "200");

    h1.line("service update -d --route-rm b.test web").unwrap();
    wait_for_status(&cluster, "h1", "b.test", "000");
    assert_eq!(listed(&cluster).unwrap(), "");
    assert_eq!(h1.tasks("web").unwrap().into_iter().map(|task| task.id).collect::<Vec<_>>(), [task]);
}

/// Deploys the stack `app`, whose one service listens on port 80, with a route to `port`. A failed release stays.
///
/// The route is a.test for port 80, and otherwise b.test, because a route that serves cannot move to a closed port.
fn deploy_to_port(cluster: &Cluster, host: &str, service: &str, port: u16, flags: &str) -> anyhow::Result<String> {
    let file = cluster.lab.directory().join("compose.yaml");
    // The delay is longer than a command waits for a service that makes no progress.
    let deploy = json!({
        "update_config": {"monitor": "500ms", "failure_action": "pause"},
        "rollback_config": {"monitor": "500ms"},
        "restart_policy": {"delay": "10s"},
        "x-rcon": {"routes": [route(if port == 80 { "a.test" } else { "b.test" }, port)]},
    });
    std::fs::write(&file, json!({"services": {service: {"image": IMAGE, "command": SERVER, "deploy": deploy}}}).to_string())?;
    cluster.rconctl(host).line(&format!("stack deploy --resolve-image never -c {} {flags} app", file.display()))
}

#[test]
fn a_rollback_skips_a_deploy_with_a_wrong_port_and_a_renamed_service_is_told_to_prune() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_of(vec![HostOptions::default()]);
    let h1 = cluster.rconctl("h1");
    let deploy = |service: &str, port, flags: &str| deploy_to_port(&cluster, "h1", service, port, flags);
    deploy("web", 80, "").unwrap();
    wait_for_status(&cluster, "h1", "a.test", "200");
    let failure = deploy("web", 81, "").unwrap_err().to_string();
    for part in ["route http://b.test of service `app_web` does not answer", "`rconctl stack rollback app` returns to release 1"] {
        assert!(failure.contains(part), "{failure}");
    }
    deploy("web", 82, "--detach").unwrap();
    wait_for_status(&cluster, "h1", "b.test", "502");
    assert!(h1.fail(&["stack", "rollback", "web"]).unwrap().contains("`rconctl service rollback app_web` undoes its last update"));
    h1.line("stack rollback app").unwrap();
    wait_for_status(&cluster, "h1", "a.test", "200");

    // The same with a reboot between the two mistakes. The task may be in any state when the second one comes.
    deploy("web", 81, "--detach").unwrap();
    wait_for_status(&cluster, "h1", "b.test", "502");
    cluster.lab.off("h1").unwrap();
    cluster.lab.on("h1").unwrap();
    cluster.wait_until_whole(1);
    deploy("web", 82, "--detach").unwrap();
    h1.line("stack rollback app").unwrap();
    wait_for_status(&cluster, "h1", "a.test", "200");

    let refusal = deploy("site", 80, "--detach=false").unwrap_err().to_string();
    assert!(refusal.contains("if `app_site` replaces `app_web`, deploy with --prune"), "{refusal}");
    deploy("site", 80, "--detach=false --prune").unwrap();
    wait_for_status(&cluster, "h1", "a.test", "200");
}

#[test]
fn a_new_leader_skips_a_deploy_with_a_wrong_port_too() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    ["h1", "h2", "h3"].into_iter().for_each(|host| cluster.import_image(host));
    for (port, flags, host, status) in [(80, "", "a.test", "200"), (81, "--detach", "b.test", "502")] {
        deploy_to_port(&cluster, "h1", "web", port, flags).unwrap();
        wait_for_status(&cluster, "h1", host, status);
    }
    let leader = cluster.rconctl("h1").leader().unwrap();
    let other = if leader == "h2" { "h3" } else { "h2" };
    cluster.lab.off(&leader).unwrap();
    eventually("another manager leads", || {
        ensure!(cluster.rconctl(other).leader()? != leader);
        Ok(())
    });
    deploy_to_port(&cluster, other, "web", 82, "--detach").unwrap();
    cluster.rconctl(other).line("stack rollback --detach app").unwrap();
    cluster.lab.on(&leader).unwrap();
    wait_for_status(&cluster, other, "a.test", "200");
}

#[test]
#[ignore = "waits for relayed paths; `./dev test --all` runs it"]
fn routes_cross_nat() {
    if !machine_can() {
        return;
    }
    let [h2, h3] = [1, 2].map(|number| Site::new(number, Nat::FullyRandom).host());
    let cluster = cluster_of(vec![HostOptions::default(), h2, h3]);
    let flags = format!("--name private --constraint node.hostname==h2 --route {}", route("private.test", 80));
    cluster.rconctl("h1").line(&format!("service create -d --no-resolve-image {flags} {IMAGE} {SERVER}")).unwrap();
    for node in ["h1", "h2", "h3"] {
        wait_for_status(&cluster, node, "private.test", "200");
    }
}

#[test]
fn a_route_that_does_not_serve_is_a_problem_everywhere_until_its_cause_ends() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_of(vec![HostOptions::default(); 2]);
    let h1 = cluster.rconctl("h1");
    let shows = |route_state: &str, service_state: &str, problem: &str| {
        eventually(&format!("the route is {route_state}: {problem}"), || {
            for (noun, state) in [("route", route_state), ("service", service_state)] {
                let row = h1.run(&[noun, "ls", "--format", "{{.State}} {{.Error}}"])?;
                ensure!(row.starts_with(state) && row.contains(problem) && (row == state) == problem.is_empty(), "{noun}: {row}");
            }
            Ok(())
        });
    };
    let flags = format!("--name web --constraint node.hostname==h2 --update-monitor 0 --route {}", route("a.test", 80));
    let script = format!("while :; do {SERVER} & echo $! >/pid; wait; until rm /again 2>/dev/null; do sleep 0.1; done; done");
    let created = h1.line(&format!("service create --no-resolve-image {flags} {IMAGE} sh -c '{script}'")).unwrap();
    assert!(created.ends_with("verify: Service web converged\nhttp://a.test: serving"), "{created}");
    shows("serving", "running", "");

    // The proxy and the task's node both notice a listener that has closed, and need no request to notice the repair.
    h1.line("service exec web sh -c 'kill $(cat /pid)'").unwrap();
    wait_for_status(&cluster, "h1", "a.test", "502");
    shows("failing", "failing", "accepts no connections on port 80");
    h1.line("service exec web touch /again").unwrap();
    shows("serving", "running", "");

    h1.line("service update -d --route-add host=a.test,port=80,protocol=h2c,tls=none web").unwrap();
    (0..3).for_each(|_| wait_for_status(&cluster, "h1", "a.test", "502"));
    shows("failing", "failing", "no valid HTTP/2 response");

    // Only a new route can get a closed port.
    h1.line("service update -d --route-rm a.test web").unwrap();
    h1.line(&format!("service update -d --route-add {} web", route("a.test", 3000))).unwrap();
    shows("failing", "failing", "on port 3000; it listens on port 80");
    let remedy = format!("service update --route-add '{}' web", route("a.test", 80));
    let listing = h1.finish(&["service", "ls"]).unwrap();
    assert!(
        listing.status.success() && listing.stderr.contains("warning: web (failing)") && listing.stderr.contains(&remedy),
        "{listing:?}"
    );
    let scaled = h1.finish(&["service", "scale", "web=1"]).unwrap();
    let failure = "error: route http://a.test of service `web` does not answer";
    assert!(scaled.status.code() == Some(1) && scaled.stderr.contains(failure) && scaled.stderr.contains(&remedy), "{scaled:?}");
    assert!(scaled.stdout.ends_with("http://a.test: failing\n") && !scaled.stdout.contains("converged"), "{scaled:?}");
    h1.line(&remedy).unwrap();
    shows("serving", "running", "");

    // The task is healthy and no client asks, but h1 has no path to it.
    let firewall = "add table inet test; add chain inet test in { type filter hook input priority -10; }; add rule inet test in meta l4proto . th dport { udp . 2377, udp . 51821, tcp . 51821 } drop";
    cluster.lab.run("h1", &["nft", firewall]).unwrap().success().unwrap();
    let added = h1.finish(&["service", "update", "--route-add", &route("b.test", 80), "web"]).unwrap();
    assert!(added.stdout.contains("http://b.test: degraded"), "{}", added.stdout);
    assert!(added.stderr.contains("no task can be reached from h1"), "{}", added.stderr);
}

#[test]
fn a_failed_deploy_ends_with_its_failure_which_a_rollback_or_the_good_file_clears() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_of(vec![HostOptions::default()]);
    let (h1, file) = (cluster.rconctl("h1"), cluster.lab.directory().join("compose.yaml"));
    let deploy = |script: &str| {
        let deploy = json!({
            "update_config": {"monitor": "100ms", "failure_action": "rollback"},
            "rollback_config": {"monitor": "100ms"},
            "x-rcon": {"routes": [{"host": "a.test", "port": 80, "tls": "none"}]},
        });
        let web = json!({"image": IMAGE, "command": ["sh", "-c", script], "deploy": deploy});
        std::fs::write(&file, json!({"services": {"web": web}}).to_string()).unwrap();
        let line = format!("rconctl stack deploy --detach=false --resolve-image never -c {} shop 2>&1", file.display());
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap()
    };
    let state = || h1.line("service ls --format {{.State}}").unwrap();
    deploy(SERVER).success().unwrap();
    for rolls_back in [true, false] {
        let failed = deploy("echo no such table; exit 3");
        let end = failed.stdout.split_once("http://a.test: serving").map_or("", |(_, end)| end);
        let has_failure = end.contains("of stack shop has failed") && end.contains("failed and was rolled back");
        assert!(!failed.status.success() && has_failure, "{}", failed.stdout);
        assert_eq!(state(), "rolled back");
        let said = if rolls_back { h1.line("stack rollback shop").unwrap() } else { deploy(SERVER).success().unwrap() };
        assert_eq!(state(), "running", "{said}");
    }
}

#[test]
fn a_route_without_tls_is_degraded_while_its_public_name_has_no_record() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_of(vec![HostOptions::default()]);
    let (h1, directory) = (cluster.rconctl("h1"), cluster.lab.directory());
    // The host resolves from a file alone, and so sends no query.
    for (name, text) in [("nsswitch.conf", "hosts: files\n"), ("hosts", ""), ("resolv.conf", "nameserver 10.99.0.11\n")] {
        let file = directory.join(format!("etc-{name}"));
        std::fs::write(&file, text).unwrap();
        cluster.lab.run("h1", &["mount", "--bind", file.to_str().unwrap(), &format!("/etc/{name}")]).unwrap().success().unwrap();
    }
    let flags = format!("--name web --update-monitor 0 --route {} --route {}", route("a.example.org", 80), route("b.lan", 80));
    let created = h1.line(&format!("service create --no-resolve-image {flags} {IMAGE} {SERVER}")).unwrap();
    assert!(created.ends_with("web is degraded\nhttp://a.example.org: degraded\nhttp://b.lan: serving"), "{created}");
    assert!(listed(&cluster).unwrap().contains("no DNS record for a.example.org"));
    std::fs::write(directory.join("etc-hosts"), "10.99.0.11 a.example.org\n").unwrap();
    eventually("the record is found", || {
        let state = h1.line("service ls --format {{.State}}")?;
        ensure!(state == "running", "{state}");
        Ok(())
    });
}
