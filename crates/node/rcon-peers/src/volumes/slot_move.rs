//! Moves the volumes of slots: has their tasks stopped, copies the files, and commits. The originals stay, as obsolete copies.
//!
//! Until the commit the source is untouched. A failure or a caller that goes away cancels the move, and the slots run there again. If
//! this process ends instead, they stay stopped until the command is run again (`rcon-planner/src/volumes/moves.rs`).

use std::time::Duration;

use rcon_membership::members::Member;
use rcon_proto::{
    v1::{self, VolumeMovePhase},
    volumes::UNFINISHED_MOVE,
};
use rcon_rpc::status_to_failure;
use rcon_types::{Failure, FailureKind};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::{ClusterVolumes, POLL, RELEASE, changed, check_destination, removal};

/// How long managers may be unavailable during a move. An election takes a few seconds.
const OUTAGE: Duration = Duration::from_secs(30);

/// Runs a move of which `plan` is the dry run.
pub(super) async fn run(
    cluster: &ClusterVolumes,
    asked: &v1::MoveVolumeRequest,
    plan: &v1::VolumeMove,
    members: &[Member],
) -> Result<v1::VolumeView, Failure> {
    let mut kept = Vec::new();
    if plan.phase() == VolumeMovePhase::Copy {
        let attempt = Move::new(cluster, plan.clone(), members)?;
        attempt.refuse_other_users().await?;
        kept = attempt.refuse_taken_names().await?;
    }
    let (plan, mut guard) = begin(cluster, asked, members).await?;
    if let Some(attempt) = &mut guard.0 {
        attempt.kept = kept;
    }
    let plan = match guard.0.clone() {
        Some(attempt) => attempt.copy_and_commit(asked, guard).await?.plan,
        None if plan.phase() == VolumeMovePhase::Committed => plan,
        None => return Err(superseded()),
    };
    let (to, warnings) = (member(members, &plan.to_node_id)?, plan.warnings);
    let moved =
        cluster.volume_on(to, &asked.volume).await?.unwrap_or_else(|| v1::VolumeView { name: asked.volume.clone(), ..Default::default() });
    Ok(v1::VolumeView { node: to.hostname.clone(), node_id: plan.to_node_id, slots: plan.slots, warnings, ..moved })
}

/// Makes the first write. It runs as a task of its own, so that the guard exists even if the caller goes away meanwhile.
async fn begin(
    cluster: &ClusterVolumes,
    asked: &v1::MoveVolumeRequest,
    members: &[Member],
) -> Result<(v1::VolumeMove, CancelOnDrop), Failure> {
    let (cluster, asked, members) = (cluster.clone(), asked.clone(), members.to_vec());
    let begun = rcon_spawn::task(async move {
        let plan = patiently(|| cluster.control.begin_volume_move(&asked, false)).await;
        let plan = plan.map_err(|failure| if is_transient(&failure) { interrupted(&asked, failure) } else { failure })?;
        let attempt = (plan.phase() == VolumeMovePhase::Copy).then(|| Move::new(&cluster, plan.clone(), &members)).transpose();
        Ok((plan, CancelOnDrop(attempt.map_err(|failure| interrupted(&asked, failure))?)))
    });
    begun.await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?
}

