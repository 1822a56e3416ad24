//! A node's session with a manager, and what the node keeps: its stored assignments ([`ledger`]) and its event log ([`events`]).
//!
//! In: assignments from a manager; what the node has applied, its description and its tasks' statuses. Out: heartbeats and reports, and
//! the ledger. A broken session is opened again with any manager, while containers and networks continue from the ledger.

pub mod address;
mod confirmation;
pub mod events;
pub mod file;
pub mod ledger;
pub mod limits;
pub mod link;
pub mod manager_addresses;
mod pacing;
pub mod replica_orders;
pub mod reports;
pub mod withdrawals;

use std::{sync::Arc, time::Duration};

use rcon_proto::{
    Bytes,
    assignments::parts::expand,
    fingerprint::fingerprint,
    heartbeat::Interval,
    pieces::Assembly,
    v1::{self, session_down::Down, session_up::Up},
};
use rcon_rpc::{Channel, status_to_failure, tonic::Streaming, v1::node_session_client::NodeSessionClient};
use rcon_types::{Backoff, Failure, FailureKind, Revision};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until, timeout, timeout_at},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};

use crate::{
    confirmation::Confirmation,
    ledger::{Ledger, LedgerError},
    link::{Candidate, ManagerLink},
    reports::{Outbox, Statuses},
};

/// What the session reads and writes.
pub struct Session {
    /// The way to the managers.
    pub link: Arc<ManagerLink>,
    /// Where assignments go.
    pub ledger: Arc<Ledger>,
    /// The revision that this host's kernel follows.
    pub applied: watch::Receiver<Revision>,
    /// What this host says of itself.
    pub description: watch::Receiver<v1::NodeDescription>,
    /// Told when the cluster says that this node is not its member.
    pub removed: watch::Sender<bool>,
    /// The statuses of this node's tasks.
    pub statuses: watch::Receiver<Statuses>,
    /// Where the manager sees this node, if no interface of this host has that address.
    pub translated: Bytes,
}

/// Why a session ended.
enum End {
    /// The manager went, or was never there.
    Lost(Failure),
    /// The ledger does not fit; the next session asks for a full set.
    Unfit(LedgerError),
    /// The cluster has removed this node.
    Removed,
    /// The cluster has grown, and the connection's keepalive is too frequent for it.
    Outgrown,
}

/// What the end of a session means for the next.
struct Next {
    pause: Duration,
    head_start: Backoff,
    /// Whether it asks for a full set.
    full: bool,
    /// The resume token of the last delta, unless a full set has followed it.
    resume_token: u64,
    /// Whether the manager has sent this session anything.
    greeted: bool,
    /// The position of the manager that is tried first.
    turn: usize,
    /// Edits each message before it is taken.
    filter: fn(&mut Down),
}

