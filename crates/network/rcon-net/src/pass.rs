//! One pass: what is wanted, against what is there or believed to be there, carried out.

mod observation;
mod planning;
mod problems;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use ipnet::IpNet;
use rcon_netplan::{
    Action, Announcement, Changes, EncryptedBackend, HostNetwork, LocalEndpoint, Namespace, Scope, Step, Wanted,
    announce::bridge_announcements,
    announcements,
    constants::MAX_ANNOUNCEMENTS,
    guard,
    kernel::{Link, LinkKind},
};
use rcon_packet::control::Tables;
use rcon_types::{ContainerId, Failure, FailureKind, Revision};

use self::{
    planning::{Belief, Plan},
    problems::{add_failures, add_gaps, adds_no_gap, incomplete, incomplete_endpoints, reaches_every_endpoint},
};
use crate::{
    NetError, Options, Problem, Report, TunnelTablesCache, WireguardPeer, announce,
    applied::AppliedStore,
    execute::{Hands, Outcome},
    foreign::ForeignFirewall,
    handle::Handle,
    host_net::overlay_namespace,
    message, namespace,
    news::{Names, News},
    observe,
    reading::{self, RawKind},
    wireguard,
};

/// The network as this process holds it between passes.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) hands: Hands,
    directory: PathBuf,
    options: Options,
    /// What the kernel's WireGuard was told last.
    peers: Option<Tables>,
    tables: TunnelTablesCache,
    foreign: ForeignFirewall,
    pub(crate) applied: AppliedStore,
    /// Announcements of addresses that are reached through `rcond tunnel`, which is told of them after the pass.
    unannounced: Vec<Announcement>,
    /// Addresses of containers that have ended since the last pass.
    left: BTreeSet<IpAddr>,
    /// Containers whose end was told of, and that are still wanted somewhere: their loss is no problem.
    ended: HashSet<ContainerId>,
    /// The ports of containers that have ended. The kernel removes them in its own time, before or after the next pass.
    departing: HashSet<String>,
    /// What the kernel looks like if nobody else touched it; `None` after a failure.
    belief: Option<Belief>,
    passes: u64,
    full_passes: u64,
    /// Whether the last pass had an address and a key for the host of every endpoint.
    reaches_all: bool,
    /// Counts the namespaces of all overlays that were opened: whoever listens to the last one must listen anew.
    pub(crate) overlays_opened: u64,
}

/// What a pass looks at before it decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Look {
    /// What it does not know: what it has made itself is believed to be there.
    Unknown,
    /// The host's namespace and that of the overlays as well, and containers whose ports there are not what they were. Most changes that are
    /// heard of are our own, and there may be hundreds of containers.
    Heard,
    /// Everything.
    Everything,
}

impl Network {
    /// Of the calling thread's namespace.
    pub(crate) fn new(directory: &Path, options: Options) -> Result<Self, NetError> {
        Ok(Self {
            hands: Hands::new()?,
            directory: directory.to_path_buf(),
            applied: AppliedStore::new(options.run_dir.join("interfaces")),
            options,
            peers: None,
            tables: TunnelTablesCache::default(),
            foreign: ForeignFirewall::default(),
            unannounced: Vec::new(),
            left: BTreeSet::new(),
            ended: HashSet::new(),
            departing: HashSet::new(),
            belief: None,
            passes: 0,
            full_passes: 0,
            reaches_all: false,
            overlays_opened: 0,
        })
    }

    /// Makes the kernel what `desired` says. After a step that failed, everything is looked at.
    pub(crate) fn pass(&mut self, desired: &Arc<HostNetwork>, look: Look) -> Result<Report, NetError> {
        match look {
            Look::Unknown => {}
            Look::Heard => self.belief.iter_mut().for_each(|belief| belief.is_doubtful = true),
            Look::Everything => {
                self.belief = None;
                self.departing.clear();
            }
        }
        self.passes += 1;
        let (mut report, trusting) = self.attempt(desired)?;
        let needed = (self.foreign.tracks_vxlan(), &self.foreign.rules());
        let firewall_changed = self.belief.as_ref().is_some_and(|belief| (belief.facts.tracking.vxlan, &belief.facts.firewall) != needed);
        if firewall_changed || (!report.applied && trusting && self.belief.is_none()) {
            let steps = report.steps;
            report = self.attempt(desired)?.0;
            report.steps += steps;
        }
        Ok(report)
    }