/// One attempt.
#[derive(Clone)]
struct Move {
    cluster: ClusterVolumes,
    plan: v1::VolumeMove,
    from: Member,
    to: Member,
    /// The volumes that the destination had before. A disk may be mounted at one, so they are emptied instead of removed.
    kept: Vec<String>,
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
        Ok(Self { cluster: cluster.clone(), plan, from, to, kept: Vec::new() })
    }

    /// Returns the attempt, whose plan then says what was copied.
    async fn copy_and_commit(mut self, asked: &v1::MoveVolumeRequest, mut guard: CancelOnDrop) -> Result<Self, Failure> {
        info!(volume = asked.volume, from = %self.from.id, to = %self.to.id, "moving a volume with its slots");
        if let Err(failure) = self.copy_all(asked).await {
            let cancelled = self.cancel().await;
            guard.0 = None;
            return Err(match cancelled {
                Ok(()) => failure.during(format!("volume `{}` stays on node `{}`", asked.volume, self.from.hostname)),
                Err(_) => interrupted(asked, failure),
            });
        }
        // From here on the copies may be the only right ones, so nothing removes them. The commit goes on without its caller.
        guard.0 = None;
        let asked = asked.clone();
        let committed = rcon_spawn::task(async move {
            self.commit(&asked).await.map_err(|failure| interrupted(&asked, failure))?;
            if let Err(failure) = self.release_originals().await {
                warn!(%failure, "the containers of finished tasks keep a prune from removing the originals of a move");
            }
            Ok(self)
        });
        committed.await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?
    }

    async fn copy_all(&mut self, asked: &v1::MoveVolumeRequest) -> Result<(), Failure> {
        self.wait_until_unused(asked).await?;
        let mut copies = Vec::new();
        for position in 0..self.plan.volumes.len() {
            let planned = &self.plan.volumes[position];
            let Some(original) = self.cluster.volume_on(&self.from, &planned.name).await? else {
                if planned.must_exist {
                    let message = format!("volume `{}` is missing on node `{}`", planned.name, self.from.hostname);
                    return Err(Failure::new(FailureKind::NotFound, message).hint("`rconctl volume ls --cluster` shows its copies"));
                }
                continue;
            };
            if !original.users.is_empty() {
                return Err(self.in_use(&original.name, &original.users));
            }
            self.remove_attempts(&planned.name, &planned.abandoned_move_ids).await?;
            let copy = self.cluster.copy(&original, &self.from, &self.to, self.plan.id).await?;
            // It has filled the volume of an earlier attempt, which that may still remove.
            if planned.abandoned_move_ids.contains(&copy.created_ms) {
                return Err(changed(&copy.name));
            }
            let planned = &mut self.plan.volumes[position];
            (planned.generation, planned.created_ms) = (Some(original.generation), copy.created_ms);
            self.plan.warnings.extend_from_slice(&copy.warnings);
            copies.push(copy);
        }
        self.refuse_used_originals().await?;
        for copy in &copies {
            self.cluster.refuse_changed(&self.to, copy).await?;
        }
        Ok(())
    }

    /// Fails if a container has had an original since it was copied.
    async fn refuse_used_originals(&self) -> Result<(), Failure> {
        for planned in &self.plan.volumes {
            if self.cluster.volume_on(&self.from, &planned.name).await?.map(|original| original.generation) != planned.generation {
                return Err(changed(&planned.name));
            }
        }
        Ok(())
    }

    /// Waits for as long as the tasks take to stop. Both the managers and the node must say that they have.
    async fn wait_until_unused(&mut self, asked: &v1::MoveVolumeRequest) -> Result<(), Failure> {
        let mut clear_since = Instant::now();
        loop {
            let now = patiently(|| self.cluster.control.begin_volume_move(asked, true)).await?;
            if now.phase() != VolumeMovePhase::Copy || now.previous_id != self.plan.id {
                return Err(superseded());
            }
            // A task may have changed an anonymous volume as it stopped, which its slot then claims too.
            if now.volumes.len() != self.plan.volumes.len() {
                return Err(changed(&asked.volume));
            }
            self.plan.containers = now.containers;
            let users = self.users().await?;
            if now.active_tasks == 0 && users.is_empty() {
                return Ok(());
            }
            match self.other_users(users) {
                Some(failure) if clear_since.elapsed() > RELEASE => return Err(failure),
                Some(_) => {}
                None => clear_since = Instant::now(),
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

    /// Before any task is stopped: asks the destination itself, because its inventory may be old and does not show all obstacles.
    /// Returns the names of the volumes that it has and can empty.
    async fn refuse_taken_names(&self) -> Result<Vec<String>, Failure> {
        let mut kept = Vec::new();
        for planned in &self.plan.volumes {
            let Some(there) = self.cluster.volume_on(&self.to, &planned.name).await? else { continue };
            let will_be_removed = planned.abandoned_move_ids.contains(&there.created_ms) && there.import_refusal.is_empty();
            if !will_be_removed && let Some(original) = self.cluster.volume_on(&self.from, &planned.name).await? {
                check_destination(&original, Some(&there), &self.to)?;
            }
            kept.extend(there.is_empty.is_some().then_some(there.name));
        }
        Ok(kept)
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
        Failure::new(FailureKind::FailedPrecondition, message)
            .hint("remove these containers first, or for a task its service; they would lose their files")
    }

    /// Commits. A commit whose answer was lost is refused when it is repeated, so then the managers are asked where the volume is.
    async fn commit(&self, asked: &v1::MoveVolumeRequest) -> Result<(), Failure> {
        let Err(failure) = patiently(|| self.cluster.control.end_volume_move(&self.plan, true)).await else { return Ok(()) };
        match self.cluster.control.begin_volume_move(asked, true).await {
            Ok(now) if now.phase() == VolumeMovePhase::Committed => Ok(()),
            _ => Err(failure),
        }
    }

    /// Removes the containers of the slots' finished tasks from the source.
    async fn release_originals(&self) -> Result<(), Failure> {
        let mut source = self.cluster.client(&self.from)?;
        for planned in &self.plan.volumes {
            source.release(v1::VolumeReference { volume: planned.name.clone() }).await.map_err(status_to_failure)?;
        }
        Ok(())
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
            let is_adopted = |copy: &v1::VolumeView| copy.node_id == self.plan.to_node_id && copy.condition != UNFINISHED_MOVE;
            if self.cluster.control.recorded_volumes(name).await?.iter().any(is_adopted) {
                return Err(superseded());
            }
            // A container that has had the volume since it was empty keeps it, so then it is emptied again.
            let is_late = begun.elapsed() > RELEASE;
            let files_only = is_late || self.kept.contains(&left.name);
            match self
                .cluster
                .client(&self.to)?
                .remove(v1::RemoveVolumeRequest { files_only, ..removal(&left) })
                .await
                .map_err(status_to_failure)
            {
                Err(failure) if is_late => return Err(failure),
                Err(_) => sleep(POLL).await,
                Ok(_) => break,
            }
        }
        Ok(())
    }
}

/// Repeats a call to the managers while they have no leader, or other writes keep coming in between.
pub(super) async fn patiently<T, F: Future<Output = Result<T, Failure>>>(call: impl Fn() -> F) -> Result<T, Failure> {
    let begun = Instant::now();
    loop {
        match call().await {
            Err(failure) if is_transient(&failure) && begun.elapsed() < OUTAGE => {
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

fn is_transient(failure: &Failure) -> bool {
    matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded | FailureKind::Conflict)
}

/// For a failure after which the move is neither done nor cancelled.
fn interrupted(asked: &v1::MoveVolumeRequest, failure: Failure) -> Failure {
    let again = format!("run the same command again; until then, the tasks that use `{}` may stay stopped", asked.volume);
    failure.during(format!("the move of volume `{}` was interrupted", asked.volume)).hint(again)
}

fn superseded() -> Failure {
    Failure::new(FailureKind::FailedPrecondition, "another command has superseded this move")
        .hint("`rconctl volume ls --cluster` shows where the volumes are")
}
