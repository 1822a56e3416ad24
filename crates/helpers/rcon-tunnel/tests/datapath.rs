//! Containers on different hosts, joined by real tunnels, in namespaces.

use std::{
    io::{Read, Write},
    net::{IpAddr, Ipv4Addr, UdpSocket},
    process::Stdio,
    thread,
};

use crate::lab::{DEADLINE, Lab, MTU, eventually, node, noise, possible, run, station, transfer};
use nix::sys::socket::{setsockopt, sockopt};
use rcon_packet::control::{Command, DropReason, Endpoint, Network, Reply, Request, Station, VERSION};
use rcon_types::{FailureKind, Mtu, Revision, Vni};

#[test]
fn containers_exchange_whatever_they_like() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(3);
    let [a, b, c] = &lab.hosts[..] else { unreachable!() };
    for host in [b, c] {
        assert!(a.container.is_answered_by(&format!("fd00::{}", host.number)));
        assert!(host.container.is_answered_by("10.0.0.1"));
    }
    crate::lab::use_ecn(&lab);
    // Bulk in both directions at once, and over IPv6.
    let (there, back) = (noise(1, 40 << 20), noise(2, 40 << 20));
    thread::scope(|scope| {
        scope.spawn(|| transfer(&a.container, &b.container, "10.0.0.2".parse().unwrap(), &there));
        scope.spawn(|| transfer(&b.container, &a.container, "10.0.0.1".parse().unwrap(), &back));
    });
    transfer(&a.container, &c.container, "fd00::3".parse().unwrap(), &there);
    // Every size of datagram, fragments included.
    let far = b.container.inside(|| UdpSocket::bind("10.0.0.2:7000").unwrap());
    let near = a.container.inside(|| UdpSocket::bind("10.0.0.1:0").unwrap());
    far.set_read_timeout(Some(DEADLINE)).unwrap();
    for len in [0, 1, 17, 18, 19, 1000, 1341, 1342, 1343, 4000, 60_000] {
        let sent = noise(len as u64, len);
        near.send_to(&sent, "10.0.0.2:7000").unwrap();
        let mut received = vec![0; 65_536];
        let (len, _) = far.recv_from(&mut received).unwrap();
        assert!(received[..len] == sent, "{len}");
    }
    // Broadcast reaches all.
    let listeners = [b, c].map(|host| host.container.inside(|| UdpSocket::bind("0.0.0.0:7001").unwrap()));
    let shout = a.container.inside(|| UdpSocket::bind("10.0.0.1:0").unwrap());
    shout.set_broadcast(true).unwrap();
    shout.send_to(b"all", "10.0.0.255:7001").unwrap();
    for listener in &listeners {
        listener.set_read_timeout(Some(DEADLINE)).unwrap();
        assert_eq!(listener.recv_from(&mut [0; 9]).unwrap().0, 3);
    }
    let status = a.status().unwrap();
    assert!(status.peers.iter().all(|peer| peer.connected && peer.last_handshake_unix_ms > 0 && peer.rx_bytes > 0));
    assert_eq!(status.peers.iter().map(|p| p.drops.values().sum::<u64>()).sum::<u64>(), 0, "{status:?}");
}