    /// The bridges of others that our rules know, where they must know all of them.
    pub(crate) fn switches(&self) -> Option<BTreeSet<String>> {
        let belief = self.belief.as_ref()?;
        let host = belief.wanted.state.namespaces.get(&Namespace::Host)?;
        host.tables.values().any(|table| table.sets.contains_key(guard::SWITCHING)).then(|| belief.facts.forwarding.bridges.clone())
    }

    /// Whether news of a namespace tell of anything but what we have done there.
    pub(crate) fn is_surprised(&mut self, namespace: Namespace, mut news: News, names: &Names) -> bool {
        news.ignore_ports(&self.departing, names);
        if news.is_empty() {
            return false;
        }
        let believed = self.trusted().and_then(|belief| belief.wanted.state.namespaces.get(&namespace));
        !believed.is_some_and(|believed| news.bear_out(believed, names)) || (news.firewall && !self.has_own_rules(namespace))
    }

    /// Whether nobody else has changed the rules of a namespace since we did.
    fn has_own_rules(&mut self, namespace: Namespace) -> bool {
        let Hands { host, overlay, firewall, .. } = &mut self.hands;
        let handle = if namespace == Namespace::Overlay { overlay.as_mut() } else { Some(host) };
        handle.is_some_and(|handle| firewall.is_as_left(namespace, handle))
    }

    /// What would have to be done now, and is not: everything is looked at, nothing changed.
    pub(crate) fn differences(&mut self, desired: &Arc<HostNetwork>) -> Result<Vec<Step>, NetError> {
        self.open_overlay()?;
        let desired = self.open_containers(desired, None, &mut Vec::new());
        let mut facts = observe::facts(&mut self.hands.host)?;
        (facts.tracking.vxlan, facts.firewall) = (self.foreign.tracks_vxlan(), self.foreign.rules());
        Ok(self.plan_all(&desired, &facts, None)?.steps)
    }

    /// The container's namespace is about to go, or, where other containers have it too, to be theirs alone.
    pub(crate) fn end(&mut self, container: ContainerId, shared: bool) -> Result<(), NetError> {
        if let Err(error) = self.empty(container, shared) {
            tracing::warn!(container = %container.short(), %error, "could not remove the interfaces of a container that has exited");
        }
        self.forget(container);
        self.applied.delete(container);
        self.ended.insert(container);
        // Before the next pass, which would otherwise reopen the namespace and create its interfaces again.
        namespace::remove(&self.directory.join(container.to_string()))
    }

    /// Notes whose addresses are free now, and takes interfaces away that would keep the next run from having theirs: those on a wire go with
    /// their namespace some time later, and not at all while others have that.
    fn empty(&mut self, container: ContainerId, shared: bool) -> io::Result<()> {
        let path = self.directory.join(container.to_string());
        if !self.hands.containers.contains_key(&container) && namespace::exists(&path) {
            // It ended before the first pass of this process.
            let handle = Handle::open(&path).map_err(io::Error::other)?;
            self.hands.containers.insert(container, handle);
        }
        let believed = self.belief.as_ref().and_then(|belief| belief.wanted.state.namespaces.get(&Namespace::Container(container)));
        let on_bridges = |link: &&Link| matches!(link.kind, LinkKind::Veth { peer_namespace: Namespace::Host, .. });
        let addresses = believed.into_iter().flat_map(|state| state.links.values().filter(on_bridges)).flat_map(|link| &link.addresses);
        self.left.extend(addresses.map(IpNet::addr));
        for link in believed.into_iter().flat_map(|state| state.links.values()) {
            if let LinkKind::Veth { peer, .. } = &link.kind {
                self.departing.insert(peer.clone());
            }
        }
        let Some(handle) = self.hands.containers.get_mut(&container) else { return Ok(()) };
        let links = reading::links(&mut handle.route)?;
        let is_given = |kind: &RawKind| matches!(kind, RawKind::Macvlan(_)) || (shared && *kind == RawKind::Veth);
        let given = links.iter().filter(|link| link.tied_elsewhere && is_given(&link.kind));
        let messages: Vec<_> = given.map(|link| message::delete_link(&link.name)).collect();
        handle.route.batch(&messages)?.into_iter().collect()
    }

