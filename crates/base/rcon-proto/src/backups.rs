//! What managers, nodes and clients share about automatic backups: their schedule, and their transfer in chunks. Pure.

use rcon_types::{Failure, FailureKind};

use crate::{Bytes, v1};

/// The time between scheduled backups.
pub const INTERVAL_MS: u64 = 12 * 3_600_000;
/// The largest backup that is stored or restored.
pub const MAX_BYTES: usize = 1 << 30;
/// On a node that `swarm restore` keeps paused until it has its data.
pub const RESTORING_LABEL: &str = "rcon.restoring";
/// On a node that `swarm restore` promotes at its end.
pub const FORMER_MANAGER_LABEL: &str = "rcon.former-manager";
/// How late a scheduled backup may be.
const GRACE_MS: u64 = 3_600_000;
const CHUNK_BYTES: usize = 256 << 10;

/// The time since the newest backup, or since backups were turned on, if that is too long. `None` also while they are off.
#[must_use]
pub fn overdue_ms(cluster: &v1::Cluster, now_ms: u64) -> Option<u64> {
    let created_ms = cluster.backup_status.as_ref().map_or(0, |status| status.created_ms);
    Some(now_ms.saturating_sub(created_ms.max(cluster.backups.as_ref()?.enabled_ms))).filter(|age_ms| *age_ms > INTERVAL_MS + GRACE_MS)
}

/// The messages that carry a backup.
#[must_use]
pub fn chunks(name: &str, file: &Bytes) -> Vec<v1::BackupChunk> {
    let chunk = |data| v1::BackupChunk { name: name.to_owned(), size: file.len() as u64, data: file.slice_ref(data) };
    file.chunks(CHUNK_BYTES).map(chunk).collect()
}

/// Appends the next message of a stream to `file`. Returns the backup's name once it is complete.
///
/// # Errors
/// When the stream has ended early, or exceeds its announced size or [`MAX_BYTES`].
pub fn append(file: &mut Vec<u8>, chunk: Option<v1::BackupChunk>) -> Result<Option<String>, Failure> {
    let invalid = |why: &str| Failure::new(FailureKind::InvalidArgument, why);
    let chunk = chunk.filter(|chunk| !chunk.data.is_empty()).ok_or_else(|| invalid("the backup is incomplete"))?;
    let size = (file.len() + chunk.data.len()) as u64;
    if size > chunk.size || chunk.size > MAX_BYTES as u64 {
        return Err(invalid("the backup exceeds its announced size, or the limit of 1 GiB"));
    }
    file.extend_from_slice(&chunk.data);
    Ok((size == chunk.size).then_some(chunk.name))
}

impl std::fmt::Debug for v1::BackupKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupKeys").field("recipient", &self.recipient).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_overdue_an_hour_after_the_next_was_due_unless_backups_are_off() {
        let mut cluster =
            v1::Cluster { backup_status: Some(v1::BackupStatus { created_ms: 5, ..Default::default() }), ..Default::default() };
        assert_eq!(overdue_ms(&cluster, u64::MAX), None);
        cluster.backups = Some(v1::BackupSettings::default());
        let limit = INTERVAL_MS + GRACE_MS;
        assert_eq!([0, limit + 5, limit + 6].map(|now| overdue_ms(&cluster, now)), [None, None, Some(limit + 1)]);
    }

    #[test]
    fn a_backup_is_complete_only_with_its_last_chunk() {
        let sent = Bytes::from(vec![7; CHUNK_BYTES + 1]);
        let (messages, mut file) = (chunks("name", &sent), Vec::new());
        assert_eq!(append(&mut file, Some(messages[0].clone())).unwrap(), None);
        assert!(append(&mut file, None).is_err() && append(&mut file, Some(messages[0].clone())).is_err());
        assert!(append(&mut file, Some(v1::BackupChunk { size: u64::MAX, ..messages[1].clone() })).is_err());
        assert_eq!(append(&mut file, Some(messages[1].clone())).unwrap().unwrap(), "name");
        assert_eq!(sent, file);
    }
}
