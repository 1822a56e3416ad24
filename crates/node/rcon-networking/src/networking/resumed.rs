//! Starts a container on an overlay while no manager answers, with the lease that its last run left in the ledger.
//!
//! The ledger may be behind the cluster, so the managers may have released such a lease. Managers that were restored from a backup
//! lack leases too. A lease that a running container has lost is requested again, with the same addresses if they are still free.

use std::{collections::BTreeMap, time::Duration};

use rcon_proto::{convert, v1};
use rcon_session::ledger::Validity;
use rcon_types::{
    ContainerId, EndpointId, Failure, FailureKind, NetworkId,
    lookup::{Match, best_matches},
};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::{
    Joined, Networking,
    joining::{Door, Joining, cluster_aliases},
};
use crate::attachments::{Attached, Requested};

/// How long a daemon that has just started waits for its first session before it goes on without a manager.
const FIRST_SESSION: Duration = Duration::from_secs(2);
/// The shortest time between two comparisons of the ledger with the containers' endpoints.
const COMPARE_INTERVAL: Duration = Duration::from_millis(250);

impl Networking {
    /// Joins an overlay: with a new lease if a manager answers, else with the container's earlier one.
    pub(super) async fn connect_overlay(&self, joining: Joining<'_>) -> Result<Joined, Failure> {
        let container = joining.guest.id;
        let Some((id, door)) = earlier_lease(&self.ledger.current(), container, joining.requested) else {
            return self.lease_overlay(joining).await;
        };
        let mut validity = self.ledger.validity();
        let _ = timeout(FIRST_SESSION, validity.wait_for(|validity| *validity != Validity::Unconfirmed)).await;
        if self.has_session() || !self.is_assigned(id) || *validity.borrow() == Validity::Revoked {
            match self.lease_overlay(joining).await {
                Err(failure)
                    if matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded) && self.is_assigned(id) => {}
                joined => return joined,
            }
        }
        let joining = Joining { endpoint_id: id, ..joining };
        let attached = self.keep(joining, door, |_| Ok(None))?;
        info!(container = %joining.guest.name, network = attached.network_name, "no manager is reachable; the container keeps its last address");
        self.arrive(joining, &attached).await
    }

    /// Requests again each lease that a running container holds and the cluster no longer has. Runs for as long as the agent.
    pub async fn restore_leases(&self, interval: Duration) {
        let mut sets = self.ledger.watch();
        let mut known: BTreeMap<EndpointId, v1::Endpoint> = BTreeMap::new();
        loop {
            let set = sets.borrow_and_update().clone();
            let mut current = own_leases(&set);
            for (id, lease) in known {
                // A host that has joined again is another node.
                let is_own = set.node.as_ref().is_some_and(|node| node.id == lease.node_id);
                if is_own && !current.contains_key(&id) && self.restore_if_held(id, &lease).await {
                    current.insert(id, lease);
                }
            }
            known = current;
            // The ledger reuses a set that nobody holds.
            drop(set);
            sleep(COMPARE_INTERVAL).await;
            // A change of the ledger, or time for another attempt.
            let _ = timeout(interval, sets.changed()).await;
        }
    }

    /// Whether the lease is still wanted.
    async fn restore_if_held(&self, id: EndpointId, lease: &v1::Endpoint) -> bool {
        let Ok(container) = lease.container_id.parse::<ContainerId>() else { return false };
        // Locked first: the lease must not come back after the container has given it up.
        let lock = self.turns.try_take(container);
        let held = self.attachments.get(&container).map(|held| held.attached).unwrap_or_default();
        let Some(attached) = held.into_iter().find(|attached| attached.endpoint_id == id) else { return false };
        if lock.is_none() || !self.has_session() {
            return true;
        }
        let Err(failure) = self.restore(container, &attached, lease).await else { return true };
        warn!(container = lease.name, network = attached.network_name, %failure, "a container has lost its address lease");
        failure.kind != FailureKind::NotFound
    }

    async fn restore(&self, container: ContainerId, attached: &Attached, lease: &v1::Endpoint) -> Result<(), Failure> {
        let Some(held) = self.attachments.get(&container) else { return Ok(()) };
        let requested = &attached.request;
        let same = v1::AttachRequest {
            network: attached.network_id.to_string(),
            endpoint_id: lease.id.clone(),
            container_id: container.to_string(),
            name: held.name.to_string(),
            aliases: cluster_aliases(requested, container, &held.name, &held.names.hostname),
            ipv4: lease.ipv4.clone(),
            ipv6: lease.ipv6.clone(),
            without_ipv6: lease.without_ipv6,
            has_allow_from: lease.has_allow_from,
            mac: requested.mac.map(|mac| mac.0.to_vec().into()).unwrap_or_default(),
        };
        let any = v1::AttachRequest {
            ipv4: requested.ipv4.map(|address| convert::ip_bytes(address.into())).unwrap_or_default(),
            ipv6: requested.ipv6.map(|address| convert::ip_bytes(address.into())).unwrap_or_default(),
            ..same.clone()
        };
        match self.request_lease(same).await {
            Err(failure) if failure.kind == FailureKind::AlreadyExists => {
                warn!(container = %held.name, network = attached.network_name, "the container's address was reassigned; it gets another one");
                self.request_lease(any).await
            }
            restored => restored,
        }
    }

    async fn request_lease(&self, request: v1::AttachRequest) -> Result<(), Failure> {
        let link = self.link(&request.network)?;
        link.ask("for an address", request, |mut manager, request| async move { manager.attach(request).await }).await.map(drop)
    }

    pub(super) fn has_session(&self) -> bool {
        self.link.load_full().is_some_and(|link| link.current().is_some())
    }

    fn is_assigned(&self, endpoint: EndpointId) -> bool {
        let set = self.ledger.current();
        set.networks.iter().flat_map(|network| &network.endpoints).any(|other| other.id[..] == endpoint.to_bytes())
    }
}

