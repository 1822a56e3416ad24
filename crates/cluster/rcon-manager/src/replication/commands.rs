//! `volume replicate` and `volume promote`: each makes one write, and waits while the leader does the rest.

use rcon_planner::volumes::{
    Decision,
    standby::{Reports, Standbys, Started},
};
use rcon_proto::v1;
use rcon_types::Failure;
use tokio::time::{Instant, sleep};

use super::{all_reports, leader::log, standbys};
use crate::{
    limits::{REPLICA_COMMAND_POLL, REPLICA_OUTAGE},
    services::volumes::run,
    shared::Shared,
};

/// Returns when the volume is converted.
pub async fn replicate(shared: &Shared, request: &v1::ReplicateVolumeRequest) -> Result<v1::ReplicationChange, Failure> {
    let started = start(shared, false, |standbys| standbys.replicate(request)).await?;
    let reports = finish(shared, &started).await?;
    let replication = standbys(&shared.replica.state(), &reports).view_of(&started);
    Ok(v1::ReplicationChange { replication, ..started.change })
}

/// Returns when the slots can start on the new primary.
pub async fn promote(shared: &Shared, request: &v1::PromoteVolumeRequest) -> Result<v1::ReplicationChange, Failure> {
    let started = start(shared, request.dry_run, |standbys| standbys.catch_up_or_promote(request)).await?;
    if request.dry_run { Ok(started.change) } else { complete(shared, request, started).await }
}

/// Waits for a promotion that has begun.
pub(super) async fn complete(
    shared: &Shared,
    request: &v1::PromoteVolumeRequest,
    mut started: Started,
) -> Result<v1::ReplicationChange, Failure> {
    loop {
        finish(shared, &started).await?;
        if !started.awaits_snapshot {
            return Ok(started.change);
        }
        started = start(shared, false, |standbys| standbys.promote(request)).await?;
    }
}

pub(super) async fn start(
    shared: &Shared,
    dry_run: bool,
    decide: impl Fn(Standbys<'_>) -> Result<Decision<Started>, Failure>,
) -> Result<Started, Failure> {
    let reports = all_reports(shared).await?;
    let decided = run(shared, dry_run, |state| {
        let Decision { edit, answer } = decide(standbys(state, &reports))?;
        Ok(Decision { answer: (answer, edit.replications.clone()), edit })
    });
    let (started, records) = Box::pin(decided).await?;
    records.iter().filter(|_| !dry_run).for_each(log);
    Ok(started)
}

async fn finish(shared: &Shared, started: &Started) -> Result<Reports, Failure> {
    until(shared, |standbys| standbys.has_finished(started)).await
}

/// Waits through a change of the leader.
pub(super) async fn until(shared: &Shared, is_done: impl Fn(Standbys<'_>) -> Result<bool, Failure>) -> Result<Reports, Failure> {
    let mut answered = Instant::now();
    loop {
        match all_reports(shared).await {
            Ok(reports) => {
                if is_done(standbys(&shared.replica.state(), &reports))? {
                    return Ok(reports);
                }
                answered = Instant::now();
            }
            Err(failure) if answered.elapsed() > REPLICA_OUTAGE => {
                return Err(failure.hint("the change goes on when the managers have a leader; `rconctl volume ls --cluster` shows it"));
            }
            Err(_) => {}
        }
        sleep(REPLICA_COMMAND_POLL).await;
    }
}
