//! Follows the logs of a service's tasks, each from its node.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use rcon_clock::now_ms;
use rcon_compat::service::logs::LogCursor;
use rcon_health::{Message, service::Task};
use rcon_proto::v1;
use rcon_rpc::status_to_failure;
use rcon_types::{Failure, FailureKind};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{MissedTickBehavior, interval, sleep},
};

use super::{Browser, json};
use crate::{
    hub::Hub,
    limits,
    model::logs::{self, Line},
};

/// Sends the last lines of each task, then new ones in batches. Tasks that start later are followed too.
pub async fn feed(hub: &Arc<Hub>, browser: &Browser, service: &str, only: Option<&str>) -> Option<()> {
    let (sender, mut lines) = mpsc::channel(limits::LOG_BATCH);
    let (mut followers, mut started, mut batch) = (JoinSet::new(), BTreeSet::new(), VecDeque::new());
    let mut ticks = interval(limits::LOG_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(line) = lines.recv() => logs::keep_newest(&mut batch, line),
            _ = ticks.tick() => {
                while followers.try_join_next().is_some() {}
                let cluster = hub.cluster();
                let tasks = logs::readable(&cluster, service, only);
                let existing: BTreeSet<&String> = cluster.tasks_of(service).map(|task| &task.id).collect();
                started.retain(|id| existing.contains(id));
                for task in tasks.into_iter().take(limits::FOLLOWED_LOGS) {
                    if followers.len() < limits::FOLLOWED_LOGS && started.insert(task.id.clone()) {
                        followers.spawn(follow(hub.clone(), task.clone(), sender.clone()));
                    }
                }
                if !batch.is_empty() {
                    browser.send("logs", json(&std::mem::take(&mut batch))).await?;
                }
            }
        }
    }
}

/// Reads one log to its end, across broken streams.
async fn follow(hub: Arc<Hub>, task: Task, lines: mpsc::Sender<Line>) {
    let request = v1::LogsRequest { container: task.container.clone(), follow: true, tail: Some(limits::LOG_TAIL), ..Default::default() };
    let (mut cursor, mut has_complained) = (LogCursor::new(request, limits::LOG_LINE_BYTES), false);
    loop {
        // Looked up before the read, so that the last read begins after the task's end.
        let is_last = hub.cluster().tasks.iter().find(|known| known.id == task.id).is_none_or(|known| known.finished);
        match Box::pin(read(&hub, &task, &mut cursor, &lines)).await {
            // The container is about to be created, or has been removed.
            Err(failure) if failure.kind != FailureKind::NotFound && !has_complained => {
                has_complained = true;
                _ = lines.send(Line::notice(&task, now_ms(), format!("could not read the log: {}", Message::from(failure).text))).await;
            }
            _ => {}
        }
        if is_last {
            return;
        }
        sleep(limits::RETRY).await;
    }
}

async fn read(hub: &Hub, task: &Task, cursor: &mut LogCursor, lines: &mpsc::Sender<Line>) -> Result<(), Failure> {
    let mut chunks = hub.daemon.logs(&task.node, cursor.resume()).await?;
    loop {
        let (completed, outcome) = match chunks.message().await {
            Ok(Some(chunk)) => (cursor.push(chunk), None),
            ended => (cursor.flush(), Some(ended.map(drop).map_err(status_to_failure))),
        };
        for line in completed {
            // The receiver aborts this task when it goes.
            _ = lines.send(Line::new(task, &line)).await;
        }
        if let Some(outcome) = outcome {
            return outcome;
        }
    }
}
