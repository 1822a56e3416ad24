//! VIPs in the real kernel: who is reached through them, and what happens to clients when backends change.
#![allow(missing_docs)]

use std::{
    net::IpAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use rcon_net::Report;
use rcon_netplan::{Backend, Frontend, HostNetwork, OverlayNetwork, Pools};
use rcon_types::NetworkId;

use crate::support::{
    Lab, World, addresses, lab, network, run,
    servers::{Dial, answers, client_of, pending_tcp, serve, tcp, udp},
};

const VIP_V4: &str = "10.10.1.100:80";
const VIP_V6: &str = "[fd10:1::64]:80";

/// The client 10 and the backend `a` (11) on the first host, and the backends `b` (12) and `c` (13) on the second.
struct Service {
    lab: Lab,
    world: World,
    client: PathBuf,
}

impl Service {
    fn start(network: OverlayNetwork) -> Option<Self> {
        let lab = lab(2)?;
        let world = World::default().network(network).place(0, 0, 10).place(0, 0, 11).place(1, 0, 12).place(1, 0, 13);
        lab.settle(&world);
        for (host, number, name) in [(0, 11, "a"), (1, 12, "b"), (1, 13, "c")] {
            serve(&lab.container(host, number), name);
        }
        let service = Self { client: lab.container(0, 10), lab, world };
        service.balance(&[11, 12, 13]);
        Some(service)
    }

    fn desired(&self, backends: &[u8]) -> HostNetwork {
        let address = |number: u8, family: usize| -> IpAddr { addresses(&self.world.networks[0], number).0[family] };
        let pool = |family| backends.iter().map(|number| Backend::from(address(*number, family))).collect();
        let pools: Pools = [0, 1].map(|family| (Frontend::vip(address(100, family)), pool(family))).into();
        HostNetwork { vips: [(NetworkId::from_bytes([0; 16]), Arc::new(pools))].into(), ..self.world.seen_by(&self.lab, 0) }
    }

    fn balance(&self, backends: &[u8]) -> Report {
        let report = self.lab.apply(0, &self.desired(backends));
        assert!(report.applied && report.problems.is_empty(), "{report:?}");
        report
    }

    fn restart(&mut self) {
        self.lab.hosts[0].net = None;
        self.lab.hosts[0].start();
    }
}

#[test]
fn a_vip_spreads_clients_over_all_backends_and_keeps_their_address() {
    let Some(service) = Service::start(network(1, false)) else { return };
    let backend = service.lab.container(0, 11);
    for (namespace, vip, seen) in [
        (&service.client, VIP_V4, "10.10.1.10"),
        (&service.client, VIP_V6, "fd10:1::a"),
        (&backend, VIP_V4, "10.10.1.11"),
        (&backend, VIP_V6, "fd10:1::b"),
    ] {
        for dial in [tcp as Dial, udp] {
            assert_eq!(answers(namespace, dial, vip), format!("a<{seen} b<{seen} c<{seen}"));
        }
    }
    let listed = run(&service.client, "nft list ruleset");
    assert!(listed.contains("10.10.1.100 : goto pick_3") && listed.contains("numgen random mod 3 map @backends_v6"), "{listed}");
}

#[test]
fn a_vip_works_on_an_internal_network() {
    let Some(service) = Service::start(OverlayNetwork { internal: true, ..network(1, false) }) else { return };
    assert_eq!(answers(&service.client, tcp, VIP_V4), "a<10.10.1.10 b<10.10.1.10 c<10.10.1.10");
}

#[test]
fn a_vip_without_backends_refuses_at_once() {
    let Some(service) = Service::start(network(1, false)) else { return };
    service.balance(&[]);
    for vip in [VIP_V4, VIP_V6] {
        assert_eq!(answers(&service.client, tcp, vip), "ConnectionRefused");
        assert_eq!(answers(&service.client, udp, vip), "PermissionDenied");
    }
}

#[test]
fn a_withdrawn_backend_keeps_its_tcp_connections_and_loses_its_udp_flows() {
    let Some(service) = Service::start(network(1, false)) else { return };
    let [connections, flows] = [tcp as Dial, udp].map(|dial| [VIP_V4, VIP_V6].map(|vip| client_of(&service.client, dial, vip, "b")));
    let other_flow = client_of(&service.client, udp, VIP_V4, "c");
    assert_eq!(service.balance(&[11, 13]).steps, 2, "one transaction for each container");
    assert_eq!(answers(&service.client, tcp, VIP_V4), "a<10.10.1.10 c<10.10.1.10");
    assert_eq!(connections.each_ref().map(|connection| connection.ask()), ["b<10.10.1.10", "b<fd10:1::a"]);
    assert!(flows.iter().all(|flow| flow.ask().starts_with(['a', 'c'])));
    assert_eq!(other_flow.ask(), "c<10.10.1.10");
    assert!(!run(&service.client, "nft list ruleset").contains("pick_3"));
}

#[test]
fn a_handshake_with_a_dead_backend_moves_to_a_live_one() {
    let Some(service) = Service::start(network(1, false)) else { return };
    service.balance(&[12]);
    run(
        &service.lab.container(1, 12),
        "nft add table inet dead; nft 'add chain inet dead input { type filter hook input priority 0; policy drop; }'",
    );
    let client = pending_tcp(&service.client, VIP_V4);
    service.balance(&[13]);
    assert_eq!(client.ask(), "c<10.10.1.10");
}

#[test]
fn no_connection_fails_while_backends_change() {
    let Some(service) = Service::start(network(1, false)) else { return };
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for backends in [&[11, 12][..], &[13], &[11, 12, 13], &[12, 13]].iter().cycle().take(100) {
                service.balance(backends);
            }
            done.store(true, Ordering::Relaxed);
        });
        for _ in (0..100).take_while(|_| !done.load(Ordering::Relaxed)) {
            let found = answers(&service.client, tcp, VIP_V4);
            assert!(found.split(' ').all(|answer| answer.ends_with("<10.10.1.10")), "{found}");
        }
    });
}

