//! Posts alerts and calls the heartbeat URL. Each has a task of its own, so a slow receiver delays nothing else.

use std::{sync::Arc, time::Duration};

use rcon_alerts::{Tracker, limits, settings};
use rcon_proto::v1;
use tokio::time::{Instant, sleep};

use crate::{
    alerts::{post, record, sender, stored},
    problems,
    shared::Shared,
};

/// Runs for as long as this manager leads.
pub(super) async fn run(shared: Arc<Shared>) {
    for_each_url(&shared, |settings| &settings.alert_url, |url| Box::pin(alert(&shared, url))).await;
}

/// Runs for as long as this manager leads.
pub(super) async fn run_heartbeat(shared: Arc<Shared>) {
    for_each_url(&shared, |settings| &settings.heartbeat_url, |url| Box::pin(heartbeat(&shared, url))).await;
}

/// Runs `work` while a URL is set, and starts it again when the URL changes.
async fn for_each_url<F: Future<Output = ()>>(shared: &Shared, field: fn(&v1::Alerting) -> &String, work: impl Fn(String) -> F) {
    let current = || shared.replica.state().alerting().map(field).cloned().unwrap_or_default();
    loop {
        let url = current();
        let changed = async {
            while current() == url {
                sleep(limits::TICK).await;
            }
        };
        tokio::select! {
            () = work(url.clone()), if !url.is_empty() => {}
            () = changed => {}
        }
    }
}

async fn alert(shared: &Arc<Shared>, url: String) {
    // The wall clock is read once, so that setting it does not move this leader's timers.
    let (start, start_time) = (Instant::now(), Duration::from_millis(rcon_clock::now_ms()));
    let (mut retry_at, mut backoff) = (start, limits::RETRY);
    // Resumed after the first successful check, when the state has all writes of the previous leader.
    let mut tracker: Option<Tracker> = None;
    // What was delivered but is not stored yet. A leader whose disk is full must not repeat itself.
    let mut unstored: Option<Vec<v1::ReportedProblem>> = None;
    loop {
        let begin = Instant::now();
        let found = Box::pin(problems::find(shared)).await.inspect_err(|failure| tracing::debug!(%failure, "could not check for problems"));
        let (took, current) = (begin.elapsed(), stored(&shared.replica.state()));
        if current.alert_url != url {
            return;
        }
        tracing::debug!(?took, "checked for problems");
        unstored.take_if(|delivered| *delivered == current.reported);
        let (delay, reported) = (settings::delay(&current), unstored.as_ref().unwrap_or(&current.reported));
        let time = start_time + start.elapsed();
        let resume = || Tracker::resume(&current.timers, time);
        let due = found.ok().and_then(|found| tracker.get_or_insert_with(resume).observe(&found, reported, delay, time));
        let mut error = String::new();
        if let Some((notification, delivered)) = due.filter(|_| Instant::now() >= retry_at) {
            match post(shared, &current, &notification).await {
                Ok(()) => {
                    tracing::info!(title = notification.title(), "an alert was sent");
                    unstored = Some(delivered);
                    backoff.reset();
                }
                Err(failed) => {
                    tracing::warn!(title = notification.title(), reason = failed.reason, "could not send an alert; retrying");
                    (retry_at, error) = (Instant::now() + backoff.advance().max(failed.retry_after), failed.reason);
                }
            }
        }
        let has_outcome = unstored.is_some() || !error.is_empty();
        if let Some(timers) = tracker.as_ref().map(Tracker::timers).filter(|timers| has_outcome || *timers != current.timers) {
            record(shared, |now| {
                if now.alert_url != url {
                    return;
                }
                now.timers.clone_from(&timers);
                if has_outcome {
                    now.alert_error.clone_from(&error);
                    now.reported.clone_from(unstored.as_ref().unwrap_or(&current.reported));
                }
            })
            .await;
        }
        let usual = (delay / 6).clamp(limits::TICK, limits::CHECK_INTERVAL);
        sleep((took * limits::CHECK_PAUSE_FACTOR).clamp(usual, limits::MAX_CHECK_INTERVAL)).await;
    }
}

async fn heartbeat(shared: &Shared, url: String) {
    let mut backoff = limits::RETRY;
    loop {
        // A leader that is cut off may not know that yet.
        while shared.replica.read().await.is_err() {
            sleep(limits::TICK).await;
        }
        let begin = Instant::now();
        let (pause, error) = match async { sender().await?.heartbeat(&url).await }.await {
            Ok(()) => {
                backoff.reset();
                (limits::HEARTBEAT_INTERVAL, String::new())
            }
            Err(failed) => {
                tracing::warn!(reason = failed.reason, "could not call the heartbeat URL; retrying");
                (backoff.advance().max(failed.retry_after).min(limits::HEARTBEAT_INTERVAL), failed.reason)
            }
        };
        record(shared, |now| {
            if now.heartbeat_url == url {
                now.heartbeat_error.clone_from(&error);
            }
        })
        .await;
        sleep(pause.saturating_sub(begin.elapsed())).await;
    }
}
