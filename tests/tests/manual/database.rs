//! The guide to a database, its migrations and its standby.

use rcon_lab::Workload;
use rcon_tests::{Cluster, Standby, machine_can};

use super::{read, script};

pub const PAGE: &str = "docs/database.md";

#[test]
fn a_database_is_migrated_and_keeps_its_rows_through_a_drain_and_the_loss_of_its_host() {
    let Some(postgres) = Workload::Postgres.find_or_skip().filter(|_| machine_can() && Standby::is_supported()) else { return };
    let cluster = Cluster::one_manager(3);
    let h1 = cluster.rconctl("h1");
    h1.line("node update --availability pause h1").unwrap();
    for host in ["h2", "h3"] {
        postgres.import(&cluster.lab, host).unwrap();
        cluster.rconctl(host).line("tag postgres postgres:17-alpine").unwrap();
    }
    let page = read(PAGE).replace("size: 20G", "size: 256M");
    let (deploy, rest) = page.split_once("## Take its host").unwrap();
    let (failures, clean_up) = rest.split_once("If `h3` returns").unwrap();
    script::run(&cluster, deploy);
    // The scheduler may have chosen either worker.
    h1.line("volume move shop_orders h2").unwrap();
    h1.wait_for_standby("shop_orders", 0);
    script::run(&cluster, failures);
    cluster.lab.on("h3").unwrap();
    h1.wait_for_node("h3", "Ready");
    script::run(&cluster, clean_up);
    assert_eq!(h1.wait_for_standby("shop_orders", 0).node, "h3");
}
