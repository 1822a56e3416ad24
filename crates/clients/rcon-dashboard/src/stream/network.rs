//! The stream of the network view: the endpoints of all overlay networks, and the statistics of the links between nodes.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt, stream};
use rcon_health::{Message, network::Endpoint};
use rcon_proto::v1;
use tokio::time::{Instant, sleep};

use super::{Browser, json};
use crate::{
    hub::Hub,
    limits,
    model::links::{self, Links, NodeTraffic},
    watch::sample_nodes,
};

/// `selected` is the node whose links are measured where the cluster is too large to measure all.
pub async fn feed(hub: Arc<Hub>, browser: Browser, selected: Option<String>) -> Option<()> {
    tokio::select! {
        ended = endpoints(&hub, &browser) => ended,
        ended = traffic(&hub, &browser, selected.as_deref()) => ended,
    }
}

async fn endpoints(hub: &Hub, browser: &Browser) -> Option<()> {
    let mut cluster = hub.cluster.subscribe();
    loop {
        let (state, begin) = (cluster.borrow_and_update().clone(), Instant::now());
        let calls: Vec<_> = state.networks.iter().map(|network| hub.daemon.endpoints(network.id.clone())).collect();
        let answers: Vec<_> = stream::iter(calls).buffered(limits::FAN_OUT).collect().await;
        let Ok(found) = answers.into_iter().collect::<Result<Vec<_>, _>>() else {
            // Without a quorum the page keeps what it has.
            sleep(limits::RETRY).await;
            continue;
        };
        let found: Vec<Endpoint> = found.iter().flatten().map(Endpoint::from).collect();
        browser.send("endpoints", json(&found)).await?;
        sleep(begin.elapsed()).await;
        cluster.changed().await.ok()?;
    }
}

async fn traffic(hub: &Hub, browser: &Browser, selected: Option<&str>) -> Option<()> {
    let mut earlier: BTreeMap<String, v1::HostTraffic> = BTreeMap::new();
    // Rates need two samples, so the second one comes soon.
    let mut pause = limits::REFRESH;
    loop {
        let (nodes, complete) = links::nodes_to_sample(&hub.cluster(), selected);
        let samples = sample_nodes(&hub.daemon, nodes, v1::SampleRequest { traffic: true, ..Default::default() }).await;
        let (before, mut nodes) = (std::mem::take(&mut earlier), BTreeMap::new());
        for (node, sample) in samples {
            let traffic = match sample {
                Ok(sample) => {
                    NodeTraffic::new(before.get(&node), earlier.entry(node.clone()).or_insert(sample.traffic.unwrap_or_default()))
                }
                Err(failure) => NodeTraffic { error: Message::from(failure).text, ..Default::default() },
            };
            nodes.insert(node, traffic);
        }
        browser.send("links", json(&Links { complete, nodes })).await?;
        sleep(std::mem::replace(&mut pause, limits::SAMPLE_INTERVAL)).await;
    }
}
