//! One node's session, from its hello to its end.
//!
//! Beats and descriptions come up; assignments, and signs of life, go down. The queue down is two messages long: while a receiver is slow,
//! changes gather in the fan-out and become one message. The session ends when the node falls silent, opens another one, is removed, or
//! this manager gives its sessions up; the node finds its way back by itself.

use std::{collections::VecDeque, net::IpAddr, sync::Arc, time::Duration};

use rcon_proto::{
    Bytes, convert,
    heartbeat::Interval,
    pieces,
    v1::{self, session_down::Down, session_up::Up},
};
use rcon_rpc::tonic::{Status, Streaming};
use rcon_state::{PathWatch, State};
use rcon_types::{Failure, FailureKind, NodeId, Revision};
use tokio::{
    sync::mpsc::{Permit, Sender, error::SendError},
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use super::{flush::Outbox, removed};
use crate::{
    admission::admit,
    fanout::{Subscription, resume_token},
    limits::{BEAT, FANOUT_NODES, FLUSH_BURST, FLUSH_INTERVAL, HELLO_DEADLINE, SILENCE},
    replica::{Change, heartbeat_interval},
    sessions::Registration,
    shared::{Shared, refused},
    task_reports::store_before_ready,
    throttle::{Throttle, WorkPermit},
};

/// A message down, or the status with which the stream ends. It is boxed because a channel allocates slots in blocks of 32, whatever its
/// bound, and a `SessionDown` has over a kilobyte.
type Message = Box<Result<v1::SessionDown, Status>>;

/// Who opens a session.
#[derive(Debug, Clone, Copy)]
pub(super) struct Visitor {
    pub(super) node: NodeId,
    /// The address that it comes from; none for the node of this process.
    pub(super) seen_at: Option<IpAddr>,
}

/// Serves a session until it ends, and tells the node why.
pub(super) async fn run(shared: Arc<Shared>, visitor: Visitor, mut up: Streaming<v1::SessionUp>, down: Sender<Message>) {
    let Err(failure) = serve(&shared, visitor, &mut up, &down).await else { return };
    tracing::debug!(node = %visitor.node, %failure, "a session ended");
    // A node that does not even take this has gone.
    let _ = timeout(BEAT, down.send(Box::new(Err(refused(failure))))).await;
}

async fn serve(
    shared: &Arc<Shared>,
    Visitor { node, seen_at }: Visitor,
    up: &mut Streaming<v1::SessionUp>,
    down: &Sender<Message>,
) -> Result<(), Failure> {
    let mut hello = hello(up).await?;
    admit(shared, node, &hello, seen_at).await?;
    store_before_ready(shared, node, std::mem::take(&mut hello.ended_tasks)).await;
    // Where the state is remembered that the node follows, only what has changed since is sent.
    let state = shared.replica.state();
    let is_large = state.node_count() >= FANOUT_NODES;
    let remembered = shared.replica.state_as_of(Revision(hello.last_revision)).unwrap_or(state);
    if resume_token(shared, hello.epoch, hello.last_revision) == Some(hello.resume_token) {
        // The token shows the same as the fingerprint, which takes the node's whole set to check.
        hello.fingerprint = 0;
    }
    let mut session = Session {
        shared,
        node,
        seen_at: seen_at.map(convert::ip_bytes).unwrap_or_default(),
        outbox: Outbox::new(node),
        registration: shared.sessions.begin(node)?,
        // After the registration, through which a restart of the fan-out ends the session.
        feed: shared.fanout.subscribe(&shared.replica, node),
        wanted: hello.description.clone(),
        claim: Some(Box::new((hello, remembered))),
        throttle: is_large.then_some(&shared.whole_sets),
        describing: JoinSet::new(),
        pieces: VecDeque::new(),
        paths: PathWatch::default(),
        dirty: true,
        applied: 0,
        confirmed: 0,
        last_flush: None,
        last_beat: Instant::now(),
        next_tick: Instant::now(),
        told_interval: Interval::SHORTEST,
        used_interval: Interval::SHORTEST,
    };
    session.registration.set_source(seen_at);
    session.serve(up, down).await
}

/// The first message.
async fn hello(up: &mut Streaming<v1::SessionUp>) -> Result<v1::Hello, Failure> {
    let first = timeout(HELLO_DEADLINE, up.message()).await;
    match first {
        Ok(Ok(Some(v1::SessionUp { up: Some(Up::Hello(hello)) }))) => Ok(hello),
        Ok(Ok(_)) => Err(Failure::new(FailureKind::InvalidArgument, "a session must begin with a hello")),
        Ok(Err(_)) | Err(_) => Err(Failure::new(FailureKind::DeadlineExceeded, "the session's hello timed out")),
    }
}

struct Session<'a> {
    shared: &'a Arc<Shared>,
    node: NodeId,
    /// Where it is seen, for the wire.
    seen_at: Bytes,
    outbox: Outbox,
    /// Until the first flush: the hello, and the state whose set the node may have.
    claim: Option<Box<(v1::Hello, State)>>,
    /// What the first flush waits for in a large cluster. Heartbeats pass meanwhile.
    throttle: Option<&'a Throttle>,
    feed: Subscription<'a>,
    registration: Registration<'a>,
    /// The node's latest description. It is kept after the state matches it: an earlier session's write may still be applied.
    wanted: Option<v1::NodeDescription>,
    /// At most one proposal of it.
    describing: JoinSet<Result<v1::Applied, Failure>>,
    /// The rest of a large message.
    pieces: VecDeque<v1::SessionDown>,
    paths: PathWatch,
    /// Whether something may have to be sent: at first, and when the feed says so.
    dirty: bool,
    /// The revision that the node last said it has applied.
    applied: u64,
    /// The revision up to which it is known to follow the state.
    confirmed: u64,
    /// When the last flush would have been, had all been [`FLUSH_INTERVAL`] apart.
    last_flush: Option<Instant>,
    last_beat: Instant,
    next_tick: Instant,
    /// The heartbeat interval that the node was told last, and the one that it says it uses.
    told_interval: Interval,
    used_interval: Interval,
}

