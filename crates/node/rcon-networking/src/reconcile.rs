//! One loop makes this host's network what the assignments and the containers ask for: snapshot, plan, execute, report, wait.
//!
//! It wakes when the ledger, the host's own networks or a container's change, when somebody asks, and now and then by itself. What does not work is
//! in the [`Pass`] it publishes; it is tried again with a growing pause.

mod released;
mod tunnel;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rcon_net::{Capabilities, HostNet, Problem, Report};
use rcon_netplan::{EncryptedBackend, HostNetwork, MESH_NETWORK, Policies};
use rcon_proto::{cluster_ports::ClusterPort, v1::Assignments};
use rcon_session::ledger::{Ledger, only_tasks_differ};
use rcon_types::{EndpointId, Failure, FailureKind, NetworkId, Revision};
use tokio::{
    sync::{Notify, watch},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tracing::{debug, warn};

use self::{released::only_leases_were_released, tunnel::TunnelMemory};
use crate::{
    attachments::{Attachments, Table, arrivals::is_half_known},
    desired::{Desired, DesiredCache},
    helpers::Helper,
    ingress::{Ingress, Wanted},
    limits,
    lingering::Lingering,
    local::{LocalNetworks, LocalTable},
    name_settings::Resolvers,
    names::NameServer,
    policies::{Enforced, PolicyCache, have_same_lists},
    ports::{Ports, kept_from_mesh},
    relays::PathsControl,
    stored_encryptions::StoredEncryptions,
    tunnel_watch::connects_on_demand,
};

/// What the latest pass came to.
#[derive(Debug, Clone, Default)]
pub struct Pass {
    /// The assignments that the kernel follows.
    pub revision: Revision,
    /// Local endpoints that are in the kernel.
    pub endpoints: Arc<BTreeSet<EndpointId>>,
    /// Networks that are in the kernel.
    pub networks: Arc<BTreeSet<NetworkId>>,
    /// Networks of which the kernel refused something.
    pub incomplete: Arc<BTreeSet<NetworkId>>,
    /// What does not work, for networks or the whole host.
    pub problems: Arc<Vec<Problem>>,
    /// Those of the problems that the network thread reported. It also checks between passes, and a different report starts the next one.
    pub reported: Arc<Vec<Problem>>,
    /// Whether the kernel has all that the cluster wants.
    pub applied: bool,
    /// Whether this host takes encrypted packets, so that a peer may begin a handshake.
    pub tunnel_listens: bool,
    /// By which names containers find each other on networks of this host alone.
    /// Nothing until this process has told the name server.
    pub names: Option<Arc<Table>>,
    /// Whether any container of this host is subject to an allow list.
    pub has_lists: bool,
}

/// A way to say that the tunnel will be needed in a moment.
#[derive(Debug, Default)]
pub struct TunnelWish {
    asked: AtomicBool,
    wake: Notify,
}

impl TunnelWish {
    /// Asks for a pass that has the tunnel listen.
    pub fn ask(&self) {
        self.asked.store(true, Ordering::Relaxed);
        self.wake.notify_one();
    }

    /// Asks for a pass, and wishes nothing of it: something that it reads has changed.
    pub(crate) fn look_again(&self) {
        self.wake.notify_one();
    }

    fn take(&self) -> bool {
        self.asked.swap(false, Ordering::Relaxed)
    }
}

impl Pass {
    /// The problems of one network, those of the host included.
    pub(crate) fn problems_of(&self, network: NetworkId) -> impl Iterator<Item = &Problem> {
        self.problems.iter().filter(move |problem| problem.network.is_none_or(|id| id == network))
    }
}

/// What a pass follows.
struct Watches {
    sets: watch::Receiver<Arc<Assignments>>,
    locals: watch::Receiver<Arc<LocalTable>>,
    tables: watch::Receiver<Table>,
    reports: watch::Receiver<Report>,
}

/// What a pass is going to apply.
struct Prepared {
    wanted: Arc<HostNetwork>,
    /// What the proxy for routes is to serve.
    routes: Option<Wanted>,
    problems: Vec<Problem>,
    /// Whether all ports of the routing mesh could be reserved.
    has_mesh_ports: bool,
    /// When the first network that lingers is due to go.
    next: Option<Duration>,
}

/// Why the loop runs again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wake {
    /// The assignments, the containers or the host's networks have changed.
    Changed,
    /// Something may differ that those do not show, such as a helper process or the node's key.
    Recheck,
}

