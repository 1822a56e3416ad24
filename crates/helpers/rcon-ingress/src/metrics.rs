//! The counters of a route.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use hyper::StatusCode;

use crate::control::{DURATION_BOUNDS, RouteStatus};

/// Kept for as long as a service has the route.
#[derive(Debug, Default)]
pub(crate) struct RouteMetrics {
    responses: [AtomicU64; 5],
    /// Not cumulative.
    durations: [AtomicU64; DURATION_BOUNDS.len()],
    duration_micros: AtomicU64,
    backend_errors: AtomicU64,
}

impl RouteMetrics {
    pub(crate) fn count_response(&self, status: StatusCode, duration: Duration) {
        self.responses[usize::from(status.as_u16() / 100).clamp(1, 5) - 1].fetch_add(1, Relaxed);
        if let Some(bucket) = DURATION_BOUNDS.iter().position(|bound| duration.as_secs_f64() <= *bound) {
            self.durations[bucket].fetch_add(1, Relaxed);
        }
        self.duration_micros.fetch_add(duration.as_micros() as u64, Relaxed);
    }

    pub(crate) fn count_backend_error(&self) {
        self.backend_errors.fetch_add(1, Relaxed);
    }

    /// The counters, without the route's names.
    pub(crate) fn status(&self) -> RouteStatus {
        let mut sum = 0;
        let durations = self.durations.each_ref().map(|count| {
            sum += count.load(Relaxed);
            sum
        });
        RouteStatus {
            durations,
            responses: self.responses.each_ref().map(|count| count.load(Relaxed)),
            duration_seconds: Duration::from_micros(self.duration_micros.load(Relaxed)).as_secs_f64(),
            backend_errors: self.backend_errors.load(Relaxed),
            ..RouteStatus::default()
        }
    }
}
