//! Finds out what the decision on a deploy's relative binds needs from nodes.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use rcon_proto::v1;
use rcon_rpc::{
    status_to_failure,
    v1::{images_client::ImagesClient, node_volumes_client::NodeVolumesClient},
};
use rcon_state::State;
use rcon_types::{FailureKind, NodeId};
use tokio::time::timeout;

use crate::{images::concurrently, limits::LOADED_IMAGE_SEARCH, shared::Shared};

/// Gives each bind the image with the same files that a release of the stack has, unless all nodes have lost that.
pub(super) async fn reuse_seeds(shared: &Shared, state: &State, stack: &str, request: &mut v1::DeployRequest) {
    let binds = request.services.iter_mut().flat_map(|service| &mut service.relative_binds);
    let binds: Vec<&mut v1::RelativeBind> = binds.filter(|bind| bind.image.is_empty() && !bind.digest.is_empty()).collect();
    let Some(channel) = (!binds.is_empty()).then(|| shared.daemon().ok()).flatten() else { return };
    let stored = stored_seeds(state, stack);
    let images: BTreeSet<String> = binds.iter().filter_map(|bind| stored.get(&bind.digest).cloned()).collect();
    let is_lost = concurrently(images, |image| {
        let mut client = ImagesClient::new(channel.clone());
        async move {
            let copied = timeout(LOADED_IMAGE_SEARCH, Box::pin(client.keep_copy(v1::PinnedImage { image }))).await;
            copied.ok().and_then(Result::err).is_some_and(|status| status_to_failure(status).kind == FailureKind::NotFound)
        }
    });
    let is_lost = is_lost.await;
    for bind in binds {
        bind.image = stored.get(&bind.digest).filter(|image| is_lost.get(*image) == Some(&false)).cloned().unwrap_or_default();
    }
}

/// Has these nodes report their volumes now. Returns those that have not.
pub(super) async fn refresh_reports(shared: &Shared, state: &State, nodes: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let mut calls = Vec::new();
    for node in nodes {
        let is_ready = state.node(node).is_some_and(|node| node.state() == v1::NodeState::Ready);
        let channel = shared.daemon().ok().filter(|_| is_ready).and_then(|daemon| daemon.forwarded_to(&node.to_string()));
        calls.push(Box::pin(async move {
            let Some(channel) = channel else { return Some(node) };
            NodeVolumesClient::new(channel).report_inventory(v1::ReportInventoryRequest {}).await.is_err().then_some(node)
        }));
    }
    join_all(calls).await.into_iter().flatten().collect()
}

/// The images by the digests of their files. That of a current specification wins, so that no task is replaced.
fn stored_seeds(state: &State, stack: &str) -> BTreeMap<String, String> {
    let current = state.services_of_stack(stack).into_values().filter_map(|(_, service)| service.spec.as_ref());
    let specs = state.saved_specs().filter(|spec| spec.stack() == Some(stack)).chain(current);
    specs.flat_map(|spec| &spec.task).flat_map(|task| &task.seeds).map(|seed| (seed.digest.clone(), seed.image.clone())).collect()
}