/// The leases of this node's containers, without those of tasks.
fn own_leases(set: &v1::Assignments) -> BTreeMap<EndpointId, v1::Endpoint> {
    let is_own = |lease: &&v1::Endpoint| lease.task_id.is_empty() && set.node.as_ref().is_some_and(|node| node.id == lease.node_id);
    let leases = set.networks.iter().flat_map(|network| &network.endpoints).filter(is_own);
    leases.filter_map(|lease| Some((EndpointId::from_slice(&lease.id).ok()?, lease.clone()))).collect()
}

/// The newest lease that this node has for a container on the requested network, if it has the fixed addresses that are asked for.
fn earlier_lease(set: &v1::Assignments, container: ContainerId, requested: &Requested) -> Option<(EndpointId, Door)> {
    let (node, container) = (&set.node.as_ref()?.id, container.to_string());
    let networks = || {
        set.networks.iter().filter_map(|assignment| {
            let network = assignment.network.as_ref()?;
            Some((NetworkId::from_slice(&network.id).ok()?, &network.spec.as_ref()?.name, &assignment.endpoints))
        })
    };
    let found = best_matches(networks(), |(id, name, _)| Match::of(&requested.network, &id.to_string(), name));
    let (id, name, endpoints) = found.into_iter().next()?;
    let fits = |lease: &&v1::Endpoint| {
        (&lease.node_id, &lease.container_id) == (node, &container)
            && requested.ipv4.is_none_or(|address| lease.ipv4[..] == address.octets())
            && requested.ipv6.is_none_or(|address| lease.ipv6[..] == address.octets())
            && requested.mac.is_none_or(|mac| lease.mac[..] == mac.0)
    };
    let lease = endpoints.iter().filter(fits).max_by_key(|lease| lease.version)?;
    Some((EndpointId::from_slice(&lease.id).ok()?, Door { id, name: name.clone(), has_names: true }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_nodes_lease_of_the_same_container_and_address_is_resumed() {
        let container = ContainerId::from_bytes([5; 32]);
        let lease = |id: u8, node: u8| v1::Endpoint {
            id: vec![id; 16].into(),
            node_id: vec![node; 16].into(),
            container_id: container.to_string(),
            ipv4: vec![10, 0, 0, id].into(),
            ..Default::default()
        };
        let spec = v1::NetworkSpec { name: "backend".into(), ..Default::default() };
        let network = v1::Network { id: vec![9; 16].into(), spec: Some(spec), ..Default::default() };
        let set = v1::Assignments {
            node: Some(v1::Node { id: vec![1; 16].into(), ..Default::default() }),
            networks: vec![v1::NetworkAssignment { network: Some(network), endpoints: vec![lease(2, 1), lease(3, 7)], mtu: 1450 }],
            ..Default::default()
        };
        let found = |container, network: &str, last: Option<u8>| {
            let requested = Requested { network: network.into(), ipv4: last.map(|last| [10, 0, 0, last].into()), ..Requested::default() };
            earlier_lease(&set, container, &requested).map(|(id, _)| id.to_bytes()[0])
        };
        assert_eq!([found(container, "backend", None), found(container, "backend", Some(2))], [Some(2); 2]);
        let other = ContainerId::from_bytes([6; 32]);
        assert_eq!([found(container, "backend", Some(3)), found(container, "front", None), found(other, "backend", None)], [None; 3]);
    }
}
