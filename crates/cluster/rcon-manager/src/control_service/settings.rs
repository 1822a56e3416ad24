//! Settings of the whole cluster that may change while it runs: the ports of its overlays, the ranges that they take subnets from, the life of
//! certificates, and the lock of its managers with the key that people hold.

use ipnet::IpNet;
use rcon_identity::{MINIMUM_CERTIFICATE_LIFE, UnlockKey};
use rcon_proto::{convert, v1};
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, FailureKind, NodeId, NodeState};
use tokio::time::{Instant, sleep};

use crate::{
    limits::{CERTIFICATE_LIFE_S, FOLLOWED, FOLLOWED_LOOK, MAX_TASK_HISTORY},
    replica::Change,
    reports::heard_everywhere,
    shared::Shared,
};

/// Changes the settings, and names the nodes whose networks do not follow: a port that is free on most hosts may be taken on one.
pub(super) async fn update(shared: &Shared, asked: &v1::UpdateClusterRequest) -> Result<v1::UpdateClusterResponse, Failure> {
    if asked.encrypt_overlays.is_some() || asked.floating.is_some() {
        // Also when the value is stored already: the migration overrides it.
        shared.replica.require_migrated().await?;
    }
    let connected = Box::pin(crate::repository::settings::connect(shared, asked.repository.as_ref())).await?;
    let new_key = UnlockKey::generate()?;
    let mut shown = None;
    let mut of_ingress = Vec::new();
    let decide = |state: &State| {
        let old = cluster(state)?;
        crate::version::require("cluster", asked.version, old.version)?;
        let mut new = changed(old, asked)?;
        crate::backups::settings::update(state, &mut new, asked, rcon_clock::now_ms())?;
        if let Some(update) = &asked.repository {
            new.repository = crate::repository::settings::changed(new.repository.take(), update, connected.clone(), rcon_clock::now_ms())?;
        }
        if let Some(update) = &asked.floating {
            crate::floating::settings::update(state, &mut new, update, shared.replica.consensus().now_ms())?;
        }
        crate::services::cluster_ports::check_cluster(state, old, &new)?;
        if !asked.force {
            crate::relays::check_no_worker_is_cut_off(state, old, &new)?;
        }
        if new.ingress != old.ingress {
            of_ingress = crate::certificates::settings::check(state, old.ingress.as_ref(), &new.ingress.clone().unwrap_or_default())?;
            of_ingress.extend(super::ingress_settings::warnings(old.ingress.as_ref(), new.ingress.as_ref()));
        }
        shown = None;
        match asked.autolock {
            Some(true) if old.unlock_key.is_empty() => {
                new.unlock_key = new_key.as_bytes().to_vec().into();
                shown = Some(new_key.reveal());
            }
            Some(false) => new.unlock_key.clear(),
            Some(true) | None => {}
        }
        Ok((new != *old).then(|| Change::new(vec![v1::op::Op::PutCluster(new)]).relying_on(ObjectKey::Cluster)))
    };
    let changed = shared.replica.change(decide).await?;
    let Some(applied) = changed.applied else { return Ok(v1::UpdateClusterResponse::default()) };
    tracing::info!(?asked, "cluster settings changed");
    // Of the rest no node's networks know.
    let moves = asked.data_path_port.is_some() || asked.encrypted_port.is_some() || asked.relay_port.is_some();
    let behind = if moves { behind(shared, &changed.before, applied.index).await } else { Vec::new() };
    let warnings = Vec::from_iter(asked.relay_port.and_then(|port| crate::relays::port_warning(&changed.before, port)));
    Ok(v1::UpdateClusterResponse { behind, warnings: [warnings, of_ingress].concat(), unlock_key: shown.unwrap_or_default() })
}

/// The largest `Cluster.docker_spec`.
const DOCKER_SPEC_BYTES: usize = 64 << 10;

/// The cluster with what was asked for.
fn changed(old: &v1::Cluster, asked: &v1::UpdateClusterRequest) -> Result<v1::Cluster, Failure> {
    let mut new = v1::Cluster {
        data_path_port: asked.data_path_port.unwrap_or(old.data_path_port),
        encrypted_port: asked.encrypted_port.unwrap_or(old.encrypted_port),
        relay_port: asked.relay_port.unwrap_or(old.relay_port),
        shares_relay_port: asked.relay_port.map_or(old.shares_relay_port, |port| port != 0),
        encrypt_overlays: asked.encrypt_overlays.unwrap_or(old.encrypt_overlays),
        ..old.clone()
    };
    if let Some(port) = [new.data_path_port, new.encrypted_port, new.relay_port].into_iter().find(|port| u16::try_from(*port).is_err()) {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("{port} is not a valid port")));
    }
    for pool in &asked.add_address_pools {
        let pool: IpNet = convert::prefix("add_address_pools", pool).map_err(|e| Failure::from_error(FailureKind::InvalidArgument, &e))?;
        let pool = convert::prefix_to_wire(pool);
        if !new.default_address_pools.contains(&pool) {
            new.default_address_pools.push(pool);
        }
    }
    if let Some(life_s) = asked.certificate_life_s {
        new.certificate_life_s = certificate_life(life_s)?;
    }
    if let Some(limit) = asked.task_history_limit {
        new.task_history_limit = Some(task_history_limit(limit)?);
    }
    if let Some(update) = &asked.ingress {
        new.ingress = super::ingress_settings::changed(old.ingress.as_ref(), update)?;
    }
    if let Some(spec) = &asked.docker_spec {
        if spec.len() > DOCKER_SPEC_BYTES {
            return Err(Failure::new(FailureKind::InvalidArgument, format!("a swarm specification has at most {DOCKER_SPEC_BYTES} bytes")));
        }
        new.docker_spec.clone_from(spec);
    }
    Ok(new)
}

