//! The thread that holds the network: commands in their order, and damage mended in between.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    os::fd::AsFd,
    path::Path,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use nix::{
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::eventfd::{EfdFlags, EventFd},
};
use rcon_netplan::{
    HostNetwork, Namespace, Step,
    policy::{
        Element,
        denials::{Denials, DeniedFlow},
    },
};
use rcon_types::{Backoff, ContainerId, Mtu, NetworkId};
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    NetError, Options, Report, Surroundings, Underlay, WireguardPeer,
    fence::FenceChange,
    flows::Settling,
    message,
    monitor::Monitor,
    pass::{Look, Network},
    reading::{self, RawRoute},
    socket::Netlink,
    traffic::NetworkTraffic,
};

/// Most commands that wait; senders wait beyond that.
const QUEUE: usize = 64;
/// From a change that was heard to a look at everything.
const DAMAGE_DELAY: Duration = Duration::from_millis(200);
/// The same while something cannot be mended: nothing is believed then, and all news are surprises. Damage is still mended within a second.
const BROKEN_DELAY: Duration = Duration::from_millis(800);
/// The longest wait between attempts that fail.
const MAX_PATIENCE: Duration = Duration::from_secs(10);
/// Between looks when nothing was heard: not everything is heard, such as settings.
const PERIOD: Duration = Duration::from_secs(30);

/// Where a command's answer goes.
pub(crate) type Answer<T> = oneshot::Sender<Result<T, NetError>>;

/// What the handle asks of the thread.
#[derive(Debug)]
pub(crate) enum Command {
    /// Make this true, and keep it so.
    Apply { desired: Arc<HostNetwork>, reply: Answer<Report> },
    /// Compare and mend everything.
    Resync { reply: Answer<Report> },
    /// Compare everything, and mend it soon after.
    Differences { reply: Answer<Vec<Step>> },
    /// What was last asked for.
    Desired { reply: Answer<HostNetwork> },
    /// What a container had changed about its interfaces at the last look.
    OwnSettings { container: ContainerId, reply: Answer<Vec<String>> },
    /// Let the doctor's probes pass the allow lists.
    AdmitProbes { element: Element, reply: Answer<()> },
    /// What the allow lists have denied.
    Denials { reply: Answer<Denials> },
    /// Forget these denials.
    ResetDenials { flows: Vec<DeniedFlow>, reply: Answer<()> },
    /// What went through each network.
    Traffic { reply: Answer<BTreeMap<NetworkId, NetworkTraffic>> },
    /// The container's namespace is about to go; shared: stays, with other containers in it.
    Forget { container: ContainerId, shared: bool, reply: Answer<()> },
    /// Install, renew or remove the fence of a replicated volume.
    Fence { change: FenceChange, reply: Answer<()> },
    /// Which interface has this address.
    Underlay { address: IpAddr, reply: Answer<Option<Underlay>> },
    /// What the host has of its own.
    Surroundings { reply: Answer<Surroundings> },
    /// What the kernel's WireGuard knows.
    WireguardPeers { reply: Answer<Vec<WireguardPeer>> },
    /// The tunnel knows what the latest pass knew: announce it.
    AnnounceEncrypted { reply: Answer<()> },
    /// Remove everything of ours.
    Destroy { reply: Answer<()> },
}

/// The handle's side.
#[derive(Debug)]
pub(crate) struct Client {
    commands: Option<mpsc::Sender<Command>>,
    wake: Arc<EventFd>,
    reports: watch::Receiver<Report>,
    /// Addresses that nobody should get yet.
    pub(crate) settling: Settling,
}

impl Client {
    /// Hands a command over; waits while too many are waiting.
    pub(crate) async fn send(&self, command: Command) -> Result<(), NetError> {
        let commands = self.commands.as_ref().ok_or(NetError::Gone)?;
        commands.send(command).await.map_err(|_| NetError::Gone)?;
        let _ = self.wake.write(1);
        Ok(())
    }

