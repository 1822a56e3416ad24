//! The primary's side of the stream.

use std::{collections::BTreeMap, time::Duration};

use rcon_engine::{ArchiveOutput, Engine, ReplicaInfo, ReplicaSnapshot};
use rcon_membership::members::Member;
use rcon_peers::client::Peers;
use rcon_proto::v1::{self, standby_piece::Part};
use rcon_rpc::{Channel, status_to_failure, tonic::Request, v1::standby_client::StandbyClient};
use rcon_session::replica_orders::ReplicaOrders;
use rcon_types::{Failure, FailureKind, VolumeName};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::wire;
use crate::limits::{HISTORY_HAND_OVER, HISTORY_MOVE, HISTORY_RETRY};

/// Pieces that may wait for the connection.
const PIECES: usize = 8;
/// More than the queues and the flow-control window hold, so the standby has accepted a stream that gets this far.
const ACCEPTED_BYTES: usize = 4 << 20;
/// After so many increments that btrfs could not transfer, one attempt sends everything.
const FAILED_INCREMENTS: u32 = 3;

/// Sends the snapshots of one order.
pub(super) struct Sender<'a> {
    engine: &'a Engine,
    peers: &'a Peers,
    orders: &'a ReplicaOrders,
    replication: &'a v1::Replication,
    superseded: &'a CancellationToken,
    failed_increments: u32,
    /// The last snapshot that the standby has got under this order, and what preceded it.
    last: Option<(ReplicaSnapshot, v1::StandbyHead)>,
    /// When an entry of the history was sent, did not fit or failed in btrfs. A standby short of room would get it again and again.
    tried_entries: BTreeMap<u32, Instant>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        peers: &'a Peers,
        orders: &'a ReplicaOrders,
        replication: &'a v1::Replication,
        superseded: &'a CancellationToken,
    ) -> Self {
        Self { engine, peers, orders, replication, superseded, failed_increments: 0, last: None, tried_entries: BTreeMap::new() }
    }

    /// Sends a snapshot, and then entries of the history until the next snapshot is due.
    pub(super) async fn serve(&mut self, interval: Duration) -> Result<(), Failure> {
        Box::pin(self.send(false)).await?;
        self.mirror(interval).await;
        Ok(())
    }

    /// Takes a snapshot, and returns when the standby has it on disk. It takes none while the standby does not answer, and
    /// without `seal` none while the standby is up to date.
    pub(super) async fn send(&mut self, seal: bool) -> Result<(), Failure> {
        let id = self.replication.id;
        let (client, mut at_standby) = self.cancellable(Box::pin(self.connect())).await?;
        if seal && !at_standby.is_empty() {
            // Before the last snapshot, upon which the standby is promoted. After a move this image is deleted.
            let limit = if self.replication.wants_standby() { HISTORY_HAND_OVER } else { HISTORY_MOVE };
            let _ = timeout(limit, self.mirror(limit)).await;
        }
        let begun = Instant::now();
        if let Some((last, head)) = self.last.clone()
            && !seal
            && self.orders.notes(id).is_heard
            && at_standby.contains(&last)
            && head == self.head(&last)
            && let Some(taken_ms) = self.engine.replica_unchanged_at(id, last.clone()).await?
        {
            self.acknowledge(&ReplicaSnapshot { taken_ms, ..last }, begun);
            return Ok(());
        }
        let step = seal.then_some(wire::parse_term(self.replication.step));
        let snapshot = self.engine.snapshot_replica(id, at_standby.clone(), step).await?;
        let head = self.head(&snapshot);
        if !at_standby.contains(&snapshot) {
            if self.failed_increments >= FAILED_INCREMENTS {
                self.failed_increments = 0;
                at_standby.clear();
            }
            let stream = self.engine.send_snapshot(id, snapshot.clone(), at_standby);
            let sent = self.cancellable(Box::pin(transfer(client, head.clone(), stream, self.orders))).await;
            // The kind of `EngineError::SnapshotStream`, on either node.
            self.failed_increments += u32::from(sent.as_ref().is_err_and(|failure| failure.kind == FailureKind::InvalidArgument));
            sent?;
        }
        (self.failed_increments, self.last) = (0, Some((snapshot.clone(), head)));
        self.acknowledge(&snapshot, begun);
        Ok(self.engine.prune_replica(id, snapshot).await?)
    }

    /// Begins no entry after `time`. A failure is none of the order: an older standby has no history.
    async fn mirror(&mut self, time: Duration) {
        let (id, superseded, mut mirrored) = (self.replication.id, self.superseded, Vec::new());
        let image = self.engine.replica(id).unwrap_or_default();
        let sent = Box::pin(self.send_history(&image, &mut mirrored, Instant::now() + time));
        if let Some(Err(failure)) = superseded.run_until_cancelled(sent).await {
            debug!(volumes = ?image.volumes, %failure, "could not send the history to the standby");
        }
        self.orders.note(id, |notes| notes.mirrored = image.history.iter().map(|entry| (entry.id, mirrored.contains(&entry.id))).collect());
    }

    async fn send_history(&mut self, image: &ReplicaInfo, mirrored: &mut Vec<u32>, end: Instant) -> Result<(), Failure> {
        let (id, term, (mut client, at_standby)) = (self.replication.id, self.replication.term, self.connect().await?);
        let (snapshots, deployed) = (image.history.iter().map(wire::history_entry).collect(), image.deployed.clone());
        let answer = client.mirror_history(v1::MirrorHistoryRequest { id, term, snapshots, deployed }).await;
        let answer = answer.map_err(status_to_failure)?.into_inner();
        *mirrored = answer.snapshot_ids;
        self.tried_entries.retain(|_, tried| tried.elapsed() < HISTORY_RETRY);
        for entry in image.history.iter().rev() {
            if !answer.accepts_more || Instant::now() >= end {
                break;
            } else if mirrored.contains(&entry.id) || self.tried_entries.contains_key(&entry.id) {
                continue;
            }
            let snapshot = Some(v1::ReplicaSnapshot { term, ..Default::default() });
            let head = v1::StandbyHead { id, snapshot, history: Some(wire::history_entry(entry)), ..Default::default() };
            let stream = self.engine.send_history(id, entry.clone(), at_standby.clone(), mirrored.clone());
            let sent = Box::pin(transfer(client.clone(), head, stream, self.orders)).await;
            if let Err(failure @ Failure { kind: FailureKind::ResourceExhausted | FailureKind::InvalidArgument, .. }) = &sent {
                warn!(volumes = ?image.volumes, %failure, "the standby lacks a snapshot of the history");
                self.tried_entries.insert(entry.id, Instant::now());
            }
            sent?;
            mirrored.push(entry.id);
            self.tried_entries.insert(entry.id, Instant::now());
        }
        Ok(())
    }

    /// The note outlasts the order: a standby that lacks the snapshot, or has another term, refuses a lease for it.
    fn acknowledge(&self, snapshot: &ReplicaSnapshot, equal_at: Instant) {
        self.orders.note(self.replication.id, |notes| notes.acknowledged = Some((wire::snapshot(snapshot), equal_at)));
    }

    async fn cancellable<T>(&self, work: rcon_spawn::BoxFuture<'_, Result<T, Failure>>) -> Result<T, Failure> {
        let outcome = self.superseded.run_until_cancelled(work).await;
        let outcome = outcome.unwrap_or_else(|| Err(Failure::new(FailureKind::Unavailable, "the order has changed")));
        outcome.map_err(|failure| failure.during("could not send a snapshot to the standby"))
    }

    /// A connection of this image's own, and the standby's snapshots. The last list of members serves while there is no quorum.
    async fn connect(&self) -> Result<(StandbyClient<Channel>, Vec<ReplicaSnapshot>), Failure> {
        let (id, members) = (self.replication.id, self.peers.members());
        let mut standby = self.standby_among(&members.all_or_last().await);
        if standby.is_none() {
            standby = self.standby_among(&members.refreshed().await);
        }
        let standby = standby.ok_or_else(|| Failure::new(FailureKind::Unavailable, "it is not in the list of members"))?;
        let mut client = StandbyClient::new(self.peers.numbered_channel(&standby, id)?);
        let listed = client.list_snapshots(v1::ListStandbySnapshotsRequest { id }).await.map_err(status_to_failure)?.into_inner();
        Ok((client, listed.snapshots.iter().map(wire::parse_snapshot).collect::<Result<_, _>>()?))
    }

    fn standby_among(&self, members: &[Member]) -> Option<Member> {
        members.iter().find(|member| Some(member.id) == self.replication.standby()).cloned()
    }

    fn head(&self, snapshot: &ReplicaSnapshot) -> v1::StandbyHead {
        let labels = |name: &VolumeName| {
            Some((name.to_string(), v1::StandbyLabels { labels: self.engine.volume(name.as_str()).ok()?.record.labels }))
        };
        v1::StandbyHead {
            id: self.replication.id,
            snapshot: Some(wire::snapshot(snapshot)),
            size_bytes: self.engine.replica(self.replication.id).unwrap_or_default().size_bytes,
            labels: snapshot.volumes.iter().filter_map(labels).collect(),
            history: None,
        }
    }
}

async fn transfer(
    mut client: StandbyClient<Channel>,
    head: v1::StandbyHead,
    mut stream: ArchiveOutput,
    orders: &ReplicaOrders,
) -> Result<(), Failure> {
    let (sender, pieces) = mpsc::channel(PIECES);
    let feed = async move {
        let (id, mut sent, mut part) = (head.id, 0, Part::Head(head));
        // If nobody listens, the answer says why.
        while sender.send(v1::StandbyPiece { part: Some(part) }).await.is_ok() {
            let Some(data) = stream.recv().await.transpose()? else { break };
            sent += data.len();
            if sent >= ACCEPTED_BYTES {
                orders.clear_failure(id);
                sent = 0;
            }
            part = if data.is_empty() { Part::Complete(true) } else { Part::Data(data) };
        }
        Ok::<(), Failure>(())
    };
    tokio::select! {
        Err(failure) = feed => Err(failure),
        answer = client.receive_snapshot(Request::new(ReceiverStream::new(pieces))) => answer.map(drop).map_err(status_to_failure),
    }
}
