//! Reads the end of the log of each task that a problem names. Nodes log these calls, so they are made only while a page is open.

use futures::future::join_all;
use rcon_clock::now_ms;
use rcon_compat::service::logs::LogCursor;
use rcon_health::{
    cluster::Cluster,
    last_line::{LastLine, LastLines},
    problems,
    service::Task,
};
use rcon_proto::v1;
use rcon_rpc::status_to_failure;
use rcon_types::{Failure, FailureKind};
use tokio::time::{sleep, timeout};

use crate::{daemon::Daemon, hub::Hub, limits};

pub async fn run(hub: &Hub) {
    loop {
        let known = hub.last_lines.borrow().clone();
        // Each open page subscribes to the usage.
        let lines = if hub.usage.receiver_count() > 0 { read(&hub.daemon, &hub.cluster(), &known).await } else { LastLines::new() };
        hub.last_lines.send_replace(lines);
        sleep(limits::RETRY).await;
    }
}

/// The lines for the current problems. Their tasks have ended, so a line in `known` is not read again.
pub async fn read(daemon: &Daemon, cluster: &Cluster, known: &LastLines) -> LastLines {
    let named = problems::of_services(cluster, now_ms()).into_iter().filter_map(|problem| problem.service.zip(problem.task));
    let of_service = |(service, id): (String, String)| async move {
        if let Some(line) = known.get(&service).filter(|line| line.task == id) {
            return Some((service, line.clone()));
        }
        let task = cluster.tasks.iter().find(|task| task.id == id)?;
        match timeout(limits::SAMPLE_TIMEOUT, Box::pin(of_task(daemon, task))).await.ok()? {
            Ok(line) => Some((service, line)),
            Err(failure) if failure.kind == FailureKind::Unavailable => None,
            // The container is gone, or its log driver keeps nothing.
            Err(_) => Some((service, LastLine { task: id, text: String::new() })),
        }
    };
    let calls: Vec<_> = named.take(limits::LAST_LINES).map(of_service).collect();
    join_all(calls).await.into_iter().flatten().collect()
}

async fn of_task(daemon: &Daemon, task: &Task) -> Result<LastLine, Failure> {
    let request = v1::LogsRequest { container: task.container.clone(), tail: Some(limits::LAST_LINE_TAIL), ..Default::default() };
    let mut cursor = LogCursor::new(request, limits::LOG_LINE_BYTES);
    let mut chunks = daemon.logs(&task.node, cursor.resume()).await?;
    let mut last = LastLine { task: task.id.clone(), text: String::new() };
    while let Some(chunk) = chunks.message().await.map_err(status_to_failure)? {
        cursor.push(chunk).iter().for_each(|line| last.push(&line.data));
    }
    cursor.flush().iter().for_each(|line| last.push(&line.data));
    Ok(last)
}
