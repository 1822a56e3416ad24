//! Moves the volumes of slots: has their tasks stopped, copies the files, commits, and removes the originals.
//!
//! Until the commit the source is untouched. A failure or a caller that goes away cancels the move, and the slots run there again. If
//! this process ends instead, they stay stopped until the command is run again (`rcon-planner/src/volumes/moves.rs`).

use std::time::Duration;

use rcon_proto::v1::{self, VolumeMovePhase};
use rcon_rpc::status_to_failure;
use rcon_types::{Failure, FailureKind};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::{ClusterVolumes, has_its_files, name_taken, removal};
use crate::cluster::members::Member;

/// How often the source is asked whether the tasks have stopped.
const POLL: Duration = Duration::from_millis(100);
/// How long a user that is about to go is waited for: a container whose task was deleted, or an import that was broken off.
const RELEASE: Duration = Duration::from_secs(5);
/// How long managers may be unavailable during a move. An election takes a few seconds.
const OUTAGE: Duration = Duration::from_secs(30);

/// Runs a move of which `plan` is the dry run.
pub(super) async fn run(
    cluster: &ClusterVolumes,
    asked: &v1::MoveVolumeRequest,
    plan: &v1::VolumeMove,
    members: &[Member],
) -> Result<v1::VolumeView, Failure> {
    if plan.phase() == VolumeMovePhase::Copy {
        Move::new(cluster, plan.clone(), members)?.refuse_other_users().await?;
    }
    let mut plan = cluster.control.begin_volume_move(asked, false).await?;
    match plan.phase() {
        VolumeMovePhase::Copy => plan = Move::new(cluster, plan, members)?.copy_and_commit(asked).await?,
        VolumeMovePhase::Committed => {}
        VolumeMovePhase::Unrecorded => return Err(superseded()),
    }
    let mut warnings = plan.warnings.clone();
    if let Ok(from) = member(members, &plan.from_node_id) {
        for volume in &plan.volumes {
            warnings.extend(remove_original(cluster, from, volume).await);
        }
    }
    let to = member(members, &plan.to_node_id)?;
    let moved =
        cluster.volume_on(to, &asked.volume).await?.unwrap_or_else(|| v1::VolumeView { name: asked.volume.clone(), ..Default::default() });
    Ok(v1::VolumeView { node: to.hostname.clone(), node_id: plan.to_node_id, slots: plan.slots, warnings, ..moved })
}

/// One attempt.
#[derive(Clone)]
struct Move {
    cluster: ClusterVolumes,
    plan: v1::VolumeMove,
    from: Member,
    to: Member,
}

/// Cancels an attempt when it is dropped with one.
struct CancelOnDrop(Option<Move>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some((attempt, runtime)) = self.0.take().zip(tokio::runtime::Handle::try_current().ok()) {
            runtime.spawn(async move { attempt.cancel().await });
        }
    }
}

impl Move {
    fn new(cluster: &ClusterVolumes, plan: v1::VolumeMove, members: &[Member]) -> Result<Self, Failure> {
        let (from, to) = (member(members, &plan.from_node_id)?.clone(), member(members, &plan.to_node_id)?.clone());
        Ok(Self { cluster: cluster.clone(), plan, from, to })
    }

    /// Returns the plan with what was copied.
    async fn copy_and_commit(mut self, asked: &v1::MoveVolumeRequest) -> Result<v1::VolumeMove, Failure> {
        info!(volume = asked.volume, from = %self.from.id, to = %self.to.id, "moving a volume with its slots");
        let mut guard = CancelOnDrop(Some(self.clone()));
        let copied = self.copy_all(asked).await;
        // From here on the copies may be the only right ones, so nothing removes them unless the commit was refused.
        guard.0 = None;
        let unsure = |failure: Failure| {
            let again = format!("run the same command again; until then, the tasks that use `{}` may stay stopped", asked.volume);
            failure.during(format!("the move of volume `{}` was interrupted", asked.volume)).hint(again)
        };
        let failure = match copied {
            Ok(()) => return self.commit(asked).await.map(|()| self.plan).map_err(unsure),
            Err(failure) => failure,
        };
        match self.cancel().await {
            Ok(()) => Err(failure.during(format!("volume `{}` stays on node `{}`", asked.volume, self.from.hostname))),
            Err(_) => Err(unsure(failure)),
        }
    }

