//! The statuses of one backend's recent responses for one route. Pure: the caller supplies the time.

use std::time::Instant;

use hyper::StatusCode;

use crate::limits;

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Responses {
    /// One bit for each, the newest lowest; set for a server error.
    errors: u32,
    count: u32,
    /// How many checks have ended, and when the last one did.
    checks: u32,
    checked: Option<Instant>,
    is_being_checked: bool,
}

impl Responses {
    /// Whether the response is a server error. `None` for 501, which only says that the method is unknown.
    pub(super) fn record(&mut self, status: StatusCode) -> Option<bool> {
        let is_error = (status != StatusCode::NOT_IMPLEMENTED).then(|| status.is_server_error())?;
        self.errors = ((self.errors << 1) | u32::from(is_error)) & ((1 << limits::RECENT_RESPONSES) - 1);
        self.count = (self.count + 1).min(limits::RECENT_RESPONSES);
        Some(is_error)
    }

    /// Whether the backends of a route together answer mostly with server errors.
    pub(crate) fn are_failing(all: impl IntoIterator<Item = Self>) -> bool {
        let (errors, count) = all.into_iter().fold((0, 0), |(errors, count), one| (errors + one.errors.count_ones(), count + one.count));
        count >= limits::FAILING_RESPONSES && 2 * errors > count
    }

    pub(super) fn are_good(self) -> bool {
        self.count > 0 && 2 * self.errors.count_ones() <= self.count
    }

    /// Whether its first check may still show that it fails.
    pub(crate) fn is_awaited(self) -> bool {
        self.checks == 0 && !self.are_good() && !Self::are_failing([self])
    }

    /// Begins a check, if one is due.
    pub(super) fn begin_check(&mut self, now: Instant) -> bool {
        let is_needed = if self.count == 0 { self.checks < limits::UNANSWERED_CHECKS } else { !self.are_good() };
        let is_due = is_needed && !self.is_being_checked && self.checked.is_none_or(|time| now - time >= limits::CHECK_PAUSE);
        self.is_being_checked |= is_due;
        is_due
    }

    pub(super) fn end_check(&mut self, now: Instant) {
        (self.checks, self.checked, self.is_being_checked) = (self.checks.saturating_add(1), Some(now), false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(statuses: &[u16]) -> Responses {
        let mut responses = Responses::default();
        for status in statuses {
            responses.record(StatusCode::from_u16(*status).unwrap());
        }
        responses
    }

    #[test]
    fn a_route_fails_if_most_of_at_least_three_recent_responses_are_server_errors() {
        for (statuses, expected) in [
            (vec![500, 503], false),
            (vec![500, 404, 503], true),
            (vec![500, 200, 503, 302], false),
            (vec![501, 501, 501], false),
            ([vec![200; 99], vec![500; 9]].concat(), true),
            ([vec![500; 99], vec![200; 8]].concat(), false),
        ] {
            assert_eq!(Responses::are_failing([after(&statuses)]), expected, "{statuses:?}");
        }
        assert!(Responses::are_failing([after(&[500, 500]), after(&[200])]));
        assert!(!Responses::are_failing([after(&[500; 3]), after(&[200; 3])]));
    }

    #[test]
    fn checks_go_on_while_a_backend_fails_but_not_while_it_works_or_gives_no_answer() {
        for (statuses, expected) in [(vec![], limits::UNANSWERED_CHECKS as usize), (vec![200], 0), (vec![500], 10)] {
            let (mut responses, start) = (after(&statuses), Instant::now());
            let checks = (0..10_u32).map(|round| start + limits::CHECK_PAUSE * round).filter(|now| {
                let is_due = responses.begin_check(*now);
                assert!(!responses.begin_check(*now));
                if is_due {
                    responses.end_check(*now);
                }
                assert!(!responses.begin_check(*now) && !responses.is_awaited());
                is_due
            });
            assert_eq!(checks.count(), expected, "{statuses:?}");
        }
    }
}
