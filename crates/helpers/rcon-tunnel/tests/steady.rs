//! What the tunnel takes of a host when it has much to do.

#![allow(unsafe_code)]

mod lab;

use std::{
    alloc::{GlobalAlloc, Layout, System},
    io::{Read, Write},
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Duration,
};

use boringtun::{
    noise::{Tunn, TunnResult},
    x25519::{PublicKey, StaticSecret},
};
use lab::{Host, Lab, MTU, PORT, beside, eventually, node, noise, transfer, underlay};
use rcon_packet::control::{self, DropReason, Network, Station};
use rcon_types::{MacAddr, Mtu, Revision, Vni};

/// What a tunnel with a hundred peers may take of a host's memory, in KiB.
const MOST_KIB: u64 = 40 << 10;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);

struct Counting;

// SAFETY: the system's allocator does the work.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        // SAFETY: what holds for this call holds for that one.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: what holds for this call holds for that one.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Like [`lab::possible`], but a tunnel process also serves its allocation count.
fn possible(programs: &[&str]) -> bool {
    if let Ok(directory) = std::env::var(lab::CHILD) {
        let socket = counter(Path::new(&directory));
        // A predecessor's.
        let _ = std::fs::remove_file(&socket);
        let listener = UnixListener::bind(socket).unwrap();
        thread::spawn(move || {
            while let Ok((mut stream, _)) = listener.accept() {
                let _ = stream.write_all(&ALLOCATIONS.load(Ordering::Relaxed).to_be_bytes());
            }
        });
    }
    lab::possible(programs)
}

/// Where a tunnel's process tells how often it has allocated memory.
fn counter(directory: &Path) -> std::path::PathBuf {
    directory.join("allocations.sock")
}

fn allocations(host: &Host) -> u64 {
    let mut count = [0; 8];
    UnixStream::connect(counter(host.directory.path())).unwrap().read_exact(&mut count).unwrap();
    u64::from_be_bytes(count)
}

fn resident_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

#[test]
fn packets_cost_no_memory_of_their_own() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let [a, b] = &lab.hosts[..] else { unreachable!() };
    let bytes = noise(1, 32 << 20);
    let both_ways = || {
        transfer(&a.container, &b.container, "10.0.0.2".parse().unwrap(), &bytes);
        transfer(&b.container, &a.container, "10.0.0.1".parse().unwrap(), &bytes);
        assert!(a.container.process("ping").args(["-qc1000", "-i0.001", "10.0.0.2"]).output().unwrap().status.success());
    };
    // Buffers grow to their size once.
    both_ways();
    let before = [allocations(a), allocations(b)];
    both_ways();
    for (host, before) in [a, b].into_iter().zip(before) {
        // 64 MiB are some 50,000 packets; a keepalive, or a new handshake, may fall into the time.
        let made = allocations(host) - before;
        assert!(made < 200, "{made} allocations");
    }
}

#[test]
fn a_hundred_peers_and_twenty_networks_fit_into_40_megabytes() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    for (at, host) in lab.hosts.iter().enumerate() {
        let mut tables = lab.tables(at);
        tables.revision = Revision(2);
        for number in 10..109_u8 {
            // No host's: their bytes are all the same.
            let secret = StaticSecret::from(std::array::from_fn(|at| if at == 1 { number } else { 0 }));
            tables.peers.push(control::Peer {
                node: node(number),
                public_key: control::PublicKey(PublicKey::from(&secret).to_bytes()),
                endpoint: Some((underlay(number), PORT).into()),
                vtep: lab::vtep(number),
            });
        }
        for number in 1..20_u32 {
            let stations = (10..109).map(|peer| Station { mac: MacAddr([2, 0x42, 10, number as u8, 0, peer]), node: node(peer) });
            tables.networks.push(Network {
                vni: Vni::new(5000 + number).unwrap(),
                tap: format!("tap{number}"),
                mtu: Mtu(MTU),
                stations: stations.collect(),
                replicate_to: (10..109).map(node).collect(),
            });
        }
        host.apply(tables);
    }
    let bytes = noise(2, 64 << 20);
    transfer(&lab.hosts[0].container, &lab.hosts[1].container, "10.0.0.2".parse().unwrap(), &bytes);
    for host in &lab.hosts {
        let resident = resident_kib(host.status().unwrap().pid);
        eprintln!("{resident} KiB resident");
        assert!(resident < MOST_KIB, "{resident} KiB");
    }
}

#[test]
fn a_flood_of_handshakes_keeps_no_member_out() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::with_tunnels(2);
    // A stranger who knows the tunnel's public key: each of these costs the tunnel a key exchange, unless it defends itself.
    let target = SocketAddr::from((underlay(1), PORT));
    let key = PublicKey::from(lab.hosts[0].public_key.0);
    let initiations: Vec<Vec<u8>> = (1..50_u8)
        .map(|number| {
            let mut stranger = Tunn::new(StaticSecret::from([number; 32]), key, None, None, number.into(), None);
            let mut out = [0; 256];
            let TunnResult::WriteToNetwork(message) = stranger.format_handshake_initiation(&mut out, false) else { panic!() };
            message.to_vec()
        })
        .collect();
    lab.fabric.ip("addr add 10.9.0.200/24 dev fabric");
    let socket = lab.fabric.inside(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap());
    let flood = || {
        for initiation in &initiations {
            let _ = socket.send_to(initiation, target);
        }
        // Some 10,000 a second, a hundred times what is answered without a proof.
        thread::park_timeout(Duration::from_millis(5));
    };
    beside(flood, || {
        eventually("the flood is refused", || {
            let refused = lab.hosts[0].status()?.drops.get(&DropReason::HandshakeRefused).copied();
            refused.filter(|count| *count > 50)
        });
        assert!(lab.hosts[0].container.is_answered_by("10.0.0.2"), "who has a session does not notice");
        lab.hosts[1].kill();
        lab.hosts[1].start();
        eventually("a member that starts again comes in", || lab.hosts[1].container.pings("10.0.0.1").then_some(()));
    });
}
