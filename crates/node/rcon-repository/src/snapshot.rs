//! A backup as a snapshot of restic: its time, host name, path and tags.

use std::path::PathBuf;

use rcon_proto::v1::{BackupKind, StoredBackup};
use rustic_core::jiff::{self, Timestamp, tz::TimeZone};
use rustic_core::{OpenStatus, Repository, RusticResult, repofile::SnapshotFile};

pub(crate) fn from_backup(backup: &StoredBackup) -> Result<SnapshotFile, jiff::Error> {
    let StoredBackup { cluster_id, name, owner, .. } = backup;
    let (epoch, kind) = (backup.epoch.to_string(), backup.kind().as_str_name().trim_start_matches("BACKUP_KIND_").to_lowercase());
    let time = Timestamp::from_millisecond(backup.taken_ms.cast_signed())?.to_zoned(TimeZone::UTC);
    // The parent is the newest snapshot with the same label, host name and path.
    let label = format!("{cluster_id} {kind} {name} {owner}");
    let mut snapshot = SnapshotFile { time, label, hostname: backup.hostname.clone(), ..SnapshotFile::default() };
    for (key, value) in [("cluster", cluster_id), ("epoch", &epoch), ("kind", &kind), ("name", name), ("owner", owner)] {
        snapshot.tags.add(format!("rcon.{key}={value}"));
    }
    let path = match backup.kind() {
        BackupKind::State => "cluster".to_owned(),
        BackupKind::Image => format!("images/{name}"),
        BackupKind::Dump => format!("dumps/{name}"),
        _ if name.starts_with('/') => format!("directories/{name}"),
        _ => format!("volumes/{name}"),
    };
    snapshot.paths.add(path.split('/').filter(|part| !matches!(*part, "" | "." | "..")).flat_map(|part| ["/", part]).collect());
    Ok(snapshot)
}

/// Records the size of the files in a tag, which restic keeps when it rewrites a snapshot.
pub(crate) fn with_size(mut snapshot: SnapshotFile) -> SnapshotFile {
    snapshot.tags.add(format!("rcon.bytes={}", snapshot.summary.as_ref().map_or(0, |summary| summary.total_bytes_processed)));
    snapshot
}

/// None for the snapshots of others.
pub(crate) fn to_backup(snapshot: &SnapshotFile) -> Option<StoredBackup> {
    let tag = |key: &str| snapshot.tags.iter().find_map(|tag| tag.strip_prefix(&format!("rcon.{key}=")).map(str::to_owned));
    Some(StoredBackup {
        id: snapshot.id.to_hex().to_string(),
        cluster_id: tag("cluster")?,
        epoch: tag("epoch")?.parse().ok()?,
        kind: BackupKind::from_str_name(&format!("BACKUP_KIND_{}", tag("kind")?.to_uppercase()))?.into(),
        name: tag("name")?,
        owner: tag("owner")?,
        hostname: snapshot.hostname.clone(),
        taken_ms: snapshot.time.timestamp().as_millisecond().try_into().ok()?,
        size_bytes: tag("bytes").and_then(|bytes| bytes.parse().ok()).unwrap_or(0),
        added_bytes: snapshot.summary.as_ref().map_or(0, |summary| summary.data_added_packed),
    })
}

/// The directory that has the backup's files.
pub(crate) fn root(snapshot: &SnapshotFile) -> PathBuf {
    snapshot.paths.iter().take(1).collect()
}

/// rcon's snapshots, the oldest first. A damaged one does not hide the others; the check reports it.
pub(crate) fn list(repository: &Repository<OpenStatus>) -> RusticResult<Vec<SnapshotFile>> {
    let readable = repository.stream_files::<SnapshotFile>()?.flatten().map(|(id, snapshot)| SnapshotFile { id, ..snapshot });
    let mut snapshots = Vec::from_iter(readable.filter(|snapshot| to_backup(snapshot).is_some()));
    snapshots.sort_by_key(|snapshot| (snapshot.time.timestamp(), snapshot.id));
    Ok(snapshots)
}