    /// Drops what holds a container's namespace open.
    fn forget(&mut self, container: ContainerId) {
        self.hands.containers.remove(&container);
        self.applied.close(container);
        self.hands.renamed.retain(|(namespace, _), _| *namespace != Namespace::Container(container));
        self.hands.redirected.remove(&container);
        self.hands.balancers.remove(&Namespace::Container(container));
        if let Some(belief) = &mut self.belief {
            belief.forget(container);
        }
    }

    /// Removes everything of ours.
    pub(crate) fn destroy(&mut self) -> Result<(), NetError> {
        crate::floating::remove_all().map_err(|source| NetError::Step { step: "remove the floating addresses".to_owned(), source })?;
        let report = self.pass(&Arc::default(), Look::Everything)?;
        self.hands.overlay = None;
        self.hands.containers.clear();
        self.belief = None;
        namespace::remove(&overlay_namespace(&self.directory))?;
        match report.problems.into_iter().next() {
            Some(problem) => Err(NetError::Remains { failure: problem.failure }),
            None => Ok(()),
        }
    }

    /// One attempt, and whether it trusted a belief.
    fn attempt(&mut self, desired: &Arc<HostNetwork>) -> Result<(Report, bool), NetError> {
        let mut problems = Vec::new();
        self.open_overlay()?;
        let changes = self.trusted().map(|belief| Changes::between(&belief.desired, desired));
        // The same request again is a retry or a resync, which checks the namespaces of all containers.
        let requested = changes.as_ref().filter(|changes| **changes != Changes::default());
        let desired = self.open_containers(desired, requested, &mut problems);
        let known = self.trusted().map(|belief| belief.facts.clone());
        let trusting = known.is_some();
        let mut facts = match known {
            Some(facts) => facts,
            None => observe::facts(&mut self.hands.host)?,
        };
        if !trusting {
            self.full_passes += 1;
            self.foreign.read(&mut self.hands.host);
        } else if self.trusted().is_some_and(|belief| !belief.desired.published().eq(desired.published())) {
            // A port must not open before a firewall that was just set up is noticed.
            self.foreign.read_legacy(&self.hands.host);
            if !self.has_own_rules(Namespace::Host) {
                self.foreign.read_nftables(&mut self.hands.host);
            }
        }
        self.foreign.assess(&mut self.hands.host, &desired);
        (facts.tracking.vxlan, facts.firewall) = (self.foreign.tracks_vxlan(), self.foreign.rules());
        let last = self.trusted().filter(|_| self.reaches_all).zip(changes.as_ref());
        let still_reaches_all = last.is_some_and(|(belief, changes)| adds_no_gap(&belief.desired, &desired, changes));
        let plan = match (self.belief.take(), changes) {
            (Some(belief), Some(changes)) => self.plan_changes(&desired, &facts, belief, changes)?,
            (belief, _) => self.plan_all(&desired, &facts, belief)?,
        };
        let outcome = self.execute(&plan, &desired, trusting);
        let applied = outcome.failed.is_empty();
        let encrypted = plan.wanted.encrypted.clone();
        self.belief = plan.into_belief(&outcome, facts, Arc::clone(&desired));
        let steps = outcome.done;
        let incomplete = incomplete(&outcome, &desired, &encrypted);
        let endpoints = incomplete_endpoints(&outcome, &desired);
        let listens = self.peers.is_some() && self.hands.overlay.is_some();
        add_failures(outcome, &desired, &encrypted, &mut problems);
        self.reaches_all = still_reaches_all || reaches_every_endpoint(&desired);
        if !self.reaches_all {
            add_gaps(&desired, &mut problems);
        }
        if !trusting {
            // A change between the first read and the look at our own tables counts as seen, and causes no further pass.
            self.foreign.read_nftables(&mut self.hands.host);
            self.foreign.assess(&mut self.hands.host, &desired);
        }
        problems.extend(self.foreign.problems(&desired));
        let (pass, full_passes) = (self.passes, self.full_passes);
        let (firewall, exempt) = (self.foreign.rules(), desired.published().filter(|port| !port.firewalled).cloned().collect());
        Ok((Report { pass, full_passes, steps, mended: 0, applied, incomplete, endpoints, listens, problems, firewall, exempt }, trusting))
    }

