//! What the leader remembers of backups, and which runs it starts. A new leader begins empty, and lists the repository.

use std::{collections::BTreeMap, time::Duration};

use rcon_proto::{repository::Series, v1};
use rcon_state::State;
use rcon_types::Backoff;

use super::{DAY_MS, HOUR_MS, Unit, Work, units};

/// Below the 23 hours for which a prune keeps data that a running backup may refer to.
pub const LONGEST_RUN_MS: u64 = 20 * HOUR_MS;
/// The backups of volumes and images that run at once.
const MAX_RUNS: usize = 4;
/// From a change of the state to its backup, so that one backup covers a whole deploy.
const STATE_DELAY_MS: u64 = 15_000;

/// The units of a cluster with their outcomes. Times are compared by their distance, so a clock that is set back suspends nothing.
#[derive(Default)]
pub struct Schedule {
    /// The units by their keys, which include `list`, `prune`, `check` and `state`. Empty while there is no repository.
    pub units: BTreeMap<String, Unit>,
    /// The newest backup of each series, with the leader's time for it. It has no id if there was nothing to store.
    pub newest: BTreeMap<Series, (u64, v1::StoredBackup)>,
    /// When the state last changed in a way that calls for a backup.
    pub changed_ms: u64,
    /// Whether this cluster is restored, and the original still makes backups.
    pub(super) is_rehearsal: bool,
    pub(super) repository: v1::BackupRepository,
    pub(super) progress: BTreeMap<String, Progress>,
    listed_ms: Option<u64>,
    /// A new leader takes the time of the last check.
    pruned_ms: u64,
}

#[derive(Default)]
pub(super) struct Progress {
    /// Since when a run has been due without a success.
    pub due_ms: Option<u64>,
    pub failures: u32,
    pub error: String,
    failed_ms: u64,
    /// While it runs: when it began, and what it does.
    run: Option<(u64, Unit)>,
    /// A user waits for the next run, or for the current one.
    is_requested: bool,
    is_awaited: bool,
}

impl Schedule {
    /// Follows the state. Another repository empties the schedule.
    pub fn refresh(&mut self, state: &State) {
        let Some(repository) = state.cluster().and_then(|cluster| cluster.repository.clone()) else { return *self = Self::default() };
        if repository.since_ms != self.repository.since_ms {
            *self = Self { pruned_ms: repository.checked_ms.max(repository.since_ms), ..Self::default() };
        }
        (self.units, self.repository) = (units::all(state, |backup| self.newest.contains_key(&backup.series())), repository);
        self.progress.retain(|key, progress| progress.run.is_some() || self.units.contains_key(key));
    }

    /// Asks for a run of a unit that begins after now.
    pub fn request(&mut self, key: &str) {
        self.progress.entry(key.to_owned()).or_default().is_requested = true;
    }

    /// Why the requested run has failed, or an empty text if it has succeeded. None until it has ended.
    #[must_use]
    pub fn outcome(&self, key: &str) -> Option<&str> {
        let Some(progress) = self.progress.get(key) else { return Some("it was moved or changed meanwhile; run the command again") };
        (!progress.is_requested && !progress.is_awaited).then_some(progress.error.as_str())
    }

    /// The runs to begin now, each with its key and the milliseconds that it may take. Each needs a call of [`Self::finish`].
    pub fn start(&mut self, now_ms: u64) -> Vec<(String, Unit, u64)> {
        let backoff = Backoff::new(Duration::from_secs(5), Duration::from_millis(HOUR_MS.min(self.repository.interval_ms / 2)));
        let mut waiting = Vec::new();
        for (key, unit) in &self.units {
            let is_due = self.is_due(unit, now_ms);
            let progress = self.progress.entry(key.clone()).or_default();
            progress.due_ms = is_due.then(|| progress.due_ms.unwrap_or(now_ms));
            let has_waited =
                u128::from(now_ms.abs_diff(progress.failed_ms)) >= backoff.delay(progress.failures.saturating_sub(1)).as_millis();
            if let Work::Blocked(reason) | Work::Skipped(reason) = &unit.work {
                (progress.error, progress.is_requested) = (reason.clone(), false);
            } else if progress.run.is_none() && (progress.is_requested || (is_due && has_waited)) {
                waiting.push(((!progress.is_requested, progress.due_ms.max(Some(progress.failed_ms))), key, unit));
            }
        }
        waiting.sort_by_key(|(order, ..)| *order);
        let mut running: Vec<Unit> = self.progress.values().filter_map(|progress| Some(progress.run.as_ref()?.1.clone())).collect();
        let mut started = Vec::new();
        for (_, key, unit) in waiting {
            if !may_join(unit, &running) {
                continue;
            }
            running.push(unit.clone());
            let progress = self.progress.entry(key.clone()).or_default();
            (progress.run, progress.is_awaited) = (Some((now_ms, unit.clone())), std::mem::take(&mut progress.is_requested));
            let limit_ms = match unit.work {
                Work::List => (6 * self.repository.interval_ms).clamp(60_000, 600_000),
                _ if progress.is_awaited || unit.work == Work::Check => LONGEST_RUN_MS,
                _ => (6 * self.repository.interval_ms).clamp(60_000, LONGEST_RUN_MS),
            };
            started.push((key.clone(), unit.clone(), limit_ms));
        }
        started
    }

