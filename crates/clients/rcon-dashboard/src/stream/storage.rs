//! The stream of the volumes view and of a node's page. Sizes are costly to measure, so that happens only while such a page is open.

use std::sync::Arc;

use tokio::time::timeout;

use super::{Browser, json};
use crate::{
    hub::Hub,
    limits,
    model::storage::{Disk, Volumes},
};

/// Sends the volumes of all nodes, or the volumes and the disk usage of the node with the id `selected`.
pub async fn feed(hub: Arc<Hub>, browser: Browser, selected: Option<String>) -> Option<()> {
    let mut changes = hub.cluster.subscribe();
    loop {
        let cluster = hub.cluster();
        let name = |id: &String| cluster.nodes.iter().find(|node| node.id == *id).map_or_else(|| id.clone(), |node| node.name.clone());
        let only = selected.as_ref().map(name);
        let volumes = Volumes::new(hub.daemon.volumes().await, only.as_deref());
        browser.send("volumes", json(&volumes)).await?;
        if let Some(node) = &selected {
            let disk = Disk::from(hub.daemon.disk_usage(node).await);
            browser.send("disk", json(&disk)).await?;
        }
        // A node that goes down or comes back changes the condition of its volumes.
        let before = (cluster.ready_nodes(), cluster.has_quorum());
        _ = timeout(limits::STORAGE_INTERVAL, changes.wait_for(|now| (now.ready_nodes(), now.has_quorum()) != before)).await;
    }
}
