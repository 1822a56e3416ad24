//! The status of what protects a cluster: standby volumes, backups and alerts.

use rcon_proto::{backups, v1};

const HOUR_MS: u64 = 3_600_000;

/// Has only what is amiss, so that it does not change while all is well.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Safeguards {
    /// The replications that have a problem or a notice.
    pub(crate) standbys: Vec<v1::ReplicationView>,
    /// Whether nobody has turned automatic backups on or off.
    pub(crate) lacks_backups: bool,
    /// The time without a backup, if that is too long.
    pub(crate) hours_without_backup: Option<u64>,
    /// Why the last backup failed, or has too few copies.
    pub(crate) backup_error: String,
    pub(crate) alerts: v1::AlertStatus,
}

impl Safeguards {
    pub fn new(cluster: Option<&v1::Cluster>, mut standbys: Vec<v1::ReplicationView>, alerts: v1::AlertStatus, now_ms: u64) -> Self {
        standbys.retain(|view| view.is_history_cut || !(view.problem.is_empty() && view.notice.is_empty()));
        standbys.retain(|view| view.phase() != v1::ReplicationPhase::Ended);
        // A list of volumes has a replication once for each of its volumes.
        standbys.sort_by_cached_key(|view| (view.volumes.clone(), view.primary.clone()));
        standbys.dedup_by(|a, b| a.volumes == b.volumes && a.primary == b.primary);
        let lacks_backups = cluster.is_some_and(|cluster| cluster.backup_status.is_none() && cluster.repository.is_none());
        let cluster = cluster.filter(|cluster| cluster.backups.is_some());
        Self {
            standbys,
            lacks_backups,
            hours_without_backup: cluster.and_then(|cluster| backups::overdue_ms(cluster, now_ms)).map(|age_ms| age_ms / HOUR_MS),
            backup_error: cluster.and_then(|cluster| cluster.backup_status.as_ref()).map(|status| status.error.clone()).unwrap_or_default(),
            alerts,
        }
    }
}
