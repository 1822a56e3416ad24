//! The way out of a cluster: consent, where there is somebody to give it, and a host that is outside as if it had never been in.

use rcon_networking::helpers::tunnel_state;
use rcon_proto::v1;
use rcon_rpc::{Channel, v1::node_session_client::NodeSessionClient};
use rcon_session::{file, withdrawals::Scope};
use rcon_types::{Failure, FailureKind, Role};
use tracing::{info, warn};

use super::{Membership, View};
use crate::{duplicate, limits, role::standing, settings::NodeSettings};

impl Membership {
    /// Leaves the cluster.
    ///
    /// # Errors
    /// When the host is in none, or, without `force`, it is a manager, has containers on the cluster's networks, or no manager answers.
    pub async fn leave(&self, force: bool) -> Result<(), Failure> {
        let mut active = self.active.lock().await;
        let view = self.view();
        let is_copy = duplicate::is_marked(&self.parts.data_dir)
            || view.as_ref().is_some_and(|view| duplicate::is_refused_as_duplicate(view.link.refusal().as_ref()));
        if view.is_none() && !((force || is_copy) && self.has_remains()) {
            return Err(self.outside());
        }
        // Held until the session has ended.
        let mut withdrawal = None;
        // The cluster would remove the original of a copy, and has no consent to give to a node that it has removed.
        if let Some(view) = view.as_ref().filter(|view| !is_copy && !*view.removed.borrow()) {
            if !force {
                Box::pin(self.may_leave(view)).await?;
            }
            withdrawal.insert(self.parts.withdrawals.request(Scope::Node)).wait(limits::LEAVE_DRAIN).await;
            let goodbye = self.say_goodbye(view, force).await;
            match goodbye {
                // It is no member any more, perhaps through an earlier attempt whose answer was lost.
                Err(failure) if matches!(failure.kind, FailureKind::PermissionDenied | FailureKind::NotFound) => {}
                Err(failure) if !force => return Err(failure),
                Err(failure) => warn!(failure = %failure.message, "leaving without notifying the cluster"),
                Ok(()) => {}
            }
        }
        if let Some(running) = active.take() {
            running.end().await;
        }
        self.view.send_replace(None);
        self.lost_place.store(None);
        self.undo().await;
        info!("left the cluster");
        Ok(())
    }

    /// Whether this manager was demoted. Its certificate follows only after it has left Raft, and its assignments may lag too.
    async fn is_demoted(&self, view: &View) -> bool {
        let is_known = self.parts.ledger.current().node.as_ref().is_some_and(|node| node.role() == v1::Role::Worker);
        // Another manager has the last word when this node asks to leave.
        !view.link.candidates().is_empty() && (is_known || standing(view).await.is_ok_and(|answer| answer.role() == v1::Role::Worker))
    }

    async fn may_leave(&self, view: &View) -> Result<(), Failure> {
        if view.identity.role() == Role::Manager && !self.is_demoted(view).await {
            let hint = if view.link.candidates().is_empty() {
                "it is the only one, so `rconctl swarm leave --force` deletes the cluster with its services, secrets and certificates; \
                 to keep them, `rconctl node promote` another node, and demote this one"
            } else {
                "`rconctl node demote` it first, or `rconctl swarm leave --force`"
            };
            return Err(Failure::new(
                FailureKind::FailedPrecondition,
                "this node is a manager, and the cluster may need it for its quorum",
            )
            .hint(hint));
        }
        let attached = self.parts.networking.attached_containers();
        if attached.is_empty() {
            return Ok(());
        }
        Err(Failure::new(FailureKind::FailedPrecondition, format!("containers are on the cluster's networks: {}", attached.join(", ")))
            .hint("stop or disconnect them, or `rconctl swarm leave --force`"))
    }

    /// Has another manager see this node out: a manager's vote first, then its place in Raft, then its name. This node's own manager is
    /// needed for that, and gone before it could answer. The last manager has nobody to tell.
    pub(super) async fn say_goodbye(&self, view: &View, force: bool) -> Result<(), Failure> {
        let others = view.link.candidates();
        if others.is_empty() && view.identity.role() == Role::Manager {
            return Ok(());
        }
        let ask = |channel: Channel, request| async move { NodeSessionClient::new(channel).leave(request).await };
        view.link.ask_in_turn(others, limits::LEAVE, v1::LeaveRequest { force }, ask).await.map(drop).map_err(|failure| {
            let hint =
                failure.hint.clone().unwrap_or_else(|| "`rconctl node ls` on a manager shows which managers are reachable".to_owned());
            failure.during("no manager confirmed that this node may leave").hint(hint)
        })
    }

    fn has_remains(&self) -> bool {
        !matches!(self.parts.store.load(), Ok(None)) || !matches!(NodeSettings::load(&self.parts.data_dir), Ok(None))
    }

    /// Brings the host outside again. Each part is tried even when another fails.
    pub(super) async fn undo(&self) {
        self.undo_join(false).await;
    }

    /// The same. With `keeps_key`, the next join takes over the node record of this one, instead of adding another.
    pub(super) async fn undo_join(&self, keeps_key: bool) {
        self.parts.networking.set_link(None, None);
        self.parts.ledger.revoke();
        if let Err(failure) = self.parts.side.stop(true).await {
            warn!(%failure, "could not clean up the manager's files");
        }
        let forgotten = if keeps_key { self.parts.store.forget_except_node_key() } else { self.parts.store.forget() };
        if let Err(error) = forgotten {
            warn!(%error, "could not remove the identity");
        }
        for (what, outcome) in [
            ("ledger", self.parts.ledger.clear()),
            ("settings", NodeSettings::remove(&self.parts.data_dir)),
            ("duplicate marker", duplicate::unmark(&self.parts.data_dir)),
            ("tunnel configuration", file::remove(&tunnel_state(&self.parts.data_dir))),
            ("update of the tunnel configuration", file::remove(&tunnel_state(&self.parts.data_dir).with_extension("update"))),
        ] {
            if let Err(error) = outcome {
                warn!(%error, "could not remove the {what}");
            }
        }
    }
}
