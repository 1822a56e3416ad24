//! This host's place in a cluster: founding one, joining one, leaving it, and being there again after a restart.
//!
//! Whatever fails on the way in leaves the host outside, as it was; whatever is interrupted is finished or undone by the next try.

mod readiness;
mod way_in;
mod way_out;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::SystemTime,
};

use arc_swap::ArcSwapOption;
use rcon_identity::{Identity, IdentityError, PeerIdentity, UnlockKey};
use rcon_session::{Session, address, link::ManagerLink, withdrawals::Withdrawals};
use rcon_types::{Failure, FailureKind, Role};
use tokio::{
    sync::{Mutex, watch},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::{
    cluster_side::Entry,
    duplicate,
    floating::Floating,
    ingress,
    keys::Keys,
    parts::Parts,
    paths::Paths,
    presence::{Place, Presence},
    relays::RelayUse,
    role,
    settings::NodeSettings,
    view::View,
};

/// This host's place in a cluster, or its being outside.
pub struct Membership {
    parts: Parts,
    presence: Presence,
    floating: Floating,
    active: Mutex<Option<Active>>,
    view: watch::Sender<Option<View>>,
    /// Why this host is outside though it has a place in a cluster, while that is so.
    lost_place: ArcSwapOption<Failure>,
    /// Whether it has tried to take that place since the start.
    resumed: AtomicBool,
}

/// A running membership.
struct Active {
    description: watch::Sender<rcon_proto::v1::NodeDescription>,
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
}

fn removed_from_cluster(kind: FailureKind) -> Failure {
    Failure::new(kind, "this node was removed from the cluster").hint("`rconctl swarm leave --force`, then join again")
}

impl Membership {
    /// The membership of a host; call [`Membership::resume`] next.
    #[must_use]
    pub fn new(parts: Parts) -> Arc<Self> {
        Arc::new(Self {
            presence: Presence::new(&parts),
            floating: Floating::new(parts.ledger.clone()),
            parts,
            active: Mutex::new(None),
            view: watch::Sender::new(None),
            lost_place: ArcSwapOption::empty(),
            resumed: AtomicBool::new(false),
        })
    }

    /// Takes this node's tasks out of service.
    #[must_use]
    pub fn withdrawals(&self) -> &Withdrawals {
        &self.parts.withdrawals
    }

    /// This host's part in the cluster's floating addresses.
    #[must_use]
    pub fn floating(&self) -> &Floating {
        &self.floating
    }

    /// Tells the managers that this host is shutting down.
    pub async fn announce_host_shutdown(&self) {
        if let Some(active) = self.active.lock().await.as_ref() {
            active.description.send_modify(|own| own.is_shutting_down = true);
        }
    }

    /// The running membership.
    #[must_use]
    pub fn view(&self) -> Option<View> {
        self.view.borrow().clone()
    }

    /// Sees each change of [`Membership::view`].
    pub fn views(&self) -> watch::Receiver<Option<View>> {
        self.view.subscribe()
    }

    /// What a person should know of this host's place in its cluster.
    #[must_use]
    pub fn troubles(&self) -> Vec<Failure> {
        let Some(view) = self.view() else { return self.lost_place.load_full().as_deref().cloned().into_iter().collect() };
        let (unserved, unreachable) = (view.trouble.borrow().clone(), view.unreachable.borrow().clone());
        unserved.into_iter().chain(unreachable).chain(view.link.refusal()).collect()
    }

    /// The helper processes that could not be replaced, or hang.
    pub async fn helper_warnings(&self) -> Vec<Failure> {
        self.parts.networking.helpers.warnings().await
    }

    /// Why this node's proxy does not serve all routes.
    #[must_use]
    pub fn ingress_problem(&self) -> Option<Failure> {
        self.parts.networking.ingress.problem().borrow().clone()
    }

    /// Why this host has a place in a cluster and cannot take part in it. Outages of managers or of the network are no such reason.
    #[must_use]
    pub fn error(&self) -> Option<Failure> {
        let Some(view) = self.view() else { return self.lost_place.load_full().as_deref().cloned().filter(|_| !self.is_locked()) };
        let is_removed = *view.removed.borrow();
        let stopped_manager = || self.manager_trouble().filter(|trouble| trouble.kind != FailureKind::Unavailable);
        let unserved = view.trouble.borrow().clone();
        is_removed
            .then(|| removed_from_cluster(FailureKind::PermissionDenied))
            .or_else(|| view.link.refusal())
            .or(unserved)
            .or_else(stopped_manager)
    }

    /// Why the manager of this node cannot do its work, while it cannot.
    #[must_use]
    pub fn manager_trouble(&self) -> Option<Failure> {
        self.parts.side.manager_trouble()
    }

    /// Why this host has no place in a cluster.
    #[must_use]
    pub fn outside(&self) -> Failure {
        match self.lost_place.load_full() {
            Some(failure) => (*failure).clone(),
            None => Failure::new(FailureKind::FailedPrecondition, "this node is not part of a cluster"),
        }
    }

    /// Why nobody on this host administers the cluster, and who does.
    #[must_use]
    pub fn no_manager_here(&self) -> Failure {
        let refused = |why: &str| Failure::new(FailureKind::FailedPrecondition, why);
        let Some(view) = self.view() else {
            let outside = self.outside();
            let hint = outside.hint.clone().unwrap_or_else(|| "`rconctl swarm init` or `rconctl swarm join`".to_owned());
            return outside.hint(hint);
        };
        if *view.removed.borrow() {
            return removed_from_cluster(FailureKind::FailedPrecondition);
        }
        let unserved = view.trouble.borrow().clone();
        if let Some(trouble) = unserved.or_else(|| self.manager_trouble()) {
            return trouble.during("the manager on this node is not running");
        }
        let managers: Vec<String> = view.link.candidates().into_iter().map(|candidate| candidate.address).collect();
        let refusal = refused("this node is not a manager, and cannot administer the cluster");
        // No manager could promote a node that is cut off from them for good.
        if let Some(cut_off) = view.link.refusal() {
            return Failure { kind: refusal.kind, ..cut_off.during(refusal.message) };
        }
        let promote = format!("`rconctl node promote {}`", view.identity.own().node_id);
        refusal.hint(format!("run the command on a manager ({}), or promote this node there: {promote}", managers.join(", ")))
    }

    /// Takes the place again that the host had before a restart. Whatever keeps it from that, the agent goes on: containers need it, and so
    /// does whoever wants to mend it or to leave.
    pub async fn resume(self: &Arc<Self>) {
        let mut active = self.active.lock().await;
        match self.take_place().await {
            Ok(running) => *active = running,
            Err(failure) if self.is_locked() => {
                warn!(%failure, "this manager is locked until `rconctl swarm unlock`; its containers and networks keep running");
                self.stay_outside(failure);
            }
            Err(failure) => {
                let hint = failure.hint.clone().unwrap_or_else(|| "`rconctl swarm leave --force`, then join again".to_owned());
                let failure = failure.during("this node could not rejoin its cluster").hint(hint);
                error!(%failure, "this node is disconnected from its cluster; its containers keep running");
                self.stay_outside(failure);
            }
        }
        self.resumed.store(true, Ordering::Relaxed);
    }

    /// Whether the host still takes its place after a restart.
    #[must_use]
    pub fn is_resuming(&self) -> bool {
        !self.resumed.load(Ordering::Relaxed)
    }

    fn stay_outside(&self, why: Failure) {
        self.parts.networking.set_link(None, Some(why.clone()));
        self.lost_place.store(Some(Arc::new(why)));
    }

    /// Whether people have to unlock this manager before it can take its place in the cluster.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.parts.store.lock().is_locked()
    }

    /// Who this host is by the certificate on its disk.
    #[must_use]
    pub fn kept_identity(&self) -> Option<PeerIdentity> {
        self.parts.store.certificate().ok()??.identity(SystemTime::now()).ok()
    }

    /// Opens what this manager keeps on disk, and takes its place in the cluster again.
    ///
    /// # Errors
    /// When it is not locked, or with another key.
    pub async fn unlock(self: &Arc<Self>, key: &str) -> Result<(), Failure> {
        let mut active = self.active.lock().await;
        if !self.is_locked() {
            let why = if self.view().is_some() { "this node is not locked" } else { "this node is not part of a cluster" };
            return Err(Failure::new(FailureKind::FailedPrecondition, why));
        }
        let key: UnlockKey = key.parse().map_err(|error: IdentityError| Failure::from(error))?;
        self.parts.store.lock().unlock(&key)?;
        info!("this manager was unlocked");
        match self.take_place().await {
            Ok(running) => *active = running,
            Err(failure) => {
                self.stay_outside(failure.clone());
                return Err(failure.during("the manager was unlocked, but could not rejoin its cluster"));
            }
        }
        self.lost_place.store(None);
        Ok(())
    }

    async fn take_place(self: &Arc<Self>) -> Result<Option<Active>, Failure> {
        let Some(kept) = self.parts.store.load().map_err(Failure::from)? else {
            // What a host that left may still have.
            self.parts.ledger.revoke();
            self.parts.ledger.keep_only(None);
            return Ok(None);
        };
        let settings = NodeSettings::load(&self.parts.data_dir)?.ok_or_else(|| {
            Failure::new(FailureKind::Internal, "this node has a certificate but no stored addresses")
                .hint("`rconctl swarm leave --force`, then join again")
        })?;
        let identity = Arc::new(Identity::new(kept).map_err(Failure::from)?);
        let Some(settings) = self.locate(&settings, &identity).await else { return Err(self.disown_identity()) };
        let entry = if identity.role() == Role::Manager { Entry::Manager } else { Entry::Worker };
        // A busy port or a damaged log must not take the containers' agent down with it; the follower tries again.
        let unserved = match self.parts.side.serve(identity.clone(), &settings, entry.clone()).await {
            Ok(()) => None,
            Err(failure) => {
                error!(%failure, "this node is not serving the cluster");
                Some((entry, failure))
            }
        };
        self.start(identity, settings, unserved).await.map(Some)
    }

    /// The host's addresses at its start, before it serves or calls anybody. `None` if it is a copy of another node.
    async fn locate(&self, kept: &NodeSettings, identity: &Arc<Identity>) -> Option<NodeSettings> {
        let has_address = address::interfaces().is_ok_and(|all| all.values().flatten().any(|own| *own == kept.interface_address()));
        if duplicate::is_marked(&self.parts.data_dir) || (!has_address && duplicate::answers_as_this_node(identity, kept.advertised).await)
        {
            return None;
        }
        self.presence.locate(kept, identity).await
    }

    /// Gives up the tasks and networks that belong to the host of which this one is a copy, and says why.
    fn disown_identity(&self) -> Failure {
        duplicate::mark(&self.parts.data_dir);
        self.parts.ledger.revoke();
        if let Err(error) = self.parts.ledger.clear() {
            warn!(%error, "could not remove the stored assignments");
        }
        duplicate::failure(&self.parts.data_dir)
    }

    /// Ends a running membership without a word to the cluster, because another host runs as this node.
    async fn withdraw(self: Arc<Self>) {
        let mut active = self.active.lock().await;
        let Some(running) = active.take() else { return };
        running.end().await;
        if let Err(failure) = self.parts.side.stop(false).await {
            warn!(%failure, "the manager did not stop cleanly");
        }
        let failure = self.disown_identity();
        error!(%failure, "this node is disconnected from its cluster");
        self.stay_outside(failure);
        self.view.send_replace(None);
    }

    /// Follows the host's addresses until it turns out to be a copy of another node.
    async fn watch_identity(self: Arc<Self>, view: View, place: Place, changed: Arc<tokio::sync::Notify>) {
        tokio::select! {
            () = self.presence.clone().follow(place, changed, view.identity.clone(), view.link.clone()) => {}
            () = duplicate::confirmed_by_managers(view.link.refusals()) => {}
        }
        // In a task of its own, since it waits for the end of this one.
        rcon_spawn::task(self.withdraw());
    }

    /// Goes on as the only manager of the cluster; returns where the state of before is kept.
    ///
    /// # Errors
    /// When this host is no manager, or enough of them answer.
    pub async fn recover(self: &Arc<Self>) -> Result<String, Failure> {
        let _active = self.active.lock().await;
        let view = self.view().ok_or_else(|| self.outside())?;
        if view.identity.role() != Role::Manager {
            return Err(Failure::new(FailureKind::FailedPrecondition, "this node is not a manager, and does not have the cluster's state")
                .hint("run this on a remaining manager; if there is none, restore a backup with `rconctl swarm restore`"));
        }
        let settings = view.settings.borrow().clone();
        let kept = self.parts.side.recover(view.identity.clone(), &settings).await?;
        info!(kept, "continuing as the only manager of the cluster");
        Ok(kept)
    }

    /// The cluster's state with its keys, as a file.
    ///
    /// # Errors
    /// When this host is no manager, or too few of them answer.
    pub async fn backup(&self, unencrypted: bool) -> Result<Vec<u8>, Failure> {
        self.parts.side.backup(unencrypted).await?.ok_or_else(|| self.no_manager_here())
    }

    /// Starts what a member runs: the session, and the follower of its certificate and role.
    async fn start(
        self: &Arc<Self>,
        identity: Arc<Identity>,
        settings: NodeSettings,
        unserved: Option<(Entry, Failure)>,
    ) -> Result<Active, Failure> {
        let parts = &self.parts;
        let stop = CancellationToken::new();
        let link = Arc::new(ManagerLink::new(identity.clone(), parts.ledger.clone(), parts.side.clone(), settings.managers.clone()));
        // Before anything is read from it: what another cluster told this host is nothing to this one.
        parts.ledger.keep_only(Some(identity.node_id()));
        let place = self.presence.at(settings).await?;
        let removed = watch::Sender::new(false);
        let (entry, trouble) = unserved.unzip();
        let trouble = watch::Sender::new(trouble);
        let view = View {
            identity,
            settings: place.settings.subscribe(),
            link: link.clone(),
            removed: removed.subscribe(),
            trouble: trouble.subscribe(),
            unreachable: place.unreachable.subscribe(),
        };
        let session = Session {
            link: link.clone(),
            ledger: parts.ledger.clone(),
            applied: parts.applied.clone(),
            description: place.description.subscribe(),
            removed,
            statuses: parts.statuses.clone(),
            translated: Default::default(),
        };
        let description = place.description.clone();
        let described_anew = Arc::new(tokio::sync::Notify::new());
        let follower = role::Follower {
            view: view.clone(),
            ledger: parts.ledger.clone(),
            store: parts.store.clone(),
            side: parts.side.clone(),
            unserved: entry,
            trouble,
            renewed: described_anew.clone(),
        };
        let paths = Paths {
            net: parts.net.clone(),
            ledger: parts.ledger.clone(),
            tunnel: parts.networking.tunnel.clone(),
            settings: place.settings.subscribe(),
            narrowest: place.narrowest.clone(),
        };
        let keys = Keys {
            store: parts.store.clone(),
            ledger: parts.ledger.clone(),
            networking: parts.networking.clone(),
            changed: described_anew.clone(),
        };
        let relays = RelayUse::new(view.clone(), parts.networking.clone(), place.description.clone());
        let ingress = ingress::run(parts.networking.ingress.clone(), view.link.clone(), place.description.clone());
        let floating = self.floating.describe(place.description.clone());
        parts.networking.set_link(Some(link), None);
        self.view.send_replace(Some(view.clone()));
        let until = |stop: &CancellationToken, task: std::pin::Pin<Box<dyn Future<Output = ()> + Send>>| {
            let stop = stop.clone();
            rcon_spawn::task(async move { stop.run_until_cancelled(task).await.unwrap_or(()) })
        };
        let tasks = vec![
            rcon_spawn::task(session.run(stop.clone())),
            until(&stop, Box::pin(follower.run())),
            until(&stop, Box::pin(self.clone().watch_identity(view, place, described_anew))),
            until(&stop, Box::pin(keys.run())),
            until(&stop, Box::pin(paths.run())),
            until(&stop, Box::pin(relays.run())),
            until(&stop, Box::pin(ingress)),
            until(&stop, Box::pin(floating)),
        ];
        Ok(Active { description, stop, tasks })
    }

    /// Ends what runs; the place in the cluster stays. For the end of the process.
    pub async fn shut_down(&self) {
        if let Some(running) = self.active.lock().await.take() {
            running.end().await;
        }
        if let Err(failure) = self.parts.side.stop(false).await {
            warn!(%failure, "the manager did not stop cleanly");
        }
    }
}

impl Active {
    async fn end(self) {
        self.stop.cancel();
        for task in self.tasks {
            // A task that panicked has been logged.
            let _ = task.await;
        }
    }
}
