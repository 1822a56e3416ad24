//! Lists the standalone containers of each node. Nodes log these calls, so they are made only while a page is open.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use rcon_health::standalone::Standalone;
use tokio::time::{Instant, sleep};

use crate::{daemon::Daemon, hub::Hub, limits};

pub async fn run(hub: &Hub) {
    let (mut asked, mut due) = (Vec::new(), Instant::now());
    loop {
        // Each open page subscribes to the usage.
        let nodes = if hub.usage.receiver_count() > 0 { hub.cluster().ready_nodes() } else { Vec::new() };
        if nodes != asked || Instant::now() >= due {
            let listed = read(&hub.daemon, &nodes).await;
            hub.standalone.send_replace(listed);
            (asked, due) = (nodes, Instant::now() + limits::STANDALONE_INTERVAL);
        }
        sleep(limits::POLL).await;
    }
}

/// The containers of these nodes, by node id.
async fn read(daemon: &Daemon, nodes: &[String]) -> BTreeMap<String, Standalone> {
    let calls: Vec<_> = nodes.iter().map(|node| list(daemon, node.clone())).collect();
    stream::iter(calls).buffer_unordered(limits::FAN_OUT).collect().await
}

async fn list(daemon: &Daemon, node: String) -> (String, Standalone) {
    let listed = daemon.standalone_containers(&node).await;
    (node, Standalone::from(listed))
}
