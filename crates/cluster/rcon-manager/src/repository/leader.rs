//! The leader's loop, which starts the runs that its schedule names, and what it reports of them.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use rcon_clock::now_ms;
use rcon_planner::backups::{self, DAY_MS, Schedule, Unit, Work};
use rcon_proto::v1::{self, back_up_task::Source, data_task::Task};
use rcon_rpc::{status_to_failure, v1::images_client::ImagesClient};
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, FailureKind, MutexExt, duration::duration_text, prometheus};
use tokio::{task::JoinSet, time::timeout};

use super::{list_own, run_on, run_within, settings};
use crate::{limits, replica::Change, services::views::off_runtime, shared::Shared};

/// A daily check reads one of so many parts of the data.
const CHECK_PARTS: u32 = 30;

/// Runs until it is dropped, which ends its runs.
pub async fn run(shared: Arc<Shared>) {
    *shared.backups.schedule.locked() = Schedule::default();
    let (mut runs, mut since_ms, mut fingerprint, mut revision) = (JoinSet::<(String, _)>::new(), None, None, None);
    loop {
        let (ended, is_beat) = tokio::select! {
            Some(ended) = runs.join_next() => (ended.ok(), false),
            requested = timeout(limits::BEAT, shared.backups.requested.notified()) => (None, requested.is_err()),
        };
        let (mut schedule, state) = (shared.backups.schedule.locked(), shared.replica.state());
        let current_ms = settings::stored(&state).ok().map(|repository| repository.since_ms);
        if std::mem::replace(&mut since_ms, current_ms) != current_ms {
            runs = JoinSet::new();
        } else if let Some((key, outcome)) = ended {
            schedule.finish(&state, &key, outcome, now_ms());
        }
        if revision.replace(state.revision()) != Some(state.revision()) || !is_beat {
            schedule.refresh(&state);
            let current = current_ms.map(|_| crate::backups::plan::fingerprint(&state));
            if current != fingerprint {
                (fingerprint, schedule.changed_ms) = (current, now_ms());
            }
        }
        for (key, unit, limit_ms) in schedule.start(now_ms()) {
            let shared = Arc::clone(&shared);
            runs.spawn(rcon_spawn::boxed(async move { (key, attempt(&shared, unit, limit_ms).await) }));
        }
    }
}

/// None unless this manager leads.
pub fn problems(shared: &Shared) -> Vec<v1::Problem> {
    if *shared.replica.leads().borrow() { shared.backups.schedule.locked().problems(now_ms()) } else { Vec::new() }
}

/// The metric of the volumes' last backups, which only the leader has samples of.
pub fn metrics(shared: &Shared) -> String {
    let schedule = shared.backups.schedule.locked();
    let volumes = schedule.units.values().filter(|unit| !unit.nodes.is_empty() && *shared.replica.leads().borrow());
    metric(volumes.flat_map(|unit| &unit.backups).filter_map(|backup| schedule.newest.get(&backup.series())))
}

/// The same of these backups, each with its time.
pub fn metric<'a>(newest: impl IntoIterator<Item = &'a (u64, v1::StoredBackup)>) -> String {
    let labels = |backup: &v1::StoredBackup| prometheus::labels(&[("volume", &backup.name), ("owner", &backup.owner)]);
    let samples: BTreeMap<_, _> = newest.into_iter().map(|(time_ms, backup)| (labels(backup), time_ms / 1000)).collect();
    let (mut text, help) = (String::new(), "Unix time of a volume's last off-site backup; on the leader.");
    prometheus::metric(&mut text, "gauge", "volume_backup_timestamp_seconds", help, samples);
    text
}

/// The error is one line of limited length: nodes supply parts of it.
async fn attempt(shared: &Shared, unit: Unit, limit_ms: u64) -> Result<Vec<v1::StoredBackup>, String> {
    let (name, late) = (unit.name(), format!("it did not end within {}", duration_text(limit_ms)));
    let ended = timeout(Duration::from_millis(limit_ms), Box::pin(perform(shared, unit, limit_ms))).await;
    ended.unwrap_or_else(|_| Err(Failure::new(FailureKind::DeadlineExceeded, late))).map_err(|failure| {
        tracing::warn!(%failure, unit = name, "an off-site backup, or other work on its repository, has failed");
        one_line(&super::sentence(failure))
    })
}

fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ").chars().take(limits::BACKUP_ERROR_CHARS).collect()
}

