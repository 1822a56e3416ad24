//! A deploy lets a scheduled run finish, and starts a new task first only beside one that listens.

use std::{fs, path::Path};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// Deploys `shop` with these services.
fn deploy(cluster: &Cluster, flags: &str, services: &str) -> anyhow::Result<String> {
    let file = cluster.lab.directory().join("compose.yaml");
    fs::write(&file, format!("services:\n{services}"))?;
    cluster.rconctl("h1").line(&format!("stack deploy {flags} -c {} shop", file.display()))
}

/// A job that notes the start and the end of each run, which lasts until the file `go` exists.
fn billing(out: &Path, version: u32, replicas: u32, schedule: &str) -> String {
    let out = out.display();
    format!(
        "  billing:
    image: {IMAGE}
    stop_grace_period: 0s
    command: [sh, -c, 'echo start{version} >>/out/log; until [ -e /out/go ]; do sleep 0.1; done; echo end{version} >>/out/log']
    volumes: ['{out}:/out']
    deploy: {{mode: replicated-job, replicas: {replicas}, x-rcon: {{{schedule}}}}}
"
    )
}

#[test]
fn a_scheduled_run_finishes_once_with_the_specification_that_it_began_with() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let (h1, out) = (cluster.rconctl("h1"), cluster.lab.directory().join("out"));
    fs::create_dir(&out).unwrap();
    let wait_for_log = |expected: &str| {
        eventually(&format!("the job has noted {expected:?}"), || {
            let log = fs::read_to_string(out.join("log"))?;
            ensure!(log == expected, "{log:?}");
            Ok(())
        });
    };
    // The run of a job that gets a schedule becomes a scheduled one, which saves the wait for a full minute.
    deploy(&cluster, "--detach", &billing(&out, 1, 1, "")).unwrap();
    wait_for_log("start1\n");
    h1.line("service update -d --schedule @yearly shop_billing").unwrap();

    deploy(&cluster, "", &billing(&out, 2, 2, "schedule: '0 0 29 2 *'")).unwrap();
    fs::write(out.join("go"), "").unwrap();
    wait_for_log("start1\nend1\n");
    assert_eq!(h1.tasks("shop_billing").unwrap().len(), 1);
}

/// A published server that listens after a second, and a worker on the same network.
fn web_and_worker(version: &str) -> String {
    format!(
        "  web:
    image: {IMAGE}
    stop_grace_period: 0s
    command: [sh, -c, '[ {version} != broken ] || exit 1; sleep 1; mkdir /site; echo {version} >/site/index.html; exec httpd -f -p 80 -h /site']
    ports: ['8080:80']
    deploy: {{update_config: {{monitor: 100ms, failure_action: pause}}}}
  worker:
    image: {IMAGE}
    stop_grace_period: 0s
    command: [sleep, '1000']
    environment: {{VERSION: {version}}}
    deploy: {{update_config: {{monitor: 100ms}}, rollback_config: {{monitor: 100ms}}}}
"
    )
}

#[test]
fn a_server_that_names_no_order_keeps_serving_through_a_good_and_a_bad_update() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    deploy(&cluster, "", &web_and_worker("one")).unwrap();
    eventually("the port is published", || cluster.page("h1"));
    let order = |service: &str| h1.object(&["service", "inspect", service]).unwrap()["Spec"]["UpdateConfig"]["Order"].take();
    assert_eq!([order("shop_web"), order("shop_worker")], ["start-first", "stop-first"]);

    deploy(&cluster, "--detach", &web_and_worker("two")).unwrap();
    eventually("the new version answers", || {
        let page = cluster.page("h1").unwrap();
        ensure!(page.trim() == "two", "{page}");
        Ok(())
    });

    deploy(&cluster, "", &web_and_worker("broken")).unwrap_err();
    assert_eq!(cluster.page("h1").unwrap().trim(), "two");
}
