//! The problems of off-site backups. There is one for each title, however many volumes it concerns.

use std::collections::BTreeMap;

use rcon_proto::v1::{self, ProblemSeverity};
use rcon_rules::text::age_text;

use super::{DAY_MS, Schedule, Work, units::UNCHOSEN};

/// The most units that a problem names.
const NAMED_UNITS: usize = 20;

/// A title and a remedy.
type Text = (&'static str, &'static str);
const NO_CHOICE: Text = ("Some data is not backed up", UNCHOSEN);
const LATE: Text = ("Off-site backups are failing", "Fix the cause, then run `rconctl volume backup create`.");
const UNCHECKED: Text = ("The backup repository has not been checked", "Fix the cause, then run `rconctl volume backup check`.");
const DAMAGED: Text = (
    "The backup repository is damaged",
    "New backups may need what it has lost. Run `restic check --read-data` and each `restic repair packs` that it names, `restic repair index`, \
     `restic repair snapshots --forget`, `rconctl volume backup check --all` and `rconctl volume backup create`.",
);
const REHEARSAL: Text = (
    "This restored cluster makes no backups, because the original still makes them",
    "Set another repository with `rconctl swarm update --backup-repo @FILE`. If the original is gone, set this one again.",
);

impl Schedule {
    /// What needs attention. The detail of each problem names the units, and the first of their errors.
    #[must_use]
    pub fn problems(&self, now_ms: u64) -> Vec<v1::Problem> {
        let mut found: BTreeMap<Text, Vec<(String, &str)>> = BTreeMap::new();
        for (unit, progress) in self.units.iter().filter_map(|(key, unit)| Some((unit, self.progress.get(key)?))) {
            let ((last_ms, period_ms), margin_ms) = (self.timing(unit), (self.repository.interval_ms / 4).max(10_000));
            let (text, allowed_ms) =
                if matches!(unit.work, Work::Check | Work::Prune) { (UNCHECKED, 3 * DAY_MS) } else { (LATE, 2 * period_ms + margin_ms) };
            // A new leader, or a slot that has come back, gets the margin for its first attempt.
            let is_late = progress.due_ms.is_some_and(|due_ms| {
                let since_ms = last_ms.or((text == LATE).then_some(due_ms)).unwrap_or(0).max(self.repository.since_ms);
                now_ms.saturating_sub(since_ms) > allowed_ms && (progress.failures > 0 || now_ms.abs_diff(due_ms) > margin_ms)
            });
            if is_late || (text == LATE && last_ms.is_none() && progress.failures > 0) {
                let age = last_ms.map(|last_ms| format!(" (last success {})", age_text(last_ms, now_ms))).unwrap_or_default();
                found.entry(text).or_default().push((unit.name() + &age, progress.error.as_str()));
            } else if self.is_active() && matches!(&unit.work, Work::Skipped(reason) if reason == UNCHOSEN) {
                found.entry(NO_CHOICE).or_default().push((unit.name(), ""));
            }
        }
        found.extend(self.is_rehearsal.then(|| (REHEARSAL, vec![("the repository has newer backups of it".to_owned(), "")])));
        found.extend((!self.repository.damage.is_empty()).then(|| (DAMAGED, vec![(self.repository.damage.clone(), "")])));
        found.into_iter().map(|(text, units)| problem(text, &units)).collect()
    }
}

fn problem(text: Text, units: &[(String, &str)]) -> v1::Problem {
    let mut names: Vec<String> = units.iter().take(NAMED_UNITS).map(|(name, _)| name.clone()).collect();
    names.extend((units.len() > NAMED_UNITS).then(|| format!("and {} more", units.len() - NAMED_UNITS)));
    let error = units.iter().find(|(_, error)| !error.is_empty()).map(|(_, error)| format!(": {error}")).unwrap_or_default();
    let severity = if [LATE, DAMAGED].contains(&text) { ProblemSeverity::Error } else { ProblemSeverity::Warning };
    let (title, remedy) = (text.0.to_owned(), text.1.to_owned());
    v1::Problem { severity: severity.into(), title, detail: names.join(", ") + &error, remedy, ..Default::default() }
}
