//! Where a session learns of changes.

use rcon_raft::Mailbox;
use rcon_types::NodeId;

use crate::{fanout::Subscription, shared::Shared};

pub(super) enum Feed<'a> {
    /// In a small cluster: each change at once.
    Own(Mailbox),
    /// In a large one.
    Shared(Subscription<'a>),
}

impl<'a> Feed<'a> {
    pub(super) fn new(shared: &'a Shared, node: NodeId) -> Self {
        shared.fanout.subscribe(&shared.replica, node).map_or_else(|| Self::Own(shared.replica.subscribe(node)), Self::Shared)
    }

    /// Waits until there may be something to send. Safe to cancel.
    pub(super) async fn changed(&self) {
        match self {
            Self::Own(mailbox) => mailbox.changed().await,
            Self::Shared(subscription) => subscription.changed().await,
        }
    }
}
