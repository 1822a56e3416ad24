//! The way from this node to a manager: which ones there are, which one is spoken to, and questions that are asked again elsewhere.
//!
//! A manager in the same process is spoken to first, over the same stubs and with the same identity as any other.

use std::{
    collections::BTreeMap,
    future::Future,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use rcon_identity::{Identity, PeerIdentity};
use rcon_proto::heartbeat::Interval;
use rcon_rpc::{
    Address, AddressSet, Channel, Race, status_to_failure,
    tonic::{Request, Response, Status},
    v1::node_session_client::NodeSessionClient,
};
use rcon_types::{Backoff, Failure, FailureKind, MutexExt, NodeId};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tracing::{debug, info};

use crate::{ledger::Ledger, limits, manager_addresses, pacing};

/// A manager that this node may speak to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// Who must answer there; unknown only right after joining.
    pub node: Option<NodeId>,
    /// Its preferred HOST:PORT.
    pub address: String,
}

/// The manager in this process, if there is one.
pub trait LocalManager: Send + Sync + 'static {
    /// A channel to it, with this node's identity.
    fn channel(&self) -> Option<Channel>;

    /// Whether its state has a node with this certificate's id and key; `None` while it cannot say.
    fn is_member(&self, _peer: &PeerIdentity) -> Option<bool> {
        None
    }
}

/// The way to the managers. Shared by the session and by whoever asks a question.
pub struct ManagerLink {
    identity: Arc<Identity>,
    ledger: Arc<Ledger>,
    local: Arc<dyn LocalManager>,
    /// Addresses known from joining, and those that have worked since.
    seeds: Vec<String>,
    /// The address set of each manager that has been dialled.
    addresses: Mutex<BTreeMap<NodeId, AddressSet>>,
    /// Where the session runs: the best guess for the next question.
    current: ArcSwapOption<(Candidate, Channel)>,
    /// Where a manager has said that it is or has called from, and the revision that the ledger had then: any later one knows better.
    moved: ArcSwapOption<(NodeId, Vec<Address>, u64)>,
    /// Why a manager has refused a session, until there is one again.
    refusal: watch::Sender<Option<Failure>>,
    behind_nat: watch::Sender<bool>,
    remote_session: watch::Sender<Option<Channel>>,
    /// The heartbeat interval that a manager last asked for, as on the wire.
    interval_ms: AtomicU32,
    /// The fingerprint of this node's conditions.
    conditions: AtomicU64,
    /// Notified when the session's manager is known to be lost.
    pub(crate) abandoned: tokio::sync::Notify,
}

impl ManagerLink {
    /// A link for a member of a cluster.
    #[must_use]
    pub fn new(identity: Arc<Identity>, ledger: Arc<Ledger>, local: Arc<dyn LocalManager>, seeds: Vec<String>) -> Self {
        Self {
            identity,
            ledger,
            local,
            seeds,
            addresses: Mutex::default(),
            current: ArcSwapOption::empty(),
            moved: ArcSwapOption::empty(),
            behind_nat: watch::Sender::new(false),
            interval_ms: AtomicU32::new(0),
            conditions: AtomicU64::new(0),
            abandoned: tokio::sync::Notify::new(),
            refusal: watch::Sender::new(None),
            remote_session: watch::Sender::new(None),
        }
    }

    /// Whether a manager last saw this node at an address that is none of its own.
    #[must_use]
    pub fn is_behind_nat(&self) -> bool {
        *self.behind_nat.borrow()
    }

    /// Follows whether this node is behind NAT.
    pub fn watch_behind_nat(&self) -> watch::Receiver<bool> {
        self.behind_nat.subscribe()
    }

    /// Whether other nodes probably cannot connect to this one: it is behind NAT, or needs relays, as behind a firewall without NAT.
    #[must_use]
    pub fn accepts_no_connections(&self) -> bool {
        let set = self.ledger.current();
        self.is_behind_nat() || set.node.as_ref().and_then(|node| node.description.as_ref()).is_some_and(|own| own.needs_relay)
    }

    /// Records whether this node is behind NAT.
    pub fn set_behind_nat(&self, behind_nat: bool) {
        self.behind_nat.send_if_modified(|known| std::mem::replace(known, behind_nat) != behind_nat);
    }

