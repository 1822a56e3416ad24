//! Protection ends only by a change that names it, whichever client makes the change.

use std::fs;

use anyhow::ensure;
use rcon_tests::{Cluster, Docker, IMAGE, eventually, machine_can};
use serde_json::{Value, json};

/// `staff` has the protected path, and `web` the open route around it.
const STACK: &str = "
x-task: &task {image: IMAGE, command: httpd -f -p 80 -h /, stop_grace_period: 0s}
services:
  web:
    <<: *task
    deploy: {update_config: {monitor: 100ms}, x-rcon: {routes: ['shop.test:80,tls=none']}}
";
const STAFF: &str = "
  staff:
    <<: *task
    deploy: {update_config: {monitor: 100ms}, x-rcon: {routes: ['shop.test/etc:80,tls=none,allow=192.0.2.1']}}
";

fn one_host() -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::one_manager(1))?;
    cluster.import_image("h1");
    Some(cluster)
}

/// Waits until the proxy answers a request for the protected file with this status.
fn expect_status(cluster: &Cluster, status: &str) {
    let mut curl = vec!["curl", "-s", "--noproxy", "*", "--max-time", "10", "-o", "/dev/null", "-w", "%{http_code}"];
    curl.extend(["-H", "Host: shop.test", "127.0.0.1/etc/hostname"]);
    eventually(&format!("the protected path answers {status}"), || {
        let seen = cluster.lab.run("h1", &curl)?.stdout;
        ensure!(seen == status, "it answers {seen}");
        Ok(())
    });
}

fn deploy(cluster: &Cluster, text: &str, flags: &str) -> anyhow::Result<String> {
    let file = cluster.lab.directory().join("stack.yaml");
    fs::write(&file, text.replace("IMAGE", IMAGE))?;
    cluster.rconctl("h1").line(&format!("stack deploy --resolve-image never {flags} -c {} shop", file.display()))
}

#[track_caller]
fn assert_refused(outcome: anyhow::Result<String>, part: &str) {
    let refusal = format!("{:#}", outcome.unwrap_err());
    assert!(refusal.contains(part), "{refusal}");
}

#[test]
fn a_protected_path_stays_closed_until_a_change_names_it() {
    let Some(cluster) = one_host() else { return };
    let (h1, both) = (cluster.rconctl("h1"), format!("{STACK}{STAFF}"));
    deploy(&cluster, &both, "-q").unwrap();
    expect_status(&cluster, "403");

    assert_refused(h1.line("service rm shop_staff"), "`--unprotect shop.test/etc`");
    assert_refused(deploy(&cluster, STACK, "-d --prune"), "`--unprotect shop.test/etc`");
    for (route, name) in [("www.shop.test:80", "www.shop.test/etc"), ("shop.test/api:80,strip", "shop.test/api/etc")] {
        assert_refused(h1.line(&format!("service update -d --route-add {route},tls=none shop_web")), &format!("`--unprotect {name}`"));
    }
    assert_refused(deploy(&cluster, &both.replace("shop.test:80", "shop.test:81"), "-d"), "does not listen on port 81");
    expect_status(&cluster, "403");

    h1.line("service update -q --route-add shop.test/etc:80,tls=none shop_staff").unwrap();
    expect_status(&cluster, "200");
    h1.line("service rollback -q shop_staff").unwrap();
    assert_refused(h1.line("service rollback -d shop_staff"), "`--unprotect shop.test/etc`");
    expect_status(&cluster, "403");
    assert_eq!(h1.line("service rm shop_staff shop_web").unwrap().trim(), "shop_staff\nshop_web");
}

#[test]
fn dockers_clients_keep_what_they_do_not_mention_and_remove_a_stack_in_any_order() {
    let Some(cluster) = one_host() else { return };
    let (h1, docker) = (cluster.rconctl("h1"), Docker::rcon(&cluster.lab, "h1"));
    deploy(&cluster, &format!("{STACK}{STAFF}"), "-q").unwrap();
    h1.line("service update -d --allow-from-add none shop_staff").unwrap();
    assert_refused(deploy(&cluster, &format!("{STACK}{STAFF}"), "-d"), "`--unprotect shop_staff`");

    let update = |labels: Value| {
        let mut service = docker.get("/services/shop_staff").unwrap();
        service["Spec"]["Labels"] = labels;
        service["Spec"]["Labels"]["com.docker.stack.namespace"] = "shop".into();
        let target = format!("/services/shop_staff/update?version={}", service["Version"]["Index"]);
        assert_eq!(docker.request("POST", &target, &service["Spec"]).unwrap().status, 200);
        h1.object(&["service", "inspect", "shop_staff"]).unwrap()["Spec"]["NetworkPolicy"]["AllowFrom"].clone()
    };
    assert_eq!(update(json!({})), json!([]));
    assert_eq!(update(json!({"rcon.unprotect": "shop_staff"})), Value::Null);
    expect_status(&cluster, "403");

    assert_eq!(docker.request("DELETE", "/services/shop_staff", &Value::Null).unwrap().status, 200);
    assert!(h1.line("service inspect shop_web").unwrap().contains("192.0.2.1"));
    expect_status(&cluster, "403");
    assert_eq!(docker.request("DELETE", "/services/shop_web", &Value::Null).unwrap().status, 200);
}

#[test]
fn an_update_ends_a_running_job_only_with_force() {
    let Some(cluster) = one_host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("service create -d --no-resolve-image --name job --mode replicated-job --stop-grace-period 0s {IMAGE} sleep 1000"))
        .unwrap();
    eventually("the job runs", || {
        let tasks = h1.tasks("job")?;
        ensure!(tasks.iter().any(|task| task.state == "Running"), "{tasks:?}");
        Ok(())
    });
    h1.line("service update -d --label-add team=data job").unwrap();
    assert_refused(h1.line("service update -d --env-add STEP=2 job"), "job `job` is running");
    h1.line("service update -d --force --env-add STEP=2 job").unwrap();
}