/// A number of tasks that a slot may keep.
pub(crate) fn task_history_limit(limit: u32) -> Result<u32, Failure> {
    if limit > MAX_TASK_HISTORY {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("--task-history-limit is at most {MAX_TASK_HISTORY}, not {limit}")));
    }
    Ok(limit)
}

/// The nodes that are ready and do not follow the state up to `revision` within a moment.
async fn behind(shared: &Shared, state: &State, revision: u64) -> Vec<String> {
    let deadline = Instant::now() + FOLLOWED;
    let ready: Vec<(NodeId, &v1::Node)> = state.nodes().filter(|(_, node)| node.state() == v1::NodeState::Ready).collect();
    loop {
        let heard = heard_everywhere(shared).await;
        let follows = |id: &NodeId| heard.get(id).is_some_and(|heard| heard.applied_revision >= revision);
        let missing = ready.iter().filter(|(id, _)| !follows(id)).filter_map(|(_, node)| Some(node.description.as_ref()?.hostname.clone()));
        let missing: Vec<String> = missing.collect();
        if missing.is_empty() || Instant::now() >= deadline {
            return missing;
        }
        sleep(FOLLOWED_LOOK).await;
    }
}

pub(super) async fn unlock_key(shared: &Shared, request: v1::GetUnlockKeyRequest) -> Result<v1::GetUnlockKeyResponse, Failure> {
    if !request.rotate {
        let state = shared.replica.read().await?;
        let key = UnlockKey::from_slice(&cluster(&state)?.unlock_key).map(|key| key.reveal());
        return Ok(v1::GetUnlockKeyResponse { unlock_key: key.unwrap_or_default(), later: Vec::new() });
    }
    let key = UnlockKey::generate()?;
    let decide = |state: &State| {
        let old = cluster(state)?;
        if old.unlock_key.is_empty() {
            return Err(Failure::new(FailureKind::FailedPrecondition, "cannot rotate because autolock is not turned on")
                .hint("`rconctl swarm update --autolock` turns it on, with a new key"));
        }
        let next = v1::Cluster { unlock_key: key.as_bytes().to_vec().into(), ..old.clone() };
        Ok(Some(Change::new(vec![v1::op::Op::PutCluster(next)]).relying_on(ObjectKey::Cluster)))
    };
    let state = shared.replica.change(decide).await?.before;
    tracing::info!("the unlock key was rotated");
    let is_down = |node: &v1::Node| rcon_proto::convert::node_state(node.state) == NodeState::Down;
    let later = state.managers().filter(|(_, node)| is_down(node));
    let later = later.map(|(_, node)| node.description.as_ref().map(|described| described.hostname.clone()).unwrap_or_default());
    Ok(v1::GetUnlockKeyResponse { unlock_key: key.reveal(), later: later.collect() })
}

fn cluster(state: &State) -> Result<&v1::Cluster, Failure> {
    state.cluster().ok_or_else(|| Failure::new(FailureKind::Unavailable, "this manager has no state yet").hint("try again"))
}

/// A life that certificates may have, in seconds.
pub(super) fn certificate_life(life_s: u64) -> Result<u64, Failure> {
    if (MINIMUM_CERTIFICATE_LIFE.as_secs()..=CERTIFICATE_LIFE_S).contains(&life_s) {
        return Ok(life_s);
    }
    let message = format!("the certificate expiry must be from 1 hour to {} hours, not {life_s} s", CERTIFICATE_LIFE_S / 3600);
    Err(Failure::new(FailureKind::InvalidArgument, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_setting_the_relay_port_shares_it() {
        let shares = |relay_port| {
            let old = v1::Cluster { relay_port: 443, ..Default::default() };
            changed(&old, &v1::UpdateClusterRequest { relay_port, ..Default::default() }).unwrap().shares_relay_port
        };
        assert_eq!([Some(443), None, Some(0)].map(shares), [true, false, false]);
    }

    #[test]
    fn what_is_not_asked_for_stays_and_a_pool_is_added_once() {
        let pool = |text: &str| convert::prefix_to_wire(text.parse().unwrap());
        let old = v1::Cluster {
            data_path_port: 4789,
            encrypted_port: 51820,
            relay_port: 443,
            encrypt_overlays: true,
            default_address_pools: vec![pool("10.0.0.0/8")],
            ..Default::default()
        };
        assert_eq!(changed(&old, &v1::UpdateClusterRequest::default()).unwrap(), old);
        let asked = v1::UpdateClusterRequest {
            data_path_port: Some(8472),
            add_address_pools: vec![pool("10.0.0.0/8"), pool("172.31.0.0/16")],
            ..Default::default()
        };
        let new = changed(&old, &asked).unwrap();
        assert_eq!((new.data_path_port, new.encrypted_port), (8472, 51820));
        assert_eq!(new.default_address_pools, [pool("10.0.0.0/8"), pool("172.31.0.0/16")]);
        assert!(changed(&old, &v1::UpdateClusterRequest { encrypted_port: Some(70_000), ..Default::default() }).is_err());
    }
}
