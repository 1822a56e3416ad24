//! Decides when a message is due, by comparing the current problems with those that the receiver was sent.
//!
//! There is no queue: a message that could not be delivered is decided again. The timers are stored too, or leaders that each last
//! less than the delay would never send anything.

#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use rcon_health::problems::{Problem, Severity};
use rcon_proto::v1::{ProblemTimer, ReportedProblem};
use sha2::{Digest, Sha256};

use crate::{
    format::{Notification, one_line},
    limits,
};

/// The timers of problems. Times are counted from the Unix epoch.
#[derive(Debug, Default)]
pub struct Tracker {
    /// The unreported problems.
    pending: HashMap<u64, Pending>,
    /// Since when each reported problem has been gone.
    gone: HashMap<u64, Duration>,
    /// A new leader lacks the nodes' reports at first, so its first check resolves nothing.
    has_checked: bool,
}

#[derive(Debug)]
struct Pending {
    first_seen: Duration,
    gone_since: Option<Duration>,
}

impl Tracker {
    /// Continues the timers of an earlier leader, whose clock may have been ahead.
    #[must_use]
    pub fn resume(timers: &[ProblemTimer], now: Duration) -> Self {
        let time = |ms: Option<u64>| ms.map(|ms| Duration::from_millis(ms).min(now));
        let mut tracker = Self::default();
        for timer in timers {
            let gone_since = time(timer.gone_since_ms);
            if let Some(first_seen) = time(timer.first_seen_ms) {
                tracker.pending.insert(timer.id, Pending { first_seen, gone_since });
            } else if let Some(since) = gone_since {
                tracker.gone.insert(timer.id, since);
            }
        }
        tracker
    }

    /// What [`Tracker::resume`] needs. It changes only when a problem comes or goes. The oldest timers suffice, as they are due first.
    #[must_use]
    pub fn timers(&self) -> Vec<ProblemTimer> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let timer = |id: u64, first_seen: Option<Duration>, gone_since: Option<Duration>| ProblemTimer {
            id,
            first_seen_ms: first_seen.map(ms),
            gone_since_ms: gone_since.map(ms),
        };
        let oldest = |mut timers: Vec<ProblemTimer>| {
            timers.sort_unstable_by_key(|timer| (timer.gone_since_ms, timer.first_seen_ms, timer.id));
            timers.into_iter().take(limits::STORED_TIMERS)
        };
        let pending = self.pending.iter().map(|(id, pending)| timer(*id, Some(pending.first_seen), pending.gone_since));
        let gone = self.gone.iter().map(|(id, since)| timer(*id, None, Some(*since)));
        oldest(pending.collect()).chain(oldest(gone.collect())).collect()
    }

    /// Takes the result of a check. Returns the message that is due, if any, and what replaces `reported` once that is delivered.
    pub fn observe(
        &mut self,
        problems: &[Problem],
        reported: &[ReportedProblem],
        delay: Duration,
        now: Duration,
    ) -> Option<(Notification, Vec<ReportedProblem>)> {
        let mut present = HashSet::new();
        let current: Vec<(u64, &Problem)> =
            problems.iter().flat_map(Problem::alerts).map(|problem| (id(problem), problem)).filter(|(id, _)| present.insert(*id)).collect();
        let known: HashMap<u64, bool> = reported.iter().map(|entry| (entry.id, entry.is_error)).collect();
        let is_news =
            |(id, problem): &(u64, &Problem)| known.get(id).is_none_or(|was_error| !*was_error && problem.severity == Severity::Error);
        let (effects, mut news): (Vec<_>, Vec<_>) = current.into_iter().filter(is_news).partition(|(_, problem)| problem.follows_node_loss);

        let age = |since: Duration| now.saturating_sub(since);
        // A short gap does not restart the timer, or a problem that flaps would never be reported.
        self.pending.retain(|_, pending| age(*pending.gone_since.get_or_insert(now)) < delay / 2);
        for (id, _) in &news {
            self.pending.entry(*id).or_insert(Pending { first_seen: now, gone_since: None }).gone_since = None;
        }
        self.gone = known.keys().filter(|id| !present.contains(*id)).map(|id| (*id, self.gone.get(id).copied().unwrap_or(now))).collect();

        // One problem that is due takes the younger ones along, as they tend to have one cause.
        if !news.iter().any(|(id, _)| self.pending.get(id).is_some_and(|pending| age(pending.first_seen) >= delay)) {
            news.clear();
        }
        let may_resolve = std::mem::replace(&mut self.has_checked, true);
        if news.is_empty() && !self.gone.values().any(|since| may_resolve && age(*since) >= delay) {
            return None;
        }
        let is_over = |entry: &ReportedProblem| self.gone.get(&entry.id).is_some_and(|since| may_resolve && age(*since) >= delay / 2);
        let (resolved, mut open): (Vec<_>, Vec<_>) = reported.iter().cloned().partition(is_over);
        let firing: HashSet<u64> = news.iter().map(|(id, _)| *id).collect();
        open.retain(|entry| !firing.contains(&entry.id));
        open.extend(news.iter().map(|(id, problem)| ReportedProblem {
            id: *id,
            is_error: problem.severity == Severity::Error,
            title: one_line(&problem.title, limits::TITLE_BYTES),
        }));
        open.iter_mut().skip(limits::LISTED).for_each(|entry| entry.title.clear());
        let has_lost_node = news.iter().any(|(_, problem)| problem.is_node_loss());
        let notification = Notification {
            firing: news.into_iter().map(|(id, problem)| (id, problem.clone())).collect(),
            effects: effects.into_iter().filter(|_| has_lost_node).map(|(id, problem)| (id, problem.clone())).collect(),
            resolved,
            open: open.len(),
        };
        Some((notification, open))
    }
}

/// It is stored, so it has to be the same in every release.
fn id(problem: &Problem) -> u64 {
    Sha256::digest(problem.subject.as_bytes()).iter().take(8).fold(0, |id, byte| (id << 8) | u64::from(*byte))
}
