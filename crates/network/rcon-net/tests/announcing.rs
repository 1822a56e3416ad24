//! Containers that ask for an address before it is there learn of it when it comes, not when they ask again.
#![allow(missing_docs)]

use std::{
    net::{IpAddr, SocketAddr, UdpSocket},
    path::{Path, PathBuf},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use crate::support::{
    DEADLINE, Lab, World, addresses, eventually,
    frames::{self, Tap},
    inside, lab, network, run, would_block,
};
use rcon_packet::announce::announcement;

const PORT: u16 = 7000;
/// Between questions of a container that waits for an answer.
const INTERVAL: Duration = Duration::from_millis(100);

/// Asks `address` every 100 ms until it answers; when that was.
fn asks(namespace: &Path, address: IpAddr) -> JoinHandle<Option<Instant>> {
    let anywhere: IpAddr = if address.is_ipv4() { [0; 4].into() } else { [0; 16].into() };
    let socket = inside(namespace, || UdpSocket::bind((anywhere, 0))).unwrap();
    socket.set_read_timeout(Some(INTERVAL)).unwrap();
    thread::spawn(move || {
        let deadline = Instant::now() + 3 * DEADLINE;
        while Instant::now() < deadline {
            // While nobody is there, the kernel says so now and then instead.
            let _ = socket.send_to(b"there?", SocketAddr::new(address, PORT));
            if socket.recv(&mut [0; 16]).is_ok_and(|length| length > 0) {
                return Some(Instant::now());
            }
        }
        None
    })
}

/// Answers everybody, from now on: also before its container has an interface.
fn answers(namespace: &Path) {
    let socket = inside(namespace, || UdpSocket::bind("[::]:7000")).unwrap();
    socket.set_read_timeout(Some(INTERVAL)).unwrap();
    thread::spawn(move || {
        let deadline = Instant::now() + 3 * DEADLINE;
        while Instant::now() < deadline {
            match socket.recv_from(&mut [0; 16]) {
                Ok((_, from)) => drop(socket.send_to(b"yes", from)),
                Err(error) if would_block(&error) => {}
                Err(_) => return,
            }
        }
    });
}

/// Makes the container's kernel ask only once a minute: what it learns sooner, it was told.
fn asks_seldom(container: &Path) {
    run(container, "sysctl -qw net.ipv4.neigh.eth0.retrans_time_ms=60000 net.ipv6.neigh.eth0.retrans_time_ms=60000");
}

/// A world in which container 12 on host 1 has asked for the addresses of container `number` in vain.
struct Waiting {
    lab: Lab,
    world: World,
    listener: PathBuf,
    wanted: Vec<IpAddr>,
    questions: Vec<JoinHandle<Option<Instant>>>,
}

fn waiting_for(number: u8, encrypted: bool) -> Option<Waiting> {
    let lab = lab(2)?;
    let world = World::default().network(network(1, encrypted)).place(1, 0, 12);
    lab.settle(&world);
    let listener = lab.container(1, 12);
    asks_seldom(&listener);
    let wanted = addresses(&world.networks[0], number).0;
    let questions = wanted.iter().map(|address| asks(&listener, *address)).collect();
    for address in &wanted {
        eventually("the question", || run(&listener, &format!("ip neigh show to {address} nud incomplete")).contains("INCOMPLETE"));
    }
    Some(Waiting { lab, world, listener, wanted, questions })
}

/// The announcements that container 12 is to get of container `number`.
fn expected(world: &World, number: u8) -> Vec<Vec<u8>> {
    let (wanted, mac) = addresses(&world.networks[0], number);
    let listener = addresses(&world.networks[0], 12).1;
    wanted.iter().map(|address| announcement(listener, *address, mac)).collect()
}

fn is_announcement(frame: &[u8]) -> bool {
    let arp_reply = frame[12..14] == [8, 6] && frame[21] == 2;
    arp_reply || frame[12..14] == [0x86, 0xdd] && frame[20] == 58 && frame[54] == 136
}

/// Container `number` comes to `host`: both families answer at once, and nobody else hears of it.
fn comes(number: u8, host: usize) {
    let Some(Waiting { lab, world, listener, wanted, questions }) = waiting_for(number, false) else { return };
    answers(&lab.container(host, number));
    let heard = Tap::open(&listener, "eth0");
    let tunnel_port = Tap::open(&lab.overlay(1), "rcx4097");
    let fabric = [Tap::open(&lab.fabric(), "port1"), Tap::open(&lab.fabric(), "port2")];
    let world = world.place(host, 0, number);
    assert!(lab.settle(&world).iter().all(|report| report.applied && report.problems.is_empty()));
    let applied = Instant::now();
    for (address, question) in wanted.iter().zip(questions) {
        let answered = question.join().unwrap().unwrap_or_else(|| panic!("{address} did not answer"));
        eprintln!("{address} answered {:?} after the pass", answered.saturating_duration_since(applied));
        assert!(answered < applied + DEADLINE, "{address} answered only when it was asked for again");
    }
    let heard = heard.so_far();
    for frame in expected(&world, number) {
        assert_eq!(heard.iter().filter(|one| **one == frame).count(), 1, "announced once, and to this container alone");
    }
    let crossing: Vec<Vec<u8>> = fabric.iter().flat_map(Tap::so_far).filter_map(|frame| Some(frames::inner(&frame)?.1.to_vec())).collect();
    assert!(host == 1 || !crossing.is_empty(), "the capture saw the traffic itself");
    for frame in crossing.into_iter().chain(tunnel_port.so_far()) {
        assert!(!is_announcement(&frame), "an announcement left its port: {frame:02x?}");
    }
    assert_eq!(lab.wait(lab.net(1).resync()).unwrap().steps, 0);
}

#[test]
fn a_container_that_waits_for_one_of_another_host_is_told_when_it_comes() {
    comes(11, 0);
}

#[test]
fn a_container_that_waits_for_one_of_its_own_host_is_told_when_it_comes() {
    comes(13, 1);
}

#[test]
fn what_comes_to_an_encrypted_network_is_announced_once_the_tunnel_knows_of_it() {
    let Some(Waiting { lab, world, listener, wanted, .. }) = waiting_for(11, true) else { return };
    let world = world.place(0, 0, 11);
    let heard = Tap::open(&listener, "eth0");
    lab.settle(&world);
    assert!(!heard.so_far().iter().any(|frame| is_announcement(frame)), "the tunnel would drop what is sent now");
    lab.wait(lab.net(1).announce_encrypted()).unwrap();
    for address in wanted {
        eventually("being told", || run(&listener, &format!("ip neigh show to {address}")).contains("lladdr"));
    }
    assert_eq!(heard.so_far().iter().filter(|frame| is_announcement(frame)).count(), expected(&world, 11).len());
    lab.wait(lab.net(1).announce_encrypted()).unwrap();
    assert!(!heard.so_far().iter().any(|frame| is_announcement(frame)), "once is enough");
}
