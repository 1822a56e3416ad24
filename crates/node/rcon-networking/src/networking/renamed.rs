//! A running container gets another name, and is found by it.

use rcon_proto::{convert, v1};
use rcon_types::{ContainerId, ContainerName, Failure, FailureKind};
use tokio::time::timeout;

use super::{Networking, joining::cluster_aliases};
use crate::{attachments::Attached, limits};

impl Networking {
    /// Has a container found by another name on all its networks, and returns when it is on this host. The caller has its turn. Returns what the
    /// user should know.
    ///
    /// # Errors
    /// When the name is somebody else's on a network of the cluster; it is found by the old one everywhere then.
    pub async fn rename(&self, container: ContainerId, name: &ContainerName) -> Result<Vec<String>, Failure> {
        let Some(held) = self.attachments.get(&container) else { return Ok(Vec::new()) };
        let of_cluster: Vec<&Attached> = held.attached.iter().filter(|attached| attached.lease.is_none()).collect();
        let (hostname, mut warnings, mut revision) = (&held.names.hostname, Vec::new(), 0);
        for (done, attached) in of_cluster.iter().enumerate() {
            match self.rename_endpoint(container, attached, name, hostname).await {
                Ok(since) => revision = revision.max(since),
                Err(failure) if failure.kind == FailureKind::AlreadyExists => {
                    for attached in &of_cluster[..done] {
                        // Whoever cannot be told now is told at the next start.
                        let _ = self.rename_endpoint(container, attached, &held.name, hostname).await;
                    }
                    return Err(failure);
                }
                Err(failure) => warnings.push(format!(
                    "`{name}` keeps its old DNS name on network `{}` until it is restarted: {}",
                    attached.network_name, failure.message
                )),
            }
        }
        let changed = self.attachments.change(container, |entry| {
            if let Some(networks) = entry {
                networks.name = name.clone();
            }
        });
        changed.map_err(|error| Failure::new(FailureKind::Internal, error.to_string()).during("could not record the container's name"))?;
        let mut passes = self.passes.clone();
        let told = passes.wait_for(|pass| {
            pass.revision.0 >= revision && pass.names.as_ref().and_then(|names| Some(&names.get(&container)?.name)) == Some(name)
        });
        if timeout(limits::APPLY, told).await.is_err() {
            warnings
                .push(format!("the new name of `{name}` is not in DNS yet: `rconctl info` shows what is wrong with this host's networks"));
        }
        Ok(warnings)
    }

    /// Tells the cluster; returns the revision from which on it is so.
    async fn rename_endpoint(
        &self,
        container: ContainerId,
        attached: &Attached,
        name: &ContainerName,
        hostname: &str,
    ) -> Result<u64, Failure> {
        let asked = v1::AttachRequest {
            network: attached.network_id.to_string(),
            endpoint_id: convert::id_bytes(attached.endpoint_id),
            container_id: container.to_string(),
            name: name.to_string(),
            aliases: cluster_aliases(&attached.request, container, name, hostname),
            ..Default::default()
        };
        let link = self.link(&attached.network_name)?;
        let answer = link.ask("to rename an endpoint", asked, |mut manager, request| async move { manager.attach(request).await }).await?;
        Ok(answer.revision)
    }
}
