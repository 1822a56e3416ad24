//! Managers that joined while this one was down.
//!
//! Their Raft ids are in entries that this manager lacks, and which such a manager may be the only one to send. A certificate alone is no
//! proof, as a demoted manager keeps its own until it expires. So the members that this manager knows are asked whose Raft id it is.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use rcon_identity::PeerIdentity;
use rcon_proto::{convert, v1};
use rcon_state::State;
use rcon_types::{MutexExt, NodeId};

use crate::manager::Manager;

/// The least time between two lookups for one caller. Its messages are refused meanwhile, and Raft repeats them.
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);
/// The most callers that are remembered; one more replaces the one that was looked up first.
const MAX_CALLERS: usize = 64;

/// The latest lookup for each caller.
#[derive(Default)]
pub(crate) struct NewMembers(Mutex<BTreeMap<NodeId, Lookup>>);

struct Lookup {
    started: Instant,
    /// The Raft id that a known member has confirmed, and the key that it has of the caller.
    confirmed: Option<(u64, v1::IdentifyMemberResponse)>,
}

impl NewMembers {
    fn is_confirmed(&self, raft_id: u64, caller: &PeerIdentity) -> bool {
        let lookups = self.0.locked();
        let confirmed = lookups.get(&caller.node_id).and_then(|lookup| lookup.confirmed.as_ref());
        confirmed.is_some_and(|(id, member)| *id == raft_id && describes(member, caller))
    }

    /// Whether a lookup for this caller may start now.
    fn start_lookup(&self, caller: NodeId, now: Instant) -> bool {
        let mut lookups = self.0.locked();
        if lookups.get(&caller).is_some_and(|lookup| now < lookup.started + LOOKUP_PAUSE) {
            return false;
        }
        lookups.entry(caller).or_insert(Lookup { started: now, confirmed: None }).started = now;
        if lookups.len() > MAX_CALLERS
            && let Some((&oldest, _)) = lookups.iter().min_by_key(|(_, lookup)| lookup.started)
        {
            lookups.remove(&oldest);
        }
        true
    }
}

fn describes(member: &v1::IdentifyMemberResponse, caller: &PeerIdentity) -> bool {
    member.node_id[..] == caller.node_id.to_bytes() && member.public_key_digest[..] == caller.public_key_digest
}

/// The answer to another manager's lookup.
pub(crate) fn identify(state: &State, raft_id: u64) -> v1::IdentifyMemberResponse {
    let member = state.node_by_raft_id(raft_id).and_then(|id| Some((id, state.node(id)?)));
    member.map_or_else(Default::default, |(id, node)| v1::IdentifyMemberResponse {
        node_id: convert::id_bytes(id),
        public_key_digest: node.public_key_digest.clone(),
    })
}

impl Manager {
    /// Whether the caller is confirmed to have a Raft id that was reserved after this manager's state. If it is not yet, that is looked up.
    pub(crate) fn is_new_member(self: &Arc<Self>, raft_id: u64, caller: &PeerIdentity) -> bool {
        // A Raft id is the index of the entry that reserved it.
        if self.context.applied.with(|state| raft_id <= state.revision().0 || state.is_tombstoned(caller.node_id)) {
            return false;
        }
        if self.new_members.is_confirmed(raft_id, caller) {
            return true;
        }
        if self.new_members.start_lookup(caller.node_id, Instant::now()) {
            rcon_spawn::task(Arc::clone(self).look_up(raft_id, caller.clone()));
        }
        false
    }

    /// Asks all other members at once; one confirmation is enough.
    async fn look_up(self: Arc<Self>, raft_id: u64, caller: PeerIdentity) {
        let (members, _) = self.participants();
        let clients = members.into_keys().filter(|id| *id != self.context.me.raft_id).filter_map(|id| self.client(id).ok());
        let mut answers: FuturesUnordered<_> =
            clients.map(|mut client| async move { client.identify_member(v1::IdentifyMemberRequest { raft_id }).await }).collect();
        while let Some(answer) = answers.next().await {
            let Some(member) = answer.ok().map(|answer| answer.into_inner()).filter(|member| describes(member, &caller)) else { continue };
            tracing::info!(raft_id, node = %caller.node_id, "accepting a manager that joined while this one was down");
            self.new_members.0.locked().entry(caller.node_id).and_modify(|lookup| lookup.confirmed = Some((raft_id, member)));
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_are_paced_for_each_caller_and_few_callers_are_remembered() {
        let (members, begin) = (NewMembers::default(), Instant::now());
        let node = |number: u8| NodeId::from_bytes([number; 16]);
        assert!(members.start_lookup(node(0), begin));
        assert!(!members.start_lookup(node(0), begin + LOOKUP_PAUSE / 2));
        assert!(members.start_lookup(node(0), begin + LOOKUP_PAUSE));
        assert!((1..=200).all(|number| members.start_lookup(node(number), begin + 2 * LOOKUP_PAUSE)));
        assert_eq!(members.0.locked().len(), MAX_CALLERS);
    }
}