    /// The heartbeat interval that a manager last asked for.
    #[must_use]
    pub fn interval(&self) -> Interval {
        Interval::from_wire(self.interval_ms.load(Ordering::Relaxed))
    }

    /// Sets the heartbeat interval. The keepalive of new connections follows it.
    pub fn set_interval(&self, interval: Interval) {
        self.interval_ms.store(interval.to_wire(), Ordering::Relaxed);
    }

    /// Sets the fingerprint of this node's conditions, which its heartbeats carry.
    pub fn set_conditions(&self, fingerprint: u64) {
        self.conditions.store(fingerprint, Ordering::Relaxed);
    }

    pub(crate) fn conditions(&self) -> u64 {
        self.conditions.load(Ordering::Relaxed)
    }

    /// Managers by the ledger, or those named at joining; never this node itself.
    #[must_use]
    pub fn candidates(&self) -> Vec<Candidate> {
        let set = self.ledger.current();
        let own = self.identity.own().node_id;
        let mut known: Vec<Candidate> = set
            .managers
            .iter()
            .filter_map(|manager| {
                Some(Candidate { node: Some(NodeId::from_slice(&manager.node_id).ok()?), address: manager.address.clone() })
            })
            .filter(|candidate| candidate.node != Some(own))
            .collect();
        if known.is_empty() && self.local.channel().is_none() {
            known = self.seeds.iter().map(|address| Candidate { node: None, address: address.clone() }).collect();
        }
        known
    }

    /// A manager says that it is at these addresses, which are tried beside the known ones. A node that has a session is told by that.
    pub fn recalled_at(&self, manager: NodeId, mut addresses: Vec<Address>) {
        let set = self.ledger.current();
        let known = manager_addresses::of(&set, manager, &self.seeds);
        addresses.retain(|address| !known.contains(address));
        if self.current().is_none() && !addresses.is_empty() {
            let moved = Arc::new((manager, addresses, set.revision));
            if self.moved.swap(Some(moved.clone())).as_ref() != Some(&moved) {
                info!(%manager, address = %moved.1[0], "a manager connected from a new address");
            }
        }
    }

    /// Ends the session if it is with this manager, whose host the leader has found silent.
    pub fn abandon(&self, manager: NodeId) {
        if self.current().is_some_and(|current| current.node == Some(manager)) {
            self.abandoned.notify_one();
        }
    }

    /// All addresses at which a manager is dialled.
    pub fn addresses(&self, candidate: &Candidate) -> Result<AddressSet, Failure> {
        let preferred: Address = candidate.address.parse().map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
        let Some(node) = candidate.node else { return Ok(AddressSet::new(preferred)) };
        let set = self.ledger.current();
        let moved = self.moved.load_full().filter(|moved| (moved.0, moved.2) == (node, set.revision));
        let others = moved.iter().flat_map(|moved| moved.1.clone()).chain(manager_addresses::of(&set, node, &self.seeds));
        let mut known = self.addresses.locked();
        known.retain(|id, _| set.managers.iter().any(|manager| manager.node_id[..] == id.to_bytes()));
        let addresses = known.entry(node).or_insert_with(|| AddressSet::new(preferred.clone()));
        addresses.update(preferred, others);
        Ok(addresses.clone())
    }

    /// The address at which each manager was last reached.
    pub fn worked(&self) -> BTreeMap<NodeId, Address> {
        self.addresses.locked().iter().filter_map(|(node, addresses)| Some((*node, addresses.worked()?))).collect()
    }

    /// One address of each other manager: the one that has worked, or else its preferred one.
    pub fn best_addresses(&self) -> Vec<String> {
        let worked = self.worked();
        let best = |manager: Candidate| manager.node.and_then(|node| worked.get(&node)).map_or(manager.address, Address::to_string);
        self.candidates().into_iter().map(best).collect()
    }

    /// A channel to the manager in this process, or to a remote one; it connects when it is first used.
    ///
    /// # Errors
    /// When the address makes no sense, or the manager of this process does not run.
    pub fn open(&self, candidate: &Candidate) -> Result<Channel, Failure> {
        if candidate.node == Some(self.identity.own().node_id) {
            return self.local.channel().ok_or_else(|| Failure::new(FailureKind::Unavailable, "the manager on this node is not running"));
        }
        let keepalive = pacing::keepalive(self.interval());
        rcon_rpc::connect_any(&self.addresses(candidate)?, &self.identity, candidate.node, keepalive).map_err(Failure::from)
    }

