//! Probes from a thread in a container's network namespace.
//!
//! No verdict depends on a short timeout. An allowed probe has long for its echo. Denied probes are sent first, and have passed if a
//! server has recorded them by the time that the allowed ones are answered.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use rcon_tests::inside;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    task::JoinSet,
    time::timeout,
};

use super::servers::{PORTS, Servers, Token};

/// The longest wait for what must arrive.
pub const DEADLINE: Duration = Duration::from_secs(20);
const RETRANSMISSION: Duration = Duration::from_millis(500);
/// Allowed probes in flight.
const BATCH: usize = 64;
/// Several fragments on any overlay.
const LARGE_BYTES: usize = 9000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Tcp,
    Udp,
    LargeUdp,
}

#[derive(Clone, Debug)]
pub struct Probe {
    pub to: SocketAddr,
    pub transport: Transport,
    pub allowed: bool,
}

/// TCP and UDP to both ports of each address.
pub fn probes(addresses: &[IpAddr], allowed: impl Fn(Transport, u16) -> bool) -> Vec<Probe> {
    let targets = addresses.iter().flat_map(|address| PORTS.map(|port| SocketAddr::new(*address, port)));
    let both =
        |to: SocketAddr| [Transport::Tcp, Transport::Udp].map(|transport| Probe { to, transport, allowed: allowed(transport, to.port()) });
    targets.flat_map(both).collect()
}

/// One that no other probe of this process has.
pub fn new_token() -> Token {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes()
}

/// The wildcard address of the family of `peer`.
pub fn any_address(peer: IpAddr) -> IpAddr {
    if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

/// Runs `act` in a network namespace. The tasks that it has spawned end with it.
pub fn run_in<T: Send>(namespace: &Path, act: impl AsyncFnOnce() -> T + Send) -> T {
    inside(namespace, || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(act()))
}

impl Servers {
    /// Sends the probes from a network namespace, and describes those with the wrong outcome. Allowed ones must cover the paths between
    /// hosts that the denied ones take.
    pub fn wrong(&self, from: &Path, probes: &[Probe]) -> Vec<String> {
        let (allowed, denied): (Vec<&Probe>, Vec<&Probe>) = probes.iter().partition(|probe| probe.allowed);
        assert!(allowed.iter().any(|probe| probe.transport == Transport::Tcp), "no allowed connection shows when the denied ones are due");
        let tokens: Vec<Token> = denied.iter().map(|_| new_token()).collect();
        let mut wrong = run_in(from, async || {
            for (probe, token) in denied.iter().zip(&tokens) {
                tokio::spawn(exchange(probe.to, probe.transport, *token));
            }
            failures(&allowed).await
        });
        let passed = denied.iter().zip(tokens).filter(|(_, token)| !self.reached_by(*token).is_empty());
        wrong.extend(passed.map(|(probe, _)| format!("{:?} to {} is denied, but passed", probe.transport, probe.to)));
        wrong
    }

    /// Every probe has its outcome at the first attempt.
    #[track_caller]
    pub fn assert(&self, what: &str, from: &Path, probes: &[Probe]) {
        let wrong = self.wrong(from, probes);
        assert!(wrong.is_empty(), "{what}: {wrong:#?}");
    }
}

/// Ends with the first batch that has a failure, since each may take the whole deadline.
async fn failures(allowed: &[&Probe]) -> Vec<String> {
    for batch in allowed.chunks(BATCH) {
        let mut tasks = JoinSet::new();
        for &&Probe { to, transport, .. } in batch {
            tasks.spawn(async move {
                let outcome = exchange(to, transport, new_token()).await;
                outcome.err().map(|error| format!("{transport:?} to {to} is allowed, but failed: {error}"))
            });
        }
        let failed: Vec<String> = tasks.join_all().await.into_iter().flatten().collect();
        if !failed.is_empty() {
            return failed;
        }
    }
    Vec::new()
}

/// Sends a token and waits for its echo.
pub async fn exchange(to: SocketAddr, transport: Transport, token: Token) -> io::Result<()> {
    let echoed = async {
        match transport {
            Transport::Tcp => over_tcp(to, token).await,
            Transport::Udp => over_udp(to, &token).await,
            Transport::LargeUdp => over_udp(to, &token.repeat(LARGE_BYTES / token.len())).await,
        }
    };
    timeout(DEADLINE, echoed).await?
}

async fn over_tcp(to: SocketAddr, token: Token) -> io::Result<()> {
    let mut stream = TcpStream::connect(to).await?;
    // A reset leaves no TIME_WAIT entry in the conntrack table that all tests share.
    rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
    stream.write_all(&token).await?;
    stream.read_exact(&mut Token::default()).await.map(drop)
}

async fn over_udp(to: SocketAddr, payload: &[u8]) -> io::Result<()> {
    let socket = UdpSocket::bind((any_address(to.ip()), 0)).await?;
    socket.connect(to).await?;
    let mut echo = vec![0; payload.len()];
    loop {
        socket.send(payload).await?;
        if let Ok(length) = timeout(RETRANSMISSION, socket.recv(&mut echo)).await {
            return if echo[..length?] == *payload { Ok(()) } else { Err(io::Error::other("the echo differs")) };
        }
    }
}
