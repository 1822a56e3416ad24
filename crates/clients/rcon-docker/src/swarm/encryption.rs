//! Encrypts the plain overlays of a stack when it is deployed. `docker stack deploy` sends nothing about networks that exist, so any
//! creation or update of one of the stack's services counts as a deploy, except a scaling.

use rcon_proto::{services::STACK_LABEL, v1};
use rcon_rpc::v1::{doctor_client::DoctorClient, stacks_client::StacksClient};

use super::errors::refused;
use crate::{Api, http::ApiResult};

/// Returns a warning for each network with a node that is down. `networks` are all overlays.
pub async fn encrypt_stack(api: &Api, service: &v1::ServiceSpec, networks: &[v1::Network]) -> ApiResult<Vec<String>> {
    let (mut warnings, stack) = (Vec::new(), service.labels.get(STACK_LABEL));
    for network in networks {
        let is_due = |spec: &&v1::NetworkSpec| stack.is_some() && spec.labels.get(STACK_LABEL) == stack && network.awaits_encryption(true);
        let Some(spec) = network.spec.as_ref().filter(is_due) else { continue };
        let settings = api.cluster.control()?.get_cluster(v1::GetClusterRequest { stale: false }).await?.into_inner().cluster;
        if !network.awaits_encryption(settings.is_some_and(|settings| settings.encrypt_overlays)) || !is_deploy(api, service).await? {
            continue;
        }
        let request = v1::EncryptNetworkRequest { network: spec.name.clone(), keep_plain: false };
        let progress = DoctorClient::new(api.cluster.dedicated_channel()).encrypt_network(request).await.map_err(refused)?;
        warnings.extend(progress.get_ref().require_confirmed().err().map(|failure| crate::http::error_message(&failure)));
    }
    Ok(warnings)
}

/// Whether the managers would accept the service, and it is no mere scaling. Only they can compare tasks, which they normalise.
async fn is_deploy(api: &Api, service: &v1::ServiceSpec) -> ApiResult<bool> {
    let options = Some(v1::ReleaseOptions { stack: service.stack().unwrap_or_default().to_owned(), dry_run: true, ..Default::default() });
    let services = vec![v1::DesiredService { spec: Some(service.clone()), ..Default::default() }];
    let request = tokio_stream::once(v1::DeployRequest { options, services, is_complete: true, ..Default::default() });
    let mut updates = StacksClient::new(api.cluster.dedicated_channel()).deploy(request).await?.into_inner();
    while let Some(update) = updates.message().await? {
        let Some(planned) = update.objects.into_iter().find(|planned| planned.name == service.name) else { continue };
        return Ok(match (planned.failure, planned.current_spec.zip(planned.spec)) {
            // The update itself may name the protection that it ends.
            (Some(failure), _) => failure.kind() == v1::FailureKind::FailedPrecondition,
            (None, specs) => specs.is_none_or(|(current, next)| next.task != current.task || next.replicas == current.replicas),
        });
    }
    Ok(false)
}
