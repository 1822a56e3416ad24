//! Keeps the managers informed of this node's named volumes and of the paths that services bind, so that tasks are placed where their data is.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::join_all;
use rcon_engine::{
    Engine, Event, EventKind, MountPointSource, PathContent, PathReader, ReplicaInfo, VolumeContent, VolumeSummary, VolumeUse,
};
use rcon_proto::{
    Bytes,
    binds::is_path,
    v1,
    volumes::{MAX_REPORTED_USES, MAX_REPORTED_VOLUMES, cluster_name, local_name, settings_hash},
};
use rcon_session::ledger::{Ledger, Validity};
use rcon_types::{Backoff, Failure, FailureKind};
use tokio::{
    sync::{broadcast::error::RecvError, watch},
    time::{Instant, sleep, timeout},
};
use tracing::{debug, warn};

use super::membership::Membership;
use crate::limits::{VOLUME_REPORT_RESYNC, VOLUME_REPORT_RETRY, VOLUME_REPORT_WAIT, VOLUME_SCAN, VOLUME_SCAN_PAUSE};

/// The slot of a use without a claim. Only the node reads such a use.
pub const NO_CLAIM: u64 = 0;

/// The bound paths that are read at a time, each in a thread.
const PATH_READERS: usize = 32;

/// Reports the volumes. Clones share one loop, [`VolumeInventory::run`].
#[derive(Clone)]
pub struct VolumeInventory {
    engine: Engine,
    membership: Arc<Membership>,
    ledger: Arc<Ledger>,
    /// Counts the calls of [`VolumeInventory::publish`].
    requested: watch::Sender<u64>,
    /// How many of them the last attempt has served. `u64::MAX` while reports fail, so that nobody waits for one.
    served: watch::Sender<u64>,
}

/// A report that the managers have stored.
struct Stored {
    report: v1::ReportVolumesRequest,
    recipient: Recipient,
    /// How many requests of the managers it has answered.
    answered: u64,
    at: Instant,
}

/// The paths that the managers have last asked for.
type BoundPaths = BTreeMap<String, PathReader>;

/// This node's id and the cluster's epoch. When either changes, the managers lack the last report.
type Recipient = (Bytes, u64);

impl VolumeInventory {
    /// An inventory that has reported nothing.
    pub fn new(engine: Engine, membership: Arc<Membership>, ledger: Arc<Ledger>) -> Self {
        Self { engine, membership, ledger, requested: watch::Sender::new(0), served: watch::Sender::new(0) }
    }

    /// Returns when the managers know the volumes as they are now, or cannot be told soon.
    pub async fn publish(&self) {
        let ticket = self.request();
        if self.membership.view().is_some_and(|view| view.link.current().is_some()) {
            let _ = timeout(VOLUME_REPORT_WAIT, self.served.subscribe().wait_for(|served| *served >= ticket)).await;
        }
    }

    /// As [`VolumeInventory::publish`], but it waits for as long as the scan takes.
    ///
    /// # Errors
    /// When the managers cannot be told.
    pub async fn confirm(&self) -> Result<(), Failure> {
        let ticket = self.request();
        let is_served = self.served.subscribe().wait_for(|served| *served >= ticket).await.is_ok_and(|served| *served != u64::MAX);
        if is_served && *self.ledger.validity().borrow() == Validity::Confirmed {
            return Ok(());
        }
        Err(Failure::new(FailureKind::Unavailable, "this node could not report its volumes"))
    }

    /// Asks for a report, and returns the number of this request.
    fn request(&self) -> u64 {
        let mut ticket = 0;
        self.requested.send_modify(|requested| (ticket, *requested) = (*requested + 1, *requested + 1));
        ticket
    }

