//! Follows what the cluster decides for this node: renews the certificate in time, and becomes or stops being a manager.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use rcon_identity::{CertificateChain, IdentityStore, RootBundle, certificate::Validity, renewal_time};
use rcon_proto::{convert, v1};
use rcon_rpc::{Channel, v1::certificate_authority_client::CertificateAuthorityClient};
use rcon_session::{ledger::Ledger, limits};
use rcon_types::{Failure, FailureKind, Role};
use tokio::{
    sync::{Notify, watch},
    time::sleep,
};
use tracing::{debug, info, warn};

use crate::{
    cluster_side::{ClusterSide, Entry},
    view::View,
};

/// How often a certificate's age is looked at, and the pause after a failure.
const LOOK: Duration = Duration::from_secs(30);
/// The pause after a failed change of role.
const ROLE_RETRY: Duration = Duration::from_secs(2);
/// How often a manager that was demoted asks whether Raft has let it go.
const RETIRING: Duration = Duration::from_millis(200);

/// Keeps certificate and role up with the cluster.
pub struct Follower {
    /// This node.
    pub view: View,
    /// What the cluster wants of it.
    pub ledger: Arc<Ledger>,
    /// Where the certificate is kept.
    pub store: Arc<IdentityStore>,
    /// What becomes a manager, or stops being one.
    pub side: Arc<dyn ClusterSide>,
    /// How this node should serve, while it does not: it failed, or was decided just now.
    pub unserved: Option<Entry>,
    /// Why it failed.
    pub trouble: watch::Sender<Option<Failure>>,
    /// Told when the cluster must hear of another certificate.
    pub renewed: Arc<Notify>,
}

/// The part of the assignments that role and certificate depend on. A manager's step dials another manager and reads with a quorum, so
/// other changes must not cause one.
struct RoleInputs {
    epoch: u64,
    node: Option<v1::Node>,
    cluster: Option<v1::ClusterView>,
    managers: Vec<v1::ManagerAddress>,
}

impl RoleInputs {
    fn of(set: &v1::Assignments) -> Self {
        Self { epoch: set.epoch, node: set.node.clone(), cluster: set.cluster.clone(), managers: set.managers.clone() }
    }

    fn are_those_of(&self, set: &v1::Assignments) -> bool {
        (self.epoch, &self.node, &self.cluster, &self.managers) == (set.epoch, &set.node, &set.cluster, &set.managers)
    }
}

/// What the other managers have this one down for.
pub(super) async fn standing(view: &View) -> Result<v1::StandingResponse, Failure> {
    let link = &view.link;
    let ask = |channel: Channel, request| async move { CertificateAuthorityClient::new(channel).standing(request).await };
    link.ask_in_turn(link.candidates(), limits::MANAGER_ATTEMPT, v1::StandingRequest {}, ask).await
}

impl Follower {
    /// Runs for as long as the node is a member.
    pub async fn run(mut self) {
        let mut sets = self.ledger.watch();
        let random = getrandom::u32().unwrap_or(u32::MAX / 2);
        let mut settings = self.view.settings.clone();
        let mut listen = settings.borrow().listen;
        loop {
            let before = std::mem::replace(&mut listen, settings.borrow().listen);
            // The one address that the node listens on has been replaced.
            if before != listen && self.unserved.is_none() {
                self.unserved = Some(self.entry(self.view.identity.role()));
            }
            let seen = RoleInputs::of(&sets.borrow_and_update());
            let pause = match self.step(random).await {
                Ok(pause) => pause,
                Err(failure) => {
                    warn!(%failure, "could not apply this node's role or certificate; retrying");
                    ROLE_RETRY
                }
            };
            tokio::select! {
                () = sleep(pause) => {}
                () = self.side.manager_lost() => {}
                true = async { settings.wait_for(|now| now.listen != listen).await.is_ok() } => {}
                changed = sets.wait_for(|set| !seen.are_those_of(set)), if pause == LOOK => if changed.is_err() { return },
            }
        }
    }

    /// Looks once, and says when to look again.
    async fn step(&mut self, random: u32) -> Result<Duration, Failure> {
        // Also a node that cannot serve renews its certificate, and hears that it is to serve as something else.
        let decided = self.decide(random).await;
        if let Some(entry) = self.unserved.clone() {
            self.serve(entry).await?;
        }
        decided
    }

