//! Which of a cluster's backups are deleted.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1;
use rcon_state::State;

use super::{DAY_MS, HOUR_MS, units::images};

/// How many of the last backups of a series stay, and how many hourly ones.
const RECENT: u64 = 24;

/// The ids to delete among `stored`, which has the oldest first.
///
/// As in restic, only hours and days with a backup count, so no outage and no wrong clock empties a series.
#[must_use]
pub fn expired(state: &State, stored: &[v1::StoredBackup], now_ms: u64) -> Vec<String> {
    let Some((id, repository)) = state.cluster_id().zip(state.cluster().and_then(|own| own.repository.as_ref())) else { return Vec::new() };
    let (id, days, needed) = (id.to_string(), u64::from(repository.keep_days), images(state));
    let (mut kept, mut expired) = (BTreeMap::<_, [BTreeSet<u64>; 3]>::new(), Vec::new());
    for backup in stored.iter().rev().filter(|backup| backup.cluster_id == id && backup.epoch <= state.epoch() && backup.taken_ms <= now_ms)
    {
        let rules = [(backup.taken_ms, RECENT), (backup.taken_ms / HOUR_MS, RECENT), (backup.taken_ms / DAY_MS, days)];
        let mut stays = false;
        for (periods, (period, limit)) in kept.entry(backup.series()).or_default().iter_mut().zip(rules) {
            stays |= (periods.len() as u64) < limit && periods.insert(period);
        }
        let is_unneeded = backup.kind() == v1::BackupKind::Image && !needed.contains_key(backup.name.as_str());
        if !stays || (is_unneeded && now_ms - backup.taken_ms > days * DAY_MS) {
            expired.push(backup.id.clone());
        }
    }
    expired
}
