//! The end of a join: the node becomes ready, or the join fails with the addresses that the node cannot reach.

use futures::future::join_all;
use rcon_proto::v1;
use rcon_rpc::{Address, status_to_failure, v1::node_session_client::NodeSessionClient};
use rcon_session::link::Candidate;
use rcon_types::{Failure, FailureKind, Role};
use tokio::time::timeout;

use super::{Active, Membership, View};
use crate::limits;

impl Membership {
    /// Waits until the cluster has this node as ready. A worker that does not get there leaves again, so that the join can be repeated.
    /// A manager stays, because the quorum may need it by now.
    pub(super) async fn until_ready(&self, active: &mut Option<Active>) -> Result<(), Failure> {
        let mut sets = self.parts.ledger.watch();
        let ready = sets.wait_for(|set| set.node.as_ref().is_some_and(|node| node.state() == v1::NodeState::Ready));
        if timeout(limits::FIRST_SET, ready).await.is_ok() {
            return Ok(());
        }
        let view = self.view().ok_or_else(|| self.outside())?;
        let failure = why_not_ready(&view).await;
        let remedy = failure.hint.clone().unwrap_or_else(|| "see `rconctl node ls` on a manager".to_owned());
        let failure = failure.during(format!("this node was accepted, but was not ready within {} s", limits::FIRST_SET.as_secs()));
        if view.identity.role() == Role::Manager {
            return Err(failure.hint(format!("{remedy}. It stays a member and keeps trying")));
        }
        let is_removed = matches!(timeout(rcon_session::limits::MANAGER_ATTEMPT, self.say_goodbye(&view, true)).await, Ok(Ok(())));
        if let Some(running) = active.take() {
            running.end().await;
        }
        self.view.send_replace(None);
        self.undo_join(!is_removed).await;
        let removal = format!(". To give up instead, run `rconctl node rm --force {}` on a manager", view.identity.node_id());
        Err(failure.hint(format!("{remedy}, and join again{}", if is_removed { "" } else { &removal })))
    }

    /// One warning for each manager that this node could not fall back to.
    pub(super) async fn unreached_warnings(&self) -> Vec<String> {
        let Some(view) = self.view() else { return Vec::new() };
        let warning = |(addresses, _): (String, Failure)| {
            format!(
                "this node cannot reach the manager at {addresses}, and depends on the other managers. If that one is up, open its port, \
                 or give it an address that this node reaches with `rconctl node update --addr`"
            )
        };
        unreached(&view).await.into_iter().map(warning).collect()
    }
}

async fn why_not_ready(view: &View) -> Failure {
    if let Some(refusal) = view.link.refusal() {
        return refusal;
    }
    let (addresses, failures): (Vec<String>, Vec<Failure>) = unreached(view).await.into_iter().unzip();
    match failures.into_iter().next() {
        Some(first) => first.during(format!("it cannot reach a manager at {}", addresses.join(" or "))),
        None => Failure::new(FailureKind::Unavailable, "the managers answer, but have not recorded it as ready")
            .hint("check that `rconctl node ls` on a manager shows a leader"),
    }
}

/// The managers that do not answer, each with its addresses and the reason.
async fn unreached(view: &View) -> Vec<(String, Failure)> {
    let probes: Vec<_> = view.link.candidates().into_iter().map(|manager| probe(view, manager)).collect();
    join_all(probes).await.into_iter().flatten().collect()
}

async fn probe(view: &View, manager: Candidate) -> Option<(String, Failure)> {
    let mut client = NodeSessionClient::new(view.link.open(&manager).ok()?);
    // Any answer of the service proves the handshake, a refusal too. Errors of the connection have no details.
    let answer =
        timeout(rcon_session::limits::MANAGER_ATTEMPT, client.stream_members(v1::ListMembersRequest { only_not_ready: true })).await;
    let failure = match answer {
        Ok(answer) => status_to_failure(answer.err().filter(|status| status.details().is_empty())?),
        Err(_) => Failure::new(FailureKind::DeadlineExceeded, "the manager did not answer in time"),
    };
    let addresses: Vec<String> = view.link.addresses(&manager).ok()?.all().iter().map(Address::to_string).collect();
    Some((addresses.join(" or "), failure))
}
