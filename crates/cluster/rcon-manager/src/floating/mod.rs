//! Moves the floating address. `rcon_planner::floating` decides.
//!
//! Every manager probes the holder's host, so that a new leader knows at once how long that has been silent.

mod probe;
pub(crate) mod settings;

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt,
    future::BoxFuture,
    stream::{FuturesOrdered, FuturesUnordered},
};
use rcon_planner::floating::{self, Contact, PROBE_INTERVAL_MS, SILENCE_MS, Silence};
use rcon_proto::{convert, v1};
use rcon_rpc::{status_to_failure, v1::recall_client::RecallClient};
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, MutexExt, NodeId};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};

use self::probe::{Answer, probe};
use crate::{
    assignments::control_address,
    limits::{DUPLICATE_SILENCE, PEER_DEADLINE, PROMPT_READ, SUCCESSOR_PROBE, SUCCESSORS_PROBED},
    replica::{Change, heartbeat_interval},
    shared::Shared,
};

const SILENCE: Duration = Duration::from_millis(SILENCE_MS);

/// Probes the holder, and replaces it while this manager leads.
pub(crate) async fn run(shared: Arc<Shared>) {
    let (sender, mut silence) = watch::channel(Silence::default());
    let replace = async {
        while silence.changed().await.is_ok() {
            let leads = *shared.replica.leads().borrow();
            if leads && let Err(failure) = Box::pin(move_if_needed(&shared, &silence)).await {
                tracing::debug!(%failure, "could not move the floating address; retrying");
            }
        }
    };
    tokio::join!(probe_holder(&shared, sender), replace);
}

/// Notifies `silence` at each probe interval while there is a floating address. Probes overlap, so a slow answer counts too.
async fn probe_holder(shared: &Shared, silence: watch::Sender<Silence>) {
    let mut revisions = shared.replica.revision();
    let mut ticks = interval(Duration::from_millis(PROBE_INTERVAL_MS));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut probes: FuturesUnordered<BoxFuture<'static, (NodeId, Answer)>> = FuturesUnordered::new();
    loop {
        tokio::select! {
            // After a stall, the answers that have come meanwhile count first.
            biased;
            Some((node, answer)) = probes.next() => {
                if answer != Answer::Missing {
                    silence.send_modify(|silence| silence.answered(node));
                }
                continue;
            }
            _ = ticks.tick() => {}
        }
        revisions.mark_unchanged();
        let state = shared.replica.state();
        let (is_set, watched) = (floating::of(&state).is_some(), floating::watched(&state, shared.identity.node_id()));
        if let Some(node) = watched
            && let Some(address) = floating::probe_address(&state, node)
        {
            probes.push(Box::pin(async move { (node, probe(address, SILENCE).await) }));
        }
        drop(state);
        silence.send_modify(|silence| silence.tick(watched));
        if !is_set && revisions.changed().await.is_err() {
            return;
        }
    }
}

async fn move_if_needed(shared: &Shared, silence: &watch::Receiver<Silence>) -> Result<(), Failure> {
    let (own, now_ms) = (shared.identity.node_id(), || shared.replica.consensus().now_ms());
    let judge = |state: &State| {
        let contact =
            floating::holder(state).map_or(Contact::Answers, |(id, _)| silence.borrow().contact(id, heartbeat_age_ms(shared, id)));
        (contact, floating::successors(state, own, contact, now_ms()))
    };
    let (contact, successors) = judge(&shared.replica.state());
    if successors.is_empty() {
        return Ok(());
    }
    // A move that is logged without a quorum would take effect when the partition ends.
    let asked = Instant::now();
    shared.replica.read().await?;
    let may_be_stale = asked.elapsed() > PROMPT_READ || silence.borrow().may_be_stale();
    if may_be_stale && contact == Contact::Silent {
        sleep(SILENCE).await;
        shared.replica.read().await?;
    }
    let state = shared.replica.state();
    let (contact, successors) = judge(&state);
    let Some(next) = first_alive(shared, &state, &successors).await else { return Ok(()) };
    let ops = floating::moved_to(&state, next, now_ms()).map(v1::op::Op::PutCluster).into_iter().collect();
    shared.replica.propose(Change::new(ops).relying_on(ObjectKey::Cluster), &state).await?;
    tracing::info!(node = %next, former_host = ?contact, "the floating address has a new holder");
    if contact == Contact::Silent {
        let _ = timeout(PEER_DEADLINE, recall(shared, &state, next)).await;
    }
    Ok(())
}

/// The first of the nodes whose daemon's port is open, or else the first with a recent heartbeat.
async fn first_alive(shared: &Shared, state: &State, nodes: &[NodeId]) -> Option<NodeId> {
    let mut probes = FuturesOrdered::new();
    for &node in nodes.iter().take(SUCCESSORS_PROBED) {
        let (is_own, address) = (node == shared.identity.node_id(), floating::probe_address(state, node));
        probes.push_back(async move {
            let Some(address) = address.filter(|_| !is_own) else { return is_own.then_some(node) };
            (probe(address, SUCCESSOR_PROBE).await == Answer::Open).then_some(node)
        });
    }
    while let Some(answered) = probes.next().await {
        if answered.is_some() {
            return answered;
        }
    }
    let recent = DUPLICATE_SILENCE * heartbeat_interval(state).seconds();
    nodes.iter().copied().find(|node| heartbeat_age_ms(shared, *node).is_some_and(|age_ms| Duration::from_millis(age_ms) < recent))
}

fn heartbeat_age_ms(shared: &Shared, node: NodeId) -> Option<u64> {
    let reported = shared.liveness.locked().as_ref().and_then(|table| table.heard_of(node, shared.sessions.now()));
    reported.into_iter().chain(shared.sessions.heard_of(node)).map(|heard| heard.silent_ms).min()
}

/// Tells a worker that the holder in `before` is lost. If its session is with that manager, it would notice only after two seconds.
async fn recall(shared: &Shared, before: &State, worker: NodeId) -> Option<()> {
    let (lost, _) = floating::holder(before).filter(|(_, node)| node.manager.is_some())?;
    before.node(worker).filter(|node| node.manager.is_none())?;
    let address = control_address(before.node(shared.identity.node_id())?).to_owned();
    let mut client = RecallClient::new(shared.peers.channel(worker, before).ok()?);
    let answer = client.recall(v1::RecallRequest { address, lost_manager_id: convert::id_bytes(lost) }).await.map_err(status_to_failure);
    answer.inspect_err(|failure| tracing::debug!(%failure, "could not call the new holder of the floating address")).ok().map(drop)
}
