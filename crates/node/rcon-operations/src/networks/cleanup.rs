//! Removal of networks that involves the cluster: prunes, and overlays whose services have just been removed.

use std::time::Duration;

use rcon_compat::{network::api::Described, prune};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use tokio::time::{sleep, timeout};

use super::Networks;

/// How long the removal of an overlay waits for the tasks of removed services to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Networks {
    /// As [`Networks::remove`], but waits if an overlay is used only by tasks of services that have left it. Docker's `stack rm` removes
    /// networks right after their services.
    pub async fn remove_when_drained(&self, reference: &str) -> Result<(), Failure> {
        match self.remove(reference).await {
            Err(failure) if failure.kind == FailureKind::FailedPrecondition && self.cluster.is_manager() => {
                match timeout(DRAIN_TIMEOUT, self.drain(reference)).await {
                    Ok(Ok(true)) => self.remove(reference).await,
                    _ => Err(failure),
                }
            }
            removed => removed,
        }
    }

    /// Waits until an overlay has no endpoints. Returns false at once if a service or a container still wants it.
    async fn drain(&self, reference: &str) -> Result<bool, Failure> {
        let mut view = self.cluster.network(reference).await?;
        let id = view.network.take().unwrap_or_default().id;
        if has_service(&self.cluster.services().await?, &id) {
            return Ok(false);
        }
        while !view.endpoints.is_empty() {
            if view.endpoints.iter().any(|endpoint| endpoint.task_id.is_empty()) {
                return Ok(false);
            }
            sleep(DRAIN_POLL_INTERVAL).await;
            view = self.cluster.network(reference).await?;
        }
        Ok(true)
    }

    /// Removes the unused networks of this host and, on a manager, the unused overlays. Returns their names.
    pub async fn prune(&self, asked: &v1::PruneHostNetworksRequest) -> Result<Vec<String>, Failure> {
        // First, so that nothing is removed and left unreported if the cluster does not answer.
        let overlays = if self.cluster.is_manager() { self.cluster.networks().await? } else { Vec::new() };
        let mut removed = self.host.prune(asked).await?.removed;
        let wanted = self.host.wanted_overlays();
        for overlay in overlays.into_iter().map(Described::of_cluster).filter(|overlay| !overlay.is_ingress()) {
            let v1::HostNetwork { id, name, labels, created_ms, .. } = overlay.row;
            let is_wanted = wanted.iter().any(|wanted| *wanted == name || id.starts_with(wanted.as_str()));
            if is_wanted || !prune::selects_network(asked, &labels, created_ms) {
                continue;
            }
            match self.cluster.remove_network(&id).await {
                Ok(()) => removed.push(name),
                Err(failure) if matches!(failure.kind, FailureKind::FailedPrecondition | FailureKind::NotFound) => {}
                Err(failure) => return Err(failure),
            }
        }
        self.host.report_prune();
        Ok(removed)
    }
}

fn has_service(services: &[v1::ServiceView], network_id: &[u8]) -> bool {
    let mut addresses = services.iter().flat_map(|view| &view.service).flat_map(|service| &service.addresses);
    addresses.any(|address| address.network_id == network_id)
}
