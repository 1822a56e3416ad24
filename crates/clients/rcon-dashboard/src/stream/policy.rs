//! The part of a service's stream that has its network policy. Every node is asked for denials, so only while the page is open.

use tokio::time::{Instant, sleep};

use super::{Browser, json};
use crate::{hub::Hub, limits, model::policy::ServicePolicy};

/// `service` is an id. Without a quorum the page keeps what it has.
pub async fn feed(hub: &Hub, browser: &Browser, service: &str) -> Option<()> {
    loop {
        let begin = Instant::now();
        if let (Ok(view), Ok(networks)) = (hub.daemon.service(service).await, hub.daemon.networks().await) {
            let name = view.service.as_ref().and_then(|service| service.spec.as_ref()).map_or("", |spec| &spec.name);
            let denials = hub.daemon.denials(name).await;
            browser.send("policy", json(&ServicePolicy::new(&view, &networks, denials))).await?;
        }
        sleep(limits::POLICY_INTERVAL + begin.elapsed()).await;
    }
}