#[test]
fn wg_show_knows_the_tunnel() {
    if !possible(&["wg"]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let socket = lab.hosts[0].directory.path().join("wg.sock");
    let ask = |question: &[u8]| {
        let mut stream = std::os::unix::net::UnixStream::connect(&socket).unwrap();
        stream.write_all(question).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    };
    assert!(ask(b"set=1\nreplace_peers=true\n\n").starts_with("errno=1\n"));
    assert!(ask(b"get=1\n\n").contains("allowed_ip=100.96.0.2/32\n"));
    // `wg` looks in one directory only, so it gets one of its own in a mount namespace.
    let show = format!(
        "mount --no-mtab -t tmpfs none /run && mkdir /run/wireguard && ln -s {} /run/wireguard/rcon.sock && wg show rcon",
        socket.display()
    );
    let shown = run("unshare", &["-m", "sh", "-c", &show]);
    for part in ["public key:", "listening port: 51820", "endpoint: 10.9.0.2:51820", "allowed ips: 100.96.0.2/32", "latest handshake:"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
}

#[test]
fn a_killed_tunnel_comes_back_by_itself() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::with_tunnels(2);
    lab.hosts[0].kill();
    assert!(!lab.hosts[0].container.pings("10.0.0.2"));
    lab.hosts[0].start();
    // Both ends without anybody: the one that was killed calls, and the other one takes the new session.
    eventually("containers reach each other again", || lab.hosts[0].container.pings("10.0.0.2").then_some(()));
    assert_eq!(lab.hosts[0].status().unwrap().revision, Revision(1));
    transfer(&lab.hosts[1].container, &lab.hosts[0].container, "10.0.0.1".parse().unwrap(), &noise(5, 4 << 20));
}

#[test]
fn a_tunnel_is_replaced_under_a_running_stream() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::with_tunnels(2);
    let listener = lab.hosts[1].container.inside(|| std::net::TcpListener::bind("10.0.0.2:9000").unwrap());
    let mut near = lab.hosts[0].container.inside(|| std::net::TcpStream::connect("10.0.0.2:9000").unwrap());
    let (mut far, _) = listener.accept().unwrap();
    far.set_read_timeout(Some(DEADLINE)).unwrap();
    let mut echo = |text: &[u8]| {
        near.write_all(text).unwrap();
        let mut received = vec![0; text.len()];
        far.read_exact(&mut received).unwrap();
        assert_eq!(received, text);
    };
    echo(b"before");
    // As when the disk has not taken the last tables yet.
    std::fs::remove_file(lab.hosts[0].directory.path().join("tables.json")).unwrap();
    for _ in 0..3 {
        let mut old = lab.hosts[0].take_process();
        lab.hosts[0].start();
        assert!(old.wait().unwrap().success(), "the predecessor ends well");
        echo(b"after");
    }
    assert_eq!(lab.hosts[0].status().unwrap().revision, Revision(1));
}

#[test]
fn tables_change_while_packets_flow() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let a = &lab.hosts[0];
    // The peer loses its station: nothing goes there, and nothing that claims to come from it is taken.
    let mut tables = lab.tables(0);
    tables.revision = Revision(2);
    tables.networks[0].stations.clear();
    a.apply(tables);
    assert!(!a.container.pings("10.0.0.2"));
    let status = a.status().unwrap();
    assert!(status.drops.contains_key(&DropReason::UnknownDestination) || status.peers[0].drops.contains_key(&DropReason::SpoofedStation));
    // It has it again, and the port is another one; the other side follows without being told.
    let mut tables = lab.tables(0);
    tables.revision = Revision(3);
    tables.listen_port = 51_999;
    a.apply(tables);
    eventually("the peer follows to the new port", || {
        a.container.pings("10.0.0.2");
        lab.hosts[1].status().unwrap().peers[0].endpoint.filter(|endpoint| endpoint.port() == 51_999)
    });
    eventually("containers reach each other", || lab.hosts[1].container.pings("10.0.0.1").then_some(()));
    // Older tables come too late.
    let Reply::Failed(failure) = a.ask(Command::SetTables(Box::new(lab.tables(0)))) else { panic!("taken") };
    assert_eq!(failure.kind, FailureKind::Conflict);
    // A network without a TAP of its own is made, and removed again.
    let mut tables = lab.tables(0);
    tables.revision = Revision(4);
    tables.networks.push(Network {
        vni: Vni::new(5000).unwrap(),
        tap: "tap9".to_owned(),
        mtu: Mtu(MTU),
        stations: vec![],
        replicate_to: vec![],
    });
    a.apply(tables);
    assert!(a.overlay.ip("link show tap9").contains("tap9"));
    let mut tables = lab.tables(0);
    tables.revision = Revision(5);
    a.apply(tables);
    eventually("containers reach each other", || lab.hosts[1].container.pings("10.0.0.1").then_some(()));
    a.overlay.ip("link del tap9");
}

#[test]
fn an_interface_that_was_deleted_is_made_again() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let a = &lab.hosts[0];
    a.overlay.ip("link del tap0");
    assert!(!a.container.pings("10.0.0.2"));
    a.apply(lab.tables(0));
    a.plug("tap0", MTU);
    eventually("containers reach each other", || a.container.pings("10.0.0.2").then_some(()));
    let pid = a.status().unwrap().pid;
    let ticks = || {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split(' ').collect();
        fields[12].parse::<u64>().unwrap() + fields[13].parse::<u64>().unwrap()
    };
    a.overlay.ip("link del tap0");
    let before = ticks();
    thread::park_timeout(std::time::Duration::from_secs(1));
    assert!(ticks() - before < 50, "it does not spin on the dead descriptor");
}