    /// Reports whenever something has changed or a manager asks, for ever.
    pub async fn run(self) {
        let (mut requests, mut sets, mut validity) = (self.requested.subscribe(), self.ledger.watch(), self.ledger.validity());
        let (mut containers, mut volumes) = (self.engine.events(), self.engine.volume_events());
        let (mut stored, mut failures, mut asked) = (None, 0_u32, self.ledger.volume_report_requests());
        let mut paths = BoundPaths::new();
        loop {
            let (ticket, recipient) = (*requests.borrow_and_update(), recipient(&sets.borrow_and_update()));
            (containers, volumes) = (containers.resubscribe(), volumes.resubscribe());
            let is_confirmed = *validity.borrow_and_update() == Validity::Confirmed;
            let times_asked = *asked.borrow_and_update();
            let reported = if is_confirmed { self.report(&mut stored, &mut paths, &recipient, times_asked).await } else { Ok(()) };
            self.served.send_replace(if reported.is_ok() { ticket } else { u64::MAX });
            let wait = match reported {
                Ok(()) => {
                    failures = 0;
                    VOLUME_SCAN
                }
                Err(failure) => {
                    debug!(%failure, "could not report this node's volumes");
                    let seconds = self.membership.view().map_or(1, |view| view.link.interval().seconds());
                    failures = failures.saturating_add(1);
                    Backoff::new(VOLUME_REPORT_RETRY.0, VOLUME_REPORT_RETRY.1 * seconds).delay(failures)
                }
            };
            let engine_changed = async {
                tokio::select! {
                    () = async { while !may_change_volumes(&containers.recv().await) {} } => {}
                    _ = volumes.recv() => {}
                }
                sleep(VOLUME_SCAN_PAUSE).await;
            };
            tokio::select! {
                _ = requests.changed() => {}
                _ = asked.changed() => {}
                _ = validity.changed() => {}
                _ = sets.wait_for(|set| self::recipient(set) != recipient) => {}
                () = engine_changed => {}
                () = sleep(wait) => {}
            }
        }
    }

    /// Sends the volumes, stores the ids in the answer, and confirms those with a second report, which also has any new paths.
    async fn report(
        &self,
        stored: &mut Option<Stored>,
        paths: &mut BoundPaths,
        recipient: &Recipient,
        times_asked: u64,
    ) -> Result<(), Failure> {
        let mut previous = BTreeMap::new();
        loop {
            let Some(answer) = self.send(stored, paths, recipient, times_asked).await? else { return Ok(()) };
            let (identities, mut known) = (answer.identities, std::mem::take(paths));
            let has_new_path = answer.bound_paths.iter().any(|path| !known.contains_key(path));
            paths.extend(answer.bound_paths.into_iter().map(|path| known.remove_entry(&path).unwrap_or((path, PathReader::default()))));
            if !has_new_path && (identities.is_empty() || identities == previous) {
                return Ok(());
            }
            for (name, copy) in &identities {
                if let Err(error) = self.engine.set_volume_copy_id(&local_name(name), copy.id, Some(copy.created_ms)).await {
                    warn!(volume = name, error = %error.failure(), "could not store the id of a volume");
                }
            }
            previous = identities;
        }
    }

    /// Sends the volumes unless the managers have them and have not asked again. Returns their answer.
    async fn send(
        &self,
        stored: &mut Option<Stored>,
        paths: &BoundPaths,
        recipient: &Recipient,
        times_asked: u64,
    ) -> Result<Option<v1::ReportVolumesResponse>, Failure> {
        let mut seen = Vec::new();
        for batch in Vec::from_iter(paths).chunks(PATH_READERS) {
            let read = join_all(batch.iter().map(|(path, reader)| reader.read(path)).collect::<Vec<_>>()).await;
            seen.extend(batch.iter().map(|(path, _)| (*path).clone()).zip(read));
        }
        let mut summaries = self.engine.volume_inventory().await?;
        self.engine.replicas().values().for_each(|image| assume_intact(&mut summaries, image));
        let report = to_wire(with_paths(summaries, seen));
        let is_known = |stored: &Stored| {
            stored.report == report
                && stored.recipient == *recipient
                && stored.answered == times_asked
                && stored.at.elapsed() < VOLUME_REPORT_RESYNC
        };
        if stored.as_ref().is_some_and(is_known) {
            return Ok(None);
        }
        // A report that fails may be stored all the same.
        let was_truncated = stored.take().is_some_and(|stored| stored.report.truncated);
        let view = self.membership.view().ok_or_else(|| Failure::new(FailureKind::Unavailable, "this host is not part of a cluster"))?;
        let send = view
            .link
            .ask("to record the volumes", report.clone(), |mut manager, request| async move { manager.report_volumes(request).await });
        let answer: v1::ReportVolumesResponse = send.await?;
        if report.truncated && !was_truncated {
            warn!(
                limit = MAX_REPORTED_VOLUMES,
                "this host has more named volumes than it can report; services will not find the oldest ones"
            );
        }
        *stored = Some(Stored { report, recipient: (recipient.0.clone(), answer.epoch), answered: times_asked, at: Instant::now() });
        Ok(Some(answer))
    }
}

