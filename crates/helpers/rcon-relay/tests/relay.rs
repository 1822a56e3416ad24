//! The relay as a whole, asked as the agent asks it.
#![allow(missing_docs)]

use std::{collections::BTreeSet, io::ErrorKind, net::SocketAddr, path::PathBuf, time::Duration};

use rcon_netplan::relay::{HeldPort, RelayReply, RelayRequest};
use rcon_types::Protocol;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream, UdpSocket, UnixStream},
    task::JoinHandle,
    time::timeout,
};

const DEADLINE: Duration = Duration::from_secs(10);

struct Relay {
    socket: PathBuf,
    running: JoinHandle<()>,
    _directory: tempfile::TempDir,
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.running.abort();
    }
}

async fn relay() -> Relay {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("relay.sock");
    let options = rcon_relay::Options { socket: socket.clone() };
    let running = tokio::spawn(async move { rcon_relay::run(options, std::future::pending()).await.unwrap() });
    let there = async {
        while UnixStream::connect(&socket).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, there).await.unwrap();
    Relay { socket, running, _directory: directory }
}

impl Relay {
    /// Has it hold these ports alone; those that it cannot. Like the agent, it asks again when the one it asked made way for another.
    async fn hold(&self, ports: &[HeldPort]) -> Vec<HeldPort> {
        let request = RelayRequest::Hold(ports.iter().copied().collect::<BTreeSet<_>>());
        let request = format!("{}\n", serde_json::to_string(&request).unwrap());
        let answered = async {
            loop {
                match self.ask(&request).await {
                    Ok(line) if !line.is_empty() => return line,
                    _ => tokio::task::yield_now().await,
                }
            }
        };
        let line = timeout(DEADLINE, answered).await.unwrap();
        let reply: RelayReply = serde_json::from_str(&line).unwrap();
        assert!(reply.refused.iter().all(|refused| refused.busy), "{reply:?}");
        reply.refused.into_iter().map(|refused| refused.port).collect()
    }

    async fn ask(&self, request: &str) -> std::io::Result<String> {
        let mut stream = BufReader::new(UnixStream::connect(&self.socket).await?);
        stream.write_all(request.as_bytes()).await?;
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        Ok(line)
    }
}

/// A port that nobody has.
async fn free(protocol: Protocol) -> u16 {
    match protocol {
        Protocol::Udp => UdpSocket::bind("[::]:0").await.unwrap().local_addr().unwrap().port(),
        _ => TcpListener::bind("[::]:0").await.unwrap().local_addr().unwrap().port(),
    }
}