#[test]
fn the_underlay_may_be_ipv6() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::new(2);
    for host in &lab.hosts {
        host.host.ip(&format!("addr add fd09::{}/64 dev wan nodad", host.number));
    }
    for at in 0..2 {
        lab.hosts[at].start();
        let mut tables = lab.tables(at);
        tables.peers[0].endpoint = Some(format!("[fd09::{}]:{}", 2 - at, crate::lab::PORT).parse().unwrap());
        lab.hosts[at].apply(tables);
        lab.hosts[at].plug("tap0", MTU);
    }
    eventually("containers reach each other", || lab.hosts[0].container.pings("10.0.0.2").then_some(()));
    let bytes = noise(9, 8 << 20);
    transfer(&lab.hosts[0].container, &lab.hosts[1].container, "10.0.0.2".parse().unwrap(), &bytes);
    transfer(&lab.hosts[1].container, &lab.hosts[0].container, "fd00::1".parse().unwrap(), &bytes);
    let status = lab.hosts[0].status().unwrap();
    assert!(status.peers[0].endpoint.unwrap().is_ipv6() && !status.peers[0].drops.contains_key(&DropReason::TooBig), "{status:?}");
}

#[test]
fn networks_do_not_see_each_other() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    // Host 2 moves to another number on the same interface; host 1 knows nothing of it.
    let mut tables = lab.tables(1);
    tables.revision = Revision(2);
    tables.networks[0].vni = Vni::new(4097).unwrap();
    tables.networks[0].stations = vec![Station { mac: station(1), node: node(1) }];
    lab.hosts[1].apply(tables);
    assert!(!lab.hosts[1].container.pings("10.0.0.1"));
    assert!(lab.hosts[0].status().unwrap().peers[0].drops[&DropReason::UnknownNetwork] > 0);
}

#[test]
fn a_frame_that_is_too_big_is_answered() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let a = &lab.hosts[0];
    // A container that is still on the MTU of an earlier time.
    for (namespace, device) in [(&a.container, "eth0"), (&a.overlay, "c0"), (&a.overlay, "tap0"), (&a.overlay, "br0")] {
        namespace.ip(&format!("link set {device} mtu 1500"));
    }
    let ping = |target: &str, size: &str| {
        let output = a.container.process("ping").args(["-c2", "-W1", "-i0.2", "-M", "do", "-s", size, target]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
    };
    let said = ping("10.0.0.2", "1400");
    assert!(said.contains("mtu = 1370") || said.contains("mtu=1370"), "{said}");
    let said = ping("fd00::2", "1400");
    assert!(said.contains("mtu = 1370") || said.contains("mtu=1370") || said.contains("Packet too big"), "{said}");
    transfer(&a.container, &lab.hosts[1].container, "10.0.0.2".parse().unwrap(), &noise(7, 4 << 20));
    assert!(a.status().unwrap().peers[0].drops[&DropReason::TooBig] > 0);
}

#[test]
fn a_narrower_path_is_found_and_told() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let a = &lab.hosts[0];
    a.host.ip("link set wan mtu 1400");
    // The first is lost at the socket; then the limit is known.
    transfer(&a.container, &lab.hosts[1].container, "10.0.0.2".parse().unwrap(), &noise(8, 1 << 20));
    assert!(a.status().unwrap().peers[0].drops[&DropReason::TooBig] > 0);
}