    /// The managers in the order in which to try them: this node's own, then the others from `start` on.
    #[must_use]
    pub fn in_order(&self, start: usize) -> Vec<Candidate> {
        let mut others = self.candidates();
        if !others.is_empty() {
            let shift = start % others.len();
            others.rotate_left(shift);
        }
        self.own().into_iter().chain(others).collect()
    }

    /// The manager in this process.
    #[must_use]
    pub fn own(&self) -> Option<Candidate> {
        self.local.channel().map(|_| Candidate { node: Some(self.identity.own().node_id), address: "this node".to_owned() })
    }

    /// As [`LocalManager::is_member`].
    pub fn is_member(&self, peer: &PeerIdentity) -> Option<bool> {
        self.local.is_member(peer)
    }

    /// The next of the other managers, from `turn` on, whose host answers; `turn` is moved behind it. All are called at once, so that those
    /// that are gone cost no time.
    pub(crate) async fn next_to_answer(&self, turn: &mut usize, head_start: Duration) -> Option<Candidate> {
        let addressed = |candidate: Candidate| Some((self.addresses(&candidate).ok()?.all(), candidate));
        let mut others: Vec<_> = self.candidates().into_iter().filter_map(addressed).collect();
        let shift = turn.checked_rem(others.len())?;
        others.rotate_left(shift);
        let addresses: Vec<Vec<Address>> = others.iter().map(|(addresses, _)| addresses.clone()).collect();
        let first = if others.len() == 1 { 0 } else { first_host_to_answer(addresses, head_start).await? };
        *turn = shift + first + 1;
        Some(others.swap_remove(first).1)
    }

    /// Where this node begins in the order of the managers: each manager serves its share of the nodes.
    #[must_use]
    pub fn first_turn(&self) -> usize {
        // Ids are random.
        usize::from(self.identity.own().node_id.to_bytes()[0])
    }

    /// Says where the session runs now, or that it runs nowhere.
    pub(crate) fn set_current(&self, current: Option<(Candidate, Channel)>) {
        let remote = current.as_ref().filter(|(manager, _)| manager.node != Some(self.identity.node_id()));
        self.remote_session.send_replace(remote.map(|(_, channel)| channel.clone()));
        self.current.store(current.map(Arc::new));
    }

    /// The connection of the session, while that is with another node.
    pub fn remote_sessions(&self) -> watch::Receiver<Option<Channel>> {
        self.remote_session.subscribe()
    }

    /// Notes why a manager has refused a session, or that one has begun. Returns whether that is news.
    pub(crate) fn set_refusal(&self, refusal: Option<Failure>) -> bool {
        let kind = refusal.as_ref().map(|failure| failure.kind);
        self.refusal.send_replace(refusal).map(|failure| failure.kind) != kind
    }

    /// Why a manager has refused a session, if there has been none since.
    #[must_use]
    pub fn refusal(&self) -> Option<Failure> {
        self.refusal.borrow().clone()
    }

    /// Sees each refusal from now on.
    #[must_use]
    pub fn refusals(&self) -> watch::Receiver<Option<Failure>> {
        self.refusal.subscribe()
    }

    /// Where the session runs.
    #[must_use]
    pub fn current(&self) -> Option<Candidate> {
        self.current.load().as_ref().map(|current| current.0.clone())
    }