    /// Records the end of a run: the backups that it has stored, or for `list` all that this cluster has, the oldest first.
    pub fn finish(&mut self, state: &State, key: &str, outcome: Result<Vec<v1::StoredBackup>, String>, now_ms: u64) {
        let Some(progress) = self.progress.get_mut(key) else { return };
        let Some((began_ms, unit)) = progress.run.take() else { return };
        (progress.is_awaited, progress.error) = (false, outcome.as_ref().err().cloned().unwrap_or_default());
        let Ok(stored) = outcome else {
            (progress.failures, progress.failed_ms) = (progress.failures + 1, now_ms);
            return;
        };
        (progress.failures, progress.failed_ms, progress.due_ms) = (0, 0, None);
        if unit.work == Work::Prune {
            self.pruned_ms = began_ms;
        }
        if unit.work != Work::List {
            return self.newest.extend(unit.backups.into_iter().chain(stored).map(|backup| (backup.series(), (began_ms, backup))));
        }
        let is_of_original = |backup: &v1::StoredBackup| backup.epoch != state.epoch() && backup.taken_ms > self.repository.since_ms;
        (self.is_rehearsal, self.listed_ms) = (self.repository.is_restored && stored.iter().any(is_of_original), Some(began_ms));
        for backup in stored.into_iter().rev().filter(|backup| backup.taken_ms <= now_ms && backup.epoch <= state.epoch()) {
            self.newest.entry(backup.series()).or_insert((backup.taken_ms, backup));
        }
    }

    /// Whether runs may change the repository. A restored cluster first gives the original the time for a backup.
    #[must_use]
    pub fn is_active(&self) -> bool {
        let v1::BackupRepository { is_restored, since_ms, interval_ms, .. } = self.repository;
        self.listed_ms.is_some_and(|listed_ms| !is_restored || (!self.is_rehearsal && listed_ms.abs_diff(since_ms) >= interval_ms * 3 / 2))
    }

    /// When the last successful run of a unit began, and the time between two.
    pub(super) fn timing(&self, unit: &Unit) -> (Option<u64>, u64) {
        let oldest = unit.backups.iter().map(|backup| self.newest.get(&backup.series()).map(|(time_ms, _)| *time_ms)).min().flatten();
        match unit.work {
            Work::List => (self.listed_ms, if self.repository.is_restored { self.repository.interval_ms / 4 } else { DAY_MS }),
            Work::Check => (Some(self.repository.checked_ms).filter(|time_ms| *time_ms != 0), DAY_MS),
            Work::Prune => (Some(self.pruned_ms), DAY_MS),
            // A tag may move at any time.
            Work::Image(_) if unit.backups.iter().all(|backup| backup.name.contains('@')) => (oldest, DAY_MS),
            _ => (oldest, self.repository.interval_ms),
        }
    }

    fn is_due(&self, unit: &Unit, now_ms: u64) -> bool {
        let (last_ms, period_ms) = self.timing(unit);
        let is_old = last_ms.is_none_or(|last_ms| now_ms.abs_diff(last_ms) >= period_ms);
        let is_untried = |(key, unit): (&String, &Unit)| {
            let has_failed = self.progress.get(key).is_some_and(|progress| !progress.error.is_empty());
            !unit.backups.is_empty() && self.timing(unit).0.is_none() && !has_failed
        };
        match unit.work {
            Work::List => is_old,
            _ if !self.is_active() || matches!(unit.work, Work::Skipped(_)) => false,
            // The check ends `is_restored`.
            Work::Check => (is_old || self.repository.is_restored) && !self.units.iter().any(is_untried),
            Work::State => is_old || (Some(self.changed_ms) > last_ms && now_ms >= self.changed_ms + STATE_DELAY_MS),
            _ => is_old,
        }
    }
}

/// Whether a run may begin beside these.
fn may_join(unit: &Unit, running: &[Unit]) -> bool {
    // A long backup must not hold up that of the state.
    let is_bulk = |unit: &Unit| !matches!(unit.work, Work::State | Work::List | Work::Check);
    let conflicts = |other: &Unit| other.nodes == unit.nodes || other.nodes.iter().any(|node| unit.nodes.contains(node));
    let mut bulk = running.iter().filter(|other| is_bulk(unit) && is_bulk(other)).enumerate();
    running.iter().all(|other| unit.work != Work::Prune && other.work != Work::Prune)
        && !bulk.any(|(position, other)| position + 1 == MAX_RUNS || conflicts(other))
}
