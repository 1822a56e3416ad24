//! Mistakes of a new user. The remedy that each answer prints is run as it is printed, and must put the mistake right.

use std::fs;

use anyhow::{Context, ensure};
use rcon_tests::{Cluster, Docker, IMAGE, Rconctl, eventually, machine_can};
use serde_json::{Value, json};

/// Flags for a service that starts and stops at once.
const QUICK: &str = "--no-resolve-image --stop-grace-period 0s --update-monitor 0";

/// The first span between backticks that starts with `start`.
fn quoted(text: &str, start: &str) -> anyhow::Result<String> {
    let mut spans = text.split('`').skip(1).step_by(2);
    spans.find(|span| span.starts_with(start)).map(str::to_owned).with_context(|| format!("nothing starts with `{start}` in: {text}"))
}

/// What a command prints on standard error.
fn stderr(rconctl: Rconctl<'_>, line: &str) -> String {
    rconctl.finish(&line.split(' ').collect::<Vec<_>>()).unwrap().stderr
}

/// The span that starts with `start` in the hint of a command that fails. A hint that needs other nodes is left out when they are slow.
#[track_caller]
fn remedy(rconctl: Rconctl<'_>, line: &str, start: &str) -> String {
    eventually(&format!("`{line}` suggests `{start}`"), || {
        let error = rconctl.fail(&line.split(' ').collect::<Vec<_>>())?;
        quoted(error.split_once("hint: ").map_or(error.as_str(), |(_, hint)| hint), start)
    })
}

#[track_caller]
fn follow(rconctl: Rconctl<'_>, command: &str) -> String {
    rconctl.line(command.strip_prefix("rconctl ").unwrap()).unwrap()
}

#[test]
fn the_remedies_for_mistakes_with_services_work() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(1)) else { return };
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");

    let create = format!("service create {QUICK} --name web --network back {IMAGE} sleep 1000");
    follow(h1, &remedy(h1, &create, "rconctl network create"));
    h1.line(&create).unwrap();

    let flag = remedy(h1, "service update -e A=1 web", "--");
    h1.line(&format!("service update {} web", flag.replace("KEY=VALUE", "A=1"))).unwrap();
    let exec = remedy(h1, "exec web sh", "rconctl service");
    assert_eq!(follow(h1, &exec.replace("COMMAND", "sh -c 'echo $A'")), "1");
    follow(h1, &remedy(h1, "logs web", "rconctl service logs"));
    follow(h1, &remedy(h1, "logs web.1", "rconctl service logs"));
    follow(h1, &remedy(h1, "stats --no-stream web", "rconctl service ps"));
    follow(h1, &remedy(h1, "stop web.1", "rconctl service ps"));

    let before = h1.wait_for_tasks("web", 1);
    follow(h1, &remedy(h1, "service restart web", "rconctl service"));
    assert_ne!(h1.wait_for_tasks("web", 1)[0].id, before[0].id);
    follow(h1, &remedy(h1, "stop web", "rconctl service"));
    h1.wait_for_tasks("web", 0);
    follow(h1, &remedy(h1, "start web", "rconctl service"));
    h1.wait_for_tasks("web", 1);

    let mount = quoted(&stderr(h1, "service update --mount-add data:/data web"), "type=").unwrap();
    h1.line(&format!("service update -d --mount-add {mount} web")).unwrap();

    let socket = remedy(h1, "-H /run/rcond/docker.sock service ls", "-H");
    assert!(h1.line(&format!("{socket} service ls")).unwrap().contains("web"));
    follow(h1, &remedy(h1, "stack ps web", "rconctl service"));
    let forced = eventually("`rm -f web` suggests a command", || quoted(&stderr(h1, "rm -f web"), "rconctl service"));
    assert_eq!((forced.as_str(), h1.line("rm -f web").unwrap().as_str()), ("rconctl service rm web", ""));
    follow(h1, &remedy(h1, "rm web", "rconctl service"));
    assert_eq!(h1.line("service ls -q").unwrap(), "");

    let source = cluster.lab.directory().join("absent");
    let bind = format!("--mount type=bind,src={},dst=/data --restart-condition none", source.display());
    let create = format!("service create {QUICK} --name bound {bind} {IMAGE} sleep 1000");
    let failed = h1.finish(&create.split(' ').collect::<Vec<_>>()).unwrap();
    cluster.lab.run("h1", &["sh", "-c", &quoted(&failed.stdout, "mkdir").unwrap()]).unwrap().success().unwrap();
    follow(h1, &quoted(&failed.stderr, "rconctl service update").unwrap());
    h1.wait_for_tasks("bound", 1);

    assert!(stderr(h1, &format!("service create -d {QUICK} --replicas 0 {IMAGE} --replicas 2")).contains("`--replicas` follows the image"));
}

#[test]
fn the_short_name_of_a_stacks_service_is_not_taken_for_the_start_of_an_id() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(1)) else { return };
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("service create {QUICK} --name other {IMAGE} sleep 1000")).unwrap();
    for (list, verb) in [("service ls -q", "rm"), ("service ps -q other", "logs")] {
        let id = h1.line(list).unwrap();
        let short = &id[..8];
        h1.line(&format!("service logs {short}")).unwrap();
        h1.line(&format!("service create {QUICK} --name shop_{short} --replicas 0 {IMAGE} true")).unwrap();
        assert_eq!(remedy(h1, &format!("service {verb} {short}"), "shop_"), format!("shop_{short}"));
        h1.wait_for_tasks("other", 1);
    }
}

