//! The stream of every page: the cluster, its load, its problems and its events.

use std::sync::Arc;

use rcon_proto::v1;
use serde_json::{Value, json};

use super::Browser;
use crate::hub::Hub;

/// Sends everything once, and then each part when it changes.
pub async fn feed(hub: Arc<Hub>, browser: Browser) -> Option<()> {
    let (mut cluster, mut usage, mut events) = (hub.cluster.subscribe(), hub.usage.subscribe(), hub.events.subscribe());
    let mut problems = hub.problems.subscribe();
    let (mut sent_cluster, mut sent_usage, mut sent_problems, mut sent_events) = (None, None, None, 0);
    loop {
        let (state, load) = (cluster.borrow_and_update().clone(), usage.borrow_and_update().clone());
        let found = problems.borrow_and_update().clone();
        if sent_problems.replace(found.clone()).as_ref() != Some(&found) {
            browser.send("problems", super::json(&found.map(|found| Value::from_iter(found.iter().map(problem))))).await?;
        }
        if is_new(&mut sent_cluster, &state) {
            browser.send("cluster", super::json(&*state)).await?;
        }
        if is_new(&mut sent_usage, &load) {
            browser.send("usage", super::json(&*load)).await?;
        }
        let new_events = events.borrow_and_update().after(sent_events);
        if let Some(last) = new_events.last() {
            sent_events = last.number;
            browser.send("events", super::json(&new_events)).await?;
        }
        tokio::select! {
            changed = cluster.changed() => changed.ok()?,
            changed = usage.changed() => changed.ok()?,
            changed = problems.changed() => changed.ok()?,
            changed = events.changed() => changed.ok()?,
        }
    }
}

fn problem(problem: &v1::Problem) -> Value {
    json!({
        "severity": problem.severity().word(),
        "kind": problem.kind,
        "nodes": problem.nodes,
        "service": (!problem.service.is_empty()).then_some(&problem.service),
        "affectedServices": problem.affected_services,
        "container": (!problem.container.is_empty()).then_some(&problem.container),
        "title": problem.title,
        "detail": problem.detail,
        "lastLine": problem.last_line,
        "remedy": problem.remedy,
    })
}

fn is_new<T>(sent: &mut Option<Arc<T>>, current: &Arc<T>) -> bool {
    !sent.replace(current.clone()).is_some_and(|before| Arc::ptr_eq(&before, current))
}
