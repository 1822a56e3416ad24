//! From the TAPs to the other nodes: a thread that reads each queue into its lane's [backlog](crate::backlog), and sends from the backlogs by turns.

use std::{
    io,
    os::fd::BorrowedFd,
    sync::Arc,
    time::{Duration, Instant},
};

use nix::{
    poll::PollTimeout,
    sys::{
        epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags},
        eventfd::EventFd,
    },
};

use crate::{
    TunnelError,
    backlog::Backlog,
    forwarding::{Forwarding, Network},
    lane::LANES,
    limits::{BULK_BYTES_PER_TURN, BYTES_PER_TURN, FRAMES_PER_TURN, FULL_LANE_POLL, LARGE_FRAME, LONGEST_CLOCK_STEP},
    outgoing::Outgoing,
    port::Port,
    scheduling,
    shared::Shared,
    threads::{Share, ready},
};

/// One sending thread: it owns a queue of each lane of every TAP.
pub(crate) struct Transmitter {
    shared: Arc<Shared>,
    wake: Arc<EventFd>,
    share: Share,
    /// By the numbers of the lanes; each is made for its first frame.
    backlogs: [Option<Backlog>; LANES],
    clock: Clock,
    outgoing: Outgoing,
}

/// The time of the backlogs. It stands almost still while the thread gets no processor, since that is no congestion.
struct Clock {
    now: Duration,
    read_at: Instant,
}

/// What a thread waits for while some tables are in force.
struct Watch<'a> {
    forwarding: &'a Forwarding,
    port: &'a Port,
    epoll: Epoll,
}

/// What an event of the epoll means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ready {
    /// Frames wait; the network is an index into the tables.
    Queue { network: usize, queue: usize },
    /// There are other tables, or this is the end.
    Wake,
}

impl Transmitter {
    /// `wake` is written to whenever the tables change, and at the end.
    pub(crate) fn new(shared: Arc<Shared>, wake: Arc<EventFd>, share: Share) -> Self {
        let clock = Clock { now: Duration::ZERO, read_at: Instant::now() };
        Self { outgoing: Outgoing::new(Arc::clone(&shared)), shared, wake, share, backlogs: Default::default(), clock }
    }

    /// Sends until the tunnel stops.
    ///
    /// # Errors
    /// When the kernel gives no epoll.
    pub(crate) fn run(mut self) -> Result<(), TunnelError> {
        scheduling::tune_sender();
        loop {
            let (forwarding, port) = self.shared.forwarding.load_full().zip(self.shared.port.load_full()).ok_or(TunnelError::Ending)?;
            if self.shared.is_stopping() {
                self.finish(&forwarding, &port);
                return Ok(());
            }
            let is_steered = forwarding.networks.iter().all(|network| network.tap.is_steered());
            self.outgoing.congestion.set_peers(forwarding.peers.iter().map(|peer| peer.lane()), is_steered);
            let served = self.watch(&forwarding, &port).and_then(|watch| self.serve(&watch));
            served.map_err(|errno| TunnelError::Thread { operation: "wait for frames", source: errno.into() })?;
        }
    }

    fn watch<'a>(&self, forwarding: &'a Forwarding, port: &'a Port) -> nix::Result<Watch<'a>> {
        let watch = Watch { forwarding, port, epoll: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)? };
        watch.epoll.add(&self.wake, Ready::Wake.event())?;
        for (number, network) in forwarding.networks.iter().enumerate() {
            let is_held = |queue| self.backlogs.iter().flatten().any(|backlog| backlog.holds((network.vni, queue)));
            let mut own = (0..network.tap.queues()).filter(|queue| self.share.has(*queue) && !is_held(*queue));
            own.try_for_each(|queue| watch.read(number, queue))?;
        }
        Ok(watch)
    }

    /// Sends by these tables until the thread is woken.
    fn serve(&mut self, watch: &Watch<'_>) -> nix::Result<()> {
        let mut events = [EpollEvent::empty(); 64];
        loop {
            let events = ready(&watch.epoll, &mut events, self.longest_wait())?;
            let now = self.clock.advance();
            for event in events {
                match Ready::of(*event) {
                    Ready::Queue { network, queue } => self.read(watch, network, queue)?,
                    // Frames that came after new tables must not go by the old ones; they stay ready.
                    Ready::Wake if self.wake.read().is_ok() => return Ok(()),
                    Ready::Wake => {}
                }
            }
            self.outgoing.congestion.poll(now, |lane| watch.port.socket(lane).bytes_in_flight());
            for backlog in self.backlogs.iter_mut().flatten() {
                send_turn(&mut self.outgoing, watch.forwarding, backlog, now);
                for (vni, queue) in backlog.release_queues() {
                    watch.forwarding.network(vni).map_or(Ok(()), |network| watch.read(network, queue))?;
                }
            }
            self.outgoing.flush(watch.forwarding);
            // A lane that has just become full is polled from now on.
            self.outgoing.congestion.poll(now, |lane| watch.port.socket(lane).bytes_in_flight());
        }
    }

    /// How long the thread may sleep if nothing comes.
    fn longest_wait(&self) -> PollTimeout {
        let waiting = self.backlogs.iter().flatten().filter(|backlog| !backlog.is_empty());
        let wait = waiting.map(|backlog| if backlog.waits_for.is_some() { FULL_LANE_POLL } else { Duration::ZERO }).min();
        wait.and_then(|wait| wait.try_into().ok()).unwrap_or(PollTimeout::NONE)
    }

    /// Gives a queue its turn, and stops waiting for it if it cannot have another.
    fn read(&mut self, watch: &Watch<'_>, number: usize, queue: usize) -> nix::Result<()> {
        let network = &watch.forwarding.networks[number];
        let backlog = self.backlogs[self.share.position(queue) % LANES].get_or_insert_with(Backlog::new);
        match read_turn(network, queue, backlog, self.clock.now) {
            Ok(true) => return Ok(()),
            Ok(false) => backlog.hold((network.vni, queue)),
            // The next tables make a new one.
            Err(error) if queue == 0 => tracing::warn!(tap = network.tap.name, %error, "a TAP has lost its interface"),
            Err(_) => {}
        }
        watch.leave(number, queue)
    }

    /// Sends what was read already, so that a successor misses nothing. It stops at a socket that might block.
    fn finish(&mut self, forwarding: &Forwarding, port: &Port) {
        for backlog in self.backlogs.iter_mut().flatten() {
            while let Some(lane) = backlog.pop(self.clock.now, |frame| self.outgoing.take(forwarding, &frame)) {
                if lane.is_some_and(|lane| !port.socket(lane).has_room()) {
                    break;
                }
            }
        }
        self.outgoing.flush(forwarding);
    }
}

