//! Whether a container that has ended is to run again without being asked to, and when. Pure: the engine keeps what it takes to decide in
//! the record, and the agent, who makes the networks, starts it.

use std::time::Duration;

use rcon_types::Backoff;
use serde::{Deserialize, Serialize};

use crate::{
    limits::{RESTART_DELAY, RESTART_DELAY_MOST, RESTART_PROVEN},
    record::{ContainerRecord, Exit},
};

/// When a container is started again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartPolicy {
    /// Never.
    #[default]
    No,
    /// When it has failed.
    OnFailure {
        /// How many times; 0: as often as it takes.
        most: u32,
    },
    /// Always; one that was stopped comes back with the daemon.
    Always,
    /// Always, but for one that was stopped.
    UnlessStopped,
}

/// A container's policy, and what has come of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restarts {
    /// What was asked for.
    pub policy: RestartPolicy,
    /// How often it was started by its policy since somebody started it.
    pub count: u32,
    /// It is to run again soon.
    pub pending: bool,
    /// Somebody restarts it: whatever else is to happen after this run, the next one follows, also when another daemon has to begin it.
    pub(crate) again: bool,
    /// Somebody has stopped it.
    pub(crate) stopped: bool,
    /// That was [`Engine::interrupt`](crate::Engine::interrupt).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
    /// Runs in a row that were over before they had proven themselves.
    pub(crate) short_runs: u32,
}

/// Why one asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// It has just ended.
    Ended,
    /// The daemon has come up and found it not running.
    DaemonStarted,
}

impl Restarts {
    /// Somebody starts it: what was is forgotten.
    pub(crate) fn started_by_user(self) -> Self {
        Self { policy: self.policy, ..Self::default() }
    }

    /// Its policy starts it.
    pub(crate) fn started_by_policy(self) -> Self {
        if self.again {
            // A daemon before us was to start it for somebody.
            return self.started_by_user();
        }
        Self { count: self.count.saturating_add(1), pending: false, stopped: false, interrupted: false, ..self }
    }

    /// Somebody stops it, or gives up on its next run.
    pub(crate) fn stopped_by_user(self) -> Self {
        Self { stopped: true, pending: false, again: false, ..self }
    }

    /// Somebody stops it to start it again.
    pub(crate) fn restarted_by_user(self) -> Self {
        Self { pending: false, again: true, ..self }
    }

    /// Whether the last run was ended on request, by `stop` or `kill`.
    #[must_use]
    pub fn was_stopped(&self) -> bool {
        self.stopped
    }

    /// How long to wait before the next run.
    #[must_use]
    pub fn delay(&self) -> Duration {
        Backoff::new(RESTART_DELAY, RESTART_DELAY_MOST).delay(self.short_runs.saturating_sub(1))
    }

    /// The same after a run that ended so.
    pub(crate) fn after(self, started_ms: Option<u64>, exit: &Exit) -> Self {
        let proven = started_ms.is_some_and(|started| exit.finished_ms.saturating_sub(started) >= RESTART_PROVEN.as_millis() as u64);
        Self { short_runs: if proven { 0 } else { self.short_runs.saturating_add(1) }, ..self }
    }
}

