//! This host's place in a cluster, read from memory.

use rcon_types::{Failure, NodeId, Role};

use super::System;

/// The part of [`System::info`] that is about the cluster. The default is a host in no cluster.
#[derive(Debug, Clone, Default)]
pub struct MembershipStatus {
    /// This node; also known while it is locked.
    pub node: Option<NodeId>,
    /// The role in its certificate; `None` unless it takes part in the cluster now.
    pub role: Option<Role>,
    /// Whether it is a manager that waits for its unlock key.
    pub is_locked: bool,
    /// Why a manager in this process cannot be asked; `None` if it can.
    pub no_manager: Option<Failure>,
    /// Why it cannot take part until somebody acts.
    pub error: Option<Failure>,
    /// The IP address that it advertises.
    pub address: String,
    /// The managers, with HOST:PORT. Their ids are unknown for a moment after joining.
    pub managers: Vec<(Option<NodeId>, String)>,
}

impl System {
    /// Cheap enough for every request.
    #[must_use]
    pub fn membership(&self) -> MembershipStatus {
        let membership = &self.membership;
        let mut status = MembershipStatus { is_locked: membership.is_locked(), error: membership.error(), ..MembershipStatus::default() };
        let Some(view) = membership.view() else {
            status.node = status.is_locked.then(|| membership.kept_identity()).flatten().map(|kept| kept.node_id);
            status.no_manager = Some(membership.no_manager_here());
            return status;
        };
        let (own, advertised) = (view.identity.own(), view.settings.borrow().advertised);
        (status.node, status.role, status.address) = (Some(own.node_id), Some(own.role), advertised.ip().to_string());
        match view.link.own() {
            Some(manager) => status.managers.push((manager.node, advertised.to_string())),
            None => status.no_manager = Some(membership.no_manager_here()),
        }
        status.managers.extend(view.link.candidates().into_iter().map(|manager| (manager.node, manager.address)));
        status
    }
}