/// Waits until the hands have noticed damage: what they could not mend by themselves, and what they have mended since `mended` steps, of which
/// the tunnel must know. Also until their problems differ from `reported`, as when another firewall's rules change.
async fn damaged(reports: &mut watch::Receiver<Report>, mended: usize, reported: Arc<Vec<Problem>>) {
    let has_news = |reports: &watch::Receiver<Report>| {
        let report = reports.borrow();
        report.mended != mended || report.problems != *reported
    };
    if has_news(reports) {
        return;
    }
    while reports.changed().await.is_ok() {
        if !reports.borrow_and_update().applied || has_news(reports) {
            return;
        }
    }
    std::future::pending().await
}

/// What a pass reads and acts on.
pub struct Reconciler {
    /// The hands.
    pub net: HostNet,
    /// What they can do here.
    pub capabilities: Capabilities,
    /// What the cluster wants.
    pub ledger: Arc<Ledger>,
    /// The networks of this host alone.
    pub locals: Arc<LocalNetworks>,
    /// What the containers hold.
    pub attachments: Arc<Attachments>,
    /// The encrypted datapath, started when first needed.
    pub tunnel: Arc<Helper>,
    /// Sets the WireGuard endpoints of peers that may need a relay.
    pub paths: PathsControl,
    /// The node's X25519 key.
    pub private_key_file: PathBuf,
    /// The containers' name server.
    pub names: Arc<NameServer>,
    /// The host's published ports.
    pub ports: Arc<Ports>,
    /// The proxy for routes.
    pub ingress: Arc<Ingress>,
    /// Where passes are published.
    pub passes: watch::Sender<Pass>,
    /// Where the revision that the kernel follows is published. The session reports it when the proxy follows it too.
    pub applied: watch::Sender<Revision>,
    /// Asked for by a container that is about to join an encrypted network.
    pub tunnel_wish: Arc<TunnelWish>,
    /// When the tunnel was last needed.
    pub tunnel_needed: Option<Instant>,
    /// The desired states of the last passes.
    pub desired: DesiredCache,
    /// The parsed allow lists of tasks.
    pub policies: PolicyCache,
    /// The network policy that a restart would compute from the stored assignments.
    pub stored_policies: Policies,
    /// The pending encryptions in the stored assignments.
    pub stored_encryptions: StoredEncryptions,
    /// Networks that were left a moment ago.
    pub lingering: Lingering,
    /// What the hands had mended by themselves when they were last told something.
    pub mended: usize,
}

