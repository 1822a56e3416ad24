//! Decides when a message is due, by comparing the current problems with those that the receiver was sent.
//!
//! There is no queue: a message that could not be delivered is decided again. Only the timers are lost with a leader.

#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use rcon_health::problems::{Problem, Severity};
use rcon_proto::v1::ReportedProblem;
use sha2::{Digest, Sha256};

use crate::{
    format::{Notification, one_line},
    limits,
};

/// The timers of problems. Times are counted from any fixed instant.
#[derive(Debug, Default)]
pub struct Tracker {
    /// When each unreported problem was first and last seen.
    pending: HashMap<u64, (Duration, Duration)>,
    /// Since when each reported problem has been gone.
    gone: HashMap<u64, Duration>,
}

impl Tracker {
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
            problems.iter().map(|problem| (id(problem), problem)).filter(|(id, _)| present.insert(*id)).collect();
        let known: HashMap<u64, bool> = reported.iter().map(|entry| (entry.id, entry.is_error)).collect();
        let is_news =
            |(id, problem): &(u64, &Problem)| known.get(id).is_none_or(|was_error| !*was_error && problem.severity == Severity::Error);
        let (effects, mut news): (Vec<_>, Vec<_>) = current.into_iter().filter(is_news).partition(|(_, problem)| problem.follows_node_loss);

        let age = |since: Duration| now.saturating_sub(since);
        for (id, _) in &news {
            self.pending.entry(*id).or_insert((now, now)).1 = now;
        }
        // A short gap does not restart the timer, or a problem that flaps would never be reported.
        self.pending.retain(|_, (_, last_seen)| age(*last_seen) < delay / 2);
        self.gone = known.keys().filter(|id| !present.contains(*id)).map(|id| (*id, self.gone.get(id).copied().unwrap_or(now))).collect();

        // One problem that is due takes the younger ones along, as they tend to have one cause.
        if !news.iter().any(|(id, _)| self.pending.get(id).is_some_and(|(first_seen, _)| age(*first_seen) >= delay)) {
            news.clear();
        }
        if news.is_empty() && !self.gone.values().any(|since| age(*since) >= delay) {
            return None;
        }
        let is_over = |entry: &ReportedProblem| self.gone.get(&entry.id).is_some_and(|since| age(*since) >= delay / 2);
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