/// Whether a container that does not run is to run again.
pub(crate) fn is_due(record: &ContainerRecord, occasion: Occasion) -> bool {
    let Restarts { policy, count, stopped, again, .. } = record.restarts;
    let Some(exit) = &record.exit else { return false };
    if again {
        return true;
    }
    // What has never come to run is for whoever tried to start it to mend.
    if record.started_ms.is_none() && count == 0 {
        return false;
    }
    match policy {
        RestartPolicy::No => false,
        RestartPolicy::OnFailure { most } => !stopped && exit.code != 0 && (most == 0 || count < most),
        RestartPolicy::Always => !stopped || occasion == Occasion::DaemonStarted,
        RestartPolicy::UnlessStopped => !stopped,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    fn ended(policy: RestartPolicy, code: i32, ran_ms: u64) -> ContainerRecord {
        let mut created = record(1, "c");
        created.restarts.policy = policy;
        let running = created.starting(false).unwrap().running(7, 1000).unwrap();
        running.exited(Exit { code, error: String::new(), oom_killed: false, finished_ms: 1000 + ran_ms }).unwrap()
    }

    #[test]
    fn policies_decide_as_dockers() {
        use RestartPolicy::{Always, No, OnFailure, UnlessStopped};
        // Policy, exit code, stopped by somebody; then: at once, and with the daemon.
        for (policy, code, stopped, at_once, with_daemon) in [
            (No, 1, false, false, false),
            (OnFailure { most: 0 }, 0, false, false, false),
            (OnFailure { most: 0 }, 1, false, true, true),
            (OnFailure { most: 0 }, 137, true, false, false),
            (Always, 0, false, true, true),
            (Always, 0, true, false, true),
            (UnlessStopped, 0, false, true, true),
            (UnlessStopped, 0, true, false, false),
        ] {
            let mut record = ended(policy, code, 50);
            record.restarts.stopped = stopped;
            assert_eq!(is_due(&record, Occasion::Ended), at_once, "{policy:?} {code} {stopped}");
            assert_eq!(is_due(&record, Occasion::DaemonStarted), with_daemon, "{policy:?} {code} {stopped}");
        }
    }

    #[test]
    fn a_number_of_tries_is_kept_to_and_begins_anew_with_a_start_by_hand() {
        let mut record = ended(RestartPolicy::OnFailure { most: 2 }, 1, 50);
        for _ in 0..2 {
            assert!(record.restarts.pending);
            let running = record.starting(true).unwrap().running(7, 1000).unwrap();
            record = running.exited(record.exit.clone().unwrap()).unwrap();
        }
        assert!(!record.restarts.pending && record.restarts.count == 2);
        let by_hand = record.starting(false).unwrap().running(7, 1000).unwrap();
        assert!(by_hand.exited(record.exit.clone().unwrap()).unwrap().restarts.pending);
    }

    #[test]
    fn what_comes_back_with_the_daemon_is_no_longer_stopped_by_hand() {
        for (policy, comes_back) in [(RestartPolicy::Always, true), (RestartPolicy::UnlessStopped, false)] {
            let mut stopped = ended(policy, 137, 50);
            stopped.restarts = stopped.restarts.stopped_by_user();
            let after_reboot = stopped.judged(Occasion::DaemonStarted);
            assert_eq!(after_reboot.restarts.pending, comes_back, "{policy:?}");
            if comes_back {
                let running = after_reboot.starting(true).unwrap().running(7, 1000).unwrap();
                let crashed = running.exited(after_reboot.exit.clone().unwrap()).unwrap();
                assert!(crashed.restarts.pending, "its policy has its say again");
            }
        }
    }

    #[test]
    fn another_policy_has_its_say_from_then_on() {
        let resting = ended(RestartPolicy::Always, 0, 50);
        assert!(resting.restarts.pending);
        assert!(resting.clone().with_policy(RestartPolicy::UnlessStopped).restarts.pending);
        assert!(!resting.clone().with_policy(RestartPolicy::OnFailure { most: 0 }).restarts.pending);
        let given_up = resting.with_policy(RestartPolicy::No);
        assert!(!given_up.restarts.pending && !given_up.clone().with_policy(RestartPolicy::Always).restarts.pending);
        assert!(given_up.with_policy(RestartPolicy::Always).judged(Occasion::DaemonStarted).restarts.pending);
    }

    #[test]
    fn the_delay_doubles_up_to_a_minute_and_a_run_that_lasted_resets_it() {
        let mut record = ended(RestartPolicy::Always, 0, 50);
        let mut delays = Vec::new();
        for _ in 0..12 {
            delays.push(record.restarts.delay().as_millis());
            let running = record.starting(true).unwrap().running(7, 1000).unwrap();
            record = running.exited(record.exit.clone().unwrap()).unwrap();
        }
        assert_eq!(delays, [100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 51_200, 60_000, 60_000]);
        let running = record.starting(true).unwrap().running(7, 1000).unwrap();
        let record = running.exited(Exit { finished_ms: 11_000, ..record.exit.clone().unwrap() }).unwrap();
        assert_eq!(record.restarts.delay().as_millis(), 100);
    }

    #[test]
    fn what_never_came_to_run_is_not_tried_again_unless_it_ran_before() {
        let mut created = record(1, "c");
        created.restarts.policy = RestartPolicy::Always;
        let failed = Exit { code: 127, error: "no such program".into(), oom_killed: false, finished_ms: 5 };
        let by_hand = created.starting(false).unwrap().exited(failed.clone()).unwrap();
        assert!(!by_hand.restarts.pending && !is_due(&by_hand, Occasion::DaemonStarted));
        let again = ended(RestartPolicy::Always, 0, 50).starting(true).unwrap().exited(failed).unwrap();
        assert!(again.restarts.pending);
    }
}
