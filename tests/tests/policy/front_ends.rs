//! Allow lists through Compose files, flags and the Docker API. A command that has returned is enforced, so no probe after one is repeated.

use std::fs;

use rcon_tests::{Cluster, Docker, IMAGE, eventually, machine_can};
use serde_json::{Value, json};

/// `db` comes before the service that it names, and runs on another node than the manager.
const STACK: &str = r#"
x-quick: &quick {image: IMAGE, stop_signal: KILL, deploy: {update_config: {monitor: 100ms}}}
services:
  db:
    <<: *quick
    command: httpd -f -p 80 -h /etc
    deploy:
      placement: {constraints: [node.hostname==h2]}
      update_config: {monitor: MONITOR}
      rollback_config: {monitor: MONITOR}
      x-rcon: {allow_from: [SOURCES], allow_to: none}
  report: {<<: *quick, command: sleep 100000}
  web: {<<: *quick, command: sleep 100000}
networks:
  default: {attachable: true}
"#;

#[test]
fn lists_from_compose_flags_and_docker_labels_are_enforced_when_the_command_returns_and_replace_no_task() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let (h1, docker) = (cluster.rconctl("h1"), Docker::rcon(&cluster.lab, "h1"));
    let file = cluster.lab.directory().join("stack.yaml");
    let deploy_monitored = |monitor: &str, sources: &str, flags: &[&str]| {
        fs::write(&file, STACK.replace("IMAGE", IMAGE).replace("SOURCES", sources).replace("MONITOR", monitor)).unwrap();
        let command = ["stack", "deploy", "--resolve-image", "never", "-c", file.to_str().unwrap(), "shop"];
        let finished = h1.finish(&[&command[..], flags].concat()).unwrap();
        assert_eq!(finished.stderr, "");
        finished.success().unwrap()
    };
    let deploy = |sources: &str, flags: &[&str]| deploy_monitored("1h", sources, flags);
    let fetch = |client: &str| h1.line(&format!("service exec shop_{client}.1 timeout 20 wget -qO /dev/null http://db/hostname"));
    let allowed = || {
        let is_allowed =
            |client: &&str| fetch(client).inspect_err(|error| assert!(format!("{error:#}").contains("refused"), "{error:#}")).is_ok();
        ["report", "web"].into_iter().filter(is_allowed).collect::<Vec<_>>()
    };

    deploy_monitored("100ms", "'web:80', 'report:80'", &[]);
    // None of the later changes waits for the monitor time of an hour.
    deploy("'web:80', 'report:80'", &[]);
    let tasks = h1.wait_for_tasks("shop_db", 1);
    for client in ["report", "web"] {
        eventually("the client reaches db", || fetch(client));
    }
    let planned = deploy("'web:80'", &["--dry-run"]);
    assert_eq!(planned.trim(), "~ service shop_db\n    - NetworkPolicy.AllowFrom: \"shop_report:80\"");
    let assert_unmonitored = |output: String| assert!(!output.contains("seconds to verify"), "{output}");
    assert_unmonitored(deploy("'web:80'", &[]));
    assert_eq!(allowed(), ["web"]);

    assert_unmonitored(h1.line("service update --allow-from-rm shop_web:80 --allow-from-add shop_report shop_db").unwrap());
    assert_eq!(allowed(), ["report"]);
    assert_unmonitored(h1.line("service rollback shop_db").unwrap());
    assert_eq!(allowed(), ["web"]);

    let docker_update = |edit: &dyn Fn(&mut Value)| {
        let mut service = docker.get("/services/shop_db").unwrap();
        edit(&mut service["Spec"]["Labels"]);
        let target = format!("/services/shop_db/update?version={}", service["Version"]["Index"]);
        docker.request("POST", &target, &service["Spec"]).unwrap().json()
    };
    let policy = || h1.object(&["service", "inspect", "shop_db"]).unwrap()["Spec"]["NetworkPolicy"].take();
    assert_eq!(docker_update(&|labels| labels["team"] = "data".into()), json!({"Warnings": null}));
    assert_eq!(policy(), json!({"AllowFrom": ["shop_web:80"], "AllowTo": [], "Mode": "enforce"}));
    docker_update(&|labels| labels["rcon.allow-from"] = "none".into());
    assert_eq!(allowed(), [""; 0]);
    let refused = docker_update(&|labels| labels["rcon.allow_from"] = "*".into());
    assert!(refused["message"].as_str().unwrap().contains("no such label"), "{refused}");
    let omit_list = |labels: &mut Value| drop(labels.as_object_mut().unwrap().remove("rcon.allow-from"));
    let kept = docker_update(&omit_list);
    assert!(kept["Warnings"].to_string().contains("service shop_db keeps rcon.allow-from"), "{kept}");
    assert_eq!(allowed(), [""; 0]);
    let opened = docker_update(&|labels| {
        omit_list(labels);
        labels["rcon.unprotect"] = "shop_db".into();
    });
    assert_eq!(opened, json!({"Warnings": null}));
    assert_eq!(allowed(), ["report", "web"]);
    assert_eq!(h1.tasks("shop_db").unwrap(), tasks);

    // What one front end gives a container, the other shows.
    let labels = json!({"rcon.allow-to": "internet:443"});
    let body = json!({"Image": IMAGE, "Cmd": ["true"], "Labels": labels, "HostConfig": {"NetworkMode": "shop_default"}});
    assert_eq!(docker.request("POST", "/containers/create?name=labelled", &body).unwrap().status, 201);
    h1.line(&format!("create --name flagged --network shop_default --allow-to internet:443/tcp {IMAGE} true")).unwrap();
    for name in ["labelled", "flagged"] {
        let expected = json!({"AllowFrom": null, "AllowTo": ["internet:443"], "Mode": "enforce"});
        assert_eq!(h1.object(&["container", "inspect", name]).unwrap()["NetworkPolicy"], expected);
        assert_eq!(docker.get(&format!("/containers/{name}/json")).unwrap()["Config"]["Labels"], labels);
    }
    let on_bridge = h1.fail(&["run", "--label", "rcon.allow-to=none", IMAGE, "true"]).unwrap();
    assert!(on_bridge.contains("overlay"), "{on_bridge}");
}
