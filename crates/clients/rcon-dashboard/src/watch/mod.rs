//! The loops that keep the [`Hub`] current. They run while the command does, so that plots and events have no gaps.

mod cluster;
mod standalone;

use std::sync::Arc;

use futures::{StreamExt, stream};
use rcon_clock::now_ms;
use rcon_health::{
    cluster::Status,
    usage::{Meter, Usage},
};
use rcon_proto::v1;
use rcon_types::Failure;
use tokio::time::{Instant, sleep, sleep_until};

use crate::{daemon::Daemon, hub::Hub, limits, model::events::Event};

/// Never returns.
pub async fn run(hub: &Hub) {
    tokio::join!(
        Box::pin(cluster::run(hub)),
        Box::pin(usage(hub)),
        Box::pin(problems(hub)),
        Box::pin(events(hub)),
        Box::pin(standalone::run(hub))
    );
}

/// Samples nodes, a bounded number at once. The answers are by node id, in any order.
pub async fn sample_nodes(
    daemon: &Daemon,
    nodes: Vec<String>,
    request: v1::SampleRequest,
) -> Vec<(String, Result<v1::HostSample, Failure>)> {
    let request = &request;
    let sample = |node: String| async move {
        let sample = daemon.sample(&node, request.clone()).await;
        (node, sample)
    };
    let calls: Vec<_> = nodes.into_iter().map(sample).collect();
    stream::iter(calls).buffer_unordered(limits::FAN_OUT).collect().await
}

async fn usage(hub: &Hub) {
    let (mut meter, mut changes) = (Meter::default(), hub.cluster.subscribe());
    while changes.wait_for(|cluster| cluster.status == Status::Manager).await.is_ok() {
        let (begin, nodes) = (Instant::now(), hub.cluster().ready_nodes());
        let interval = limits::SAMPLE_INTERVAL.max(limits::SAMPLE_SPACING * u32::try_from(nodes.len()).unwrap_or(u32::MAX));
        let samples = sample_nodes(&hub.daemon, nodes, v1::SampleRequest { containers: true, ..Default::default() }).await;
        let usage = Usage { standalone: hub.standalone.borrow().clone(), ..meter.measure(samples) };
        hub.history.send_modify(|history| history.record(now_ms(), &hub.cluster(), &usage));
        hub.usage.send_replace(Arc::new(usage));
        sleep_until(begin + interval).await;
    }
}

async fn problems(hub: &Hub) {
    let mut changes = hub.cluster.subscribe();
    while changes.wait_for(|cluster| cluster.status == Status::Manager).await.is_ok() {
        let follow = async {
            let Ok(mut lists) = hub.daemon.problems().await else { return };
            while let Ok(Some(list)) = lists.message().await {
                hub.problems.send_replace(Some(list.problems));
            }
        };
        // The stream of a daemon that hangs does not end. The loop of the cluster reports that.
        tokio::select! {
            () = follow => {}
            _ = async { changes.wait_for(|cluster| cluster.status != Status::Manager).await.is_ok() } => {}
        }
        hub.problems.send_replace(None);
        sleep(limits::RETRY).await;
    }
}

async fn events(hub: &Hub) {
    let mut last_ns = 0;
    loop {
        // The loop of the cluster reports a daemon that does not answer.
        if let Ok(mut events) = hub.daemon.events(last_ns / 1_000_000).await {
            let resume_ns = last_ns;
            while let Ok(Some(event)) = events.message().await {
                if event.time_ns > resume_ns {
                    last_ns = event.time_ns;
                    hub.events.send_modify(|log| log.push(Event::from(event)));
                }
            }
        }
        sleep(limits::RETRY).await;
    }
}
