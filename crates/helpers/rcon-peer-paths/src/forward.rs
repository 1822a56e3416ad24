//! Moves packets between the loopback sockets and the relays, in whole GSO batches.
//!
//! One thread reads all loopback sockets and sends to the relays. Each relay client's own thread delivers to WireGuard through [`Inbound`].

use std::{
    collections::HashMap,
    io,
    net::Ipv4Addr,
    sync::Arc,
    thread::{self, JoinHandle},
};

use arc_swap::ArcSwap;
use nix::{
    errno::Errno,
    poll::PollTimeout,
    sys::{
        epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags},
        eventfd::{EfdFlags, EventFd},
    },
};
use rcon_packet::wireguard::Message;
use rcon_peer_relay::client::{Client, Handler, Packets, SendBuffer, Transport};
use rcon_types::NodeId;
use rcon_udp::ReceiveBuffer;
use tokio::sync::{Notify, mpsc};

use crate::{
    drops::DropReason,
    limits::{BYPASS_TTL, MAX_PROBE_BYTES, READY_LINKS, RECEIVES_PER_TURN},
    link::{Link, Links},
};

/// The epoll token of the event that ends the thread. That of a link is its VTEP address.
const STOP: u64 = u64::MAX;

/// The clients by their relays' nodes.
pub(crate) type Clients = HashMap<NodeId, Arc<Client>>;