/// An image is unmounted for a remount, and by the init system at a shutdown. Its volumes are not lost then, and their standby must
/// keep accepting snapshots.
fn assume_intact(summaries: &mut [VolumeSummary], image: &ReplicaInfo) {
    let is_intact = image.is_read_only || image.mount_error.is_none();
    for summary in
        summaries.iter_mut().filter(|summary| is_intact && summary.missing_mount.is_some() && image.volumes.contains(&summary.name))
    {
        summary.content = if summary.had_files { VolumeContent::Data } else { VolumeContent::InUse };
    }
}

fn recipient(set: &v1::Assignments) -> Recipient {
    (set.node.as_ref().map(|node| node.id.clone()).unwrap_or_default(), set.epoch)
}

fn may_change_volumes(event: &Result<Event, RecvError>) -> bool {
    let Ok(event) = event else { return true };
    matches!(event.kind, EventKind::Created | EventKind::Started | EventKind::Exited(_) | EventKind::Removed)
        && event.record.mounts.iter().any(|point| {
            point.volume().is_some() || (event.record.id.task().is_some() && matches!(point.source, MountPointSource::Bind(_)))
        })
}

/// A volume as it is reported. One that has the marks of a bound path stands for that path.
pub fn node_volume(summary: VolumeSummary) -> v1::NodeVolume {
    let VolumeSummary { name, record, content, uses, copy_id, imported, missing_mount, is_gone, equals_seed, .. } = summary;
    let path = record.as_ref().map(|record| cluster_name(name.as_str(), &record.options)).filter(|name| is_path(name)).map(str::to_owned);
    let content = match content {
        // The managers forget it if its services were removed. Otherwise this node rejects their tasks if it has had files.
        VolumeContent::Lost if path.is_some() && is_gone && missing_mount.is_none() => v1::VolumeContent::Absent,
        VolumeContent::Empty => v1::VolumeContent::Empty,
        VolumeContent::Data => v1::VolumeContent::Data,
        VolumeContent::InUse => v1::VolumeContent::InUse,
        VolumeContent::Unused => v1::VolumeContent::Unused,
        VolumeContent::External => v1::VolumeContent::External,
        // For managers both mean that no task may start with it.
        VolumeContent::Lost | VolumeContent::Filling => v1::VolumeContent::Lost,
    };
    let (created_ms, settings) = record.map_or((0, 0), |record| (record.created_ms, settings_hash(&record.driver, &record.options)));
    let used = |VolumeUse { service, slot, claimed_ms, generation }| {
        let generation = generation.map(|(epoch, index)| v1::ClaimGeneration { epoch, index });
        v1::VolumeUse { service, slot, claimed_ms, generation }
    };
    let (uses, copy_id) = (uses.into_iter().filter(|used| used.slot != NO_CLAIM).map(used).collect(), copy_id.unwrap_or(0));
    let (name, settings) = path.map_or_else(|| (name.to_string(), settings), |path| (path, 0));
    v1::NodeVolume { name, created_ms, content: content.into(), settings, uses, copy_id, imported, directory_id: 0, equals_seed }
}