impl Session<'_> {
    async fn serve(&mut self, up: &mut Streaming<v1::SessionUp>, down: &Sender<Message>) -> Result<(), Failure> {
        self.describe();
        loop {
            let paced = self.last_flush.filter(|_| self.pieces.is_empty()).map(|last| last + FLUSH_INTERVAL);
            let flush_at = paced.and_then(|at| at.checked_sub(FLUSH_BURST * FLUSH_INTERVAL)).unwrap_or_else(Instant::now);
            let silence = SILENCE * self.told_interval.max(self.used_interval).seconds();
            tokio::select! {
                message = up.message() => match message {
                    Ok(Some(message)) => self.take(message)?,
                    Ok(None) => return Ok(()),
                    Err(status) => return Err(Failure::new(FailureKind::Unavailable, format!("the stream failed: {}", status.message()))),
                },
                () = self.feed.changed(), if !self.dirty => self.dirty = true,
                permit = room(down, flush_at, self.throttle), if self.dirty || !self.pieces.is_empty() => match permit {
                    Ok((permit, work)) => {
                        self.throttle = None;
                        self.flush(permit)?;
                        work.into_iter().for_each(WorkPermit::finish);
                    }
                    Err(_) => return Ok(()),
                },
                () = sleep_until(self.next_tick) => self.tick(down),
                Some(outcome) = self.describing.join_next() => self.described(outcome.unwrap_or_else(|_| Err(interrupted()))),
                () = sleep_until(self.last_beat + silence) => {
                    return Err(Failure::new(FailureKind::DeadlineExceeded, format!("no heartbeat from the node for {} s", silence.as_secs())));
                }
                () = self.registration.displaced() => {
                    let failure = Failure::new(FailureKind::Unavailable, "the session was closed: there is a newer one, or this manager has no leader");
                    return Err(failure.hint("the node reconnects automatically"));
                }
            }
        }
    }

    fn take(&mut self, message: v1::SessionUp) -> Result<(), Failure> {
        self.last_beat = Instant::now();
        self.registration.beat();
        match message.up {
            Some(Up::Beat(beat)) => {
                self.applied = beat.applied_revision;
                self.confirm();
                self.used_interval = Interval::from_wire(beat.interval_ms);
                self.registration.set_interval(self.used_interval);
                self.registration.set_conditions(beat.conditions);
                self.registration.translated(convert::ip("seen_at", &beat.seen_at).ok().flatten());
                // On a heartbeat and not on a timer, so that a session which the node has left does not undo the writes of its successor.
                self.describe();
            }
            Some(Up::Description(mut description)) => {
                // A leader of the previous format would keep assigning tasks to it.
                description.is_shutting_down &= self.shared.replica.state().has_failover();
                self.wanted = Some(description);
                self.describe();
            }
            Some(Up::Tasks(tasks)) => self.shared.task_reports.take(&self.shared.replica.state(), self.node, tasks.reports),
            Some(Up::Hello(_)) => return Err(Failure::new(FailureKind::InvalidArgument, "duplicate hello in a session")),
            None => {}
        }
        Ok(())
    }

    /// Notes how far the node follows the state. A withdrawn task and a change of allow lists wait for that, so then the leader is told at once.
    fn confirm(&mut self) {
        // Until the first flush, the node's revision may be of a history that a restore has discarded.
        if self.claim.is_some() {
            return;
        }
        let follows = self.outbox.follows(self.applied);
        self.registration.applied(follows);
        let before = std::mem::replace(&mut self.confirmed, follows);
        if before < follows && before < self.outbox.awaited() {
            self.shared.sessions.report_soon();
        }
    }

    fn flush(&mut self, permit: Permit<'_, Message>) -> Result<(), Failure> {
        if let Some(piece) = self.pieces.pop_front() {
            permit.send(Box::new(Ok(piece)));
            return Ok(());
        }
        self.dirty = false;
        let claim = self.claim.take().map(|claim| *claim);
        let Some(mut batch) = self.feed.take() else { return Ok(()) };
        if let Some((hello, state)) = claim {
            let (earlier, later) = (state.revision(), batch.after.revision());
            self.outbox.resume(&hello, state.clone());
            if self.outbox.complete() > 0 {
                batch.resume_from(self.node, state, || self.shared.replica.consensus().changed_between(earlier, later));
            }
        }
        if batch.after.node(self.node).is_none() {
            return self.refuse(&batch.after, permit);
        }
        // Tasks wait for the report that the next beat asks for.
        if self.paths.awaits_report(&batch.after, self.node) {
            self.next_tick = Instant::now();
        }
        let mut next = self.outbox.next(&batch, &self.feed, self.applied);
        if let Some(v1::SessionDown { down: Some(Down::Delta(delta)) }) = &mut next {
            delta.resume_token = resume_token(self.shared, delta.epoch, delta.revision).unwrap_or(0);
        }
        self.last_flush = self.last_flush.map(|last| last + FLUSH_INTERVAL).max(Some(Instant::now()));
        let mut pieces = next.map(pieces::cut).unwrap_or_default();
        if let Some(first) = pieces.pop_front() {
            permit.send(Box::new(Ok(first)));
        }
        self.pieces.append(&mut pieces);
        self.release_state();
        self.confirm();
        Ok(())
    }

    /// Ends the session of a node that the state does not have.
    fn refuse(&self, state: &State, permit: Permit<'_, Message>) -> Result<(), Failure> {
        if state.is_tombstoned(self.node) {
            permit.send(Box::new(Ok(removed())));
            return Err(
                Failure::new(FailureKind::PermissionDenied, "this node was removed from the cluster").hint("join again with a token")
            );
        }
        Err(Failure::new(FailureKind::Unavailable, "this manager does not know the node yet"))
    }

    /// Lets go of the sent state: thousands of sessions that each hold another one would keep all that has changed in between.
    fn release_state(&mut self) {
        self.feed.quiet().iter().for_each(|delivered| self.outbox.release(delivered));
    }

    /// Each heartbeat interval: a sign of life.
    fn tick(&mut self, down: &Sender<Message>) {
        self.release_state();
        let state = self.shared.replica.state();
        self.told_interval = heartbeat_interval(&state);
        self.next_tick = Instant::now() + self.told_interval.duration();
        let interval_ms = self.told_interval.to_wire();
        let wants_volume_report = state.awaits_volume_report(self.node)
            || state.awaits_path_report(self.node)
            || state.unstored_copy_ids(self.node).next().is_some();
        let beat = v1::Beat {
            applied_revision: self.outbox.complete(),
            seen_at: self.seen_at.clone(),
            interval_ms,
            wants_volume_report,
            wants_replica_report: state.awaits_replica_report(self.node),
            conditions: 0,
        };
        let alive = v1::SessionDown { down: Some(Down::Alive(beat)) };
        // A receiver that has messages waiting hears that we live from those.
        let _ = down.try_send(Box::new(Ok(alive)));
    }

    /// Brings what the node says of itself into the state, where the state says otherwise.
    fn describe(&mut self) {
        let Some(wanted) = &self.wanted else { return };
        if !self.describing.is_empty() {
            return;
        }
        let state = self.shared.replica.state();
        if state.node(self.node).is_none_or(|node| node.description.as_ref() == Some(wanted)) {
            return;
        }
        let node_id = rcon_proto::convert::id_bytes(self.node);
        let describe = v1::DescribeNode { node_id, description: Some(wanted.clone()) };
        let shared = Arc::clone(self.shared);
        self.describing.spawn(async move { shared.replica.propose(Change::new(vec![v1::op::Op::DescribeNode(describe)]), &state).await });
    }

    fn described(&mut self, outcome: Result<v1::Applied, Failure>) {
        match outcome {
            Ok(_) => self.describe(),
            Err(failure) if failure.kind == FailureKind::InvalidArgument => {
                tracing::warn!(node = %self.node, %failure, "the node's description was rejected");
                self.wanted = None;
            }
            // The next heartbeat tries again.
            Err(failure) => tracing::debug!(node = %self.node, %failure, "could not store the node's description"),
        }
    }
}

fn interrupted() -> Failure {
    Failure::new(FailureKind::Internal, "a proposal was interrupted")
}

/// Room in the queue, not before a moment.
async fn room<'a>(
    down: &'a Sender<Message>,
    at: Instant,
    throttle: Option<&Throttle>,
) -> Result<(Permit<'a, Message>, Option<WorkPermit>), SendError<()>> {
    // The timer would round a time that has just passed up to its next millisecond.
    if at > Instant::now() {
        sleep_until(at).await;
    }
    let permit = down.reserve().await?;
    let Some(throttle) = throttle else { return Ok((permit, None)) };
    Ok((permit, Some(throttle.acquire().await)))
}

const _: () = assert!(FLUSH_INTERVAL.as_millis() < Duration::from_secs(1).as_millis(), "flushes come between signs of life");