async fn perform(shared: &Shared, unit: Unit, limit_ms: u64) -> Result<Vec<v1::StoredBackup>, Failure> {
    let (mut node, mut backups) = (unit.nodes.first().copied().unwrap_or(shared.identity.node_id()), unit.backups);
    let source = match unit.work {
        Work::List => return list_own(shared).await,
        Work::Check => return Box::pin(check(shared)).await.map(|()| Vec::new()),
        Work::Prune => {
            let stored = list_own(shared).await?;
            let expired = backups::expired(&shared.replica.state(), &stored, now_ms());
            return run_on(shared, node, Task::Maintain(v1::MaintainTask { expired, part: 0, parts: 0 })).await.map(|_| Vec::new());
        }
        Work::Image(is_local) => {
            let Some(pinned) = Box::pin(fetch_image(shared, &backups[0].name, is_local)).await? else { return Ok(Vec::new()) };
            backups[0].name = pinned;
            Source::Image(true)
        }
        Work::Blocked(_) | Work::Skipped(_) => return Ok(Vec::new()),
        Work::State => Source::State(sealed(shared.replica.read().await?).await?.into()),
        Work::Read(source) => source,
        Work::Snapshot(image_id) => {
            let change = Some(v1::snapshot_task::Change::Create(v1::SnapshotReason::Backup.into()));
            let mut taken = run_on(shared, node, Task::Snapshots(v1::SnapshotTask { image_id, change })).await?;
            let snapshot = taken.snapshots.pop().unwrap_or_default();
            node = unit.nodes.get(1).copied().filter(|_| taken.is_on_standby).unwrap_or(node);
            backups.iter_mut().for_each(|backup| backup.taken_ms = snapshot.taken_ms);
            Source::Snapshot(v1::SnapshotReference { image_id, snapshot_id: snapshot.id })
        }
    };
    // One dump stands for all volumes of its command.
    backups.truncate(if matches!(source, Source::Dump(_)) { 1 } else { usize::MAX });
    Ok(run_within(shared, node, Task::BackUp(v1::BackUpTask { backups, source: Some(source) }), limit_ms).await?.backups)
}

async fn sealed(state: State) -> Result<Vec<u8>, Failure> {
    let key = <[u8; 32]>::try_from(&settings::stored(&state)?.state_key[..]);
    let key = key.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
    let packed = zeroize::Zeroizing::new(off_runtime(move || crate::recovery::pack(&state)).await??);
    Ok(off_runtime(move || rcon_identity::lock::seal_with(&key, rcon_proto::repository::STATE_SEAL, &packed)).await??)
}

/// The image with its digest, if only nodes have it. This node has it then, as managers keep such images.
async fn fetch_image(shared: &Shared, image: &str, is_local: bool) -> Result<Option<String>, Failure> {
    let mut images = ImagesClient::new(shared.daemon()?);
    let pinned = match image_on_nodes(shared, image).await {
        _ if is_local => image.to_owned(),
        Ok(Some(found)) if found.is_local_build => match found.reference.rsplit_once('@') {
            Some((_, digest)) if !image.contains('@') => format!("{image}@{digest}"),
            _ => image.to_owned(),
        },
        other => return other.map(|_| None),
    };
    images.keep_copy(v1::PinnedImage { image: pinned.clone() }).await.map(|_| Some(pinned)).map_err(status_to_failure)
}

/// What the nodes have under a name.
pub(super) async fn image_on_nodes(shared: &Shared, image: &str) -> Result<Option<v1::ResolveImageResponse>, Failure> {
    let request = v1::ResolveImageRequest { image: image.to_owned(), search: v1::ImageSearch::Nodes.into(), ..Default::default() };
    let mut images = ImagesClient::new(shared.daemon()?);
    match Box::pin(images.resolve(request)).await.map_err(status_to_failure) {
        Err(failure) if failure.kind == FailureKind::NotFound => Ok(None),
        found => found.map(|found| Some(found.into_inner())),
    }
}

async fn check(shared: &Shared) -> Result<(), Failure> {
    let reads_all = shared.backups.checks_all.swap(false, Ordering::Relaxed);
    let parts = if reads_all { 1 } else { CHECK_PARTS };
    let task = v1::MaintainTask { expired: Vec::new(), part: (now_ms() / DAY_MS) as u32 % parts + 1, parts };
    let damage = one_line(&run_on(shared, shared.identity.node_id(), Task::Maintain(task)).await?.damage);
    let record = |state: &State| {
        let old = settings::stored(state)?.clone();
        // A sound part says nothing about damage in another.
        let damage = if damage.is_empty() && !reads_all { old.damage.clone() } else { damage.clone() };
        let repository = Some(v1::BackupRepository { checked_ms: now_ms(), damage, is_restored: false, ..old });
        let cluster = state.cluster().map(|cluster| v1::Cluster { repository, ..cluster.clone() });
        Ok(cluster.map(|cluster| Change::new(vec![v1::op::Op::PutCluster(cluster)]).relying_on(ObjectKey::Cluster)))
    };
    shared.replica.change(record).await.map(drop)
}