    /// The latest report, as it changes.
    pub(crate) fn reports(&self) -> watch::Receiver<Report> {
        self.reports.clone()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.commands = None;
        let _ = self.wake.write(1);
    }
}

/// Starts the thread in the namespace of the caller.
pub(crate) fn start(directory: &Path, options: Options) -> Result<Client, NetError> {
    let failed = |errno: nix::errno::Errno| NetError::Socket { what: "wake-ups", source: errno.into() };
    let wake = Arc::new(EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK).map_err(failed)?);
    let (commands, receiver) = mpsc::channel(QUEUE);
    let (publish, reports) = watch::channel(Report::default());
    let worker = Worker::new(Network::new(directory, options)?, receiver, Arc::clone(&wake), publish)?;
    let settling = worker.network.hands.settling.clone();
    let spawned = thread::Builder::new().name("rcon-net".into()).spawn(move || worker.run());
    spawned.map_err(|source| NetError::Socket { what: "the network thread", source })?;
    Ok(Client { commands: Some(commands), wake, reports, settling })
}

/// The thread's side.
struct Worker {
    network: Network,
    desired: Option<Arc<HostNetwork>>,
    commands: mpsc::Receiver<Command>,
    wake: Arc<EventFd>,
    reports: watch::Sender<Report>,
    host: Monitor,
    overlay: Option<Monitor>,
    /// Which namespace of all overlays that one listens to.
    heard_overlay: u64,
    /// When to look at what was heard of, or at everything.
    due: Instant,
    /// When to look at everything, whatever is heard.
    periodic: Instant,
    /// How long to wait when the last look did not succeed.
    patience: Backoff,
    /// Steps that damage was mended with.
    mended: usize,
}

/// Why the network is gone over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// Somebody waits for the answer.
    Asked,
    /// Somebody else may have changed something.
    Damage,
}

impl Worker {
    fn new(
        mut network: Network,
        commands: mpsc::Receiver<Command>,
        wake: Arc<EventFd>,
        reports: watch::Sender<Report>,
    ) -> Result<Self, NetError> {
        let host = Monitor::open(Namespace::Host, &mut network.hands.host)?;
        let (due, patience) = (Instant::now() + PERIOD, Backoff::new(DAMAGE_DELAY, MAX_PATIENCE));
        let periodic = Instant::now() + PERIOD;
        Ok(Self {
            network,
            desired: None,
            commands,
            wake,
            reports,
            host,
            overlay: None,
            heard_overlay: 0,
            due,
            periodic,
            patience,
            mended: 0,
        })
    }

    fn run(mut self) {
        loop {
            self.wait();
            let _ = self.wake.read();
            loop {
                match self.commands.try_recv() {
                    Ok(command) => self.obey(command),
                    Err(mpsc::error::TryRecvError::Empty) => break,
                    Err(mpsc::error::TryRecvError::Disconnected) => return,
                }
            }
            self.listen(self.patience.current().min(BROKEN_DELAY));
            if Instant::now() >= self.due {
                self.mend();
            }
        }
    }

    fn wait(&self) {
        let left = self.due.saturating_duration_since(Instant::now());
        let timeout = PollTimeout::try_from(left.as_millis() + 1).unwrap_or(PollTimeout::MAX);
        let monitors = [Some(&self.host), self.overlay.as_ref()];
        let heard = monitors.into_iter().flatten().flat_map(Monitor::descriptors);
        let mut polled: Vec<PollFd<'_>> =
            [self.wake.as_fd()].into_iter().chain(heard).map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        // Interrupted or not: everything is looked at afterwards.
        let _ = poll(&mut polled, timeout);
    }