    async fn copy_all(&mut self, asked: &v1::MoveVolumeRequest) -> Result<(), Failure> {
        self.wait_until_unused(asked).await?;
        for position in 0..self.plan.volumes.len() {
            let planned = &self.plan.volumes[position];
            self.remove_attempts(&planned.name, &planned.abandoned_move_ids).await?;
            // A volume that no task has created yet has nothing to copy.
            let Some(original) = self.cluster.volume_on(&self.from, &planned.name).await? else { continue };
            if !has_its_files(&original) || self.cluster.volume_on(&self.to, &planned.name).await?.is_some() {
                return Err(name_taken(&original, &self.to));
            }
            let copy = self.cluster.copy(&original, &self.from, &self.to, self.plan.id).await?;
            let planned = &mut self.plan.volumes[position];
            (planned.generation, planned.created_ms) = (Some(original.generation), copy.created_ms);
            if !original.users.is_empty() {
                return Err(self.in_use(&original.name, &original.users));
            }
        }
        for planned in &self.plan.volumes {
            if self.cluster.volume_on(&self.from, &planned.name).await?.map(|original| original.generation) != planned.generation {
                let message = format!("volume `{}` may have changed while it was copied", planned.name);
                return Err(Failure::new(FailureKind::FailedPrecondition, message).hint("run the same command again"));
            }
        }
        Ok(())
    }

    /// Waits for as long as the tasks take to stop. Both the managers and the node must say that they have.
    async fn wait_until_unused(&mut self, asked: &v1::MoveVolumeRequest) -> Result<(), Failure> {
        let mut calm_since = Instant::now();
        loop {
            let now = patiently(|| self.cluster.control.begin_volume_move(asked, true)).await?;
            if now.phase() != VolumeMovePhase::Copy {
                return Err(superseded());
            }
            self.plan.containers = now.containers;
            let users = self.users().await?;
            if now.active_tasks == 0 && users.is_empty() {
                return Ok(());
            }
            match self.other_users(users) {
                Some(failure) if calm_since.elapsed() > RELEASE => return Err(failure),
                Some(_) => {}
                None => calm_since = Instant::now(),
            }
            sleep(POLL).await;
        }
    }

