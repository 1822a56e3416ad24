//! Steps carried out, in their order. What depends on a step that failed is left out; everything else goes on.

use std::{
    collections::{BTreeSet, HashMap},
    io,
    net::{IpAddr, SocketAddr},
    os::fd::RawFd,
    path::Path,
    time::{Duration, Instant},
};

use nix::poll::poll;

use rcon_netplan::{
    Action, Balancer, Entrance, Namespace, Scope, Step, Wanted, forwarding,
    kernel::{Link, LinkKind, NamespaceState, Route},
    names,
    policy::denials::Denials,
};
use rcon_types::ContainerId;

use crate::{
    NetError, conntrack, dns_redirect, egress,
    element_change::ElementChange,
    firewall::Firewall,
    flows::{self, Settling, Sockets},
    handle::Handle,
    marked_routes,
    message::{self, Elsewhere},
    namespace::{self, Purpose},
    policy::Enforced,
    publish, reading,
    socket::{Message, Netlink},
    sysctl, tap,
};

/// How long to wait for interfaces to pass frames: older kernels may take up to a second to notice a carrier.
const CARRIER_DEADLINE: Duration = Duration::from_millis(1200);
/// Between looks at an interface that passes none yet.
const CARRIER_POLL_MS: u8 = 1;

/// Everything that steps are carried out with.
#[derive(Debug)]
pub(crate) struct Hands {
    pub(crate) host: Handle,
    pub(crate) overlay: Option<Handle>,
    pub(crate) containers: HashMap<ContainerId, Handle>,
    pub(crate) firewall: Firewall,
    /// Generation of the ruleset after our rule, by container.
    pub(crate) redirected: HashMap<ContainerId, u32>,
    /// The load balancers that were installed, while nobody else has changed the rules of their namespaces.
    pub(crate) balancers: HashMap<Namespace, Balancer>,
    /// The same of the tables of network policy.
    pub(crate) policy: Option<Enforced>,
    /// What those tables had recorded when they were removed, until it is read.
    pub(crate) final_denials: Option<Denials>,
    /// Addresses whose connections are about to be forgotten.
    pub(crate) settling: Settling,
    /// Indexes of the interfaces that containers have renamed, by the names that they were given.
    pub(crate) renamed: HashMap<(Namespace, String), u32>,
    /// Indexes of interfaces, as far as this pass asked for them.
    indexes: HashMap<(Namespace, String), u32>,
}

/// What came of a list of steps.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// How many were carried out.
    pub(crate) done: usize,
    /// The others that were tried, with whose problem each is.
    pub(crate) failed: Vec<(Scope, NetError)>,
}

impl Hands {
    /// Hands for the namespace of the calling thread.
    pub(crate) fn new() -> Result<Self, NetError> {
        Ok(Self {
            host: Handle::here()?,
            overlay: None,
            containers: HashMap::new(),
            firewall: Firewall::default(),
            redirected: HashMap::new(),
            balancers: HashMap::new(),
            policy: None,
            final_denials: None,
            settling: Settling::default(),
            renamed: HashMap::new(),
            indexes: HashMap::new(),
        })
    }

    /// The handle of a namespace that is open.
    pub(crate) fn handle(&mut self, namespace: Namespace) -> Option<&mut Handle> {
        match namespace {
            Namespace::Host => Some(&mut self.host),
            Namespace::Overlay => self.overlay.as_mut(),
            Namespace::Container(id) => self.containers.get_mut(&id),
        }
    }

    /// Carries all steps out.
    pub(crate) fn execute(&mut self, steps: &[Step], wanted: &Wanted, overlay_path: &Path) -> Outcome {
        self.indexes.clear();
        let mut outcome = Outcome::default();
        let mut broken: BTreeSet<Scope> = BTreeSet::new();
        let mut risen: BTreeSet<(Namespace, &str)> = BTreeSet::new();
        for step in steps {
            if step.scope.is_broken(&broken, &wanted.encrypted) {
                continue;
            }
            tracing::debug!(%step, "network step");
            match self.carry_out(step, wanted, overlay_path) {
                Ok(()) => {
                    outcome.done += 1;
                    risen.extend(risen_links(step, wanted));
                }
                Err(error) => {
                    broken.insert(step.scope);
                    outcome.failed.push((step.scope, error));
                }
            }
        }
        self.await_frames(&risen);
        outcome
    }

    /// The kernel lets frames through an interface some time after its carrier came: only then is a container attached.
    fn await_frames(&mut self, links: &BTreeSet<(Namespace, &str)>) {
        let deadline = Instant::now() + CARRIER_DEADLINE;
        for (namespace, name) in links {
            let Some(handle) = self.handle(*namespace) else { continue };
            while reading::passes_frames(&mut handle.route, name).is_ok_and(|passes| !passes) && Instant::now() < deadline {
                let _ = poll(&mut [], CARRIER_POLL_MS);
            }
        }
    }

