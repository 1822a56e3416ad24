//! The kernel's WireGuard behind NAT.

use rcon_lab::{HostOptions, Machine, Nat, Site, VirtualMachine};
use rcon_tests::{IMAGE, eventually_within};

use super::{PATIENCE, turn};
use crate::nat::{NETWORK, cluster_of, start_container, traffic};

#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn the_kernels_wireguard_is_relayed_over_udp_and_tls_and_moves_to_a_direct_path_and_back() {
    let Some(_turn) = turn() else { return };
    let machine = HostOptions { machine: Machine::Virtual(VirtualMachine::default()), ..Site::new(1, Nat::Masquerade).host() };
    let others = [Site::new(2, Nat::Masquerade).host(), Site::new(3, Nat::FullyRandom).host(), Site::new(4, Nat::UdpBlocked).host()];
    let cluster = cluster_of([&[HostOptions::default(), machine][..], &others].concat());
    let h2 = cluster.rconctl("h2");
    for host in ["h3", "h4", "h5"] {
        start_container(&cluster, host);
    }
    eventually_within(PATIENCE, "a container runs in the virtual machine", || {
        h2.line("rm --force client")?;
        h2.line(&format!("run -d --name client --network {NETWORK} {IMAGE} sleep 100000"))
    });
    assert_eq!(h2.object(&["network", "inspect", NETWORK]).unwrap()["Host"]["Backend"], "wireguard-kernel");
    let reads = |host: &str, expected: &str| {
        eventually_within(PATIENCE, &format!("the virtual machine reads the page on {host} over the path `{expected}`"), || {
            h2.line(&format!("exec client timeout 20 wget -qO- http://on-{host}/"))?;
            let path = traffic::path(&cluster, "h2", host)?;
            anyhow::ensure!(path == expected, "{path}");
            Ok(())
        });
    };
    reads("h4", "relay h1 (udp)");
    // The last leg to h5 is TLS.
    reads("h5", "relay h1 (udp)");
    reads("h3", "direct");

    // It ends when its one connection breaks.
    h2.line(&format!("run -d --name reader --network {NETWORK} {IMAGE} wget -qO- http://on-h3/cgi-bin/ticks")).unwrap();
    let ticks = || h2.line("logs reader").unwrap().lines().count();
    let keeps_reading = || {
        let before = ticks();
        eventually_within(PATIENCE, "the stream goes on", || {
            anyhow::ensure!(ticks() > before);
            Ok(())
        });
    };
    keeps_reading();
    cluster.lab.isolate_sites().unwrap();
    reads("h3", "relay h1 (udp)");
    keeps_reading();
    cluster.lab.change_public_address(1).unwrap();
    reads("h4", "relay h1 (udp)");
    keeps_reading();
}
