//! Takes a node's report of its images, and answers with its orders.

use std::hash::{DefaultHasher, Hasher as _};

use rcon_proto::{
    Message as _,
    convert::id_bytes,
    replication::{MAX_ERROR_BYTES, MAX_IMAGE_VOLUMES, MAX_ORDER_IMAGES, MAX_REPLICAS},
    v1,
};
use rcon_types::{Failure, FailureKind, NodeId, VolumeName};
use tokio::time::{Instant, sleep, timeout_at};

use super::{exchange, standbys};
use crate::{
    limits::{REPLICA_PAUSE, REPLICA_POLL},
    shared::Shared,
};

/// The read is linearizable, because a host that has booted starts its tasks on this answer.
pub async fn sync(shared: &Shared, node: NodeId, request: v1::SyncReplicasRequest) -> Result<v1::SyncReplicasResponse, Failure> {
    let v1::SyncReplicasRequest { mut replicas, fingerprint: known } = request;
    check(&mut replicas)?;
    let reports = exchange(shared, v1::ReplicaReports { nodes: vec![v1::NodeReplicas { node_id: id_bytes(node), replicas }] }).await?;
    let (mut revisions, deadline) = (shared.replica.revision(), Instant::now() + REPLICA_POLL);
    shared.replica.read().await?;
    loop {
        revisions.mark_unchanged();
        let orders = standbys(&shared.replica.state(), &reports).orders(node);
        let fingerprint = fingerprint(&orders);
        if fingerprint != known || Instant::now() >= deadline {
            return Ok(v1::SyncReplicasResponse { orders, fingerprint });
        }
        sleep(REPLICA_PAUSE).await;
        let _ = timeout_at(deadline, revisions.changed()).await;
    }
}

fn fingerprint(orders: &[v1::ReplicaOrder]) -> u64 {
    let mut hasher = DefaultHasher::new();
    orders.iter().for_each(|order| hasher.write(&order.encode_to_vec()));
    hasher.finish().max(1)
}

/// Bounds what the leader keeps of a report, and may write to the log.
fn check(images: &mut [v1::ReplicaStatus]) -> Result<(), Failure> {
    let are_valid = |names: &[String]| names.len() <= MAX_IMAGE_VOLUMES && names.iter().all(|name| name.parse::<VolumeName>().is_ok());
    let is_valid =
        |image: &v1::ReplicaStatus| are_valid(&image.live_volumes) && image.newest.iter().all(|newest| are_valid(&newest.volumes));
    if images.len() > MAX_REPLICAS || !images.iter().all(is_valid) {
        let message = format!("a node reports at most {MAX_REPLICAS} images, each with at most {MAX_IMAGE_VOLUMES} valid volume names");
        return Err(Failure::new(FailureKind::InvalidArgument, message));
    }
    for image in images {
        image.missing_images.truncate(MAX_ORDER_IMAGES);
        for text in [&mut image.error, &mut image.disarm_reason].into_iter().chain(&mut image.missing_images) {
            text.truncate(text.floor_char_boundary(MAX_ERROR_BYTES));
        }
        image.live_volumes.sort();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_bounded() {
        let long = "€".repeat(MAX_ERROR_BYTES);
        let missing_images = vec![long.clone(); MAX_ORDER_IMAGES + 1];
        let mut images = [v1::ReplicaStatus { error: long.clone(), disarm_reason: long, missing_images, ..Default::default() }];
        check(&mut images).unwrap();
        assert_eq!([&images[0].error, &images[0].disarm_reason, &images[0].missing_images[0]].map(String::len), [MAX_ERROR_BYTES - 1; 3]);
        assert_eq!(images[0].missing_images.len(), MAX_ORDER_IMAGES);
        assert!(check(&mut vec![images[0].clone(); MAX_REPLICAS + 1]).is_err());
        images[0].live_volumes.push("../data".to_owned());
        assert!(check(&mut images).is_err());
    }
}
