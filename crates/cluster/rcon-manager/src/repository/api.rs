//! The gRPC service `Repository`. Backups and checks go through the leader's schedule.

use std::{collections::BTreeSet, error::Error as _, sync::atomic::Ordering, time::Duration};

use rcon_planner::backups::{Unit, Work};
use rcon_proto::{Message, v1};
use rcon_rpc::{
    Channel,
    tonic::{Request, Response, Status},
    v1::{repository_client::RepositoryClient, repository_server::RepositoryHandler},
};
use rcon_types::{Failure, FailureKind, MutexExt};

use super::{list_own, restore::restore, settings};
use crate::{
    authorise::table,
    shared::{ManagerGate, Shared, refused, reply},
};

/// The backups of an answer fill at most this much of a message.
const LIST_BYTES: usize = 3 << 20;
const POLL: Duration = Duration::from_millis(100);

/// Answers while a manager is behind the gate.
#[derive(Clone)]
pub struct RepositoryApi {
    pub gate: ManagerGate,
}

impl RepositoryHandler for RepositoryApi {
    async fn back_up(&self, request: Request<v1::BackUpRequest>) -> Result<Response<v1::StoredBackups>, Status> {
        let (at, asked) = (self.gate.admit(&table::BACK_UP, &request).await?, request.into_inner());
        match other_leader(&at.shared, asked.is_forwarded).map_err(refused)? {
            Some(mut leader) => forwarded(leader.back_up(v1::BackUpRequest { is_forwarded: true, ..asked }).await),
            None => reply(Box::pin(back_up(&at.shared, &asked)).await.map(within_limit)),
        }
    }

    async fn list(&self, request: Request<v1::ListStoredBackupsRequest>) -> Result<Response<v1::StoredBackups>, Status> {
        let (at, volume) = (self.gate.admit(&table::LIST_BACKUPS, &request).await?, request.into_inner().volume);
        let (mut backups, mut seen) = (Box::pin(list_own(&at.shared)).await.map_err(refused)?, BTreeSet::new());
        backups.reverse();
        backups.retain(|backup| if volume.is_empty() { seen.insert(backup.series()) } else { backup.name == volume });
        backups.reverse();
        reply(Ok(within_limit(v1::StoredBackups { backups, ..Default::default() })))
    }

    async fn check(&self, request: Request<v1::CheckRepositoryRequest>) -> Result<Response<v1::DataOutcome>, Status> {
        let (at, asked) = (self.gate.admit(&table::CHECK_REPOSITORY, &request).await?, request.into_inner());
        match other_leader(&at.shared, asked.is_forwarded).map_err(refused)? {
            Some(mut leader) => forwarded(leader.check(v1::CheckRepositoryRequest { is_forwarded: true, ..asked }).await),
            None => reply(Box::pin(check(&at.shared, asked.all)).await),
        }
    }

    async fn restore(&self, request: Request<v1::RestoreVolumesRequest>) -> Result<Response<v1::RestoredVolumes>, Status> {
        let at = self.gate.admit(&table::RESTORE_VOLUMES, &request).await?;
        reply(Box::pin(restore(&at.shared, &request.into_inner())).await)
    }
}

fn other_leader(shared: &Shared, is_forwarded: bool) -> Result<Option<RepositoryClient<Channel>>, Failure> {
    let leader = shared.replica.consensus().leader().filter(|leader| *leader != shared.identity.node_id() && !is_forwarded);
    leader.map(|leader| shared.peers.channel(leader, &shared.replica.state()).map(RepositoryClient::new)).transpose()
}

/// The leader's answer. A status that the leader has sent has no source.
fn forwarded<T>(answer: Result<Response<T>, Status>) -> Result<Response<T>, Status> {
    answer
        .map(|answer| Response::new(answer.into_inner()))
        .map_err(|status| if status.source().is_some() { refused(lost_leader()) } else { status })
}

fn lost_leader() -> Failure {
    Failure::new(FailureKind::Unavailable, "the leader was lost or has changed").hint("run the command again in a few seconds")
}