#[tokio::test]
async fn streams_to_the_loopback_of_ipv6_arrive_whole_and_half_closed() {
    let relay = relay().await;
    let container = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = free(Protocol::Tcp).await;
    let held = HeldPort { protocol: Protocol::Tcp, address: None, port, door: container.local_addr().ok() };
    assert_eq!(relay.hold(&[held]).await, []);
    let echo = tokio::spawn(async move {
        let (mut stream, _) = container.accept().await.unwrap();
        let mut all = Vec::new();
        // Answers only once the client has closed its half.
        stream.read_to_end(&mut all).await.unwrap();
        stream.write_all(&all).await.unwrap();
    });
    let sent: Vec<u8> = (0..3_000_000_u32).map(|number| (number % 251) as u8).collect();
    let mut client = TcpStream::connect(("::1", port)).await.unwrap();
    client.write_all(&sent).await.unwrap();
    client.shutdown().await.unwrap();
    let mut back = Vec::new();
    timeout(DEADLINE, client.read_to_end(&mut back)).await.unwrap().unwrap();
    assert!(back == sent, "{} of {} bytes", back.len(), sent.len());
    echo.await.unwrap();
    // What comes by IPv4 was not redirected by the kernel, and is nobody's.
    let mut stray = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let refused = timeout(DEADLINE, stray.read(&mut [0; 1])).await.unwrap().unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn datagrams_find_back_to_their_client() {
    let relay = relay().await;
    let container = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let port = free(Protocol::Udp).await;
    let held = HeldPort { protocol: Protocol::Udp, address: Some("::1".parse().unwrap()), port, door: container.local_addr().ok() };
    assert_eq!(relay.hold(&[held]).await, []);
    let mut clients = Vec::new();
    for name in ["one", "other"] {
        let client = UdpSocket::bind("[::1]:0").await.unwrap();
        client.connect(("::1", port)).await.unwrap();
        client.send(name.as_bytes()).await.unwrap();
        clients.push((client, name));
    }
    let mut buffer = [0; 64];
    for _ in 0..2 {
        let (length, from) = timeout(DEADLINE, container.recv_from(&mut buffer)).await.unwrap().unwrap();
        container.send_to(&buffer[..length], from).await.unwrap();
    }
    for (client, name) in clients {
        let length = timeout(DEADLINE, client.recv(&mut buffer)).await.unwrap().unwrap();
        assert_eq!(&buffer[..length], name.as_bytes());
    }
}

#[tokio::test]
async fn a_held_port_is_nobody_elses_until_it_is_let_go() {
    let relay = relay().await;
    let door: Option<SocketAddr> = "127.0.0.1:1".parse().ok();
    for protocol in [Protocol::Tcp, Protocol::Udp] {
        let port = free(protocol).await;
        let held = HeldPort { protocol, address: None, port, door };
        let take = async |address: &str| match protocol {
            Protocol::Udp => UdpSocket::bind((address, port)).await.map(drop),
            // It asks for the address to be reused, as most servers do.
            _ => TcpListener::bind((address, port)).await.map(drop),
        };
        assert_eq!(relay.hold(&[held]).await, []);
        for address in ["0.0.0.0", "127.0.0.1", "::", "::1"] {
            assert_eq!(take(address).await.unwrap_err().kind(), ErrorKind::AddrInUse, "{protocol} {address}");
        }
        assert_eq!(relay.hold(&[held]).await, [], "it has it already");
        assert_eq!(relay.hold(&[]).await, []);
        take("0.0.0.0").await.unwrap();
    }
}

#[tokio::test]
async fn a_port_that_somebody_has_is_refused_and_the_others_are_held() {
    let relay = relay().await;
    let somebody = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let busy = HeldPort { protocol: Protocol::Tcp, address: None, port: somebody.local_addr().unwrap().port(), door: None };
    let free = HeldPort { port: free(Protocol::Tcp).await, ..busy };
    let elsewhere = HeldPort { address: Some("127.0.0.2".parse().unwrap()), ..busy };
    assert_eq!(relay.hold(&[busy, free]).await, [busy]);
    assert_eq!(relay.hold(&[elsewhere, free]).await, []);
    drop(somebody);
    assert_eq!(relay.hold(&[busy]).await, []);
}

/// A relay on the socket of one that runs.
fn successor(relay: &Relay) -> JoinHandle<()> {
    let options = rcon_relay::Options { socket: relay.socket.clone() };
    tokio::spawn(async move { rcon_relay::run(options, std::future::pending()).await.unwrap() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_successor_has_all_ports_and_the_clients_that_were_there_are_served_to_their_end() {
    let mut relay = relay().await;
    let (streams, datagrams) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let [tcp, udp] = [free(Protocol::Tcp).await, free(Protocol::Udp).await];
    let ports = [
        HeldPort { protocol: Protocol::Tcp, address: None, port: tcp, door: streams.local_addr().ok() },
        HeldPort { protocol: Protocol::Udp, address: None, port: udp, door: datagrams.local_addr().ok() },
        HeldPort { protocol: Protocol::Sctp, address: None, port: tcp, door: None },
    ];
    assert_eq!(relay.hold(&ports).await, []);
    let call = async || {
        let client = TcpStream::connect(("::1", tcp)).await.unwrap();
        (client, timeout(DEADLINE, streams.accept()).await.unwrap().unwrap().0)
    };
    let (mut client, mut container) = call().await;

    let next = successor(&relay);
    let retired = std::mem::replace(&mut relay.running, next);
    assert_eq!(relay.hold(&ports).await, [], "whoever answers has them already");
    let taken = TcpListener::bind(("127.0.0.1", tcp)).await.unwrap_err();
    assert_eq!(taken.kind(), ErrorKind::AddrInUse);
    client.write_all(b"still").await.unwrap();
    let mut heard = [0; 5];
    timeout(DEADLINE, container.read_exact(&mut heard)).await.unwrap().unwrap();
    assert_eq!(&heard, b"still");
    let newer = call().await;
    let asker = UdpSocket::bind("[::1]:0").await.unwrap();
    asker.send_to(b"who", ("::1", udp)).await.unwrap();
    let (length, _) = timeout(DEADLINE, datagrams.recv_from(&mut heard)).await.unwrap().unwrap();
    assert_eq!(&heard[..length], b"who");
    assert!(!retired.is_finished());
    // Either of them may have taken the newer one.
    drop((client, container, newer));
    timeout(DEADLINE, retired).await.unwrap().unwrap();
    drop(call().await);
    assert_eq!(relay.hold(&[]).await, []);
    TcpListener::bind(("127.0.0.1", tcp)).await.unwrap();
}

#[tokio::test]
async fn a_crowd_of_strangers_drives_out_nobody_who_is_served() {
    let relay = relay().await;
    let container = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let port = free(Protocol::Udp).await;
    let held = HeldPort { protocol: Protocol::Udp, address: None, port, door: container.local_addr().ok() };
    assert_eq!(relay.hold(&[held]).await, []);
    let mut buffer = [0; 64];
    let mut ask = async |client: &UdpSocket| {
        client.send_to(b"who", ("::1", port)).await.unwrap();
        loop {
            let (length, from) = timeout(DEADLINE, container.recv_from(&mut buffer)).await.unwrap().unwrap();
            if &buffer[..length] == b"who" {
                container.send_to(b"me", from).await.unwrap();
                break from;
            }
        }
    };
    let regular = UdpSocket::bind("[::1]:0").await.unwrap();
    let known_as = ask(&regular).await;
    for _ in 0..rcon_relay::limits::CLIENTS_A_PORT + 100 {
        UdpSocket::bind("[::1]:0").await.unwrap().send_to(b"noise", ("::1", port)).await.unwrap();
        // The relay has the same thread.
        tokio::task::yield_now().await;
    }
    assert_eq!(ask(&regular).await, known_as, "it is still the same client to the container");
    let late = UdpSocket::bind("[::1]:0").await.unwrap();
    ask(&late).await;
    for client in [regular, late] {
        let mut answer = [0; 8];
        assert_eq!(timeout(DEADLINE, client.recv(&mut answer)).await.unwrap().unwrap(), 2);
    }
}

/// In a network of the test's own, which has more addresses than one.
#[test]
fn answers_come_from_the_address_that_was_asked() {
    if !rustix::process::geteuid().is_root() {
        eprintln!("SKIPPED: a network of one's own needs root");
        return;
    }
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
    let addresses = "ip link set lo up && ip addr add fd00::1/64 dev lo nodad && ip addr add fd00::2/64 dev lo nodad";
    assert!(std::process::Command::new("sh").args(["-c", addresses]).status().unwrap().success());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let relay = relay().await;
        let container = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let held = HeldPort { protocol: Protocol::Udp, address: None, port: 53, door: container.local_addr().ok() };
        assert_eq!(relay.hold(&[held]).await, []);
        let client = UdpSocket::bind("[fd00::1]:0").await.unwrap();
        for asked in ["[fd00::2]:53", "[fd00::1]:53", "[::1]:53"] {
            client.send_to(b"who", asked).await.unwrap();
            let mut buffer = [0; 8];
            let (_, from) = timeout(DEADLINE, container.recv_from(&mut buffer)).await.unwrap().unwrap();
            container.send_to(b"me", from).await.unwrap();
            let (_, answering) = timeout(DEADLINE, client.recv_from(&mut buffer)).await.unwrap().unwrap();
            assert_eq!(answering, asked.parse().unwrap());
        }
    });
}

#[tokio::test]
async fn a_port_at_its_limit_leaves_room_for_the_clients_of_another() {
    let relay = relay().await;
    let container = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let door = container.local_addr().ok();
    let busy = HeldPort { protocol: Protocol::Tcp, address: None, port: free(Protocol::Tcp).await, door };
    assert_eq!(relay.hold(&[busy]).await, []);
    let quiet = HeldPort { port: free(Protocol::Tcp).await, ..busy };
    assert_eq!(relay.hold(&[busy, quiet]).await, []);
    // Both ends of a connection that is relayed; none if it is closed.
    let connect = async |port: u16| {
        let mut client = TcpStream::connect(("::1", port)).await.ok()?;
        let mut byte = [0];
        let accepted = tokio::select! {
            accepted = container.accept() => accepted.unwrap(),
            _ = client.read(&mut byte) => return None,
        };
        Some((client, accepted))
    };
    let mut open = Vec::new();
    while let Some(ends) = timeout(DEADLINE, connect(busy.port)).await.unwrap() {
        open.push(ends);
    }
    let (descriptors, _) = nix::sys::resource::getrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE).unwrap();
    let pool = rcon_relay::limits::POOL.min(usize::try_from(descriptors / 4).unwrap());
    assert_eq!(open.len(), rcon_relay::limits::GUARANTEED + pool.div_ceil(2));
    assert!(timeout(DEADLINE, connect(quiet.port)).await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_gets_its_control_socket_back_from_a_successor_that_dies_before_it_confirms() {
    let relay = relay().await;
    let port = HeldPort { protocol: Protocol::Tcp, address: None, port: free(Protocol::Tcp).await, door: None };
    assert_eq!(relay.hold(&[port]).await, []);
    rcon_helper::predecessor::keep_reachable(&relay.socket).unwrap();
    let mut starting = rcon_helper::Starting::begin(&relay.socket).unwrap();
    drop((starting.take_over::<HeldPort, 1>().unwrap(), starting.listen().unwrap(), starting));
    UnixStream::connect(&relay.socket).await.unwrap_err();

    rcon_helper::predecessor::settle(&relay.socket).await.unwrap();
    assert_eq!(TcpListener::bind(("127.0.0.1", port.port)).await.unwrap_err().kind(), ErrorKind::AddrInUse);
    assert_eq!(relay.hold(&[port]).await, []);
}
