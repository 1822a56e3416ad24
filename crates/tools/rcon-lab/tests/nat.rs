//! Routers with NAT on the real kernel.

use std::fs::File;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use rcon_lab::{HostStatus, Nat, Site};

use crate::support::{TestLab, machine_can, soon};

/// h1 on the fabric, and one more host at each of these sites.
fn lab_with(sites: &[Site]) -> TestLab {
    TestLab::with_each(sites.len() + 1, |number, host| host.site = number.checked_sub(2).map(|position| sites[position]))
}

fn status(test: &TestLab, host: &str) -> HostStatus {
    test.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap()
}

fn socket(test: &TestLab, host: &str, port: u16) -> UdpSocket {
    let namespace = File::open(status(test, host).netns.unwrap()).unwrap();
    let bind = move || {
        setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
        UdpSocket::bind(("0.0.0.0", port)).unwrap()
    };
    let socket = std::thread::spawn(bind).join().unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    socket
}

/// The source address with which a datagram from `client` reaches `server` on h1.
fn seen_as(client: &UdpSocket, server: &UdpSocket) -> SocketAddr {
    client.send_to(b"?", ("10.99.0.11", server.local_addr().unwrap().port())).unwrap();
    server.recv_from(&mut [0]).unwrap().1
}

#[test]
fn each_kind_of_router_maps_ports_in_its_own_way() {
    if !machine_can() {
        return;
    }
    let sites: Vec<Site> = (1..).zip(Nat::ALL).map(|(number, nat)| Site::new(number, nat)).collect();
    let test = lab_with(&sites);
    let servers = [7001, 7002, 7003].map(|port| socket(&test, "h1", port));
    for site in sites {
        let host = format!("h{}", site.number + 1);
        let client = socket(&test, &host, 5000);
        if site.nat == Nat::UdpBlocked {
            // The next site's datagram would be mistaken for this one if it arrived.
            client.send_to(b"?", "10.99.0.11:7001").unwrap();
            soon("other protocols pass", || test.reaches(&host, "10.99.0.11"));
            continue;
        }
        let seen = servers.each_ref().map(|server| seen_as(&client, server));
        let public = status(&test, &host).public_address.unwrap();
        assert!(seen.iter().all(|source| source.ip() == public), "{site:?}: {seen:?}");
        let keeps_port = seen.iter().all(|source| source.port() == 5000);
        assert_eq!(keeps_port, !matches!(site.nat, Nat::Random | Nat::FullyRandom), "{site:?}: {seen:?}");
        servers[0].send_to(b"!", seen[0]).unwrap();
        client.recv(&mut [0]).unwrap();
    }
}

#[test]
fn a_site_is_private_survives_a_reboot_and_can_change_its_public_address() {
    if !machine_can() {
        return;
    }
    let (home, office) = (Site::new(1, Nat::Masquerade), Site { number: 2, nat: Nat::MasqueradeOpen, subnet: 1 });
    let test = lab_with(&[home, home, office]);
    assert_eq!(["h2", "h3", "h4"].map(|host| status(&test, host).address.to_string()), ["192.168.1.2", "192.168.1.3", "192.168.1.2"]);
    soon("a LAN is one segment", || test.reaches("h2", "192.168.1.3") && test.reaches("r1", "192.168.1.3"));
    assert!(!test.reaches("h1", "192.168.1.3") && !test.reaches("h4", "192.168.1.3") && !test.reaches("h4", "203.0.113.10"));

    soon("a router without an input filter answers", || test.reaches("h2", "203.0.113.20"));
    assert!(
        test.output("h2", "ping -c 1 -W 20 -t 2 203.0.113.20").stdout.windows(8).any(|word| word == b"exceeded"),
        "no hop between them"
    );
    test.lab.isolate_sites().unwrap();
    assert!(!test.reaches("h2", "203.0.113.20"));
    test.lab.heal().unwrap();
    test.lab.off("h2").unwrap();
    test.lab.on("h2").unwrap();
    soon("the host is back", || test.reaches("h2", "203.0.113.20"));

    let (client, server) = (socket(&test, "h2", 5000), socket(&test, "h1", 7000));
    assert_eq!(seen_as(&client, &server).to_string(), "203.0.113.10:5000");
    let new = test.lab.change_public_address(1).unwrap();
    assert_eq!(status(&test, "h3").public_address, Some(new));
    soon("the old mapping is gone", || seen_as(&client, &server).ip() == new);
}

#[test]
fn a_capture_on_a_host_has_its_loopback() {
    if !machine_can() {
        return;
    }
    let test = TestLab::up(1);
    let (capture, socket) = (test.lab.capture_on("h1").unwrap(), socket(&test, "h1", 7000));
    socket.send_to(b"on the loopback", "127.0.0.1:7000").unwrap();
    socket.recv(&mut [0]).unwrap();
    assert_eq!(capture.stop().unwrap().find(b"on the loopback").unwrap().port, "lo");
}