#[test]
fn connections_go_on_where_the_path_swallows_large_packets_and_nobody_says_so() {
    if !possible(&["ethtool", "nft"]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let [a, b] = &lab.hosts[..] else { unreachable!() };
    for host in [a, b] {
        // Or the fabric would see many datagrams as one.
        run("ip", &["netns", "exec", &host.host.name, "ethtool", "-K", "wan", "tx-udp-segmentation", "off", "tso", "off"]);
    }
    let hole = "add table bridge hole; add chain bridge hole c { type filter hook forward priority 0; }; add rule bridge hole c ip length > 1300 drop";
    assert!(lab.fabric.process("nft").arg(hole).status().unwrap().success());
    transfer(&a.container, &b.container, "10.0.0.2".parse().unwrap(), &noise(11, 1 << 20));
    transfer(&b.container, &a.container, "fd00::1".parse().unwrap(), &noise(12, 1 << 20));
    // IPv4 and UDP, WireGuard, and what is inside the tunnel take 110 bytes.
    assert_eq!(a.status().unwrap().peers[0].path_mtu, Some(1300 - 110));
    let mouth = a.container.inside(|| UdpSocket::bind("10.0.0.1:0").unwrap());
    let ear = b.container.inside(|| UdpSocket::bind("10.0.0.2:0").unwrap());
    ear.set_read_timeout(Some(std::time::Duration::from_millis(200))).unwrap();
    eventually("who sends datagrams is told, too, and sends them in parts", || {
        mouth.send_to(&[7; 1300], ear.local_addr().unwrap()).unwrap();
        ear.recv(&mut [0; 2000]).ok().filter(|length| *length == 1300)
    });
    // Who sends fragments from the start is told nothing.
    a.container.ip("route flush cache");
    let (sent, mut received) = (noise(13, 4000), vec![0; 5000]);
    mouth.send_to(&sent, ear.local_addr().unwrap()).unwrap();
    eventually("fragments are cut once more", || ear.recv(&mut received).ok().filter(|length| received[..*length] == sent));
}

#[test]
fn a_path_that_is_too_narrow_for_ipv6_carries_it_all_the_same() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let (a, b) = (&lab.hosts[0], &lab.hosts[1]);
    for host in [a, b] {
        // As over a VPN: what is left of it is less than any IPv6 interface may have.
        host.host.ip("link set wan mtu 1280");
        for (namespace, device) in [(&host.container, "eth0"), (&host.overlay, "c0"), (&host.overlay, "tap0"), (&host.overlay, "br0")] {
            namespace.ip(&format!("link set {device} mtu 1280"));
        }
    }
    transfer(&a.container, &b.container, "fd00::2".parse().unwrap(), &noise(9, 1 << 20));
    transfer(&a.container, &b.container, "10.0.0.2".parse().unwrap(), &noise(10, 1 << 20));
    // What may be cut is cut on the way, and nobody is told.
    let output = a.container.process("ping").args(["-c2", "-W2", "-i0.2", "-M", "dont", "-s", "1240", "10.0.0.2"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn garbage_at_the_control_socket_hurts_nobody() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let a = &lab.hosts[0];
    let say = |bytes: &[u8]| {
        let mut stream = a.connect().unwrap();
        stream.write_all(bytes).unwrap();
        crate::lab::read(&mut stream)
    };
    assert!(matches!(say(&[0xff; 4]), Some(Reply::Failed(_))), "a length beyond the limit");
    assert!(matches!(say(b"\0\0\0\x02{}"), Some(Reply::Failed(_))));
    assert!(matches!(say(b"\0\0\0\x04null"), Some(Reply::Failed(_))));
    let mut stream = a.connect().unwrap();
    let request = Request { version: VERSION + 1, command: Command::Status };
    let Reply::Failed(failure) = crate::lab::exchange(&mut stream, &request) else { panic!("taken") };
    assert!(failure.hint.is_some());
    let mut wrong = lab.tables(0);
    wrong.private_key_file = "/nowhere".into();
    let Reply::Failed(failure) = crate::lab::exchange(&mut stream, &Request::new(Command::SetTables(Box::new(wrong)))) else {
        panic!("taken")
    };
    assert_eq!(failure.kind, FailureKind::FailedPrecondition);
    // More connections than are served are closed, and the next one after that is served.
    let many: Vec<_> = (0..40).map(|_| a.connect().unwrap()).collect();
    drop(many);
    eventually("the socket answers", || a.status());
    assert!(a.container.is_answered_by("10.0.0.2"));
}

#[test]
fn the_tunnel_stops_when_told_and_leaves_its_interface() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::with_tunnels(2);
    assert_eq!(lab.hosts[0].ask(Command::Stop), Reply::Stopping);
    assert!(lab.hosts[0].take_process().wait().unwrap().success());
    assert!(!lab.hosts[0].directory.path().join("tunnel.sock").exists());
    assert!(lab.hosts[0].overlay.ip("link show tap0").contains("tap0"));
}

#[test]
fn many_small_datagrams_keep_their_bounds() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let [a, b] = &lab.hosts[..] else { unreachable!() };
    let far = b.container.inside(|| UdpSocket::bind("10.0.0.2:7000").unwrap());
    far.set_read_timeout(Some(DEADLINE)).unwrap();
    let near = a.container.inside(|| UdpSocket::bind("10.0.0.1:0").unwrap());
    let target: IpAddr = Ipv4Addr::new(10, 0, 0, 2).into();
    let mut received = [0; 2048];
    for round in 0..200_u32 {
        // Few at a time, so that none is lost for want of a buffer.
        let sent: Vec<Vec<u8>> = (0..16).map(|n| noise(u64::from(round * 16 + n), 1 + ((round * 16 + n) % 1300) as usize)).collect();
        sent.iter().for_each(|bytes| assert_eq!(near.send_to(bytes, (target, 7000)).unwrap(), bytes.len()));
        for bytes in &sent {
            let (len, _) = far.recv_from(&mut received).unwrap();
            assert!(&received[..len] == bytes);
        }
    }
    let quiet = a.container.process("ping").args(["-c20", "-i0.01", "-w15", "10.0.0.2"]).stdout(Stdio::piped()).output().unwrap();
    let said = String::from_utf8_lossy(&quiet.stdout);
    assert!((1..=20).all(|number| said.contains(&format!("icmp_seq={number} ttl="))), "{said}");
}

