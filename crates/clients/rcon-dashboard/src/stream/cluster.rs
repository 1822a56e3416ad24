//! The stream of every page: the cluster, its load, its problems and its events.

use std::sync::Arc;

use rcon_clock::now_ms;
use rcon_health::problems;

use super::{Browser, json};
use crate::hub::Hub;

/// Sends everything once, and then each part when it changes.
pub async fn feed(hub: Arc<Hub>, browser: Browser) -> Option<()> {
    let (mut cluster, mut usage, mut events) = (hub.cluster.subscribe(), hub.usage.subscribe(), hub.events.subscribe());
    let (mut sent_cluster, mut sent_usage, mut sent_problems, mut sent_events) = (None, None, None, 0);
    loop {
        let (state, load) = (cluster.borrow_and_update().clone(), usage.borrow_and_update().clone());
        let (is_new_state, is_new_load) = (is_new(&mut sent_cluster, &state), is_new(&mut sent_usage, &load));
        if is_new_state || is_new_load {
            // First, so that a page never shows a broken cluster as having no problems.
            let found = json(&problems::find(&state, &load, now_ms()));
            if sent_problems.replace(found.clone()).as_ref() != Some(&found) {
                browser.send("problems", found).await?;
            }
        }
        if is_new_state {
            browser.send("cluster", json(&*state)).await?;
        }
        if is_new_load {
            browser.send("usage", json(&*load)).await?;
        }
        let new_events = events.borrow_and_update().after(sent_events);
        if let Some(last) = new_events.last() {
            sent_events = last.number;
            browser.send("events", json(&new_events)).await?;
        }
        tokio::select! {
            changed = cluster.changed() => changed.ok()?,
            changed = usage.changed() => changed.ok()?,
            changed = events.changed() => changed.ok()?,
        }
    }
}

fn is_new<T>(sent: &mut Option<Arc<T>>, current: &Arc<T>) -> bool {
    !sent.replace(current.clone()).is_some_and(|before| Arc::ptr_eq(&before, current))
}