    fn carry_out(&mut self, step: &Step, wanted: &Wanted, overlay_path: &Path) -> Result<(), NetError> {
        let nothing = NamespaceState::default();
        let target = wanted.state.namespaces.get(&step.namespace).unwrap_or(&nothing);
        let failed = |source| NetError::Step { step: in_words(step, target), source };
        match &step.action {
            Action::CreateNamespace => {
                namespace::create(overlay_path, Purpose::Overlay)?;
                self.overlay = Some(Handle::open(overlay_path)?);
                self.firewall.forget(Namespace::Overlay);
                self.balancers.remove(&Namespace::Overlay);
                self.policy = None;
                Ok(())
            }
            Action::Firewall { script } => {
                let handle = match step.namespace {
                    Namespace::Overlay => self.overlay.as_mut().ok_or_else(|| failed(not_there()))?,
                    _ => &mut self.host,
                };
                self.firewall.load(step.namespace, handle, script, target)
            }
            Action::Publish { closed, opened } => {
                let handle = match step.namespace {
                    Namespace::Overlay => self.overlay.as_mut().ok_or_else(|| failed(not_there()))?,
                    _ => &mut self.host,
                };
                self.firewall.publish(step.namespace, handle, ElementChange::Ports { closed, opened }, target).map_err(failed)
            }
            Action::Admit { table, gone, come } => {
                let handle = match step.namespace {
                    Namespace::Overlay => self.overlay.as_mut().ok_or_else(|| failed(not_there()))?,
                    _ => &mut self.host,
                };
                self.firewall.publish(step.namespace, handle, ElementChange::Members { table, gone, come }, target).map_err(failed)
            }
            Action::SetSysctl { key, value } => self.open(step.namespace).and_then(|handle| handle.run(|| set(key, value))).map_err(failed),
            Action::CreateLink { name, link, peer } => self.create_link(step.namespace, name, link, peer.as_deref()).map_err(failed),
            Action::RedirectDns => self.redirect_dns(step.namespace).map_err(failed),
            Action::Balance(balancer) => self.balance(step.namespace, balancer).map_err(failed),
            Action::FilterBridge { name, on } => self.filter_bridge(name, *on).map_err(failed),
            Action::RevokeClients { addresses } => self.revoke_clients(&addresses.iter().copied().collect()).map_err(failed),
            Action::EnforcePolicy { tables, running } => self.enforce_policy(tables, running).map_err(failed),
            Action::ForgetFlows { addresses } => self.forget_flows(step.namespace, &addresses.iter().copied().collect()).map_err(failed),
            Action::ForgetMisled { entrances } => self.forget_misled(step.namespace, &entrances.iter().copied().collect()).map_err(failed),
            action => self.send(step.namespace, action).map_err(failed),
        }
    }

    fn open(&mut self, namespace: Namespace) -> io::Result<&mut Handle> {
        self.handle(namespace).ok_or_else(not_there)
    }

    fn index(&mut self, namespace: Namespace, name: &str) -> io::Result<u32> {
        let key = (namespace, name.to_owned());
        if let Some(index) = self.indexes.get(&key).or_else(|| self.renamed.get(&key)) {
            return Ok(*index);
        }
        let index = reading::index_of(&mut self.open(namespace)?.route, name)?;
        self.indexes.insert(key, index);
        Ok(index)
    }

    /// A VXLAN device of a plain network and WireGuard are asked for in the host's namespace, where their sockets stay, and
    /// are born inside by the same message: nothing is ever left over in the host.
    fn create_link(&mut self, namespace: Namespace, name: &str, link: &Link, peer: Option<&Link>) -> io::Result<()> {
        self.indexes.retain(|(_, known), _| known != name && !matches!(&link.kind, LinkKind::Veth { peer, .. } if peer == known));
        if let LinkKind::Veth { peer_namespace, peer } = &link.kind {
            self.renamed.remove(&(*peer_namespace, peer.clone()));
        }
        if link.kind == LinkKind::Tap {
            self.open(namespace)?.run(|| tap::create(name))?;
            let index = self.index(namespace, name)?;
            return self.open(namespace)?.route.execute(message::set_mtu(index, link.mtu));
        }
        let peer = match (&link.kind, peer) {
            (LinkKind::Veth { peer_namespace, .. }, Some(peer)) => Some((peer, self.open(*peer_namespace)?.descriptor())),
            _ => None,
        };
        let lower = match &link.kind {
            LinkKind::Macvlan { parent: name, .. } | LinkKind::Vlan { lower: name, .. } => Some(self.index(Namespace::Host, name)?),
            _ => link.lower().map(|name| self.index(namespace, name)).transpose()?,
        };
        let outside = matches!(link.kind, LinkKind::Wireguard | LinkKind::Macvlan { .. } | LinkKind::Vxlan { socket_in_host: true, .. });
        let target: Option<RawFd> = if outside { Some(self.open(namespace)?.descriptor()) } else { None };
        // Before Linux 6.15 a name must be free where the message is sent, too, and the host may have an `eth0` of its own.
        let first_name = if matches!(link.kind, LinkKind::Macvlan { .. }) { names::NEWBORN } else { name };
        let request = message::create_link(first_name, link, &Elsewhere { namespace: target, peer, lower });
        let request = request.ok_or_else(|| io::Error::from_raw_os_error(libc::EOPNOTSUPP))?;
        self.open(if outside { Namespace::Host } else { namespace })?.route.execute(request)?;
        if first_name == name {
            return Ok(());
        }
        // Killed before this, the next pass removes it: whatever rests on an interface outside is ours.
        let socket = &mut self.open(namespace)?.route;
        let index = reading::index_of(socket, first_name)?;
        socket.execute(message::rename(index, name))
    }