/// Sends numbered datagrams, one a millisecond; gives the numbers that did not arrive.
fn stream(from: &crate::lab::Namespace, to: &crate::lab::Namespace, address: &str, count: u32) -> Vec<u32> {
    let far = to.inside(|| UdpSocket::bind((address, 7100)).unwrap());
    let near = from.inside(|| UdpSocket::bind("0.0.0.0:0").unwrap());
    setsockopt(&far, sockopt::RcvBufForce, &(32 << 20)).unwrap();
    far.set_read_timeout(Some(DEADLINE)).unwrap();
    thread::scope(|scope| {
        let heard = scope.spawn(|| {
            let mut missing: std::collections::BTreeSet<u32> = (0..count).collect();
            let mut number = [0; 4];
            while !missing.is_empty() && far.recv(&mut number).is_ok() {
                missing.remove(&u32::from_be_bytes(number));
            }
            missing.into_iter().collect()
        });
        let (_never, pace) = std::sync::mpsc::channel::<()>();
        for number in 0..count {
            near.send_to(&number.to_be_bytes(), (address, 7100)).unwrap();
            let _ = pace.recv_timeout(std::time::Duration::from_millis(1));
        }
        heard.join().unwrap()
    })
}

#[test]
fn a_tunnel_is_replaced_under_load_without_losing_a_packet() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::with_tunnels(2);
    let views: Vec<_> = lab.hosts.iter().map(|host| crate::lab::Host::view(&host.container.name, host.number)).collect();
    thread::scope(|scope| {
        let there = scope.spawn(|| stream(&views[0].container, &views[1].container, "10.0.0.2", 3000));
        let back = scope.spawn(|| stream(&views[1].container, &views[0].container, "10.0.0.1", 3000));
        // What waits in the queues of more threads than the successor has is not lost either.
        for (at, processors) in [(0, 16), (1, 6), (0, 2), (1, 6)] {
            lab.hosts[at].processors = processors;
            let mut old = lab.hosts[at].take_process();
            lab.hosts[at].start();
            assert!(old.wait().unwrap().success(), "the predecessor ends well");
        }
        assert_eq!((there.join().unwrap(), back.join().unwrap()), (vec![], vec![]));
    });
}

#[test]
fn keys_change_under_load_without_losing_a_packet() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::with_tunnels(2);
    let views: Vec<_> = lab.hosts.iter().map(|host| crate::lab::Host::view(&host.container.name, host.number)).collect();
    thread::scope(|scope| {
        let there = scope.spawn(|| stream(&views[0].container, &views[1].container, "10.0.0.2", 3000));
        let back = scope.spawn(|| stream(&views[1].container, &views[0].container, "10.0.0.1", 3000));
        let (_never, pause) = std::sync::mpsc::channel::<()>();
        for round in 1..=3_u8 {
            for at in 0..2 {
                // The node itself first; the other one hears of it through the cluster.
                lab.hosts[at].change_key([round * 16 + at as u8; 32]);
                for (number, who) in [at, 1 - at].into_iter().enumerate() {
                    let tables = lab.tables(who);
                    lab.hosts[who].apply(rcon_packet::control::Tables { revision: Revision(u64::from(round) * 10 + at as u64), ..tables });
                    if number == 0 {
                        let _ = pause.recv_timeout(std::time::Duration::from_millis(200));
                    }
                }
            }
        }
        assert_eq!((there.join().unwrap(), back.join().unwrap()), (vec![], vec![]));
    });
    let (ours, theirs) = (lab.hosts[0].status().unwrap(), lab.hosts[1].status().unwrap());
    assert_eq!((ours.peers[0].public_key, theirs.peers[0].public_key), (lab.hosts[1].public_key, lab.hosts[0].public_key));
    // A session of the new keys carries what comes: the old ones alone would end.
    eventually("hands are shaken with the new keys", || {
        let status = lab.hosts[0].status()?;
        let shaken = status.peers[0].last_handshake_unix_ms;
        (shaken > 0 && lab.hosts[0].container.pings("10.0.0.2")).then_some(())
    });
}

