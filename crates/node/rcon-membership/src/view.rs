//! A read-only view of a running membership.

use std::sync::Arc;

use rcon_identity::Identity;
use rcon_session::link::ManagerLink;
use rcon_types::Failure;
use tokio::sync::watch;

use crate::settings::NodeSettings;

/// What others may know of a running membership.
#[derive(Clone)]
pub struct View {
    /// This node.
    pub identity: Arc<Identity>,
    /// Its addresses, as they are now.
    pub settings: watch::Receiver<NodeSettings>,
    /// Its way to the managers.
    pub link: Arc<ManagerLink>,
    /// Whether a manager said that this node is not a member.
    pub removed: watch::Receiver<bool>,
    /// Why this node does not serve the cluster, while it does not.
    pub(crate) trouble: watch::Receiver<Option<Failure>>,
    /// Why others may not reach this node at its addresses, while that is so.
    pub(crate) unreachable: watch::Receiver<Option<Failure>>,
}