    fn send(&mut self, namespace: Namespace, action: &Action) -> io::Result<()> {
        let (messages, harmless) = match self.messages(namespace, action) {
            // Gone with its interface.
            Err(error) if removes(action) && is_any(&error, &[libc::ENODEV]) => return Ok(()),
            other => other?,
        };
        for result in self.open(namespace)?.route.batch(&messages)? {
            match result {
                Err(error) if is_any(&error, harmless) => {}
                other => other?,
            }
        }
        Ok(())
    }

    /// The messages of a step, and the errors that mean that it was carried out before.
    fn messages(&mut self, namespace: Namespace, action: &Action) -> io::Result<(Vec<Message>, &'static [i32])> {
        const GONE: &[i32] = &[libc::ENODEV, libc::ENOENT, libc::ESRCH, libc::EADDRNOTAVAIL];
        const THERE: &[i32] = &[libc::EEXIST];
        let mut index = |name: &str| self.index(namespace, name);
        Ok(match action {
            Action::DeleteLink { name } => (vec![message::delete_link(name)], GONE),
            Action::SetMtu { name, mtu } => (vec![message::set_mtu(index(name)?, *mtu)], &[]),
            Action::SetMac { name, mac } => (vec![message::set_mac(index(name)?, *mac)], &[]),
            Action::SetUp { name, up: true } => (vec![message::set_up(index(name)?, true)], &[]),
            Action::SetUp { name, up: false } => (vec![message::set_up(index(name)?, false)], GONE),
            Action::SetPort { name, port } => (message::set_port(index(name)?, index(&port.bridge)?, port).to_vec(), &[]),
            Action::AddAddress { name, address } => (vec![message::add_address(index(name)?, *address)], THERE),
            Action::DeleteAddress { name, address } => (vec![message::delete_address(index(name)?, *address)], GONE),
            Action::SetNeighbour { name, address, mac } => (vec![message::set_neighbour(index(name)?, *address, *mac)], &[]),
            Action::DeleteNeighbour { name, address } => (vec![message::delete_neighbour(index(name)?, *address)], GONE),
            Action::AddStation { name, mac } => (vec![message::add_station(index(name)?, *mac)], THERE),
            Action::DeleteStation { name, mac } => (vec![message::delete_station(index(name)?, *mac)], GONE),
            Action::AddTunnelStation { name, mac, host, via } => {
                let via = via.map(&mut index).transpose()?;
                (vec![message::add_tunnel_station(index(name)?, *mac, *host, via)], THERE)
            }
            Action::DeleteTunnelStation { name, mac, host, via } => {
                let via = via.map(&mut index).transpose()?;
                // Second, one that somebody has made by hand without an interface.
                let all = via.into_iter().map(Some).chain([None]);
                let device = index(name)?;
                (all.map(|via| message::delete_tunnel_station(device, *mac, *host, via)).collect(), GONE)
            }
            Action::AddRoute(route) => (vec![message::add_route(index(&route.link)?, route)], THERE),
            Action::DeleteRoute(route) => (vec![message::delete_route(index(&route.link)?, route)], GONE),
            Action::AddMarkedRoute(Route { gateway: Some(gateway), link, .. }) => (marked_routes::add(index(link)?, *gateway), THERE),
            Action::AddEgressPolicy(policy) => (egress::add(policy, || index(names::OVERLAY_LINK))?, egress::DONE_BEFORE),
            Action::DeleteEgressPolicy(policy) => (egress::delete(policy), egress::DONE_BEFORE),
            Action::DeleteMarkedRoute(Route { gateway: Some(gateway), .. }) => (marked_routes::delete(*gateway), GONE),
            _ => return Err(io::Error::from_raw_os_error(libc::EINVAL)),
        })
    }