#[test]
fn flows_are_spread_over_the_threads_of_a_large_host_and_keep_their_order() {
    if !possible(&["tc"]) {
        return;
    }
    let mut lab = Lab::with_tunnels(2);
    for host in &mut lab.hosts {
        host.processors = 8;
        let mut old = host.take_process();
        host.start();
        old.wait().unwrap();
    }
    let [a, b] = &lab.hosts[..] else { unreachable!() };
    let far = b.container.inside(|| UdpSocket::bind("10.0.0.2:7000").unwrap());
    setsockopt(&far, sockopt::RcvBufForce, &(32 << 20)).unwrap();
    far.set_read_timeout(Some(DEADLINE)).unwrap();
    a.while_stopped(|| {
        for flow in 0..96 {
            let near = a.container.inside(|| UdpSocket::bind("10.0.0.1:0").unwrap());
            near.connect("10.0.0.2:7000").unwrap();
            (0..10).for_each(|number| assert_eq!(near.send(&[flow, number]).unwrap(), 2));
        }
    });
    let mut next = [0; 96];
    for _ in 0..960 {
        let mut datagram = [0; 2];
        far.recv(&mut datagram).unwrap();
        assert_eq!(datagram[1], next[usize::from(datagram[0])]);
        next[usize::from(datagram[0])] += 1;
    }
    // The peer's lane has the second four queues, which tc counts from 1.
    let qdiscs: Vec<serde_json::Value> =
        serde_json::from_str(&run("tc", &["-n", &a.overlay.name, "-s", "-j", "qdisc", "show", "dev", "tap0"])).unwrap();
    for queue in [":5", ":6", ":7", ":8"] {
        assert!(qdiscs.iter().any(|qdisc| qdisc["parent"] == queue && qdisc["packets"].as_u64() >= Some(10)), "{qdiscs:?}");
    }
}

#[test]
fn an_endpoint_that_was_set_stays_when_the_tables_name_one_again_unless_it_is_on_the_loopback() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let [a, b] = &lab.hosts[..] else { unreachable!() };
    let endpoint = || a.status().unwrap().peers[0].endpoint.unwrap();
    let configured = endpoint();
    let mut managed = lab.tables(0);
    managed.peers[0].endpoint = None;
    // The peer is stopped, so that none of its packets moves the endpoint.
    b.while_stopped(|| {
        let (translated, relayed) = ((configured.ip(), 40_000).into(), (Ipv4Addr::LOCALHOST, 40_000).into());
        for (address, afterwards) in [(translated, translated), (relayed, configured)] {
            a.apply(managed.clone());
            eventually("the endpoint is set, with no packet of the peer under way", || {
                assert_eq!(a.ask(Command::SetEndpoints(vec![Endpoint { public_key: b.public_key, address }])), Reply::EndpointsSet);
                (endpoint() == address).then_some(())
            });
            a.apply(lab.tables(0));
            assert_eq!(endpoint(), afterwards);
        }
    });
    eventually("containers reach each other", || a.container.pings("10.0.0.2").then_some(()));
}

#[test]
fn path_probes_are_not_counted_as_drops() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::new(1);
    let (_, tables) = (lab.hosts[0].start(), lab.tables(0));
    let (host, port) = (&lab.hosts[0], tables.listen_port);
    host.apply(tables);
    host.host.inside(|| {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
        let initiation = [&[1, 0, 0, 0][..], &[0; 144]].concat();
        for datagram in rcon_packet::wireguard::PATH_PROBE_TYPES.map(|kind| vec![kind; 100]).into_iter().chain([initiation]) {
            socket.send_to(&datagram, (crate::lab::underlay(1), port)).unwrap();
        }
    });
    let drops = eventually("the last datagram is counted", || {
        Some(host.status()?.drops).filter(|drops| drops.contains_key(&DropReason::HandshakeRefused))
    });
    assert_eq!(drops.len(), 1, "{drops:?}");
}