    /// Before any task is stopped: a container that is no task of these slots would lose its files.
    async fn refuse_other_users(&self) -> Result<(), Failure> {
        let begun = Instant::now();
        while let Some(failure) = self.other_users(self.users().await?) {
            if begun.elapsed() > RELEASE {
                return Err(failure);
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// The volumes on the source that have users, with those.
    async fn users(&self) -> Result<Vec<(String, Vec<String>)>, Failure> {
        let mut used = Vec::new();
        for planned in &self.plan.volumes {
            let original = self.cluster.volume_on(&self.from, &planned.name).await?;
            used.extend(original.filter(|original| !original.users.is_empty()).map(|original| (original.name, original.users)));
        }
        Ok(used)
    }

    fn other_users(&self, used: Vec<(String, Vec<String>)>) -> Option<Failure> {
        used.into_iter().find_map(|(name, mut users)| {
            users.retain(|user| !self.plan.containers.contains(user));
            (!users.is_empty()).then(|| self.in_use(&name, &users))
        })
    }

    fn in_use(&self, name: &str, users: &[String]) -> Failure {
        let message = format!("volume `{name}` is in use on node `{}` by {}", self.from.hostname, users.join(", "));
        Failure::new(FailureKind::FailedPrecondition, message).hint("remove these containers first; they would lose their files")
    }

    /// Commits. A commit whose answer was lost is refused when it is repeated, so then the managers are asked where the volume is.
    async fn commit(&self, asked: &v1::MoveVolumeRequest) -> Result<(), Failure> {
        let Err(failure) = patiently(|| self.cluster.control.end_volume_move(&self.plan, true)).await else { return Ok(()) };
        match self.cluster.control.begin_volume_move(asked, true).await {
            Ok(now) if now.phase() == VolumeMovePhase::Committed && now.volumes.iter().all(|volume| self.has_copied(volume)) => Ok(()),
            _ => Err(failure),
        }
    }

    fn has_copied(&self, moved: &v1::MovedVolume) -> bool {
        self.plan.volumes.iter().any(|copied| copied.name == moved.name && copied.generation == moved.generation)
    }

    /// Lets the slots run on the source again, and removes this attempt's copies.
    async fn cancel(&self) -> Result<(), Failure> {
        let cancelled = patiently(|| self.cluster.control.end_volume_move(&self.plan, false)).await;
        cancelled.inspect_err(|failure| warn!(%failure, "could not cancel the move of a volume; its tasks stay stopped"))?;
        for planned in &self.plan.volumes {
            if let Err(failure) = self.remove_attempts(&planned.name, &[self.plan.id]).await {
                warn!(%failure, volume = planned.name, "a cancelled move has left a copy; the next attempt removes it");
                break;
            }
        }
        Ok(())
    }

    /// Removes the destination's volume of this name, if one of these attempts has made it and no slot has been given it since.
    async fn remove_attempts(&self, name: &str, ids: &[u64]) -> Result<(), Failure> {
        let begun = Instant::now();
        while let Some(left) = self.cluster.volume_on(&self.to, name).await?.filter(|there| ids.contains(&there.created_ms)) {
            let is_adopted =
                |copy: &v1::VolumeView| copy.name == name && copy.node_id == self.plan.to_node_id && copy.condition != "unfinished move";
            if self.cluster.control.recorded_volumes().await?.iter().any(is_adopted) {
                return Err(superseded());
            }
            match self.cluster.client(&self.to)?.remove(removal(&left)).await.map_err(status_to_failure) {
                Err(failure) if begun.elapsed() > RELEASE => return Err(failure),
                Err(_) => sleep(POLL).await,
                Ok(_) => break,
            }
        }
        Ok(())
    }
}

/// Removes a volume from the source of a committed move, or returns a warning. It stays if anything may have written to it since.
async fn remove_original(cluster: &ClusterVolumes, from: &Member, volume: &v1::MovedVolume) -> Option<String> {
    let request = v1::RemoveVolumeRequest { volume: volume.name.clone(), force: true, generation: Some(volume.generation?) };
    let removed = async { cluster.client(from)?.remove(request).await.map_err(status_to_failure) };
    let (why, name, node) = (removed.await.err()?.message, &volume.name, &from.hostname);
    Some(format!("the old copy of volume `{name}` stays on node {node} ({why}); `rconctl volume rm --node {node} {name}` removes it"))
}

/// Repeats a call to the managers while they have no leader.
async fn patiently<T, F: Future<Output = Result<T, Failure>>>(call: impl Fn() -> F) -> Result<T, Failure> {
    let begun = Instant::now();
    loop {
        match call().await {
            Err(failure)
                if matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded) && begun.elapsed() < OUTAGE =>
            {
                sleep(POLL).await;
            }
            result => return result,
        }
    }
}

fn member<'a>(members: &'a [Member], id: &[u8]) -> Result<&'a Member, Failure> {
    let unknown =
        || Failure::new(FailureKind::Unavailable, "a node of the move is not in the list of members").hint("run the same command again");
    members.iter().find(|member| member.id.to_bytes() == *id).ok_or_else(unknown)
}

fn superseded() -> Failure {
    Failure::new(FailureKind::FailedPrecondition, "another command has superseded this move")
        .hint("`rconctl volume ls --cluster` shows where the volumes are")
}
