//! Encryption in place with the kernel's WireGuard, where a VXLAN device is replaced by another of the same name.

use rcon_lab::{HostOptions, Machine, VirtualMachine};
use rcon_tests::Cluster;

use super::turn;
use crate::encryption::{assert_served_encrypted, start_plain_servers};

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn a_plain_overlay_is_encrypted_in_place_with_the_kernels_wireguard() {
    let Some(_turn) = turn() else { return };
    let machine = HostOptions { machine: Machine::Virtual(VirtualMachine::default()), ..HostOptions::default() };
    let cluster = Cluster::one_manager_with(vec![HostOptions::default(), machine]);
    start_plain_servers(&cluster, ["h1", "h2"]);
    cluster.rconctl("h1").line("network encrypt backend").unwrap();
    assert_served_encrypted(&cluster, ["h1", "h2"]);
    assert_served_encrypted(&cluster, ["h2", "h1"]);
    let h2 = cluster.rconctl("h2");
    assert_eq!(h2.object(&["network", "inspect", "backend"]).unwrap()["Host"]["Backend"], "wireguard-kernel");
    assert_eq!(h2.line("exec on-h2 cat /sys/class/net/eth0/mtu").unwrap(), "1370");
}
