//! Clients that probe without pause while the cluster changes.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr, UdpSocket},
    sync::{
        Arc, Mutex, RwLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use rcon_tests::eventually;

use super::{
    probe::{DEADLINE, Transport, any_address, exchange, new_token, run_in},
    servers::{PORTS, Servers, Token},
    setup::Container,
};

/// The pause between two rounds of a client.
const PACE: Duration = Duration::from_millis(20);
/// The rounds that each client adds before a step counts as probed.
const ROUNDS: usize = 5;

/// What a client does with its targets in each round.
#[derive(Clone, Copy, Debug)]
pub enum Role {
    /// One connection and one datagram to the first port. The connection must be answered, and the datagram must arrive.
    Allowed,
    /// The same to this port, without waiting. The test looks where the token has arrived.
    Denied(u16, Token),
}

#[derive(Default)]
struct Shared {
    /// Each client holds the read lock during a round.
    targets: RwLock<Vec<IpAddr>>,
    failures: Mutex<Vec<String>>,
    is_stopped: AtomicBool,
}

/// Clients with one role. They stop when it is dropped.
pub struct Prober {
    shared: Arc<Shared>,
    clients: Vec<(Arc<AtomicUsize>, thread::JoinHandle<()>)>,
}

impl Prober {
    pub fn start(servers: &Arc<Servers>, clients: &[Container], role: Role, targets: &[IpAddr]) -> Self {
        let shared = Arc::new(Shared { targets: RwLock::new(targets.to_vec()), ..Shared::default() });
        let start = |client: &Container| {
            let rounds = Arc::new(AtomicUsize::new(0));
            let (client, servers, shared, done) = (client.clone(), servers.clone(), shared.clone(), rounds.clone());
            let thread = thread::spawn(move || {
                if let Err(error) = run_in(&client.namespace, async || probe(&servers, &shared, role, &done).await) {
                    shared.failures.lock().unwrap().push(format!("from {}: {error:#}", client.host));
                }
            });
            (rounds, thread)
        };
        let clients = clients.iter().map(start).collect();
        Self { shared, clients }
    }

    /// Replaces the targets. No allowed probe of the old ones is in flight afterwards.
    pub fn aim(&self, targets: &[IpAddr]) {
        *self.shared.targets.write().unwrap() = targets.to_vec();
    }

    /// Waits for some more rounds of every client. No probe has failed up to then.
    #[track_caller]
    pub fn check(&self, step: &str) {
        let rounds = || self.clients.iter().map(|(rounds, _)| rounds.load(Ordering::SeqCst)).collect::<Vec<_>>();
        let before = rounds();
        let failures = eventually(&format!("{step}: the clients go on"), || {
            let failures = self.shared.failures.lock().unwrap().clone();
            ensure!(!failures.is_empty() || rounds().iter().zip(&before).all(|(now, before)| *now > before + ROUNDS));
            Ok(failures)
        });
        assert!(failures.is_empty(), "{step}: allowed probes failed: {failures:#?}");
    }
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        for (_, thread) in self.clients.drain(..) {
            // `check` reports a client that has stopped.
            let _ = thread.join();
        }
    }
}

#[expect(clippy::await_holding_lock, reason = "each client has its own thread, and `aim` must wait for its round")]
async fn probe(servers: &Servers, shared: &Shared, role: Role, rounds: &AtomicUsize) -> anyhow::Result<()> {
    // Denied datagrams keep their source ports, or they would fill the conntrack table that all tests share.
    let mut sockets = BTreeMap::new();
    while !shared.is_stopped.load(Ordering::SeqCst) {
        let targets = shared.targets.read().unwrap();
        for (index, &address) in targets.iter().enumerate() {
            match role {
                Role::Allowed => send_allowed(servers, SocketAddr::new(address, PORTS[0])).await?,
                Role::Denied(port, token) => {
                    let to = SocketAddr::new(address, port);
                    // A VIP without a task refuses it.
                    let _ = sockets.entry(address).or_insert_with(|| socket_for(address)).send_to(&token, to);
                    // Connections take turns: one to an unused address holds a descriptor for seconds.
                    if index == rounds.load(Ordering::SeqCst) % targets.len() {
                        tokio::spawn(tokio::time::timeout(Duration::from_secs(2), exchange(to, Transport::Tcp, token)));
                    }
                }
            }
        }
        drop(targets);
        rounds.fetch_add(1, Ordering::SeqCst);
        tokio::time::sleep(PACE).await;
    }
    Ok(())
}

/// The datagram is sent once, so it also shows a drop that TCP would hide by a retransmission.
async fn send_allowed(servers: &Servers, to: SocketAddr) -> anyhow::Result<()> {
    let (token, begin) = (new_token(), Instant::now());
    let socket = socket_for(to.ip());
    socket.send_to(&token, to).with_context(|| format!("UDP to {to}"))?;
    exchange(to, Transport::Tcp, new_token()).await.with_context(|| format!("TCP to {to}"))?;
    while servers.reached_by(token).is_empty() {
        ensure!(begin.elapsed() < DEADLINE, "a datagram to {to} has not arrived");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

fn socket_for(peer: IpAddr) -> UdpSocket {
    let socket = UdpSocket::bind((any_address(peer), 0)).unwrap();
    socket.set_nonblocking(true).unwrap();
    socket
}