async fn back_up(shared: &Shared, asked: &v1::BackUpRequest) -> Result<v1::StoredBackups, Failure> {
    prepare(shared).await?;
    let (mut units, mut answer) = (shared.backups.schedule.locked().units.clone(), v1::StoredBackups::default());
    let has = |unit: &Unit, name: &String| unit.backups.iter().any(|backup| backup.name == *name);
    if let Some(name) = asked.volumes.iter().find(|name| !units.values().any(|unit| has(unit, name))) {
        let failure = Failure::new(FailureKind::NotFound, format!("no service has data in a volume {name} whose backups are on"));
        return Err(failure.hint("`rconctl volume ls` lists the volumes; one that is empty or has `backup: off` is not backed up"));
    }
    let state = Vec::from_iter(units.remove_entry("state"));
    let mut data = Vec::new();
    for (key, unit) in units.into_iter().filter(|(_, unit)| !unit.backups.is_empty()) {
        if let (Work::Skipped(reason), []) = (&unit.work, &asked.volumes[..]) {
            answer.warnings.push(format!("{} is not backed up: {reason}", unit.name()));
        } else if !asked.only_state && (asked.volumes.is_empty() || asked.volumes.iter().any(|name| has(&unit, name))) {
            data.push((key, unit));
        }
    }
    for stage in [data, state] {
        let keys: Vec<&str> = stage.iter().map(|(key, _)| key.as_str()).collect();
        let errors = run(shared, &keys).await?;
        let schedule = shared.backups.schedule.locked();
        for ((_, unit), error) in stage.iter().zip(errors) {
            let stored = unit.backups.iter().filter_map(|backup| Some(schedule.newest.get(&backup.series())?.1.clone()));
            answer.backups.extend(stored.filter(|backup| error.is_empty() && !backup.id.is_empty()));
            answer.failures.extend((!error.is_empty()).then(|| format!("{} has no new backup: {error}", unit.name())));
        }
    }
    if !settings::stored(&shared.replica.state())?.damage.is_empty() {
        answer
            .failures
            .push("the repository is damaged, and these backups may need what it has lost; `rconctl status` has the remedy".into());
    }
    Ok(answer)
}

async fn check(shared: &Shared, all: bool) -> Result<v1::DataOutcome, Failure> {
    prepare(shared).await?;
    // If damage makes it fail, the check says more.
    let pruned = require(shared, "prune").await;
    shared.backups.checks_all.fetch_or(all, Ordering::Relaxed);
    require(shared, "check").await?;
    let damage = settings::stored(&shared.replica.state())?.damage.clone();
    if damage.is_empty() {
        pruned?;
    }
    Ok(v1::DataOutcome { damage, ..Default::default() })
}

/// Makes the schedule current, and refuses to change the repository of a cluster that may still run.
async fn prepare(shared: &Shared) -> Result<(), Failure> {
    settings::stored(&shared.replica.read().await?)?;
    shared.backups.schedule.locked().refresh(&shared.replica.state());
    require(shared, "list").await?;
    if !shared.backups.schedule.locked().is_active() {
        return Err(settings::may_be_rehearsal());
    }
    Ok(())
}

async fn require(shared: &Shared, key: &str) -> Result<(), Failure> {
    let error = run(shared, &[key]).await?.concat();
    let failed = |error: String| Failure::new(FailureKind::FailedPrecondition, error).during(format!("could not {key} the repository"));
    if error.is_empty() { Ok(()) } else { Err(failed(error)) }
}

/// Has the leader's loop run these units, and returns the error of each; an empty one for a success.
async fn run(shared: &Shared, keys: &[&str]) -> Result<Vec<String>, Failure> {
    keys.iter().for_each(|key| shared.backups.schedule.locked().request(key));
    shared.backups.requested.notify_one();
    while *shared.replica.leads().borrow() {
        let outcomes: Option<Vec<_>> = keys.iter().map(|key| shared.backups.schedule.locked().outcome(key).map(str::to_owned)).collect();
        if let Some(errors) = outcomes {
            return Ok(errors);
        }
        tokio::time::sleep(POLL).await;
    }
    Err(lost_leader())
}

/// Leaves out the oldest backups of an answer that is too long.
fn within_limit(mut answer: v1::StoredBackups) -> v1::StoredBackups {
    while answer.encoded_len() > LIST_BYTES {
        answer.backups.drain(..answer.backups.len().div_ceil(2));
        answer.failures.truncate(answer.failures.len().div_ceil(2));
        answer.warnings = vec!["the answer is too long, and only its end is shown; `restic snapshots` lists all backups".to_owned()];
    }
    answer
}