impl Reconciler {
    /// Runs until `stop`.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut watches =
            Watches { sets: self.ledger.watch(), locals: self.locals.watch(), tables: self.attachments.watch(), reports: self.net.watch() };
        let mut backoff = limits::PASS_RETRY;
        let mut tunnel = TunnelMemory::default();
        let wish = Arc::clone(&self.tunnel_wish);
        let _probes = AbortOnDropHandle::new(rcon_spawn::task(self.policies.support.clone().retry(move || wish.look_again())));
        loop {
            self.let_arrive(&mut watches).await;
            let set = watches.sets.borrow_and_update().clone();
            let table = Arc::new(watches.tables.borrow_and_update().clone());
            // After the containers': whoever is on a network of this host finds it here.
            let locals = watches.locals.borrow_and_update().clone();
            let (whole, next) = self.pass(&set, &table, &locals, &mut tunnel).await;
            // The pass's own report is no news: taken for such, it would wake the loop for ever.
            watches.reports.mark_unchanged();
            backoff.record(whole);
            let wait = if whole { next.unwrap_or(limits::RESYNC) } else { backoff.current() };
            match self.woken(&mut watches, whole.then_some((&*set, &*table)), wait, &stop).await {
                Some(Wake::Changed) => {}
                Some(Wake::Recheck) => {
                    tunnel = TunnelMemory::default();
                    self.desired.clear();
                }
                None => return,
            }
        }
    }

    /// Waits a moment for the other half of what is known to one side alone: one pass then does for both.
    async fn let_arrive(&self, watches: &mut Watches) {
        let mut expected = self.attachments.arrivals.watch();
        let all_here = async {
            while is_half_known(&expected.borrow_and_update(), &watches.sets.borrow(), &watches.tables.borrow()) {
                // An error says that the agent ends, which `woken` notices.
                let _ = tokio::select! {
                    changed = watches.sets.changed() => changed,
                    changed = watches.tables.changed() => changed,
                    changed = expected.changed() => changed,
                };
            }
        };
        // Late or lost: everything else goes on.
        let _ = timeout(limits::ARRIVAL, all_here).await;
    }

    /// Waits for assignments that may need another network than `applied`; `false` at the end. Those that differ only in tasks, which only
    /// the routing mesh reads, or in released leases, count as applied at once.
    async fn assignments_changed(&self, sets: &mut watch::Receiver<Arc<Assignments>>, applied: Option<(&Assignments, &Table)>) -> bool {
        while sets.changed().await.is_ok() {
            let set = sets.borrow_and_update().clone();
            let needs_no_pass = |(applied, table): (&Assignments, &Table)| {
                (set.mesh_services.is_empty()
                    && set.tasks != applied.tasks
                    && only_tasks_differ(applied, &set)
                    && have_same_lists(applied, &set))
                    || only_leases_were_released(applied, &set, table)
            };
            if !applied.is_some_and(needs_no_pass) {
                return true;
            }
            let pass = Pass { revision: Revision(set.revision), ..self.passes.borrow().clone() };
            self.publish(pass);
        }
        false
    }

    /// Waits for the next reason to look; `None` at the end. `applied` is what the latest pass has applied in full.
    async fn woken(
        &self,
        watches: &mut Watches,
        applied: Option<(&Assignments, &Table)>,
        wait: Duration,
        stop: &CancellationToken,
    ) -> Option<Wake> {
        let Watches { sets, locals, tables, reports } = watches;
        let reported = Arc::clone(&self.passes.borrow().reported);
        tokio::select! {
            () = stop.cancelled() => None,
            running = self.assignments_changed(sets, applied) => running.then_some(Wake::Changed),
            changed = tables.changed() => changed.is_ok().then_some(Wake::Changed),
            changed = locals.changed() => changed.is_ok().then_some(Wake::Changed),
            () = self.tunnel_wish.wake.notified() => Some(Wake::Recheck),
            () = damaged(reports, self.mended, reported) => Some(Wake::Recheck),
            () = self.paths.helpers().shared_port_changed.notified() => Some(Wake::Recheck),
            () = self.helper_ended() => Some(Wake::Recheck),
            () = sleep(wait) => Some(Wake::Recheck),
        }
    }

    /// Waits until a helper process that should run has ended, or is to be replaced.
    async fn helper_ended(&self) {
        let tunnels = self.capabilities.backend == EncryptedBackend::Userspace && self.passes.borrow().tunnel_listens;
        tokio::select! {
            () = self.tunnel.outdated(), if tunnels => {}
            () = self.paths.outdated() => {}
            () = self.names.ended() => {}
            () = self.ports.ended() => {}
        }
    }

    /// Computes the desired state, and reserves the ports of the routing mesh for it.
    async fn prepare(&mut self, set: &Arc<Assignments>, table: &Arc<Table>, locals: &Arc<LocalTable>) -> Prepared {
        let Enforced { policies, table: enforceable, refusals } = self.policies.compute(set, table, locals, Resolvers::of_host);
        let mut desired = self.desired.compute(set, &enforceable, locals, self.capabilities.backend);
        desired.network.policies = policies;
        // Reserved first: a port that a process of the host has must not be redirected.
        let cluster_ports = ClusterPort::of_assignments(set);
        let mesh_ports = self.ports.reserve_mesh(&desired.mesh_requests, &kept_from_mesh(&cluster_ports, &desired.network)).await;
        desired.grant(&mesh_ports.granted);
        let Desired { network: mut wanted, malformed, routes, .. } = desired;
        if set.node.is_none() {
            // In no cluster any more.
            self.lingering = Lingering::default();
        }
        let next = self.lingering.add_to(&mut wanted, Instant::now());
        let mut problems: Vec<Problem> = malformed
            .into_iter()
            .map(|(name, error)| Problem {
                network: None,
                failure: Failure::from_error(FailureKind::Internal, &error).during(format!("assignment of `{name}`")),
            })
            .collect();
        problems.extend(refusals.into_iter().map(|(network, failure)| Problem { network: Some(network), failure }));
        if wanted.has_encrypted() || self.tunnel_wish.take() {
            self.tunnel_needed = Some(Instant::now());
        }
        // It listens for a while without encrypted networks: containers often come back, and a peer that begins a handshake before this host is
        // ready must not be told by ICMP that nobody is there.
        wanted.listens = self.tunnel_needed.is_some_and(|at| at.elapsed() < limits::TUNNEL_IDLE);
        self.obstacles(&wanted, &mut problems);
        let withdrawn = self.ports.yield_to_cluster(&cluster_ports, &mut wanted, table).await;
        // A problem without a network would be shown to every container that joins one.
        problems.extend(withdrawn.into_iter().map(|failure| Problem { network: Some(MESH_NETWORK), failure }));

        let has_mesh_ports = mesh_ports.refused.is_empty();
        problems.extend(mesh_ports.refused.into_values().map(|failure| Problem { network: Some(MESH_NETWORK), failure }));
        self.desired.keep_backend_positions(&mut wanted);
        let wanted = Arc::new(wanted);
        self.desired.keep(Arc::clone(&wanted));
        let relay_port = self.paths.helpers().shared_port(set).await;
        let routes = Wanted::of(set, routes).map(|routes| routes.beside_relay(relay_port));
        Prepared { wanted, routes, problems, has_mesh_ports, next }
    }

    /// One pass; whether everything is as wanted, and after how long something will not be wanted any more.
    async fn pass(
        &mut self,
        set: &Arc<Assignments>,
        table: &Arc<Table>,
        locals: &Arc<LocalTable>,
        tunnel: &mut TunnelMemory,
    ) -> (bool, Option<Duration>) {
        let Prepared { wanted, routes, mut problems, has_mesh_ports: mut whole, next } = self.prepare(set, table, locals).await;
        let storing = self.store_policies(set, &wanted.policies);
        let revision = Revision(set.revision);
        let tables = tunnel.tables.compute(&wanted, revision, &self.private_key_file);
        let paths = self.paths.tables(set, tables.as_ref());
        let mut kernel = true;
        let mut incomplete: BTreeSet<NetworkId>;
        let (mut unruly, mut tunnel_listens) = (BTreeSet::new(), false);
        let reported = match self.net.apply(Arc::clone(&wanted)).await {
            Ok(report) => {
                whole &= report.applied;
                self.mended = report.mended;
                (incomplete, unruly, tunnel_listens) = (report.incomplete, report.endpoints, report.listens);
                problems.extend(report.problems.iter().cloned());
                Arc::new(report.problems)
            }
            Err(error) => {
                (whole, kernel, incomplete) = (false, false, wanted.ids().collect());
                problems.push(Problem { network: None, failure: error.failure() });
                // A failed pass publishes no report, and the last one must not start the next pass at once.
                Arc::new(self.net.watch().borrow().problems.clone())
            }
        };
        let tunnelled = || wanted.networks.iter().filter(|(_, network)| network.encrypted).map(|(id, _)| *id);
        let is_userspace = wanted.node.backend == EncryptedBackend::Userspace;
        let waits_for_tunnel = AtomicBool::new(is_userspace);
        // Neither waits for the other: a container that is reached by its address needs no name.
        let serve = async {
            let published = self.names.publish(set, table, locals, &self.net).await;
            let held = self.ports.hold().await;
            if waits_for_tunnel.load(Ordering::Relaxed) {
                self.publish_early(self.in_kernel(&wanted, &incomplete.iter().copied().chain(tunnelled()).collect(), &unruly));
            }
            (published, held)
        };
        let tell = async {
            let told = if is_userspace { Some(self.tell_tunnel(tables, connects_on_demand(set), &mut tunnel.sent).await) } else { None };
            waits_for_tunnel.store(false, Ordering::Relaxed);
            told
        };
        let ((published, held), told) = tokio::join!(serve, tell);
        let names = match published {
            Ok(()) => Some(Arc::clone(table)),
            Err(_) => self.passes.borrow().names.clone(),
        };
        for failure in [published, held].into_iter().filter_map(Result::err) {
            whole = false;
            problems.push(Problem { network: None, failure });
        }
        match told {
            None => {}
            Some(Ok(listens)) => tunnel_listens = listens,
            Some(Err(failure)) => {
                (whole, kernel) = (false, false);
                incomplete.extend(tunnelled());
                let mut sufferers: Vec<Option<NetworkId>> = tunnelled().map(Some).collect();
                if sufferers.is_empty() {
                    sufferers.push(None);
                }
                problems.extend(sufferers.into_iter().map(|network| Problem { network, failure: failure.clone() }));
            }
        }
        if let Err(failure) = self.paths.reconcile(paths).await {
            // The networks count as applied: their other peers are reached.
            whole = false;
            problems.extend(tunnelled().map(|network| Problem { network: Some(network), failure: failure.clone() }));
        }
        let mut applied = kernel && !wanted.networks.keys().any(|id| incomplete.contains(id));
        let (endpoints, networks) = self.in_kernel(&wanted, &incomplete, &unruly);
        let (incomplete, problems) = (Arc::new(incomplete), Arc::new(problems));
        if let Some(storing) = storing {
            // The DNS server enforces a part of the lists.
            if storing.await.unwrap_or(false) && self.names.is_current().await {
                self.stored_policies = wanted.policies.clone();
                self.stored_encryptions = StoredEncryptions::of(set);
            } else {
                (applied, whole) = (false, false);
            }
        }
        self.ingress.want(routes);
        let has_lists = wanted.policies != Policies::default();
        self.publish(Pass { revision, endpoints, networks, incomplete, problems, reported, applied, tunnel_listens, names, has_lists });
        (whole, next)
    }

    /// Starts to store the assignments if a list has changed, or a network was encrypted. Their revision counts as applied only after
    /// that: a restart must not bring back cleartext, or what an earlier list allowed.
    fn store_policies(&self, set: &Assignments, policies: &Policies) -> Option<JoinHandle<bool>> {
        (policies.containers != self.stored_policies.containers || self.stored_encryptions.is_behind(set))
            .then(|| rcon_spawn::task(Arc::clone(&self.ledger).store_now()))
    }

    /// What is there now: all of the networks that are whole, and of the others what was there before. One that is broken is nobody
    /// else's trouble, nor is a container that is in its own way.
    fn in_kernel(
        &self,
        wanted: &HostNetwork,
        incomplete: &BTreeSet<NetworkId>,
        unruly: &BTreeSet<EndpointId>,
    ) -> (Arc<BTreeSet<EndpointId>>, Arc<BTreeSet<NetworkId>>) {
        let before = self.passes.borrow();
        let endpoints = wanted
            .endpoints()
            .filter(|(network, id, _)| !(incomplete.contains(network) || unruly.contains(id)) || before.endpoints.contains(id));
        let networks = wanted.ids().filter(|id| !incomplete.contains(id) || before.networks.contains(id));
        (Arc::new(endpoints.map(|(_, id, _)| id).collect()), Arc::new(networks.collect()))
    }

    /// Networks whose kind this kernel cannot carry.
    fn obstacles(&self, wanted: &HostNetwork, problems: &mut Vec<Problem>) {
        for (id, network) in &wanted.networks {
            for missing in self.capabilities.obstacles(network.encrypted) {
                problems.push(Problem { network: Some(*id), failure: missing.failure.clone() });
            }
        }
    }

    /// Says what is there already, so that nobody waits for a tunnel that he does not need. The rest of the latest pass still holds.
    fn publish_early(&self, (endpoints, networks): (Arc<BTreeSet<EndpointId>>, Arc<BTreeSet<NetworkId>>)) {
        self.passes.send_if_modified(|pass| {
            let is_news = (&pass.endpoints, &pass.networks) != (&endpoints, &networks);
            (pass.endpoints, pass.networks) = (endpoints, networks);
            is_news
        });
    }

    fn publish(&self, pass: Pass) {
        let known = self.passes.borrow().problems.clone();
        for problem in pass.problems.iter().filter(|problem| !known.contains(problem)) {
            warn!(network = ?problem.network, failure = %problem.failure, "could not fully configure this host's network");
        }
        debug!(revision = %pass.revision, applied = pass.applied, problems = pass.problems.len(), "network reconciled");
        let (applied, revision) = (pass.applied, pass.revision);
        self.passes.send_replace(pass);
        if applied {
            self.applied.send_if_modified(|known| std::mem::replace(known, revision) != revision);
        }
    }
}