    fn redirect_dns(&mut self, namespace: Namespace) -> io::Result<()> {
        let Namespace::Container(id) = namespace else { return Err(io::Error::from_raw_os_error(libc::EINVAL)) };
        let generation = dns_redirect::install(&mut self.open(namespace)?.netfilter)?;
        self.redirected.insert(id, generation);
        Ok(())
    }

    fn forget_misled(&mut self, namespace: Namespace, entrances: &HashMap<Entrance, Option<SocketAddr>>) -> io::Result<()> {
        let handle = self.open(namespace)?;
        if tracked(handle) == 0 {
            return Ok(());
        }
        let own = reading::addresses(&mut handle.route)?.into_iter().map(|(_, address)| address.addr()).collect();
        let found = conntrack::find(&mut handle.netfilter, |original, reply| publish::is_misled(original, reply, entrances, &own))?;
        let forwarded = found.iter().filter(|found| found.is_established && found.reply.source != found.original.destination);
        let open: Vec<conntrack::Tuple> = forwarded.map(|found| found.original.clone()).collect();
        conntrack::delete_found(&mut handle.netfilter, found)?;
        if namespace == Namespace::Host {
            crate::tcp_reset::reset_clients(&mut handle.netfilter, &open);
        }
        Ok(())
    }

    /// By address. The kernel walks a table of all namespaces for it, which is not for this thread where that is long.
    pub(crate) fn forget_flows(&mut self, namespace: Namespace, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
        let count = self.handle(namespace).map_or(0, |handle| tracked(handle));
        if count == 0 || addresses.is_empty() {
            return Ok(());
        }
        if !flows::is_quick(count, addresses.len()) {
            let host = self.host.run(Netlink::netfilter)?;
            let overlay = self.overlay.as_ref().map(|overlay| overlay.run(Netlink::netfilter)).transpose()?;
            return self.settling.forget(namespace, addresses, Sockets { host, overlay });
        }
        if namespace == Namespace::Host {
            if addresses.iter().all(|address| conntrack::flush(&mut self.host.netfilter, *address).is_ok()) {
                return Ok(());
            }
            return flows::forget_own(&mut self.host.netfilter, addresses);
        }
        match &mut self.overlay {
            Some(overlay) => flows::forget_overlays(&mut overlay.netfilter, &mut self.host.netfilter, addresses),
            None => Ok(()),
        }
    }
}

/// Writes a setting, unless somebody else has asked for what it says since it was looked at.
fn set(key: &str, value: &str) -> io::Result<()> {
    let mut settings = sysctl::Batch::default();
    if settings.read(key).is_some_and(|current| forwarding::is_somebody_elses(key, &current, value)) {
        return Ok(());
    }
    settings.write_if_present(key, value)
}

/// What was to be done; of a VXLAN device also with which port, since somebody else may have that.
fn in_words(step: &Step, target: &NamespaceState) -> String {
    let kind = match &step.action {
        Action::SetUp { name, .. } => target.links.get(name).map(|link| &link.kind),
        _ => None,
    };
    match kind {
        Some(kind @ LinkKind::Vxlan { .. }) => format!("{} as {kind} ({})", step.action, step.namespace),
        _ => format!("{} ({})", step.action, step.namespace),
    }
}

/// What passes frames soon after this step: an interface that it set up, and the bridge that this is a port of. A TAP does
/// so only once the tunnel reads it.
fn risen_links<'a>(step: &Step, wanted: &'a Wanted) -> Vec<(Namespace, &'a str)> {
    let Action::SetUp { name, up: true } = &step.action else { return Vec::new() };
    let links = wanted.state.namespaces.get(&step.namespace).map(|state| &state.links);
    match links.and_then(|links| links.get_key_value(name)) {
        Some((name, link)) if matches!(link.kind, LinkKind::Veth { .. } | LinkKind::Vxlan { .. }) => {
            let bridge = link.port.as_ref().map(|port| port.bridge.as_str());
            [Some(name.as_str()), bridge].into_iter().flatten().map(|name| (step.namespace, name)).collect()
        }
        _ => Vec::new(),
    }
}

fn removes(action: &Action) -> bool {
    matches!(
        action,
        Action::DeleteAddress { .. }
            | Action::DeleteNeighbour { .. }
            | Action::DeleteStation { .. }
            | Action::DeleteTunnelStation { .. }
            | Action::DeleteRoute(_)
            | Action::SetUp { up: false, .. }
    )
}

fn is_any(error: &io::Error, codes: &[i32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

/// How many connections of a namespace are tracked; where the kernel does not say, there may be any number.
fn tracked(handle: &Handle) -> u64 {
    let count = handle.run(|| Ok(sysctl::read("net/netfilter/nf_conntrack_count"))).ok().flatten();
    count.and_then(|count| count.parse().ok()).unwrap_or(u64::MAX)
}

pub(crate) fn not_there() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the namespace does not exist")
}