    /// Carries out the steps, and what follows from them.
    fn execute(&mut self, plan: &Plan, desired: &Arc<HostNetwork>, trusting: bool) -> Outcome {
        let Plan { wanted, observed, steps, .. } = plan;
        for step in steps {
            // A container that starts without a manager gets its last endpoint again.
            if let Action::CreateLink { name, .. } = &step.action {
                self.departing.remove(name);
            }
        }
        announce::send_on_host(&self.hands.host, &bridge_announcements(steps));
        self.applied.before(steps);
        let mut outcome = self.hands.execute(steps, wanted, &overlay_namespace(&self.directory));
        self.applied.after(steps, wanted, observed, &outcome.failed.iter().map(|(scope, _)| *scope).collect());
        self.forget_left(steps);
        if let Err(error) = self.push_peers(desired, trusting) {
            outcome.failed.push((Scope::Encrypted, error));
        }
        self.announce(steps, wanted, &outcome, desired.node.backend);
        if steps.iter().any(|step| step.action == Action::CreateNamespace) {
            self.overlays_opened += 1;
        }
        outcome
    }

    /// Whoever has the address of a container that has ended inherits none of its connections, also where that is a matter of one pass.
    fn forget_left(&mut self, steps: &[Step]) {
        let mut left = std::mem::take(&mut self.left);
        for step in steps {
            if let (Namespace::Host, Action::ForgetFlows { addresses }) = (step.namespace, &step.action) {
                left.retain(|address| !addresses.contains(address));
            }
        }
        if let Err(error) = self.hands.forget_flows(Namespace::Host, &left) {
            tracing::warn!(%error, "could not flush the conntrack entries of removed containers");
        }
        self.hands.settling.wait(steps.iter().filter_map(|step| match (step.namespace, &step.action) {
            (Namespace::Container(_), Action::AddAddress { address, .. }) => Some(address.addr()),
            _ => None,
        }));
    }

    /// Tells containers which addresses have come to their networks. Where the tunnel must hear of them first, that waits for
    /// [`Network::announce_encrypted`].
    fn announce(&mut self, steps: &[Step], wanted: &Wanted, outcome: &Outcome, backend: EncryptedBackend) {
        let fails = |network| {
            outcome.failed.iter().any(|(scope, _)| match scope {
                Scope::Host => true,
                Scope::Encrypted => wanted.encrypted.contains(&network),
                Scope::Network(id) => *id == network,
                Scope::Endpoint(..) | Scope::Container(_) => false,
            })
        };
        let due = announcements(steps, wanted).into_iter().filter(|announcement| !fails(announcement.network));
        let tunnelled =
            |announcement: &Announcement| backend == EncryptedBackend::Userspace && wanted.encrypted.contains(&announcement.network);
        let (later, now): (Vec<Announcement>, Vec<Announcement>) = due.partition(tunnelled);
        if let Some(overlay) = &self.hands.overlay {
            announce::send(overlay, &now);
        }
        self.unannounced.retain(|announcement| announcement.holds(wanted));
        self.unannounced.extend(later);
        self.unannounced.truncate(MAX_ANNOUNCEMENTS);
    }

    /// Announces what waited for the tunnel.
    pub(crate) fn announce_encrypted(&mut self) {
        let due = std::mem::take(&mut self.unannounced);
        if let Some(overlay) = &self.hands.overlay {
            announce::send(overlay, &due);
        }
    }

    /// Tells the kernel's WireGuard its peers, where it is the backend: when they changed, or when nothing is trusted.
    fn push_peers(&mut self, desired: &Arc<HostNetwork>, trusting: bool) -> Result<(), NetError> {
        let kernel = desired.node.backend == EncryptedBackend::Kernel;
        let tables = kernel.then(|| self.tables.compute(desired, Revision(0), &self.options.private_key_file)).flatten();
        // WireGuard knows no endpoints of containers, and configuring it reads all its peers.
        let tables = tables.map(|tables| Tables { networks: Vec::new(), ..tables });
        if trusting && self.peers == tables {
            return Ok(());
        }
        let before = self.peers.take();
        if let (Some(tables), Some(overlay)) = (&tables, &self.hands.overlay) {
            wireguard::configure(overlay, tables, before.as_ref())?;
        }
        self.peers = tables;
        Ok(())
    }