    /// Brings the certificate up to date; where the node is to serve as something else then, `unserved` says so.
    async fn decide(&mut self, random: u32) -> Result<Duration, Failure> {
        let mut pause = LOOK;
        if let Some(raft_id) = self.side.raft_id() {
            match standing(&self.view).await {
                // Raft has let it go. Its log is of the past, also where it is to be a manager again: that it will be under another id.
                Ok(standing) if standing.raft_id != raft_id => {
                    info!("this manager was removed from Raft");
                    self.side.stop(true).await?;
                }
                // Demoted: its vote is needed until the others have a quorum without it.
                Ok(standing) if convert::role(standing.role) == Some(Role::Worker) => return Ok(RETIRING),
                Ok(_) => {}
                Err(failure) if failure.kind == FailureKind::PermissionDenied => {
                    warn!(%failure, "this manager is no longer a member of the cluster");
                    self.unserved = Some(Entry::Worker);
                    return Ok(LOOK);
                }
                // The last manager has nobody to ask. Others must: what this one has applied may be of the past.
                Err(failure) if !self.view.link.candidates().is_empty() => {
                    debug!(%failure, "no other manager is reachable to confirm this node's role");
                    pause = ROLE_RETRY;
                }
                Err(_) => {}
            }
        }
        let has = self.view.identity.role();
        let wanted = self.ledger.current().node.as_ref().and_then(|node| convert::role(node.role)).unwrap_or(has);
        let due = renewal_time(self.view.identity.validity(), random) <= SystemTime::now();
        if wanted == has && !due && !self.trusts_others_than_the_cluster() && !self.is_of_the_old_root() && !self.is_idle_manager() {
            return Ok(pause);
        }
        match self.renew().await {
            Err(failure) if failure.kind == FailureKind::PermissionDenied => {
                warn!(%failure, "this node's certificate is about to expire");
                return Ok(LOOK);
            }
            renewed => renewed?,
        }
        let now = self.view.identity.role();
        if now != has || self.is_idle_manager() {
            info!(role = %now, "this node's role was changed");
            self.unserved = Some(self.entry(now));
        }
        Ok(if now == wanted { pause } else { ROLE_RETRY })
    }

    /// Whether the cluster has other roots than this node: another one takes over, or has done so.
    fn trusts_others_than_the_cluster(&self) -> bool {
        let set = self.ledger.current();
        let roots = set.cluster.as_ref().and_then(|cluster| std::str::from_utf8(&cluster.root_certificates_pem).ok());
        roots.and_then(|pem| RootBundle::from_pem(pem).ok()).is_some_and(|roots| roots != self.view.identity.roots())
    }

    /// Whether its certificate is not of the first of its roots, the one that signs: the daemon died between writing the two.
    fn is_of_the_old_root(&self) -> bool {
        let roots = self.view.identity.roots();
        let [first, _, ..] = roots.certificates() else { return false };
        RootBundle::new(vec![first.clone()]).is_ok_and(|first| self.view.identity.certificate().issuer(&first).is_none())
    }

    /// Whether this node has a manager's certificate, and no manager that runs or is about to.
    fn is_idle_manager(&self) -> bool {
        self.view.identity.role() == Role::Manager && self.side.raft_id().is_none() && self.unserved.is_none()
    }

    fn entry(&self, role: Role) -> Entry {
        match role {
            Role::Manager => Entry::NewManager { managers: self.view.link.best_addresses() },
            Role::Worker => Entry::Worker,
        }
    }

    /// Begins to serve; where that fails, it is tried again at each step.
    async fn serve(&mut self, entry: Entry) -> Result<(), Failure> {
        // Whoever was interrupted while it became a manager has no log yet, and begins anew.
        let entry = if entry == Entry::Manager { self.entry(Role::Manager) } else { entry };
        let settings = self.view.settings.borrow().clone();
        let is_new = matches!(entry, Entry::NewManager { .. });
        let mut sets = self.ledger.watch();
        let is_demoted = |set: &Arc<v1::Assignments>| set.node.as_ref().and_then(|node| convert::role(node.role)) == Some(Role::Worker);
        let served = tokio::select! {
            served = self.side.serve(self.view.identity.clone(), &settings, entry.clone()) => served,
            // The others do not let it in any more: it would wait for that in vain. The next step makes it a worker.
            Ok(_) = sets.wait_for(is_demoted), if is_new => return Ok(()),
        };
        self.unserved = served.is_err().then_some(entry);
        self.trouble.send_replace(served.clone().err());
        served
    }

    async fn renew(&self) -> Result<(), Failure> {
        let link = &self.view.link;
        let csr = self.view.identity.certificate_request().map_err(Failure::from)?;
        let ask = |channel: Channel, request| async move { CertificateAuthorityClient::new(channel).renew(request).await };
        let answer = link.ask_in_turn(link.in_order(0), limits::MANAGER_ATTEMPT, v1::RenewRequest { csr: csr.into() }, ask).await;
        self.install(answer.map_err(|failure| failure.during("could not renew this node's certificate"))?)
    }

    fn install(&self, answer: v1::RenewResponse) -> Result<(), Failure> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let certificate = CertificateChain::from_pem(&text(&answer.certificate_pem)).map_err(Failure::from)?;
        let roots = RootBundle::from_pem(&text(&answer.root_certificates_pem)).map_err(Failure::from)?;
        self.store.install(&certificate, &roots).map_err(Failure::from)?;
        self.view.identity.replace(certificate, roots).map_err(Failure::from)?;
        info!(role = %self.view.identity.role(), "certificate renewed");
        let root = self.view.identity.roots().certificates().first().and_then(|root| Validity::of(root).ok());
        if root.is_some_and(|root| root.not_after <= self.view.identity.validity().not_after) {
            tracing::error!(
                "the cluster's root CA expires with this certificate, which stops the cluster: run `rconctl swarm ca --rotate` before then"
            );
        }
        self.renewed.notify_one();
        Ok(())
    }
}
