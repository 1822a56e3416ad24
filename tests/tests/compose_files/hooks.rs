//! What a node does around a task's process: hooks, the umask, Compose's labels, and the namespaces of sidecars.

use std::fs;

use anyhow::ensure;
use rcon_lab::Direction;
use rcon_tests::{Cluster, eventually, machine_can};

const HOOKS: &str = r#"
services:
  web:
    image: busybox
    init: true
    command: [sh, -c, 'umask >/log/umask; exec sleep 1d']
    umask: '027'
    labels: {tier: front}
    volumes: ['log:/log']
    stop_grace_period: 3s
    post_start:
      - {command: [sh, -c, 'echo $$WORD >>hooks'], environment: {WORD: first}, working_dir: /log}
      - command: [sh, -c, 'echo second >>/log/hooks; until [ -e /log/go ]; do sleep 0.1; done']
      - command: [sh, -c, 'echo third >>/log/hooks']
    pre_stop:
      - command: [sh, -c, 'echo stop >>/log/hooks']
      - command: [sleep, 1d]
volumes: {log: {}}
"#;

const FAILING_HOOK: &str = r#"
services:
  app:
    image: busybox
    command: [sh, -c, 'trap "exit 0" TERM; sleep 1d & wait']
    restart: 'no'
    post_start:
      - command: [sh, -c, 'seq 10000; echo no such table; exit 3']
"#;

const SIDECAR: &str = r#"
services:
  vpn:
    image: busybox
    command: [sh, -c, 'trap "exit 1" TERM; sleep 1d & wait']
    ports: ['8080:80']
    ipc: shareable
    extra_hosts: ['gateway:192.0.2.1']
    post_start: [{command: [sh, -c, 'echo run >>/runs']}]
    deploy: {placement: {constraints: [node.hostname == h2]}, restart_policy: {delay: 1s}}
  web:
    image: busybox
    init: true
    command: [sh, -c, 'mkdir -p /site; echo sidecar >/site/index.html; exec httpd -f -p 80 -h /site']
    network_mode: service:vpn
    ipc: service:vpn
"#;

fn deploy(cluster: &Cluster, stack: &str, text: &str) {
    let file = cluster.lab.directory().join(format!("{stack}.yaml"));
    fs::write(&file, text).unwrap();
    cluster.rconctl("h1").line(&format!("stack deploy --detach -q --resolve-image never -c {} {stack}", file.display())).unwrap();
}

/// Runs a script in the running container of a service, which it finds by Compose's labels.
fn run_in(cluster: &Cluster, host: &str, service: &str, script: &str) -> anyhow::Result<String> {
    let host = cluster.rconctl(host);
    let container = host.line(&format!("ps -q -f label=com.docker.compose.service={service}"))?;
    Ok(host.run(&["exec", &container, "sh", "-c", script])?.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[test]
fn hooks_run_once_around_a_task_also_across_a_restart_of_the_daemon() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    let h1 = cluster.rconctl("h1");
    cluster.import_image("h1");
    deploy(&cluster, "shop", HOOKS);
    let in_web = |script: &str| run_in(&cluster, "h1", "web", script);
    eventually("the second hook runs", || in_web("grep second /log/hooks"));
    let first = h1.wait_for_task_error("shop_web", "post_start");
    assert_eq!(first.state, "Starting");

    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    assert_eq!(h1.wait_for_task_error("shop_web", "post_start").state, "Starting");
    in_web("touch /log/go").unwrap();
    assert_eq!(h1.wait_for_tasks("shop_web", 1)[0].id, first.id);
    assert_eq!(in_web("cat /log/hooks /log/umask; umask").unwrap(), "first second third 0027 0027");

    let container = h1.object(&["container", "inspect", &format!("{}.{}", first.name, first.id)]).unwrap();
    let labels = &container["Config"]["Labels"];
    let compose = ["project", "container-number", "oneoff", "config-hash"].map(|key| labels[format!("com.docker.compose.{key}")].as_str());
    assert_eq!((compose, labels["tier"].as_str()), ([Some("shop"), Some("1"), Some("False"), None], Some("front")));

    h1.line("service update --detach --force shop_web").unwrap();
    deploy(&cluster, "broken", FAILING_HOOK);
    let failed = h1.wait_for_task_error("broken_app", "post_start hook 1 failed: exit code 3");
    assert!(failed.state == "Failed" && failed.error.ends_with("10000 no such table\""), "{failed:?}");
    eventually("the task is replaced although its last hook never ends", || {
        let hooks = in_web("cat /log/hooks")?;
        ensure!(hooks == "first second third stop first second third", "{hooks}");
        Ok(())
    });
}

#[test]
fn a_sidecar_serves_its_primarys_port_and_follows_its_restart_in_place() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let h1 = cluster.rconctl("h1");
    cluster.import_image("h2");
    deploy(&cluster, "home", SIDECAR);
    h1.wait_for_tasks("home_vpn", 1);
    h1.wait_for_tasks("home_web", 1);
    assert_eq!(eventually("the port is served", || cluster.page("h2")).trim(), "sidecar");
    let network = |service| {
        run_in(&cluster, "h2", service, "readlink /proc/self/ns/net; readlink /proc/self/ns/ipc; cat /etc/hosts /etc/resolv.conf")
    };
    let before = network("vpn").unwrap();
    assert!(before.contains("192.0.2.1 gateway"), "{before}");
    assert_eq!(network("web").unwrap(), before);

    cluster.lab.partition(&["h2"], Direction::Both).unwrap();
    run_in(&cluster, "h2", "vpn", "(sleep 0.2; kill 1) >/dev/null 2>&1 &").unwrap();
    eventually("both run again in the same namespaces", || {
        let (runs, primary, sidecar) = (run_in(&cluster, "h2", "vpn", "cat /runs")?, network("vpn")?, network("web")?);
        ensure!(runs == "run run" && primary == sidecar, "{runs}\n{primary}\n{sidecar}");
        Ok(())
    });
}