/// The thread that sends WireGuard's packets to the relays. It ends when this is dropped.
pub(crate) struct Outbound {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

struct Shared {
    links: Arc<Links>,
    clients: ArcSwap<Clients>,
    epoll: Epoll,
    stop: EventFd,
}

impl Outbound {
    pub(crate) fn start(links: Arc<Links>) -> io::Result<Self> {
        let (epoll, stop) = (Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?, EventFd::from_flags(EfdFlags::EFD_CLOEXEC)?);
        epoll.add(&stop, EpollEvent::new(EpollFlags::EPOLLIN, STOP))?;
        let shared = Arc::new(Shared { links, clients: ArcSwap::default(), epoll, stop });
        let for_thread = Arc::clone(&shared);
        let thread = thread::Builder::new().name("outbound".to_owned()).spawn(move || for_thread.run())?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Makes these the links that are served.
    pub(crate) fn set_links(&self, links: HashMap<Ipv4Addr, Arc<Link>>) -> io::Result<()> {
        let after = Arc::new(links);
        let before = self.shared.links.by_vtep.swap(Arc::clone(&after));
        let is_in =
            |link: &Arc<Link>, all: &HashMap<Ipv4Addr, Arc<Link>>| all.get(&link.vtep).is_some_and(|other| Arc::ptr_eq(link, other));
        for gone in before.values().filter(|link| !is_in(link, &after)) {
            self.shared.epoll.delete(&gone.socket)?;
        }
        for new in after.values().filter(|link| !is_in(link, &before)) {
            self.shared.epoll.add(&new.socket, EpollEvent::new(EpollFlags::EPOLLIN, new.vtep.to_bits().into()))?;
        }
        Ok(())
    }

    /// Makes these the relays that links may name.
    pub(crate) fn set_clients(&self, clients: Clients) {
        self.shared.clients.store(Arc::new(clients));
    }

    /// Fails if the thread has ended.
    pub(crate) fn check(&mut self) -> io::Result<()> {
        let ended = self.thread.take_if(|thread| thread.is_finished());
        ended.map_or(Ok(()), |thread| thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread panicked"))))
    }
}

impl Drop for Outbound {
    fn drop(&mut self) {
        if let (Ok(_), Some(thread)) = (self.shared.stop.write(1), self.thread.take()) {
            // Its error no longer matters.
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn run(&self) -> io::Result<()> {
        let (mut incoming, mut outgoing) = (ReceiveBuffer::new(), SendBuffer::default());
        let mut events = [EpollEvent::empty(); READY_LINKS];
        loop {
            let ready = match self.epoll.wait(&mut events, PollTimeout::NONE) {
                Err(Errno::EINTR) => continue,
                ready => ready?,
            };
            let (links, clients) = (self.links.by_vtep.load(), self.clients.load());
            for event in &events[..ready] {
                let Ok(vtep) = u32::try_from(event.data()) else { return Ok(()) };
                if let Some(link) = links.get(&Ipv4Addr::from_bits(vtep)) {
                    let client = link.relay.load().as_deref().and_then(|relay| clients.get(relay));
                    self.forward(link, client.map(Arc::as_ref), &mut incoming, &mut outgoing);
                }
            }
        }
    }

    /// Gives one link its turn, so that a busy peer does not starve the others.
    fn forward(&self, link: &Link, client: Option<&Client>, incoming: &mut ReceiveBuffer, outgoing: &mut SendBuffer) {
        // An error reports that WireGuard's port was closed to an earlier datagram, and reading it has cleared it.
        let Ok((bytes, batches)) = incoming.receive(&link.socket, RECEIVES_PER_TURN) else { return };
        for batch in batches.iter().filter(|batch| batch.from == link.wireguard) {
            let mut packets = Packets { bytes: &bytes[batch.start..][..batch.len], size: batch.size };
            if let Some(bypass) = link.bypass.load().as_deref() {
                let sent: usize = packets.iter().take_while(|packet| bypass.send(packet, BYPASS_TTL).is_ok()).map(<[u8]>::len).sum();
                packets.bytes = &packets.bytes[sent..];
                if packets.bytes.is_empty() {
                    continue;
                }
            }
            link.note_sent(packets);
            match client {
                Some(client) => client.send(outgoing, link.vtep, packets),
                None => self.links.drops.add(DropReason::NoRelay, packets.count()),
            }
        }
    }
}

/// A probe that came through a relay.
#[derive(Debug)]
pub(crate) struct RelayedProbe {
    pub(crate) relay: NodeId,
    pub(crate) bytes: Vec<u8>,
}

/// Takes what one relay delivers: WireGuard's messages go to it, and probes to the control thread.
pub(crate) struct Inbound {
    pub(crate) relay: NodeId,
    pub(crate) links: Arc<Links>,
    pub(crate) probes: mpsc::Sender<RelayedProbe>,
    /// Notified when the connection to the relay changes.
    pub(crate) changed: Arc<Notify>,
}

impl Handler for Inbound {
    fn packets(&mut self, from: Ipv4Addr, packets: Packets<'_>) {
        let links = self.links.by_vtep.load();
        let Some(link) = links.get(&from) else { return self.links.drops.add(DropReason::UnknownPeer, packets.count()) };
        if packets.iter().all(|packet| Message::of(packet).is_some()) {
            return self.links.drops.add(DropReason::DeliveryFailed, link.deliver(packets));
        }
        // GRO may have put a probe into a batch of WireGuard's messages.
        for packet in packets.iter() {
            if Message::of(packet).is_some() {
                self.links.drops.add(DropReason::DeliveryFailed, link.deliver(Packets::one(packet)));
            } else if packet.len() > MAX_PROBE_BYTES {
                self.links.drops.add(DropReason::InvalidProbe, 1);
            } else if self.probes.try_send(RelayedProbe { relay: self.relay, bytes: packet.to_vec() }).is_err() {
                self.links.drops.add(DropReason::ProbeQueueFull, 1);
            }
        }
    }

    fn changed(&mut self, _: Option<Transport>) {
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::{net::UdpSocket, time::Duration};

    use super::*;

    const VTEP: Ipv4Addr = Ipv4Addr::new(100, 96, 0, 2);

    #[test]
    fn a_relayed_batch_is_split_into_packets_for_wireguard_and_probes() {
        let wireguard = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        wireguard.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let relay = NodeId::from_bytes([9; 16]);
        let link = Arc::new(Link::open(VTEP, wireguard.local_addr().unwrap().port(), None).unwrap());
        let links = Arc::new(Links::default());
        links.by_vtep.store(Arc::new(HashMap::from([(VTEP, Arc::clone(&link))])));
        let (probes, mut queue) = mpsc::channel(1);
        let mut inbound = Inbound { relay, links: Arc::clone(&links), probes, changed: Arc::default() };

        let data = [&[4, 0, 0, 0][..], &[7; 96]].concat();
        for batch in [[&data[..], &data, &data].concat(), [&data[..], b"probe"].concat(), b"one too many".to_vec()] {
            inbound.packets(VTEP, Packets { bytes: &batch, size: data.len() });
        }
        inbound.packets(Ipv4Addr::new(100, 96, 0, 3), Packets::one(&data));

        for _ in 0..4 {
            let mut buffer = [0; 512];
            let (length, from) = wireguard.recv_from(&mut buffer).unwrap();
            assert_eq!((&buffer[..length], from), (&data[..], link.endpoint));
        }
        assert_eq!(queue.try_recv().unwrap().bytes, b"probe");
        assert_eq!(links.drops.by_name(), [("probe_queue_full".to_owned(), 1), ("unknown_peer".to_owned(), 1)].into());
    }
}
