//! The stream of the service view: the history of its usage, its logs and its network policy.

use std::sync::Arc;

use serde::Deserialize;

use super::{Browser, json, logs, policy};
use crate::hub::Hub;

/// A service by its id, and optionally the one task whose log is wanted.
#[derive(Deserialize)]
pub struct Selection {
    service: String,
    task: Option<String>,
}

pub async fn feed(hub: Arc<Hub>, browser: Browser, selection: Selection) -> Option<()> {
    let Selection { service, task } = selection;
    tokio::select! {
        ended = history(&hub, &browser, &service) => ended,
        ended = Box::pin(policy::feed(&hub, &browser, &service)) => ended,
        ended = logs::feed(&hub, &browser, &service, task.as_deref()) => ended,
    }
}

async fn history(hub: &Hub, browser: &Browser, service: &str) -> Option<()> {
    let mut history = hub.history.subscribe();
    loop {
        let points = json(&history.borrow_and_update().of(service));
        browser.send("history", points).await?;
        history.changed().await.ok()?;
    }
}