/// The volumes, and an entry for each path that was read. The marks of a path say more than its directory.
fn with_paths(summaries: Vec<VolumeSummary>, paths: Vec<(String, (PathContent, u64))>) -> Vec<v1::NodeVolume> {
    let mut volumes: BTreeMap<String, v1::NodeVolume> =
        summaries.into_iter().map(node_volume).map(|volume| (volume.name.clone(), volume)).collect();
    for (name, (seen, directory_id)) in paths {
        let content = match seen {
            PathContent::Absent => v1::VolumeContent::Absent,
            PathContent::NoDirectory => v1::VolumeContent::NoDirectory,
            PathContent::External => v1::VolumeContent::External,
            PathContent::Empty => v1::VolumeContent::Empty,
            PathContent::Data => v1::VolumeContent::Data,
        };
        let volume = volumes.entry(name.clone()).or_insert(v1::NodeVolume { name, content: content.into(), ..Default::default() });
        volume.directory_id = directory_id;
        if seen == PathContent::NoDirectory {
            volume.content = content.into();
        }
    }
    volumes.into_values().collect()
}

/// The report, with the paths and the newest volumes if there are too many.
fn to_wire(mut volumes: Vec<v1::NodeVolume>) -> v1::ReportVolumesRequest {
    let truncated = volumes.len() > MAX_REPORTED_VOLUMES;
    if truncated {
        volumes.sort_by_key(|volume| std::cmp::Reverse((is_path(&volume.name), volume.created_ms)));
        volumes.truncate(MAX_REPORTED_VOLUMES);
    }
    if volumes.iter().map(|volume| volume.uses.len()).sum::<usize>() > MAX_REPORTED_USES {
        let each = MAX_REPORTED_USES / volumes.len();
        volumes.iter_mut().for_each(|volume| volume.uses.truncate(each));
    }
    v1::ReportVolumesRequest { volumes, truncated }
}

#[cfg(test)]
mod tests {
    use rcon_engine::VolumeRecord;

    use super::*;

    /// The marks of a path whose directory is gone.
    fn gone(path: &str, is_unmounted: bool) -> VolumeSummary {
        let (name, options) = (local_name(path).parse().unwrap(), [("device".to_owned(), path.to_owned())].into());
        let record = VolumeRecord { name, driver: "local".into(), options, labels: BTreeMap::new(), anonymous: false, created_ms: 5 };
        VolumeSummary {
            name: record.name.clone(),
            record: Some(record),
            content: VolumeContent::Lost,
            uses: Vec::new(),
            copy_id: Some(7),
            imported: false,
            missing_mount: is_unmounted.then(|| path.into()),
            is_gone: true,
            had_files: true,
            equals_seed: false,
        }
    }

    #[test]
    fn a_volume_is_not_lost_while_its_image_is_merely_unmounted() {
        let content = |is_read_only, mount_error: Option<&str>| {
            let mut summaries = [gone("/a", true)];
            let (volumes, mount_error) = ([summaries[0].name.clone()].into(), mount_error.map(str::to_owned));
            assume_intact(&mut summaries, &ReplicaInfo { volumes, is_read_only, mount_error, ..Default::default() });
            summaries[0].content
        };
        assert_eq!([content(false, None), content(true, Some("I/O error"))], [VolumeContent::Data; 2]);
        assert_eq!(content(false, Some("bad superblock")), VolumeContent::Lost);
    }

    #[test]
    fn a_path_has_one_entry_and_is_lost_only_if_its_disk_is_not_mounted() {
        use v1::VolumeContent::{Absent, Data, Lost};
        let seen = vec![("/a".to_owned(), (PathContent::Absent, 0)), ("/c".to_owned(), (PathContent::Data, 9))];
        let volumes = with_paths(vec![gone("/a", true), gone("/b", false)], seen);
        let rows: Vec<_> = volumes.iter().map(|path| (path.name.as_str(), path.content(), path.copy_id, path.directory_id)).collect();
        assert_eq!(rows, [("/a", Lost, 7, 0), ("/b", Absent, 7, 0), ("/c", Data, 0, 9)]);
    }
}