/// Reads the frames that wait in one queue, up to a turn's worth. `false` when the backlog is full.
fn read_turn(network: &Network, queue: usize, backlog: &mut Backlog, now: Duration) -> io::Result<bool> {
    let (mut frames, mut bytes) = (0, 0);
    while frames < FRAMES_PER_TURN && bytes < BYTES_PER_TURN {
        match backlog.push(network.vni, now, |room| network.tap.read(queue, room)) {
            Ok(Some(len)) => (frames, bytes) = (frames + 1, bytes + len),
            Ok(None) => return Ok(false),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            // An interface that is down; its frames are gone.
            Err(error) if error.raw_os_error() == Some(libc::EIO) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Sends a turn's worth of a backlog, or up to a frame that fills its lane.
///
/// Single packets go as fast as one queue is read, so a flood of them stays in the kernel, which holds its sender up without loss.
fn send_turn(outgoing: &mut Outgoing, forwarding: &Forwarding, backlog: &mut Backlog, now: Duration) {
    let (mut frames, mut bulk) = (0, 0);
    backlog.waits_for.take_if(|lane| !outgoing.congestion.is_full(*lane));
    while backlog.waits_for.is_none() && frames < FRAMES_PER_TURN && bulk < BULK_BYTES_PER_TURN {
        let sent = backlog.pop(now, |frame| {
            if frame.bytes.len() >= LARGE_FRAME {
                if bulk == 0 {
                    // Sparse flows, which came first, do not wait until this is sealed.
                    outgoing.flush(forwarding);
                }
                bulk += frame.bytes.len();
            }
            outgoing.take(forwarding, &frame)
        });
        let Some(lane) = sent else { break };
        backlog.waits_for = lane.filter(|lane| outgoing.congestion.is_full(*lane));
        frames += 1;
    }
}

impl Clock {
    fn advance(&mut self) -> Duration {
        let before = std::mem::replace(&mut self.read_at, Instant::now());
        self.now += (self.read_at - before).min(LONGEST_CLOCK_STEP);
        self.now
    }
}

impl Watch<'_> {
    /// Waits for frames in a queue, if the TAP has that one.
    fn read(&self, network: usize, queue: usize) -> nix::Result<()> {
        self.queue(network, queue).map_or(Ok(()), |fd| self.epoll.add(fd, Ready::Queue { network, queue }.event()))
    }

    /// Does so no more.
    fn leave(&self, network: usize, queue: usize) -> nix::Result<()> {
        self.queue(network, queue).map_or(Ok(()), |fd| self.epoll.delete(fd))
    }

    fn queue(&self, network: usize, queue: usize) -> Option<BorrowedFd<'_>> {
        self.forwarding.networks[network].tap.queue(queue)
    }
}

impl Ready {
    /// The upper half of its word counts networks from 1; the lower has the queue.
    fn event(self) -> EpollEvent {
        match self {
            Self::Queue { network, queue } => EpollEvent::new(EpollFlags::EPOLLIN, (network as u64 + 1) << 32 | queue as u64),
            Self::Wake => EpollEvent::new(EpollFlags::EPOLLIN, 0),
        }
    }

    fn of(event: EpollEvent) -> Self {
        let (upper, lower) = ((event.data() >> 32) as usize, event.data() as u32 as usize);
        upper.checked_sub(1).map_or(Self::Wake, |network| Self::Queue { network, queue: lower })
    }
}
