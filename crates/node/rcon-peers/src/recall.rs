//! A manager tells the nodes that are down where it is; [`rcon_membership::recall`] is their side.

use std::{sync::Arc, time::Duration};

use rcon_membership::members::Members;
use rcon_proto::v1;
use rcon_rpc::{Channel, v1::recall_client::RecallClient};
use rcon_session::ledger::Ledger;
use tokio::time::sleep;
use tracing::debug;

use super::client::Peers;
use crate::limits;

/// How long a node may take to acknowledge.
const ANSWER: Duration = Duration::from_secs(10);

/// Calls whoever is missing from `members` while this host is a manager, for ever.
pub async fn call_missing(peers: Peers, members: Members, ledger: Arc<Ledger>) {
    loop {
        sleep(limits::RECALL).await;
        let (Some(own), set) = (members.own(), ledger.current()) else { continue };
        let Some(here) = set.managers.iter().find(|manager| manager.node_id[..] == own.node_id().to_bytes()[..]) else { continue };
        let missing = members.all().await.iter().filter(|member| !member.is_ready && member.id != own.node_id()).cloned().collect();
        let recall = |channel: Channel| async move {
            RecallClient::new(channel).recall(v1::RecallRequest { address: here.address.clone(), ..Default::default() }).await
        };
        for (member, result) in peers.call_all(missing, ANSWER, recall).await {
            if let Err(failure) = result {
                debug!(node = member.hostname, failure = failure.message, "could not contact a node that is down");
            }
        }
    }
}
