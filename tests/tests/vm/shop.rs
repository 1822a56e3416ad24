//! The example application as users have it: the package under systemd, cgroup v2 and the kernel's WireGuard.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::ensure;
use rcon_lab::{Binaries, Daemon, HostOptions, Machine, VirtualMachine, debian};
use rcon_tests::{Cluster, eventually_within};

use super::{PATIENCE, turn};
use crate::shop::{EXAMPLE, Images};

/// A manager and a worker, which run all tasks.
const MACHINES: [&str; 2] = ["h1", "h2"];
/// Emulated machines unpack images and start PostgreSQL in minutes.
const DEPLOY: Duration = Duration::from_secs(900);

#[test]
#[ignore = "boots two virtual machines in software; `./dev test --only vm` runs it"]
fn the_shop_keeps_its_orders_and_takes_new_ones_through_a_reboot_of_each_host() {
    let Some(_turn) = turn() else { return };
    let Some(images) = Images::find() else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = debian::package(&Binaries::find().unwrap(), env!("CARGO_PKG_VERSION"), directory.path()).unwrap();
    let (daemon, machine) = (Daemon::Package { file, settings: String::new() }, Machine::Virtual(VirtualMachine::default()));
    let packaged = HostOptions { daemon, machine, ..HostOptions::default() };
    // h3 is not emulated. It runs no task, and stands in for a registry and a build server.
    let cluster = Cluster::one_manager_with(vec![packaged.clone(), packaged, HostOptions::default()]);
    cluster.rconctl("h1").line("node update --availability pause h3").unwrap();
    images.import(&cluster, "h3");

    let shop = cluster.lab.directory().join("shop");
    assert!(Command::new("cp").arg("-rT").arg(EXAMPLE).arg(&shop).status().unwrap().success());
    fs::write(shop.join("db_password"), "a password").unwrap();
    slow_down_health_checks(&shop.join("compose.yaml"));
    let deploy = format!("cd {} && rconctl stack deploy --build-node h3 --detach -c compose.yaml shop", shop.display());
    cluster.lab.run_within("h1", &["sh", "-c", &deploy], DEPLOY).unwrap().success().unwrap();
    let mut orders = Vec::new();
    order(&cluster, "h2", "tea", &mut orders);
    for host in MACHINES {
        let ctl = cluster.rconctl(host);
        assert_eq!(ctl.line("info --format {{.CgroupVersion}}").unwrap(), "2");
        assert!(!ctl.line("ps --quiet").unwrap().is_empty(), "{host} runs no task");
    }
    assert_eq!(cluster.rconctl("h1").object(&["network", "inspect", "shop_front"]).unwrap()["Host"]["Backend"], "wireguard-kernel");

    for (host, item) in MACHINES.into_iter().zip(["coffee", "cocoa"]) {
        reboot(&cluster, host);
        order(&cluster, host, item, &mut orders);
    }
}

/// A probe every second would take most of an emulated processor, and PostgreSQL would be stopped as unhealthy during `initdb`.
fn slow_down_health_checks(file: &Path) {
    let (text, usual) = (fs::read_to_string(file).unwrap(), "interval: 10s\n  start_period: 2m\n  start_interval: 1s");
    assert!(text.contains(usual), "the example has other health checks");
    fs::write(file, text.replace(usual, "interval: 1m\n  start_period: 15m\n  start_interval: 10s")).unwrap();
}

/// Orders through the routing mesh of `host`, and waits until the database has all orders. The worker logs in there with the secret.
fn order(cluster: &Cluster, host: &str, item: &'static str, orders: &mut Vec<&'static str>) {
    for entry in MACHINES {
        eventually_within(DEPLOY, &format!("{entry} serves the shop"), || {
            let page = cluster.page(entry)?;
            ensure!(page.starts_with("Welcome to the shop"), "{page}");
            Ok(())
        });
    }
    let url = format!("{}orders/{item}", cluster.url(host));
    eventually_within(PATIENCE, &format!("the shop takes an order of {item}"), || {
        Ok(cluster.lab.run("fabric", &["curl", "-fsS", "--noproxy", "*", "--max-time", "30", "-X", "POST", &url])?.success()?)
    });
    orders.push(item);
    orders.sort_unstable();
    eventually_within(DEPLOY, &format!("the database has {orders:?}"), || {
        let query = "service exec shop_db.1 psql -U shop -Atc 'SELECT DISTINCT item FROM orders ORDER BY item'";
        let items = cluster.rconctl("h1").line(query)?;
        ensure!(items.lines().eq(orders.iter().copied()), "{items}");
        Ok(())
    });
}

/// Has systemd shut a host down, and boots it again.
fn reboot(cluster: &Cluster, host: &str) {
    cluster.lab.run(host, &["systemctl", "--no-block", "halt"]).unwrap().success().unwrap();
    let console = cluster.lab.directory().join(host).join("console.log");
    eventually_within(DEPLOY, &format!("{host} has halted"), || {
        ensure!(String::from_utf8_lossy(&fs::read(&console)?).contains("System halted"));
        Ok(())
    });
    cluster.lab.off(host).unwrap();
    cluster.lab.on(host).unwrap();
}
