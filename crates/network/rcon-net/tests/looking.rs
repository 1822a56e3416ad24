//! What is told of a host's networks: how the kernel differs from what it should be, and what went through.
#![allow(missing_docs)]

use std::net::{IpAddr, UdpSocket};

use crate::support::{DEADLINE, Lab, SILENCE, World, addresses, container, eventually, inside, lab, network, run};

/// One container on each of two hosts of a plain network.
fn two(lab: &Lab) {
    let world = World::default().network(network(1, false)).place(0, 0, 11).place(1, 0, 12);
    for report in lab.settle(&world) {
        assert!(report.applied && report.problems.is_empty(), "{report:?}");
    }
}

#[test]
fn what_differs_from_the_state_is_told_before_it_is_mended() {
    let Some(lab) = lab(2) else { return };
    two(&lab);
    let differences = || lab.wait(lab.net(0).differences()).unwrap().iter().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(differences(), [""; 0]);
    // It is mended a fifth of a second later: who is slower than that tries again.
    eventually("the damage is told", || {
        let (mac, overlay) = (addresses(&network(1, false), 12).1, lab.net(0).overlay_namespace());
        let damage = format!("ip neigh del 10.10.1.12 dev rcb4097; bridge fdb del {mac} dev rcx4097 self dst 10.77.0.2; true");
        run(&overlay, &damage);
        let told = differences();
        told.iter().any(|step| step.contains(&format!("send {mac} from")))
            && told.iter().any(|step| step.contains("add neighbour 10.10.1.12"))
    });
    eventually("the damage is mended", || differences().is_empty());
}

#[test]
fn what_a_container_sends_is_counted_on_its_network_on_both_hosts() {
    let Some(lab) = lab(2) else { return };
    two(&lab);
    let id = lab.wait(lab.net(0).traffic()).unwrap().into_keys().next().unwrap();
    let traffic = |host| lab.wait(lab.net(host).traffic()).unwrap()[&id];
    let before = [0, 1].map(traffic);
    let ear = inside(&lab.container(1, 12), || UdpSocket::bind((addresses(&network(1, false), 12).0[0], 9000))).unwrap();
    ear.set_read_timeout(Some(DEADLINE)).unwrap();
    inside(&lab.container(0, 11), || {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        (0..50).try_for_each(|_| socket.send_to(&[0; 1000], ear.local_addr()?).map(drop))
    })
    .unwrap();
    // As many as a socket keeps.
    for _ in 0..50 {
        ear.recv(&mut [0; 1000]).unwrap();
    }
    let after = [0, 1].map(traffic);
    assert_eq!((after[0].count, after[1].count), (1, 1));
    let grown = [
        after[0].containers.tx_bytes - before[0].containers.tx_bytes,
        after[0].remote.tx_bytes - before[0].remote.tx_bytes,
        after[1].remote.rx_bytes - before[1].remote.rx_bytes,
        after[1].containers.rx_bytes - before[1].containers.rx_bytes,
    ];
    assert!(grown.iter().all(|bytes| (50_000..80_000).contains(bytes)), "{grown:?}");
    assert!(after[0].containers.rx_bytes - before[0].containers.rx_bytes < 10_000, "the sender has received nothing");
}

#[test]
fn containers_of_one_overlay_reach_nobody_on_another() {
    let Some(lab) = lab(2) else { return };
    // Both networks on both hosts; the second one also encrypted on the way.
    let world = World::default().network(network(1, false)).network(network(2, false));
    let world = world.place(0, 0, 11).place(1, 0, 12).place(0, 1, 21).place(1, 1, 22);
    for report in lab.settle(&world) {
        assert!(report.applied, "{report:?}");
    }
    let prober = lab.container(0, 11);
    // Its root may set routes as it likes.
    run(&prober, "ip route add 10.10.2.0/24 via 10.10.1.1; ip -6 route add fd10:2::/64 via fd10:1::1");
    for victim in [21, 22] {
        for address in addresses(&network(2, false), victim).0 {
            let host = usize::from(victim == 22);
            let ear = inside(&lab.container(host, victim), || UdpSocket::bind((address, 7000))).unwrap();
            let any: IpAddr = if address.is_ipv4() { [0; 4].into() } else { [0_u16; 8].into() };
            let calls = |from: &std::path::Path| {
                // An error is as good as silence.
                let _ = inside(from, || UdpSocket::bind((any, 0))?.send_to(b"over here", (address, 7000)));
            };
            let heard = |wait| {
                ear.set_read_timeout(Some(wait)).unwrap();
                ear.recv(&mut [0; 100]).is_ok()
            };
            calls(&lab.container(1 - host, if host == 0 { 22 } else { 21 }));
            assert!(heard(DEADLINE), "whoever is on the network is heard at {address}");
            calls(&prober);
            assert!(!heard(SILENCE), "a container of another network got through to {address}");
        }
    }
}

#[test]
fn containers_that_come_and_go_cause_no_full_pass() {
    let Some(lab) = lab(1) else { return };
    let world = |containers: &[u8]| containers.iter().fold(World::default().network(network(1, false)), |world, at| world.place(0, 0, *at));
    lab.settle(&world(&[11]));
    eventually("the first network has settled", || lab.is_quiet(0));
    let before = lab.net(0).watch().borrow().full_passes;
    assert!(lab.settle(&world(&[11, 12]))[0].applied);
    // Its port goes before the next pass.
    lab.wait(lab.net(0).delete_container_namespace(container(12), false)).unwrap();
    eventually("the port is gone", || run(&lab.overlay(0), "ip -o link | grep -c rcp").trim() == "1");
    assert!(lab.settle(&world(&[11]))[0].applied);
    assert!(lab.is_quiet(0));
    assert_eq!(lab.net(0).watch().borrow().full_passes, before);
    assert_eq!(lab.wait(lab.net(0).differences()).unwrap(), []);
}