    fn obey(&mut self, command: Command) {
        match command {
            Command::Apply { mut desired, reply } => {
                if let Some(previous) = self.desired.as_ref().filter(|_| !desired.vips.is_empty()) {
                    // The state is shared, and is copied only if the caller has not kept the positions itself.
                    let mut reordered = HostNetwork { vips: desired.vips.clone(), ..HostNetwork::default() };
                    reordered.keep_backend_positions(previous);
                    if reordered.vips != desired.vips {
                        Arc::make_mut(&mut desired).vips = reordered.vips;
                    }
                }
                let result = self.pass(&desired, Look::Unknown, Cause::Asked);
                self.desired = Some(desired);
                let _ = reply.send(result);
            }
            Command::Resync { reply } => {
                let desired = self.desired.clone().unwrap_or_default();
                let _ = reply.send(self.pass(&desired, Look::Everything, Cause::Asked));
            }
            Command::Differences { reply } => {
                let found = self.desired.as_ref().map_or(Ok(Vec::new()), |desired| self.network.differences(desired));
                if found.as_ref().is_ok_and(|steps| !steps.is_empty()) {
                    self.due = self.due.min(Instant::now() + DAMAGE_DELAY);
                }
                let _ = reply.send(found);
            }
            Command::Desired { reply } => {
                let _ = reply.send(Ok(self.desired.as_deref().cloned().unwrap_or_default()));
            }
            Command::OwnSettings { container, reply } => {
                let _ = reply.send(Ok(self.network.applied.changes(container)));
            }
            Command::AdmitProbes { element, reply } => {
                let admitted = self.network.hands.admit_probes(element);
                let _ = reply.send(admitted.map_err(|source| NetError::Probe { what: "let probes pass the allow lists", source }));
            }
            Command::Denials { reply } => {
                let _ = reply.send(self.network.hands.denials().map_err(|source| NetError::Observe { what: "the denials", source }));
            }
            Command::ResetDenials { flows, reply } => {
                let reset = self.network.hands.reset_denials(&flows);
                let _ = reply.send(reset.map_err(|source| NetError::Step { step: "reset the denials".to_owned(), source }));
            }
            Command::Traffic { reply } => {
                let desired = self.desired.as_ref();
                let _ = reply.send(desired.map_or(Ok(BTreeMap::new()), |desired| self.network.traffic(desired)));
            }
            Command::Forget { container, shared, reply } => {
                let _ = reply.send(self.network.end(container, shared));
            }
            Command::Fence { change, reply } => {
                let _ = reply.send(change.apply(&mut self.network.hands));
            }
            Command::Underlay { address, reply } => {
                let _ = reply.send(underlay(&mut self.network.hands.host.route, address));
            }
            Command::Surroundings { reply } => {
                let _ = reply.send(surroundings(&mut self.network.hands.host.route));
            }
            Command::WireguardPeers { reply } => {
                let _ = reply.send(self.network.wireguard_peers());
            }
            Command::AnnounceEncrypted { reply } => {
                self.network.announce_encrypted();
                let _ = reply.send(Ok(()));
            }
            Command::Destroy { reply } => {
                self.desired = None;
                // Its sockets would hold the namespace.
                self.overlay = None;
                let _ = reply.send(self.network.destroy());
            }
        }
    }

    fn pass(&mut self, desired: &Arc<HostNetwork>, look: Look, cause: Cause) -> Result<Report, NetError> {
        if look == Look::Unknown {
            // What was heard so far is compared with what there was so far.
            self.listen(self.patience.current().min(BROKEN_DELAY));
        }
        let mut result = self.network.pass(desired, look);
        if let Ok(report) = &mut result {
            self.mended += if cause == Cause::Damage { report.steps } else { 0 };
            report.mended = self.mended;
        }
        if self.heard_overlay != self.network.overlays_opened {
            let monitor = self.network.hands.overlay.as_mut().map(|handle| Monitor::open(Namespace::Overlay, handle));
            self.overlay = monitor.transpose()?;
            self.heard_overlay = self.network.overlays_opened;
            // Whatever happened before it listened was not heard.
            self.due = self.due.min(Instant::now() + DAMAGE_DELAY);
        }
        if look != Look::Unknown {
            self.host.catch_up(&mut self.network.hands.host)?;
            self.overlay.as_mut().zip(self.network.hands.overlay.as_mut()).map_or(Ok(()), |(monitor, handle)| monitor.catch_up(handle))?;
        }
        self.host.wires = desired.macvlans.values().map(|network| network.parent.clone()).collect();
        self.host.switches = self.network.switches();
        // What a failed pass has done itself is no reason to hurry with the next.
        self.listen(self.patience.current());
        if let Ok(report) = &result {
            self.publish(report);
        }
        result
    }

