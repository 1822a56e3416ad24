//! When the member list is requested again, and what is known meanwhile. Pure: the caller passes the time in.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a list is used.
const FRESH: Duration = Duration::from_secs(10);
/// The least time between two requests, so that misses cannot flood the managers.
const REQUEST_INTERVAL: Duration = Duration::from_millis(250);

/// The last list that a manager sent. A failure never replaces it, and is reported only to callers that were waiting before it.
#[derive(Debug)]
pub(super) struct MemberCache<T> {
    /// With the start of its request.
    list: Option<(Instant, Arc<T>)>,
    /// The start of the last request, and whether it succeeded.
    last_request: Option<(Instant, bool)>,
}

/// What a caller does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Lookup<T> {
    Found(Arc<T>),
    Failed,
    /// Ask a manager, but not before this time.
    Request(Instant),
}

impl<T> Default for MemberCache<T> {
    fn default() -> Self {
        Self { list: None, last_request: None }
    }
}

impl<T> MemberCache<T> {
    /// For a caller that began to wait at `since`. With `refresh` it accepts only a list that was requested after that.
    pub(super) fn lookup(&self, since: Instant, refresh: bool) -> Lookup<T> {
        let max_age = if refresh { Duration::ZERO } else { FRESH };
        match (&self.list, self.last_request) {
            (Some((requested, list)), _) if *requested + max_age >= since => Lookup::Found(Arc::clone(list)),
            (_, Some((requested, false))) if requested >= since => Lookup::Failed,
            (_, last) => Lookup::Request(last.map_or(since, |(requested, _)| requested + REQUEST_INTERVAL)),
        }
    }

    /// Notes the outcome of a request.
    pub(super) fn record(&mut self, requested: Instant, list: Option<Arc<T>>) {
        self.last_request = Some((requested, list.is_some()));
        if let Some(list) = list {
            self.list = Some((requested, list));
        }
    }

    /// Whether the last request failed, and began a short while ago.
    pub(super) fn has_just_failed(&self, now: Instant) -> bool {
        self.last_request.is_some_and(|(requested, succeeded)| !succeeded && requested + FRESH >= now)
    }

    /// The last list, however old.
    pub(super) fn last(&self) -> Option<Arc<T>> {
        self.list.as_ref().map(|(_, list)| Arc::clone(list))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times() -> impl Fn(u64) -> Instant {
        let start = Instant::now();
        move |ms| start + Duration::from_millis(ms)
    }

    #[test]
    fn a_failure_is_shared_only_with_callers_that_waited_before_its_request() {
        let (at, mut cache) = (times(), MemberCache::default());
        cache.record(at(0), Some(Arc::new("old")));
        cache.record(at(20_000), None);
        assert_eq!(cache.lookup(at(19_999), false), Lookup::Failed);
        assert_eq!(cache.lookup(at(20_001), false), Lookup::Request(at(20_250)));
        assert_eq!(cache.last(), Some(Arc::new("old")));
        assert!(cache.has_just_failed(at(22_000)) && !cache.has_just_failed(at(31_000)));
    }

    #[test]
    fn a_refresh_waits_for_a_new_request_however_young_the_list_is() {
        let (at, mut cache) = (times(), MemberCache::default());
        assert_eq!(cache.lookup(at(0), false), Lookup::Request(at(0)));
        cache.record(at(0), Some(Arc::new("old")));
        assert_eq!(cache.lookup(at(1), false), Lookup::Found(Arc::new("old")));
        assert_eq!(cache.lookup(at(1), true), Lookup::Request(at(250)));
        cache.record(at(250), Some(Arc::new("new")));
        assert_eq!(cache.lookup(at(2), true), Lookup::Found(Arc::new("new")));
        assert_eq!(cache.lookup(at(10_251), false), Lookup::Request(at(500)));
    }
}
