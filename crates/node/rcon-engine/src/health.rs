//! Whether a container's program does its work, by Docker's rules. Pure: what probes said goes in, a verdict comes out.

use std::time::Duration;

use rcon_image::ImageHealth;
use serde::{Deserialize, Serialize};

use crate::{error::EngineError, limits::HEALTH_PROBES};

// Docker's defaults.
const INTERVAL_S: u64 = 30;
const TIMEOUT_S: u64 = 30;
const START_INTERVAL_S: u64 = 5;
const RETRIES: u32 = 3;

/// What was asked for; what is absent is the image's, else Docker's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HealthRequest {
    /// No check, whatever the image says.
    pub disabled: bool,
    /// The program that probes, with its arguments; empty: the image's.
    pub command: Vec<String>,
    /// Between the end of a probe and the next one, ms.
    pub interval_ms: Option<u64>,
    /// The longest that a probe may take, ms.
    pub timeout_ms: Option<u64>,
    /// Failures in a row that make the container unhealthy.
    pub retries: Option<u32>,
    /// How long after its start failures do not count, ms.
    pub start_period_ms: Option<u64>,
    /// Between probes meanwhile, ms.
    pub start_interval_ms: Option<u64>,
}

impl From<&ImageHealth> for HealthRequest {
    fn from(image: &ImageHealth) -> Self {
        let set = |ms: u64| Some(ms).filter(|ms| *ms > 0);
        Self {
            disabled: false,
            command: image.command.clone(),
            interval_ms: set(image.interval_ms),
            timeout_ms: set(image.timeout_ms),
            retries: Some(image.retries).filter(|retries| *retries > 0),
            start_period_ms: set(image.start_period_ms),
            start_interval_ms: set(image.start_interval_ms),
        }
    }
}

/// How a container is probed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// The program, with its arguments; status 0 is healthy.
    pub command: Vec<String>,
    /// Between the end of a probe and the next one.
    pub interval: Duration,
    /// The longest that a probe may take.
    pub timeout: Duration,
    /// Failures in a row that make the container unhealthy.
    pub retries: u32,
    /// How long after its start failures do not count.
    pub start_period: Duration,
    /// Between probes meanwhile.
    pub start_interval: Duration,
}

impl HealthCheck {
    /// The check of a container; none where neither it nor its image has one.
    pub(crate) fn new(asked: &HealthRequest, of_image: Option<&HealthRequest>) -> Result<Option<Self>, EngineError> {
        let image = of_image.filter(|image| !image.disabled).cloned().unwrap_or_default();
        let command = if asked.command.is_empty() { image.command } else { asked.command.clone() };
        if asked.disabled || command.is_empty() {
            return Ok(None);
        }
        let time = |asked: Option<u64>, image: Option<u64>, usual_s: u64| {
            Duration::from_millis(asked.or(image).filter(|ms| *ms > 0).unwrap_or(usual_s * 1000))
        };
        rcon_oci::rules::check_words("health check", &command)?;
        Ok(Some(Self {
            command,
            interval: time(asked.interval_ms, image.interval_ms, INTERVAL_S),
            timeout: time(asked.timeout_ms, image.timeout_ms, TIMEOUT_S),
            retries: asked.retries.or(image.retries).filter(|retries| *retries > 0).unwrap_or(RETRIES),
            start_period: Duration::from_millis(asked.start_period_ms.or(image.start_period_ms).unwrap_or(0)),
            start_interval: time(asked.start_interval_ms, image.start_interval_ms, START_INTERVAL_S),
        }))
    }

    /// The same check for an image, which leaves the defaults unsaid.
    pub(crate) fn to_image(&self) -> ImageHealth {
        let ms = |time: Duration, usual_s: u64| {
            if time == Duration::from_secs(usual_s) { 0 } else { u64::try_from(time.as_millis()).unwrap_or(u64::MAX) }
        };
        ImageHealth {
            command: self.command.clone(),
            interval_ms: ms(self.interval, INTERVAL_S),
            timeout_ms: ms(self.timeout, TIMEOUT_S),
            start_period_ms: ms(self.start_period, 0),
            start_interval_ms: ms(self.start_interval, START_INTERVAL_S),
            retries: if self.retries == RETRIES { 0 } else { self.retries },
        }
    }
}

/// The verdict.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HealthStatus {
    /// No probe has succeeded yet, and not enough have failed.
    #[default]
    Starting,
    /// The last probes did not all fail.
    Healthy,
    /// Too many failed in a row.
    Unhealthy,
}

/// How a probe went.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// When it began, in ms since 1970.
    pub started_ms: u64,
    /// When it ended.
    pub finished_ms: u64,
    /// Its exit status; -1 where it took too long.
    pub exit_code: i32,
    /// The beginning of what it wrote, or why it could not run.
    pub output: String,
}