    fn publish(&self, report: &Report) {
        if report.problems != self.reports.borrow().problems {
            for problem in &report.problems {
                tracing::warn!(network = ?problem.network, "{}", problem.failure);
            }
        }
        self.reports.send_replace(report.clone());
    }

    /// What others have done makes a look due soon, not at once: changes come in bursts.
    fn listen(&mut self, delay: Duration) {
        for (namespace, monitor) in [(Namespace::Host, Some(&mut self.host)), (Namespace::Overlay, self.overlay.as_mut())] {
            if monitor.is_some_and(|monitor| self.network.is_surprised(namespace, monitor.take(), &monitor.names)) {
                self.due = self.due.min(Instant::now() + delay);
            }
        }
    }

    /// Looks at everything and mends it, if anything was ever wanted.
    fn mend(&mut self) {
        let Some(desired) = self.desired.clone() else {
            self.due = Instant::now() + PERIOD;
            return;
        };
        let before = self.network.hands.overlay.is_some();
        let look = if Instant::now() >= self.periodic { Look::Everything } else { Look::Heard };
        if look == Look::Everything {
            self.periodic = Instant::now() + PERIOD;
        }
        self.due = Instant::now() + PERIOD;
        let well = match self.pass(&desired, look, Cause::Damage) {
            Ok(report) => {
                if report.steps > 0 && before {
                    tracing::info!(steps = report.steps, "repaired the host's network");
                }
                report.applied
            }
            Err(error) => {
                tracing::warn!("{}", error.failure());
                false
            }
        };
        self.patience.record(well);
        if !well {
            self.due = Instant::now() + self.patience.current();
        }
    }
}

/// The routes and interfaces of the namespace of `socket`.
fn surroundings(socket: &mut Netlink) -> Result<Surroundings, NetError> {
    let links = reading::links(socket).map_err(|source| NetError::Observe { what: "the interfaces", source })?;
    let routes = reading::routes(socket).map_err(|source| NetError::Observe { what: "the host's routes", source })?;
    let name = |index| links.iter().find(|link| link.index == index).map(|link| link.name.clone()).unwrap_or_default();
    // A default route takes no addresses away, nor do the two halves of everything that a VPN has instead of one.
    let routes = routes.into_iter().filter(|route| route.destination.prefix_len() > 1);
    let (beyond, here): (Vec<RawRoute>, Vec<RawRoute>) = routes.partition(|route| route.gateway.is_some());
    let named = |routes: Vec<RawRoute>| routes.into_iter().map(|route| (route.destination, name(route.index))).collect();
    Ok(Surroundings { routes: named(here), beyond: named(beyond), interfaces: links.iter().map(|link| link.name.clone()).collect() })
}

/// The interface of the namespace of `socket` that has `address`.
fn underlay(socket: &mut Netlink, address: IpAddr) -> Result<Option<Underlay>, NetError> {
    let failed = |source| NetError::Observe { what: "the addresses", source };
    let addresses = reading::addresses(socket).map_err(failed)?;
    let Some((index, _)) = addresses.into_iter().find(|(_, net)| net.addr() == address) else { return Ok(None) };
    let body = match socket.get(&message::get_link_at(index)) {
        Err(error) if error.raw_os_error() == Some(libc::ENODEV) => return Ok(None),
        answer => answer.map_err(failed)?,
    };
    Ok(reading::link(libc::RTM_NEWLINK, &body).map(|link| Underlay { interface: link.name, mtu: Mtu(link.mtu) }))
}