    /// What the kernel's WireGuard knows of its peers; none, where it is not the backend.
    pub(crate) fn wireguard_peers(&self) -> Result<Vec<WireguardPeer>, NetError> {
        let peers = self.hands.overlay.as_ref().map_or(Ok(Vec::new()), wireguard::peers);
        // Where it could not be told everything, it may have peers all the same.
        if self.peers.is_none() { Ok(peers.unwrap_or_default()) } else { peers }
    }

    /// The namespace of all overlays, where it exists; made anew by somebody else, it is another one.
    fn open_overlay(&mut self) -> Result<(), NetError> {
        let path = overlay_namespace(&self.directory);
        if self.hands.overlay.as_ref().is_some_and(|handle| handle.is(&path)) {
            return Ok(());
        }
        if self.hands.overlay.take().is_some() {
            self.belief = None;
        }
        self.hands.firewall.forget(Namespace::Overlay);
        if namespace::exists(&path) {
            self.hands.overlay = Some(Handle::open(&path)?);
            self.overlays_opened += 1;
        }
        Ok(())
    }

    /// Whether a container lives on after it left its last network: its interfaces must be taken away before it is let go of.
    fn has_remains(&self, container: ContainerId) -> bool {
        let believed = self.belief.as_ref().and_then(|belief| belief.wanted.state.namespaces.get(&Namespace::Container(container)));
        believed.is_some_and(|state| !state.links.is_empty()) && namespace::exists(&self.directory.join(container.to_string()))
    }

    /// Opens the namespaces of containers; those that are not there are a problem of their networks, and left out. With `changes`,
    /// the other containers' namespaces are assumed to be the ones that are open.
    fn open_containers(&mut self, desired: &Arc<HostNetwork>, changes: Option<&Changes>, problems: &mut Vec<Problem>) -> Arc<HostNetwork> {
        let wanted = desired.containers();
        let stale = self.hands.containers.keys().filter(|id| !wanted.contains(id) && !self.has_remains(**id));
        let stale: Vec<ContainerId> = stale.copied().collect();
        stale.into_iter().for_each(|id| self.forget(id));
        self.ended.retain(|id| wanted.contains(id));
        let mut missing: HashMap<ContainerId, Failure> = HashMap::new();
        for id in wanted {
            if changes.is_some_and(|changes| !changes.containers.contains(&id)) && self.hands.containers.contains_key(&id) {
                continue;
            }
            let path = self.directory.join(id.to_string());
            if self.hands.containers.get(&id).is_some_and(|handle| handle.is(&path)) {
                continue;
            }
            self.forget(id);
            let opened = if namespace::exists(&path) { Handle::open(&path).map_err(|error| error.failure()) } else { Err(no_namespace()) };
            match opened {
                Ok(handle) => {
                    self.ended.remove(&id);
                    self.applied.open(id);
                    self.hands.containers.insert(id, handle);
                }
                Err(failure) => {
                    missing.insert(id, failure);
                }
            }
        }
        if missing.is_empty() {
            return Arc::clone(desired);
        }
        let told = |endpoint: &LocalEndpoint| self.ended.contains(&endpoint.container);
        let lost = desired
            .endpoints()
            .filter(|(_, _, endpoint)| !told(endpoint))
            .filter_map(|(network, _, endpoint)| Some((network, endpoint.container, missing.get(&endpoint.container)?)));
        problems.extend(lost.map(|(network, id, failure)| Problem {
            network: Some(network),
            failure: failure.clone().during(format!("could not connect container {}", id.short())),
        }));
        Arc::new(HostNetwork::clone(desired).only_containers(|id| !missing.contains_key(&id)))
    }
}

fn no_namespace() -> Failure {
    Failure::new(FailureKind::FailedPrecondition, "the container has no network namespace")
}
