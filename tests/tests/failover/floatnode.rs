//! A holder of the floating address that no manager can reach gives it up when it hears its successor.

use anyhow::ensure;
use rcon_tests::{Cluster, eventually, machine_can};

const ADDRESS: &str = "10.99.0.100";

/// Drops all IP packets of the host, and leaves ARP alone.
const CUT: &str = "add table inet cut; add chain inet cut arriving { type filter hook input priority -10; policy drop; }; \
                   add rule inet cut arriving iif lo accept; \
                   add chain inet cut leaving { type filter hook output priority -10; policy drop; }; \
                   add rule inet cut leaving oif lo accept";

#[test]
fn a_holder_that_is_cut_off_from_the_managers_yields_to_its_successor() {
    let Some(cluster) = machine_can().then(|| Cluster::up(3)) else { return };
    let run = |host: &str, words: &[&str]| cluster.lab.run(host, words).unwrap().success().unwrap();
    let sole_holder = |what: &str, former: &str| {
        eventually(what, || {
            let has = |host: &&str| run(host, &["ip", "-o", "-4", "addr", "show"]).contains(&format!(" {ADDRESS}/"));
            let holders: Vec<&'static str> = ["h1", "h2", "h3"].into_iter().filter(has).collect();
            ensure!(holders.len() == 1 && holders[0] != former, "{holders:?} have it");
            Ok(holders[0])
        })
    };
    cluster.rconctl("h1").run(&["swarm", "update", "--floating-address", ADDRESS]).unwrap();
    let first = sole_holder("one node has the address", "");

    run(first, &["nft", CUT]);
    let second = sole_holder("only its successor has the address", first);

    // The successor adds it again when something else deletes it.
    run(second, &["ip", "addr", "del", &format!("{ADDRESS}/32"), "dev", "eth0"]);
    run(first, &["nft", "delete table inet cut"]);
    cluster.wait_until_whole(3);
    assert_eq!(sole_holder("one node has the address again", first), second);
}
