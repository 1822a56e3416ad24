//! Forgetting the connections of addresses that are gone. The kernel has one table for all namespaces and walks all of it for each answer: where
//! that holds many connections, this is done beside the thread that holds the network, since everybody else's start waits for that one.
//!
//! Until it is done the addresses are settling: nobody should get one ([`Settling::addresses`]), and who does waits ([`Settling::wait`]).

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    sync::{Arc, Condvar, Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use rcon_netplan::Namespace;
use rcon_types::MutexExt;

use crate::{conntrack, lost_connections, socket::Netlink};

/// Connections, times the addresses that are looked for in them, that are dealt with at once: some 20 ms.
const AT_ONCE: u64 = 10_000;
/// The longest that a new owner of an address waits for the connections of the one before to go.
const PATIENCE: Duration = Duration::from_secs(5);

/// Sockets that see connections.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) host: Netlink,
    /// Where there are overlays.
    pub(crate) overlay: Option<Netlink>,
}

type Addresses = BTreeMap<Namespace, BTreeSet<IpAddr>>;

/// Whose connections are about to go.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settling {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    done: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: Addresses,
    /// What the thread is at.
    current: Addresses,
    /// The newest: a namespace may have been made anew.
    sockets: Option<Sockets>,
    runs: bool,
}

/// Whether so many connections are dealt with at once.
pub(crate) fn is_quick(connections: u64, addresses: usize) -> bool {
    connections.saturating_mul(addresses as u64) <= AT_ONCE
}

fn forget(sockets: &mut Sockets, namespace: Namespace, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
    match (namespace, &mut sockets.overlay) {
        (Namespace::Overlay, Some(overlay)) => forget_overlays(overlay, &mut sockets.host, addresses),
        (Namespace::Overlay, None) => Ok(()),
        _ => forget_own(&mut sockets.host, addresses),
    }
}

/// Those of this host's own networks: whatever one of `addresses` has begun or answers.
pub(crate) fn forget_own(host: &mut Netlink, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
    conntrack::delete(host, |original, reply| addresses.contains(&original.source) || addresses.contains(&reply.source))
}

/// Those of overlays, and in the host what the masquerade made of them.
pub(crate) fn forget_overlays(overlay: &mut Netlink, host: &mut Netlink, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
    let concerned = |tuple: &conntrack::Tuple| addresses.contains(&tuple.source) || addresses.contains(&tuple.destination);
    let found = conntrack::find(overlay, |original, reply| concerned(original) || concerned(reply))?;
    if found.is_empty() {
        return Ok(());
    }
    // Without the entries nothing would tell who waits for a node that has left the mesh.
    let reset = lost_connections::reset_clients_of(host, &found, addresses);
    let masqueraded = Masqueraded::of(&found.iter().map(|connection| connection.reply.clone()).collect());
    // The host comes first: once an overlay's entry is gone, another container's connection can get its port.
    let in_host = conntrack::delete(host, |original, _| masqueraded.contains(original));
    conntrack::delete_found(overlay, found).and(in_host).and(reset)
}

/// Connections as they arrive in the host, indexed: both tables may have many thousands.
struct Masqueraded(BTreeSet<FlowKey>);

/// Source, destination, protocol, and the two ports where the protocol has them.
type FlowKey = (IpAddr, IpAddr, u8, Option<[u8; 4]>);

impl Masqueraded {
    /// From their reply directions in the namespace of the overlays.
    fn of(replies: &BTreeSet<conntrack::Tuple>) -> Self {
        let reversed = |reply: &conntrack::Tuple| {
            let (source, destination, protocol, mut ports) = Self::key(reply);
            ports.iter_mut().for_each(|ports| ports.rotate_left(2));
            (destination, source, protocol, ports)
        };
        Self(replies.iter().map(reversed).collect())
    }

    fn contains(&self, original: &conntrack::Tuple) -> bool {
        self.0.contains(&Self::key(original))
    }

    fn key(tuple: &conntrack::Tuple) -> FlowKey {
        (tuple.source, tuple.destination, tuple.protocol, tuple.ports.as_slice().try_into().ok())
    }
}

impl Settling {
    /// Forgets the connections of `addresses` soon. All that wait are looked for in one walk.
    pub(crate) fn forget(&self, namespace: Namespace, addresses: &BTreeSet<IpAddr>, sockets: Sockets) -> io::Result<()> {
        let mut state = self.shared.state.locked();
        state.waiting.entry(namespace).or_default().extend(addresses);
        state.sockets = Some(sockets);
        if !state.runs {
            let settling = self.clone();
            thread::Builder::new().name("rcon-flows".into()).spawn(move || settling.run())?;
            state.runs = true;
        }
        Ok(())
    }

    fn run(&self) {
        let mut sockets = None;
        loop {
            let mut state = self.shared.state.locked();
            sockets = state.sockets.take().or(sockets);
            state.current = std::mem::take(&mut state.waiting);
            let current = state.current.clone();
            self.shared.done.notify_all();
            let Some(sockets) = sockets.as_mut().filter(|_| !current.is_empty()) else {
                state.runs = false;
                return;
            };
            drop(state);
            for (namespace, addresses) in &current {
                if let Err(error) = forget(sockets, *namespace, addresses) {
                    tracing::warn!(%error, "could not flush the conntrack entries of removed containers");
                }
            }
        }
    }

    /// The addresses of this host's own networks that nobody should get yet.
    pub(crate) fn addresses(&self) -> BTreeSet<IpAddr> {
        let state = self.shared.state.locked();
        [&state.waiting, &state.current].into_iter().filter_map(|addresses| addresses.get(&Namespace::Host)).flatten().copied().collect()
    }

    /// Waits until none of `addresses` has a connection of the owner before, in whichever namespace.
    pub(crate) fn wait(&self, addresses: impl Iterator<Item = IpAddr>) {
        let mut state = self.shared.state.locked();
        if state.waiting.is_empty() && state.current.is_empty() {
            return;
        }
        let wanted: BTreeSet<IpAddr> = addresses.collect();
        let settles = |addresses: &Addresses| addresses.values().any(|all| !all.is_disjoint(&wanted));
        let deadline = Instant::now() + PATIENCE;
        while settles(&state.waiting) || settles(&state.current) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return tracing::warn!("a container reuses an address whose conntrack entries are not flushed yet");
            }
            state = self.shared.done.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tcp(source: (u8, u16), destination: (u8, u16)) -> conntrack::Tuple {
        let address = |last| IpAddr::from([10, 0, 0, last]);
        let ports = [source.1.to_be_bytes(), destination.1.to_be_bytes()].concat();
        conntrack::Tuple { source: address(source.0), destination: address(destination.0), protocol: 6, ports }
    }

    /// Comparing each pair would not end within the time limit of a test.
    #[test]
    fn the_connections_of_a_busy_task_are_found_among_as_many_others() {
        let masqueraded = Masqueraded::of(&(1024..=u16::MAX).map(|port| tcp((1, 80), (2, port))).collect());
        for port in 1024..=u16::MAX {
            assert!(masqueraded.contains(&tcp((2, port), (1, 80))));
            assert!(!masqueraded.contains(&tcp((2, port), (1, 81))) && !masqueraded.contains(&tcp((1, 80), (2, port))));
        }
    }
}
