//! How a manager reaches another one: the leader, with reports, and whoever stays, when it leaves.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use rcon_proto::{convert, heartbeat::Interval, v1};
use rcon_rpc::{
    AddressSet, Channel, Keepalive, connect_any, status_to_failure, tonic::Request, v1::session_reports_client::SessionReportsClient,
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, MutexExt, NodeId, TaskId};

use crate::{
    assignments::control_address,
    limits::{BEAT, PEER_DEADLINE},
    liveness::core::Heard,
};

/// Channels to other managers, one for each.
pub struct PeerClient {
    identity: Arc<rcon_identity::Identity>,
    channels: Mutex<BTreeMap<NodeId, (String, AddressSet, Channel)>>,
}

impl PeerClient {
    /// A client of this node.
    #[must_use]
    pub const fn new(identity: Arc<rcon_identity::Identity>) -> Self {
        Self { identity, channels: Mutex::new(BTreeMap::new()) }
    }

    /// Tells the leader which nodes are heard here.
    ///
    /// # Errors
    /// When it does not answer in time, or leads no more.
    pub async fn report(&self, leader: NodeId, state: &State, heard: &[Heard]) -> Result<(), Failure> {
        let mut client = SessionReportsClient::new(self.channel(leader, state)?);
        let report = v1::SessionReport { sessions: heard.iter().map(digest).collect() };
        client.report(timed(report)).await.map(|_| ()).map_err(status_to_failure)
    }

    /// Asks the leader what all managers hear, of all nodes or of `only` one.
    ///
    /// # Errors
    /// When it does not answer in time, or leads no more.
    pub async fn collect(&self, leader: NodeId, state: &State, only: Option<NodeId>) -> Result<BTreeMap<NodeId, Heard>, Failure> {
        let mut client = SessionReportsClient::new(self.channel(leader, state)?);
        let asked = v1::CollectSessionsRequest { node_id: only.map(convert::id_bytes).unwrap_or_default() };
        let answer = client.collect(timed(asked)).await.map_err(status_to_failure)?.into_inner();
        Ok(answer.sessions.iter().filter_map(heard).map(|h| (h.node, h)).collect())
    }

    /// Asks a manager for the statuses of these tasks that it has in memory.
    ///
    /// # Errors
    /// When it does not answer in time.
    pub async fn collect_tasks(&self, manager: NodeId, state: &State, tasks: &[TaskId]) -> Result<Vec<v1::TaskReport>, Failure> {
        let mut client = SessionReportsClient::new(self.channel(manager, state)?);
        let asked = v1::CollectTasksRequest { task_ids: tasks.iter().copied().map(convert::id_bytes).collect() };
        Ok(client.collect_tasks(timed(asked)).await.map_err(status_to_failure)?.into_inner().reports)
    }

    /// The channel to another manager.
    pub(crate) fn channel(&self, to: NodeId, state: &State) -> Result<Channel, Failure> {
        let unavailable = |why: &str| Failure::new(FailureKind::Unavailable, why.to_owned());
        let node = state.node(to).ok_or_else(|| unavailable("the manager is not in the state"))?;
        let address = control_address(node);
        let mut addresses = AddressSet::parse(node.addresses()).ok_or_else(|| unavailable("the manager's address cannot be read"))?;
        let mut channels = self.channels.locked();
        if let Some((preferred, known, channel)) = channels.get(&to) {
            known.update_from(&addresses);
            if preferred == address {
                return Ok(channel.clone());
            }
            addresses = known.clone();
        }
        // The leader answers a report each second, so a ping is needed only when that answer is overdue.
        let keepalive = Keepalive { idle: BEAT + Keepalive::default().idle, ..Keepalive::default() };
        let channel = connect_any(&addresses, &self.identity, Some(to), keepalive)?;
        channels.retain(|node, _| state.node(*node).is_some_and(|node| node.manager.is_some()));
        channels.insert(to, (address.to_owned(), addresses, channel.clone()));
        Ok(channel)
    }
}

fn timed<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(PEER_DEADLINE);
    request
}

/// One node's row in a report.
#[must_use]
pub fn digest(heard: &Heard) -> v1::SessionDigest {
    v1::SessionDigest {
        node_id: convert::id_bytes(heard.node),
        silent_ms: heard.silent_ms,
        applied_revision: heard.applied_revision,
        translated_address: heard.translated.map(convert::ip_bytes).unwrap_or_default(),
        interval_ms: heard.interval.to_wire(),
        conditions: heard.conditions,
    }
}

/// A row of a report; none where it names no node.
#[must_use]
pub fn heard(digest: &v1::SessionDigest) -> Option<Heard> {
    let node = NodeId::from_slice(&digest.node_id).ok()?;
    let translated = convert::ip("translated_address", &digest.translated_address).ok().flatten();
    let v1::SessionDigest { silent_ms, applied_revision, conditions, .. } = *digest;
    Some(Heard { node, silent_ms, applied_revision, translated, interval: Interval::from_wire(digest.interval_ms), conditions })
}