#[test]
fn connections_and_the_record_of_udp_flows_survive_a_restart() {
    let Some(mut service) = Service::start(network(1, false)) else { return };
    let connection = client_of(&service.client, tcp, VIP_V6, "b");
    let flows = ["b", "c"].map(|name| client_of(&service.client, udp, VIP_V4, name));
    service.restart();
    service.balance(&[11, 13]);
    assert_eq!(connection.ask(), "b<fd10:1::a");
    assert!(flows[0].ask().starts_with(['a', 'c']));
    service.restart();
    service.balance(&[11, 13]);
    service.balance(&[11]);
    assert_eq!(flows[1].ask(), "a<10.10.1.10");
}

#[test]
fn a_table_that_the_container_has_flushed_is_restored() {
    let Some(service) = Service::start(network(1, false)) else { return };
    service.balance(&[11, 12]);
    let resync = || service.lab.wait(service.lab.net(0).resync()).unwrap().steps;
    resync();
    service.balance(&[11, 13]);
    assert_eq!(resync(), 0, "our own changes are no damage");
    run(&service.client, "nft flush ruleset");
    service.balance(&[12]);
    assert_eq!(answers(&service.client, tcp, VIP_V4), "b<10.10.1.10");
    run(&service.client, "nft flush ruleset");
    resync();
    assert_eq!(answers(&service.client, tcp, VIP_V4), "b<10.10.1.10");
}

#[test]
fn the_table_goes_with_the_last_vip_even_across_a_restart() {
    let Some(mut service) = Service::start(network(1, false)) else { return };
    service.restart();
    service.lab.apply(0, &service.world.seen_by(&service.lab, 0));
    assert_eq!(run(&service.client, "nft list tables").trim(), "table ip rcon");
}

#[test]
fn a_thousand_vips_and_a_thousand_backends_fit_into_one_transaction() {
    let Some(service) = Service::start(network(1, false)) else { return };
    let mut desired = service.desired(&[12]);
    let address = |group: u16, number: u16| IpAddr::from([0xfd10, 1, 0, 0, 0, 0, group, number]);
    let pools = Arc::make_mut(desired.vips.values_mut().next().unwrap());
    pools.extend((0..1000).map(|number| (Frontend::vip(address(1, number)), vec![address(0, 13).into()])));
    pools.insert(Frontend::vip(address(2, 0)), (0..1000).map(|number| address(3, number).into()).collect());
    assert!(service.lab.apply(0, &desired).applied);
    assert_eq!(answers(&service.client, tcp, "[fd10:1::1:3e7]:80"), "c<fd10:1::a");
}

#[test]
fn a_client_of_a_vip_remembers_a_half_closed_connection_for_an_hour() {
    let Some(service) = Service::start(network(1, false)) else { return };
    assert_eq!(run(&service.client, "sysctl -n net.netfilter.nf_conntrack_tcp_timeout_close_wait").trim(), "3600");
}
