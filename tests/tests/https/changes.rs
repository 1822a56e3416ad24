//! Planned changes under load on connections that stay open. No request may fail.

use anyhow::ensure;
use rcon_lab::Load;
use rcon_tests::{Cluster, Programs, eventually, machine_can};

use super::{SHOP, SHOP_URL, Setup};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// Requires the page of that image through every host.
#[track_caller]
fn assert_version(setup: &Setup, tag: &str) {
    for host in HOSTS {
        let page = setup.page(host, SHOP_URL).unwrap();
        assert!(page.starts_with(tag), "{host} serves `{page}`");
    }
}

#[test]
fn no_request_fails_through_an_upgrade_an_update_rollbacks_a_drain_and_a_renewal() {
    if Load::check_installed().inspect_err(|error| eprintln!("SKIPPED: {error}")).is_err() {
        return;
    }
    let Some(programs) = machine_can().then(Programs::tested) else { return };
    let Some(setup) = Setup::start(|| Cluster::one_manager_with(vec![programs.host(); 3])) else { return };
    let h1 = setup.cluster.rconctl("h1");
    setup.point(SHOP, &["h1"]);
    setup.enable_acme();
    setup.import_nginx();
    // Two tasks on three nodes: one proxy has no local task.
    setup.create_web(2, "--update-monitor 500ms --rollback-monitor 500ms --update-failure-action rollback --restart-delay 200ms");
    setup.wait_for_page(&HOSTS, SHOP_URL);
    let load = Load::start_https(&setup.cluster.lab, SHOP, &setup.addresses(&HOSTS)).unwrap();

    // First, so that the connections which the old proxies still hold must follow the changes below. h3 keeps its proxy.
    for host in ["h1", "h2"] {
        setup.upgrade(&programs, host);
    }

    h1.line("service update -q --no-resolve-image --image nginx:next web").unwrap();
    assert_version(&setup, "next");
    h1.line("service rollback -q web").unwrap();
    assert_version(&setup, "latest");
    h1.fail(&["service", "update", "-q", "--no-resolve-image", "--args", "nginx -c /missing.conf", "web"]).unwrap();
    assert_eq!(h1.update_state("web").unwrap(), "rollback_completed");

    let drained = h1.wait_for_tasks("web", 2).remove(0).node;
    h1.line(&format!("node update --availability drain --wait {drained}")).unwrap();
    eventually("the task has moved", || {
        let tasks = h1.running_tasks("web")?;
        ensure!(tasks.len() == 2 && tasks.iter().all(|task| task.node != drained), "{tasks:#?}");
        Ok(())
    });

    setup.renew(SHOP, &HOSTS);
    assert_version(&setup, "latest");

    let report = load.stop().unwrap();
    assert!(report.failed == 0 && report.succeeded > 0, "{report:#?}");
    assert_eq!(setup.pebble.orders(), 2, "{}", setup.pebble.log());
}
