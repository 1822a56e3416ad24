//! The guide to backups of the cluster: the shop returns after its only manager's disk is lost.

use anyhow::ensure;
use rcon_tests::{Laptop, eventually, eventually_within};

use super::{backups::cluster_with_shop, read, script};
use crate::cluster_backups::{replace_disk, wait_for_backup_of_now};

pub const PAGE: &str = "docs/cluster-backups.md";

#[test]
fn the_shop_runs_again_after_the_only_managers_disk_is_gone() {
    let Some(cluster) = cluster_with_shop() else { return };
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    ["h2", "h3"].into_iter().for_each(|host| laptop.start_server(host));
    let on_laptop = |line: &str| laptop.run(&format!("export RCON_HOST=ssh://root@10.99.0.11 no_proxy='*'; {line}"));
    let follow = |part: &str| script::run_with(&cluster, part, laptop.home(), |_, line| on_laptop(line));
    let order = |item: &str, total: u8| {
        eventually("the shop takes an order", || on_laptop(&format!("curl -fsS -X POST http://10.99.0.11:8080/orders/{item}")));
        eventually_within(script::DEADLINE, "the order is stored", || {
            let page = on_laptop("curl -fsS http://10.99.0.11:8080/")?;
            ensure!(page.contains(&format!("Orders so far: {total}")), "{page}");
            Ok(())
        });
    };
    let page = read(PAGE);
    let (turn_on, restore) = page.split_once("## The only manager's disk is gone").unwrap();

    // The only backup that anybody asks for predates the shop.
    follow(turn_on);
    script::shell(&cluster, "h1", "rconctl stack deploy --resolve-image never -c compose.yaml shop").unwrap();
    order("tea", 1);
    wait_for_backup_of_now(&cluster);
    replace_disk(&cluster, "h1");
    laptop.start_server("h1");
    follow(restore);

    // A new task needs the restored secret, and the claim on the volume.
    script::shell(&cluster, "h1", "rconctl service update --no-resolve-image --force shop_db").unwrap();
    order("milk", 2);
    assert_eq!(
        cluster.rconctl("h1").line("service exec shop_db.1 psql -U shop -Atc 'SELECT item FROM orders ORDER BY 1'").unwrap(),
        "milk\ntea"
    );
}