impl Session {
    /// Keeps a session with some manager until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        self.run_filtered(stop, |_| {}).await;
    }

    /// The same for a simulated node, which keeps of each message only what `filter` leaves.
    pub async fn run_filtered(mut self, stop: CancellationToken, filter: fn(&mut Down)) {
        let turn = self.link.first_turn();
        let head_start = Backoff::new(limits::HEAD_START.0, limits::HEAD_START.1);
        let mut next = Next { pause: limits::RECONNECT.0, head_start, full: false, resume_token: 0, greeted: false, turn, filter };
        let keep = async {
            self.wait_for_statuses().await;
            loop {
                if let Some(own) = self.link.own() {
                    self.attend(&own, &mut next).await;
                }
                match self.link.next_to_answer(&mut next.turn, next.head_start.current()).await {
                    Some(other) => {
                        next.head_start.advance();
                        self.attend(&other, &mut next).await;
                    }
                    None => next.head_start.reset(),
                }
                sleep(pacing::reconnect_pause(next.pause, self.link.interval(), random())).await;
                next.pause = Backoff::new(next.pause, limits::SESSION_PAUSE).delay(1).max(limits::RECONNECT.0);
            }
        };
        stop.run_until_cancelled(keep).await;
    }

    /// After a reboot, the first hello must say which tasks have ended. A container without a record never gets a status.
    async fn wait_for_statuses(&mut self) {
        let set = self.ledger.current();
        let _ = timeout(limits::FIRST_STATUSES, self.statuses.wait_for(|statuses| reports::are_complete(&set.tasks, statuses))).await;
    }

    /// Has a session with this manager for as long as it lasts.
    async fn attend(&mut self, candidate: &Candidate, next: &mut Next) {
        let ended = self.with(candidate, next).await;
        let was_open = std::mem::take(&mut next.greeted);
        self.link.set_current(None);
        next.full = matches!(ended, End::Unfit(_));
        match ended {
            End::Unfit(error) => warn!(manager = candidate.address, %error, "requesting the full assignments"),
            End::Outgrown => {
                debug!(manager = candidate.address, "the cluster has grown; connecting again with fewer keepalive pings");
                (next.pause, next.turn) = (Duration::ZERO, self.link.first_turn());
            }
            End::Removed => {
                self.ledger.revoke();
                self.link.set_refusal(None);
                if self.removed.send_if_modified(|known| !std::mem::replace(known, true)) {
                    error!("the cluster has removed this node; run `rconctl swarm leave` here, and join again if needed");
                }
                next.pause = limits::REMOVED_PAUSE;
            }
            End::Lost(failure) if is_refusal(&failure) => {
                // Such a certificate error may be a former manager's address, which must not delay the call to the next one.
                if failure.kind != FailureKind::Unauthenticated {
                    next.pause = limits::REFUSED_PAUSE;
                }
                let failure = failure.during(format!("the manager at {} refused this node's session", candidate.address));
                if self.link.set_refusal(Some(failure.clone())) {
                    warn!(%failure, "session refused");
                }
            }
            End::Lost(failure) if was_open => {
                info!(manager = candidate.address, failure = %failure.message, "session ended; looking for a manager");
                next.pause = limits::RECONNECT.0;
                next.turn += pacing::managers_to_skip(self.link.candidates().len(), random());
            }
            End::Lost(failure) => debug!(manager = candidate.address, failure = %failure.message, "no session with this manager"),
        }
    }

    async fn with(&mut self, candidate: &Candidate, next: &mut Next) -> End {
        let opened = timeout(limits::SESSION_OPEN, self.open(candidate, next)).await;
        let (channel, up, down) = match opened {
            Ok(Ok(opened)) => opened,
            Ok(Err(failure)) => return End::Lost(failure),
            Err(_) => return End::Lost(Failure::new(FailureKind::DeadlineExceeded, "the manager did not open a session in time")),
        };
        self.link.set_current(Some((candidate.clone(), channel)));
        self.converse(candidate, up, down, next).await
    }

    async fn open(
        &self,
        candidate: &Candidate,
        next: &Next,
    ) -> Result<(Channel, mpsc::Sender<v1::SessionUp>, Streaming<v1::SessionDown>), Failure> {
        let channel = self.link.open(candidate)?;
        let (up, receiver) = mpsc::channel(limits::SESSION_QUEUE);
        let set = self.ledger.current();
        let last_revision = if next.full { 0 } else { self.ledger.resume_revision() };
        let hello = v1::Hello {
            epoch: set.epoch,
            last_revision,
            held_revision: set.revision,
            fingerprint: if last_revision == 0 { 0 } else { fingerprint(&set) },
            manager_ids: set.managers.iter().map(|manager| manager.node_id.clone()).collect(),
            description: Some(self.description.borrow().clone()),
            accepts_parts: true,
            resume_token: next.resume_token,
            ended_tasks: reports::ended_tasks(&set.tasks, &self.statuses.borrow()),
        };
        up.try_send(v1::SessionUp { up: Some(Up::Hello(hello)) })
            .map_err(|_| Failure::new(FailureKind::Internal, "the session's queue is full before it has started"))?;
        let answer = NodeSessionClient::new(channel.clone()).session(ReceiverStream::new(receiver)).await;
        let down = answer.map_err(status_to_failure)?.into_inner();
        Ok((channel, up, down))
    }

    async fn converse(
        &mut self,
        candidate: &Candidate,
        up: mpsc::Sender<v1::SessionUp>,
        mut down: Streaming<v1::SessionDown>,
        next: &mut Next,
    ) -> End {
        // The connection to a manager in this process has no keepalive.
        let opened_for = (self.link.own().as_ref() != Some(candidate)).then(|| self.link.interval());
        let (mut heard, mut next_beat, mut has_heard_alive) = (Instant::now(), Instant::now(), false);
        let mut assembly = Assembly::new(limits::SET_BYTES);
        let mut outbox = Outbox::new(Instant::now());
        let mut confirmation = Confirmation::new(self.ledger.current().revision);
        let lost = |text: &str| End::Lost(Failure::new(FailureKind::Unavailable, text));
        loop {
            let message = tokio::select! {
                received = timeout_at(heard + limits::MANAGER_SILENCE, down.message()) => match received {
                    Err(_) => return lost("no heartbeat from the manager"),
                    Ok(Err(status)) => return End::Lost(status_to_failure(status)),
                    Ok(Ok(None)) => return lost("the manager closed the session"),
                    Ok(Ok(Some(message))) => message,
                },
                () = self.link.abandoned.notified() => return lost("the leader cannot reach the manager"),
                () = sleep_until(next_beat) => {
                    next_beat = Instant::now() + limits::BEAT * self.link.interval().seconds();
                    if up.try_send(self.beat()).is_err() { return lost("could not send a heartbeat to the manager") }
                    continue;
                }
                Ok(()) = self.statuses.changed() => {
                    outbox.look_soon();
                    continue;
                }
                () = sleep_until(outbox.next_look()), if next.greeted => {
                    self.report(&mut outbox, &up);
                    continue;
                }
                Ok(()) = self.applied.changed() => {
                    if !confirmation.apply(self.applied.borrow().0) { continue }
                    // Said at once, so that others can wait for it; a full queue is no matter, the next beat says it too.
                    let _ = up.try_send(self.beat());
                    continue;
                }
                Ok(()) = self.description.changed() => {
                    let description = self.description.borrow_and_update().clone();
                    if up.try_send(v1::SessionUp { up: Some(Up::Description(description)) }).is_err() { return lost("could not send a report to the manager") }
                    continue;
                }
            };
            heard = Instant::now();
            let mut message = match assembly.take(message) {
                Ok(Some(whole)) => whole,
                Ok(None) => continue,
                Err(error) => return lost(&error.to_string()),
            };
            if let Some(down) = &mut message.down {
                (next.filter)(down);
                confirmation.receive(down);
            }
            let taken = match message.down {
                Some(Down::Full(set)) => self.ledger.take_full(set).map(|()| next.resume_token = 0),
                Some(Down::Delta(delta)) => match expand(delta) {
                    Ok(delta) => {
                        let token = delta.resume_token;
                        self.ledger.take_delta(delta).map(|()| next.resume_token = token)
                    }
                    Err(error) => return lost(&error.to_string()),
                },
                Some(Down::Alive(alive)) => {
                    let interval = Interval::from_wire(alive.interval_ms);
                    outbox.set_interval(interval);
                    self.ledger.replica_orders().set_wanted(alive.wants_replica_report);
                    if alive.wants_volume_report {
                        self.ledger.request_volume_report();
                    }
                    if self.take_alive(alive.seen_at, interval) {
                        next_beat = heard;
                    }
                    let is_first = !std::mem::replace(&mut has_heard_alive, true);
                    if opened_for
                        .is_some_and(|old| pacing::needs_new_connection(old, interval) && pacing::is_turn_to_reconnect(is_first, random()))
                    {
                        return End::Outgrown;
                    }
                    Ok(())
                }
                Some(Down::Piece(_)) | None => Ok(()),
                Some(Down::Removed(_)) => return End::Removed,
            };
            if let Err(error) = taken {
                return End::Unfit(error);
            }
            self.note_open(candidate, next);
        }
    }

    /// Notes that the manager has sent something.
    fn note_open(&self, candidate: &Candidate, next: &mut Next) {
        if !next.greeted {
            next.greeted = true;
            next.head_start.reset();
            self.link.set_refusal(None);
            self.removed.send_if_modified(|removed| std::mem::replace(removed, false));
            info!(manager = candidate.address, revision = self.ledger.current().revision, "session open");
        }
    }

    /// Takes a manager's heartbeat. Returns whether this node's own has changed, and is due at once: what the node may join depends on
    /// its address, and when it counts as down on its interval.
    fn take_alive(&mut self, seen_at: Bytes, interval: Interval) -> bool {
        // An address that this node advertises behind 1:1 NAT leads to it, as its own would.
        let is_mapped = seen_at == self.description.borrow().data_address;
        let is_other_family = !seen_at.is_empty() && seen_at.len() != self.description.borrow().data_address.len();
        let translated = if is_mapped { Bytes::new() } else { address::translated(seen_at) };
        // A session over IPv6 does not show the NAT of IPv4.
        let translated = if translated.is_empty() && is_other_family { self.translated.clone() } else { translated };
        self.link.set_behind_nat(!translated.is_empty() || (is_other_family && self.link.is_behind_nat()));
        let has_changed = self.translated != translated || self.link.interval() != interval;
        self.translated = translated;
        self.link.set_interval(interval);
        has_changed
    }

    /// Sends the statuses that are due, unless the queue is half full: the rest of it is for heartbeats.
    fn report(&mut self, outbox: &mut Outbox, up: &mpsc::Sender<v1::SessionUp>) {
        let now = Instant::now();
        let Some(permit) = up.try_reserve().ok().filter(|_| up.capacity() >= limits::SESSION_QUEUE / 2) else {
            return outbox.postpone(now);
        };
        let reports = outbox.take_due(&self.ledger.current().tasks, &self.statuses.borrow_and_update(), now);
        if !reports.is_empty() {
            permit.send(v1::SessionUp { up: Some(Up::Tasks(v1::TaskReports { reports })) });
        }
    }

    fn beat(&mut self) -> v1::SessionUp {
        let applied_revision = self.applied.borrow_and_update().0;
        v1::SessionUp {
            up: Some(Up::Beat(v1::Beat {
                applied_revision,
                seen_at: self.translated.clone(),
                interval_ms: self.link.interval().to_wire(),
                wants_volume_report: false,
                wants_replica_report: false,
                conditions: self.link.conditions(),
            })),
        }
    }
}

/// For jitter, which can do without randomness.
fn random() -> u32 {
    getrandom::u32().unwrap_or(0)
}

/// Whether a manager was reached and will not serve this node as it is, unlike one that is down, busy or behind.
const fn is_refusal(failure: &Failure) -> bool {
    use FailureKind::{AlreadyExists, FailedPrecondition, NotFound, PermissionDenied, Unauthenticated};
    matches!(failure.kind, AlreadyExists | FailedPrecondition | NotFound | PermissionDenied | Unauthenticated)
}