/// What is known of a container's health in this run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// The verdict.
    pub status: HealthStatus,
    /// Failures in a row.
    pub failures: u32,
    /// The last probes, oldest first.
    pub probes: Vec<Probe>,
}

impl Health {
    /// The same after one more probe of a container that was started at `started_ms`.
    pub(crate) fn after(&self, check: &HealthCheck, started_ms: u64, probe: Probe) -> Self {
        let mut next = self.clone();
        if probe.exit_code == 0 {
            (next.status, next.failures) = (HealthStatus::Healthy, 0);
        } else if !self.is_young(check, started_ms, probe.started_ms) {
            next.failures = next.failures.saturating_add(1);
            if next.failures >= check.retries {
                next.status = HealthStatus::Unhealthy;
            }
        }
        next.probes.push(probe);
        let surplus = next.probes.len().saturating_sub(HEALTH_PROBES);
        next.probes.drain(..surplus);
        next
    }

    /// How long to wait for the next probe.
    pub(crate) fn pause(&self, check: &HealthCheck, started_ms: u64, now_ms: u64) -> Duration {
        if self.is_young(check, started_ms, now_ms) { check.start_interval.min(check.interval) } else { check.interval }
    }

    /// Whether failures do not count yet: one success ends that, too.
    fn is_young(&self, check: &HealthCheck, started_ms: u64, now_ms: u64) -> bool {
        self.status == HealthStatus::Starting && Duration::from_millis(now_ms.saturating_sub(started_ms)) < check.start_period
    }
}

impl std::fmt::Display for HealthStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(asked: HealthRequest) -> HealthCheck {
        HealthCheck::new(&HealthRequest { command: vec!["probe".into()], ..asked }, None).unwrap().unwrap()
    }

    /// Statuses after probes that ended so, one a second from the start on.
    fn statuses(check: &HealthCheck, codes: &[i32]) -> String {
        let mut health = Health::default();
        let letter = |(second, code): (usize, &i32)| {
            let at = second as u64 * 1000;
            health = health.after(check, 0, Probe { started_ms: at, finished_ms: at + 1, exit_code: *code, output: String::new() });
            health.status.to_string().chars().next().unwrap()
        };
        codes.iter().enumerate().map(letter).collect()
    }

    #[test]
    fn failures_in_a_row_make_unhealthy_and_one_success_healthy() {
        let usual = check(HealthRequest::default());
        assert_eq!(statuses(&usual, &[1, 1, 0, 1, 1, 1, 1, 0]), "sshhhuuh");
        assert_eq!(statuses(&usual, &[-1, 127, 1]), "ssu");
    }

    #[test]
    fn while_it_starts_failures_do_not_count_until_it_has_succeeded_once() {
        let slow = check(HealthRequest { start_period_ms: Some(4500), retries: Some(1), ..HealthRequest::default() });
        assert_eq!(statuses(&slow, &[1, 1, 1, 1, 1, 1]), "sssssu");
        assert_eq!(statuses(&slow, &[1, 0, 1]), "shu");
        let young = Health::default();
        assert_eq!((young.pause(&slow, 0, 4000).as_secs(), young.pause(&slow, 0, 5000).as_secs()), (5, 30));
    }

    #[test]
    fn flags_go_over_the_image_and_the_image_over_the_defaults() {
        let image = HealthRequest { command: vec!["image".into()], retries: Some(7), timeout_ms: Some(1), ..HealthRequest::default() };
        let asked = HealthRequest { timeout_ms: Some(2), ..HealthRequest::default() };
        let found = HealthCheck::new(&asked, Some(&image)).unwrap().unwrap();
        assert_eq!((found.command.as_slice(), found.retries, found.timeout.as_millis()), (&["image".to_owned()][..], 7, 2));
        assert_eq!((found.interval.as_secs(), found.start_interval.as_secs(), found.start_period.as_secs()), (30, 5, 0));
        assert_eq!(HealthCheck::new(&HealthRequest { disabled: true, ..asked }, Some(&image)).unwrap(), None);
        assert_eq!(HealthCheck::new(&HealthRequest::default(), None).unwrap(), None);
    }

    #[test]
    fn only_the_last_probes_are_kept() {
        let usual = check(HealthRequest::default());
        let mut health = Health::default();
        for number in 0..10 {
            health = health.after(&usual, 0, Probe { started_ms: number, finished_ms: number, exit_code: 0, output: String::new() });
        }
        assert_eq!(health.probes.iter().map(|probe| probe.started_ms).collect::<Vec<_>>(), [5, 6, 7, 8, 9]);
    }
}
