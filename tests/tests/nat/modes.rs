//! Traffic between all kinds of routers.

use rcon_lab::Nat;
use rcon_tests::machine_can;

use super::{cluster_behind, start_container, wait_until_reachable};

#[test]
fn a_node_behind_nat_and_a_public_node_reach_each_other() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_behind(&[Nat::FullyRandom]);
    for host in ["h1", "h2"] {
        start_container(&cluster, host);
    }
    wait_until_reachable(&cluster, "h1", "h2");
    wait_until_reachable(&cluster, "h2", "h1");
}
