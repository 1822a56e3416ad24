//! The cluster's clock, which gives each transaction its time. Pure: the caller passes this host's clocks in.
//!
//! It is the leader's wall clock, except that it does not go back behind the log. After the election of a leader whose clock is behind
//! its predecessor's, it continues from the log's latest time and runs a tenth slower until the wall clock has caught up.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rcon_proto::v1::{self, op::Op};
use rcon_state::State;
use rcon_types::ServiceId;

/// A time that is further ahead of the wall clock is taken for an error, and is not continued from.
const MAX_LEAD: Duration = Duration::from_secs(3_600);

/// This host's clocks at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    /// Since 1970-01-01 UTC.
    wall: Duration,
    monotonic: Instant,
}

impl Reading {
    pub(crate) fn now() -> Self {
        Self { wall: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(), monotonic: Instant::now() }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// The time to continue from, and when it was seen.
    latest: Option<(Duration, Instant)>,
}

impl Clock {
    /// Milliseconds since 1970-01-01 UTC.
    pub(crate) fn now_ms(&mut self, reading: Reading) -> u64 {
        u64::try_from(self.continued(reading).max(reading.wall).as_millis()).unwrap_or(u64::MAX)
    }

    /// Notes the time of an applied transaction.
    pub(crate) fn observe(&mut self, time_ms: u64, reading: Reading) {
        let time = Duration::from_millis(time_ms);
        if time > self.continued(reading) && time <= reading.wall + MAX_LEAD {
            self.latest = Some((time, reading.monotonic));
        }
    }

    fn continued(&mut self, reading: Reading) -> Duration {
        let continued = self.latest.map(|(time, seen)| time + reading.monotonic.saturating_duration_since(seen) * 9 / 10);
        continued.filter(|time| *time <= reading.wall + MAX_LEAD).unwrap_or_else(|| {
            self.latest = None;
            Duration::ZERO
        })
    }
}

/// Replaces the times that a transaction has from its proposer's clock. Those that it only repeats from `state` stay.
pub(crate) fn stamp(txn: &mut v1::Txn, state: &State, now_ms: u64) {
    let proposed_ms = std::mem::replace(&mut txn.time_ms, now_ms);
    let stamp_service = |id: &[u8], status: &mut Option<v1::ServiceStatus>| {
        let stored = ServiceId::from_slice(id).ok().and_then(|id| state.service(id)?.status.as_ref());
        if let Some(status) = status {
            stamp_status(status, stored, now_ms);
        }
    };
    for op in txn.ops.iter_mut().filter_map(|op| op.op.as_mut()) {
        match op {
            Op::CreateService(service) => stamp_service(&service.id, &mut service.status),
            Op::UpdateService(update) => stamp_service(&update.service_id, &mut update.status),
            Op::PutSecret(put) => put.updated_services.iter_mut().for_each(|set| stamp_service(&set.service_id, &mut set.status)),
            Op::PutToken(token) if token.expires_ms != 0 && state.tokens().all(|(_, stored)| stored.id != token.id) => {
                token.expires_ms = now_ms.saturating_add(token.expires_ms.saturating_sub(proposed_ms));
            }
            _ => {}
        }
    }
}

fn stamp_status(status: &mut v1::ServiceStatus, stored: Option<&v1::ServiceStatus>, now_ms: u64) {
    let renew = |time_ms: &mut u64, stored_ms: Option<u64>| {
        if *time_ms != 0 && Some(*time_ms) != stored_ms {
            *time_ms = now_ms;
        }
    };
    if let Some(update) = &mut status.update {
        renew(&mut update.started_ms, stored.and_then(|stored| stored.update.as_ref()).map(|stored| stored.started_ms));
    }
    if let Some(job) = &mut status.job {
        let stored = stored.and_then(|stored| stored.job.as_ref());
        renew(&mut job.started_ms, stored.map(|stored| stored.started_ms));
        renew(&mut job.schedule_from_ms, stored.map(|stored| stored.schedule_from_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Readings by the seconds since the test began and the seconds of the wall clock.
    fn readings() -> impl Fn(u64, u64) -> Reading {
        let start = Instant::now();
        move |elapsed, wall| Reading { wall: Duration::from_secs(wall), monotonic: start + Duration::from_secs(elapsed) }
    }

    #[test]
    fn a_leader_whose_clock_is_behind_continues_from_the_log_and_converges() {
        let (at, mut clock) = (readings(), Clock::default());
        clock.observe(999_000, at(0, 1_000));
        assert_eq!(clock.now_ms(at(0, 1_000)), 1_000_000);
        clock.observe(1_120_000, at(0, 1_000));
        clock.observe(1_001_000, at(5, 1_005));
        assert_eq!(clock.now_ms(at(10, 1_010)), 1_129_000);
        assert_eq!(clock.now_ms(at(1_300, 2_300)), 2_300_000);
    }

    #[test]
    fn a_time_more_than_an_hour_ahead_is_not_continued_from() {
        let (at, mut clock) = (readings(), Clock::default());
        clock.observe(9_000_000, at(0, 1_000));
        assert_eq!(clock.now_ms(at(0, 1_000)), 1_000_000);
        // This host's own clock was wrong, and is corrected.
        clock.observe(9_000_000, at(0, 9_000));
        assert_eq!(clock.now_ms(at(1, 1_001)), 1_001_000);
        assert_eq!(clock.now_ms(at(20_000, 21_000)), 21_000_000);
        assert!(clock.latest.is_none());
    }

    #[test]
    fn a_schedule_and_a_token_count_from_the_leaders_time() {
        let txn = |time_ms: u64| {
            let job = Some(v1::JobStatus { schedule_from_ms: time_ms, ..Default::default() });
            let service = v1::Service { status: Some(v1::ServiceStatus { job, ..Default::default() }), ..Default::default() };
            let token = |expires_ms| Op::PutToken(v1::JoinToken { expires_ms, ..Default::default() });
            let ops = [Op::CreateService(service), token(time_ms + 60_000), token(0)].map(|op| v1::Op { op: Some(op) });
            v1::Txn { time_ms, ops: ops.into(), ..Default::default() }
        };
        for proposed_ms in [880_000, 1_120_000] {
            let mut proposed = txn(proposed_ms);
            stamp(&mut proposed, &State::new(), 1_000_000);
            assert_eq!(proposed, txn(1_000_000));
        }
    }

    #[test]
    fn a_time_that_is_stored_already_stays() {
        let status = |started_ms, schedule_from_ms| v1::ServiceStatus {
            job: Some(v1::JobStatus { started_ms, schedule_from_ms, ..Default::default() }),
            ..Default::default()
        };
        let mut proposed = status(5, 900);
        stamp_status(&mut proposed, Some(&status(5, 5)), 70);
        assert_eq!(proposed, status(5, 70));
    }
}