    /// Asks the managers a question that may be asked twice, one after the other, until one answers or the time is over.
    ///
    /// # Errors
    /// The answer where it is a refusal; otherwise the last reason why nobody answered.
    pub async fn ask<M, T, F>(
        &self,
        what: &str,
        message: M,
        question: impl Fn(NodeSessionClient<Channel>, Request<M>) -> F,
    ) -> Result<T, Failure>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + limits::MANAGER_CALL;
        let mut last = no_manager();
        let mut pause = Backoff::new(limits::RECONNECT.0, limits::RECONNECT.1);
        for round in 0.. {
            for channel in self.channels(round) {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    break;
                }
                let mut request = Request::new(message.clone());
                let attempt = limits::MANAGER_ATTEMPT.min(left);
                request.set_timeout(attempt);
                last = match timeout(attempt, question(NodeSessionClient::new(channel), request)).await {
                    Ok(Ok(answer)) => return Ok(answer.into_inner()),
                    Ok(Err(status)) => status_to_failure(status),
                    Err(_) => Failure::new(FailureKind::DeadlineExceeded, "the manager did not answer in time"),
                };
                if is_answer(&last) {
                    return Err(last);
                }
                debug!(question = what, failure = %last.message, "trying another manager");
            }
            if Instant::now() + pause.current() >= deadline {
                break;
            }
            sleep(pause.advance()).await;
        }
        let hint = "see `rconctl node ls` on a manager; a cluster without a quorum accepts no changes";
        let hint = last.hint.clone().unwrap_or_else(|| hint.to_owned());
        Err(last.during(format!("no manager answered when asked {what}")).hint(hint))
    }

    /// Asks these managers one after the other, each once and for at most `patience`, until one answers; a refusal is an answer.
    ///
    /// # Errors
    /// The refusal, or the last reason why nobody answered.
    pub async fn ask_in_turn<M, T, F>(
        &self,
        managers: Vec<Candidate>,
        patience: Duration,
        message: M,
        question: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Failure>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (message, question) = (&message, &question);
        let ask = |candidate: Candidate| async move {
            let mut request = Request::new(message.clone());
            request.set_timeout(patience);
            question(self.open(&candidate)?, request).await.map(Response::into_inner).map_err(status_to_failure)
        };
        first_answer(managers, ask).await
    }

    fn channels(&self, round: usize) -> Vec<Channel> {
        let mut channels: Vec<Channel> = Vec::new();
        if round == 0 {
            channels.extend(self.local.channel());
            channels.extend(self.current.load().as_ref().map(|current| current.1.clone()));
            if !channels.is_empty() {
                return channels;
            }
        }
        for candidate in self.in_order(round) {
            match self.open(&candidate) {
                Ok(channel) => channels.push(channel),
                Err(failure) => debug!(manager = candidate.address, failure = %failure.message, "invalid manager address"),
            }
        }
        channels
    }
}

/// Asks one manager after the other until one answers; a refusal is an answer.
///
/// # Errors
/// The refusal, or the last reason why nobody answered.
pub async fn first_answer<A, T, F>(managers: impl IntoIterator<Item = A>, ask: impl Fn(A) -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let mut last = no_manager();
    for manager in managers {
        match ask(manager).await {
            Err(failure) if !is_answer(&failure) => last = failure,
            answer => return answer,
        }
    }
    Err(last)
}

/// [`rcon_rpc::first_to_answer`] for hosts with several addresses each.
async fn first_host_to_answer(hosts: Vec<Vec<Address>>, head_start: Duration) -> Option<usize> {
    let answers = |addresses: Vec<Address>| async move { rcon_rpc::first_to_answer(addresses, limits::HEAD_START.0).await.ok_or(()) };
    let mut race = Race::new(hosts.into_iter().map(|addresses| (head_start, answers(addresses))));
    Some(timeout(rcon_rpc::limits::CONNECT_TIMEOUT, race.next_success()).await.ok()??.0)
}

fn no_manager() -> Failure {
    Failure::new(FailureKind::Unavailable, "this node knows no manager")
}

/// Whether somebody has decided so: any other manager would, too.
const fn is_answer(failure: &Failure) -> bool {
    !matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test]
    async fn managers_are_asked_until_one_answers_and_a_refusal_is_an_answer() {
        let asked = RefCell::new(Vec::new());
        let ask = |manager: (u8, Result<(), FailureKind>)| {
            asked.borrow_mut().push(manager.0);
            async move { manager.1.map_err(|kind| Failure::new(kind, format!("{}", manager.0))) }
        };
        let (silent, slow) = ((1, Err(FailureKind::Unavailable)), (2, Err(FailureKind::DeadlineExceeded)));
        first_answer([silent, slow, (3, Ok(())), (4, Ok(()))], ask).await.unwrap();
        assert_eq!(asked.take(), [1, 2, 3]);
        let refused = first_answer([silent, (2, Err(FailureKind::PermissionDenied)), (3, Ok(()))], ask).await.unwrap_err();
        assert_eq!((refused.message.as_str(), asked.take()), ("2", vec![1, 2]));
        assert_eq!(first_answer([silent, slow], ask).await.unwrap_err().message, "2");
        assert_eq!(first_answer([], ask).await.unwrap_err().kind, FailureKind::Unavailable);
    }
}