#[test]
fn the_short_name_of_a_stacks_network_is_not_taken_for_the_start_of_an_id() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(1)) else { return };
    let h1 = cluster.rconctl("h1");
    let id = h1.line("network create -d overlay other").unwrap();
    let short = &id[..8];
    h1.line(&format!("network inspect {short}")).unwrap();
    h1.line(&format!("network create -d overlay shop_{short}")).unwrap();
    let meant = remedy(h1, &format!("network rm {short}"), "shop_");
    assert_eq!(remedy(h1, &format!("service create {QUICK} --network {short} {IMAGE} true"), "shop_"), meant);
    h1.line(&format!("network rm {meant}")).unwrap();
    h1.line("network inspect other").unwrap();
}

#[test]
fn the_short_name_of_a_stacks_network_removes_no_other_network_through_either_api() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(1)) else { return };
    let (h1, docker) = (cluster.rconctl("h1"), Docker::rcon(&cluster.lab, "h1"));
    cluster.import_image("h1");
    h1.line(&format!("create --name app {IMAGE} true")).unwrap();
    for driver in ["overlay", "bridge"] {
        let id = h1.line(&format!("network create -d {driver} other")).unwrap();
        let short = &id[..8];
        h1.line(&format!("network create -d overlay shop_{short}")).unwrap();
        assert_eq!(docker.request("DELETE", &format!("/networks/{short}"), &Value::Null).unwrap().status, 404, "{driver}");
        let connected = docker.request("POST", &format!("/networks/{short}/connect"), &json!({"Container": "app"})).unwrap();
        assert_eq!(connected.status, 404, "{driver}");
        let service = json!({"TaskTemplate": {"ContainerSpec": {"Image": IMAGE}, "Networks": [{"Target": short}]}});
        assert_eq!(docker.request("POST", "/services/create", &service).unwrap().status, 404, "{driver}");
        let meant = quoted(&h1.fail(&["network", "rm", short]).unwrap(), "shop_").unwrap();
        h1.line(&format!("network rm {meant}")).unwrap();
        h1.line(&format!("network rm {short}")).unwrap();
    }
}

#[test]
fn removing_a_label_that_is_not_there_fails_and_changes_nothing() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(1)) else { return };
    let (h1, file) = (cluster.rconctl("h1"), cluster.lab.directory().join("data"));
    fs::write(&file, "data").unwrap();
    for kind in ["secret", "config"] {
        h1.line(&format!("{kind} create app {}", file.display())).unwrap();
    }
    for (kind, name) in [("node", "h1"), ("secret", "app"), ("config", "app")] {
        h1.line(&format!("{kind} update --label-add disk=ssd {name}")).unwrap();
        let remove = |key: &str| h1.fail(&[kind, "update", "--label-add", "new=1", "--label-rm", key, name]).unwrap();
        assert!(remove("dsk").contains(&format!("the {kind} has no label `dsk`")), "{kind}");
        let flag = quoted(&remove("disk=ssd"), "--label-rm").unwrap();
        assert_eq!(stderr(h1, &format!("{kind} update {flag} {name}")), "");
        assert!(remove("disk").contains("no label `disk`"), "{kind}");
        assert!(!h1.line(&format!("{kind} inspect {name}")).unwrap().contains("\"new\""), "{kind}");
    }
}

#[test]
fn the_remedies_for_mistakes_with_stacks_and_nodes_work() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(3)) else { return };
    let [h1, h2, h3] = ["h1", "h2", "h3"].map(|host| cluster.rconctl(host));
    let file = cluster.lab.directory().join("compose.yaml");
    let write = |names: &[&str]| {
        let services: Vec<String> = names.iter().map(|name| format!("{name}: {{image: {IMAGE}, deploy: {{replicas: 0}}}}")).collect();
        fs::write(&file, format!("services: {{{}}}", services.join(", "))).unwrap();
    };
    let deploy = format!("stack deploy --resolve-image never -c {} shop", file.display());

    write(&["web", "old", "older"]);
    h1.line(&deploy).unwrap();
    write(&["web", "old"]);
    follow(h1, &quoted(&stderr(h1, &deploy), "rconctl service rm").unwrap());
    assert!(!stderr(h1, &deploy).contains("keeps running"));
    write(&["web"]);
    h1.line(&format!("{deploy} {}", remedy(h1, &format!("{deploy} --remove-orphans"), "--"))).unwrap();
    assert_eq!(h1.line("service ls --format {{.Name}}").unwrap(), "shop_web");

    for half in ["web", "shop"] {
        h1.line(&format!("service inspect {}", remedy(h1, &format!("service inspect {half}"), "shop_"))).unwrap();
    }
    follow(h1, &remedy(h1, "logs shop", "rconctl stack logs"));

    h1.line("node rm --force h3").unwrap();
    follow(h3, &remedy(h3, "node ls", "rconctl swarm leave"));
    cluster.join("h3", "worker");

    follow(h1, &remedy(h2, "service ls", "rconctl node promote"));
    eventually("h2 lists the services", || {
        ensure!(h2.line("service ls")?.contains("shop_web"));
        Ok(())
    });
}
